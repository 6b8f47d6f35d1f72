//! Reports to `breakwater doctor` whether this machine can run databases.

use crate::error::SqlError;
use crate::files::remove_tree;
use crate::installed::download::{self, RELEASES};
use crate::installed::problems::Survey;
use crate::installed::{Package, USER};
use crate::mysql::sandbox;
use crate::postgres::version::lacks_icu;
use crate::settings::EngineSettings;
use crate::{mount, mysql, postgres};
use breakwater_node::{Common, Source};
use breakwater_requirements::{Feature, Problem, Report, has_trials, is_older};
use breakwater_sql_contract::Engine;
use breakwater_supervisor::{Programs, User};
use std::path::Path;
use std::process::ExitCode;

/// The first version for which there is a module with the master user's rights.
const FULL_RIGHTS_FROM: &str = "15";

/// The trials run in `run_dir`.
pub fn run_step() -> ExitCode {
    let mut source = Source::from_process();
    let (run_dir, settings) = (Common::read(&mut source).run_dir, EngineSettings::read(&mut source));
    let Ok(runtime) = tokio::runtime::Builder::new_multi_thread().enable_all().build() else {
        return ExitCode::FAILURE;
    };
    runtime.block_on(async {
        let mut reports =
            futures::future::join_all(Engine::ALL.map(|engine| report(&settings, engine, &run_dir))).await;
        let mut encrypted = Report::new(Feature::EncryptedDatabases);
        encrypted.problems.extend(mount::check_support().await.err().map(|error| Problem::new(error.to_string())));
        reports.push(encrypted);
        breakwater_requirements::print(&reports)
    })
}

async fn report(settings: &EngineSettings, engine: Engine, run_dir: &Path) -> Report {
    let mut report = Report::new(match engine {
        Engine::Postgres => Feature::Postgresql,
        Engine::Mariadb => Feature::Mariadb,
        Engine::Mysql => Feature::Mysql,
    });
    let survey = Survey::take(settings, engine);
    for package in &survey.packages {
        report.notes.push(describe(package));
        report.notes.extend(engine.untested_note(&package.version));
    }
    let mut downloaded =
        RELEASES.into_iter().rev().filter(|release| release.engine == engine && survey.packages.is_empty());
    let downloaded = downloaded.find_map(|release| release.package(&settings.folder));
    for package in survey.packages.iter().chain(&downloaded).filter(|_| has_trials()) {
        if let Err(error) = try_server(settings, package, run_dir).await {
            report.problems.push(Problem::new(format!("{engine} {} fails: {error}", package.version)));
            report.problems.extend(apparmor_remedy(&package.server));
        }
    }
    report.notes.extend(sandbox::limitation().filter(|_| engine == Engine::Mariadb).map(str::to_owned));
    let can_run = engine != Engine::Postgres || User::to_run_as(USER).is_ok();
    let releases = if can_run { releases(settings, engine, &survey.packages) } else { Vec::new() };
    // Debian has no MySQL, so a download is its usual source.
    if !survey.packages.is_empty() || (engine == Engine::Mysql && !releases.is_empty()) {
        report.notes.extend(survey.problems.iter().map(Problem::to_string));
    } else {
        report.problems.extend(survey.reasons(settings, engine));
    }
    report.notes.extend(releases);
    report
}

/// The profile of a server's package allows only the folders of its system service.
fn apparmor_remedy(server: &Path) -> Option<Problem> {
    let names = [server.to_str()?.trim_start_matches('/').replace('/', "."), server.file_name()?.to_str()?.to_owned()];
    let mut profiles = names.into_iter().map(|name| Path::new("/etc/apparmor.d").join(name));
    let profile = profiles.find(|path| server.starts_with("/usr") && path.exists())?;
    let text = format!(
        "AppArmor may deny it the region's folder: `sudo apparmor_parser -R {}` unloads the profile",
        profile.display()
    );
    Some(Problem::new(text))
}

fn describe(package: &Package) -> String {
    let Package { engine, version, prefix, .. } = package;
    if *engine != Engine::Postgres {
        return format!("{engine} {version} in {}", prefix.display());
    }
    let has_fewer_rights = is_older(version, FULL_RIGHTS_FROM);
    let rights = if has_fewer_rights { ", whose master user has fewer rights than from version 15 on" } else { "" };
    let order = if lacks_icu(&package.bin()) { ", without ICU: text is sorted by code point" } else { "" };
    format!("{engine} {version} in {}{rights}{order}", package.bin().display())
}

async fn try_server(settings: &EngineSettings, package: &Package, run_dir: &Path) -> Result<(), SqlError> {
    let folder = run_dir.join(format!("{}-{:08x}", package.engine.name(), rand::random::<u32>()));
    let result = match package.engine {
        Engine::Postgres => {
            postgres::trial::run(&Programs::new(package.bin(), User::to_run_as(USER)?), &package.version, &folder).await
        }
        Engine::Mariadb | Engine::Mysql => mysql::trial::run(package, &settings.folder, &folder).await,
    };
    result.and(remove_tree(&folder).map_err(SqlError::from))
}

/// Describes the major versions that the system lacks, and that a host has downloaded or would download.
fn releases(settings: &EngineSettings, engine: Engine, system: &[Package]) -> Vec<String> {
    let can_download = download::downloader(settings).is_ok();
    let releases = RELEASES.into_iter().filter(|release| release.engine == engine);
    releases
        .filter(|release| !system.iter().any(|package| package.has_major_version_of(engine, release.version)))
        .filter_map(|release| match release.package(&settings.folder) {
            Some(package) => Some(format!("{release} in {}", package.prefix.display())),
            None => can_download.then(|| format!("{release} is downloaded from conda-forge at its first use")),
        })
        .collect()
}
