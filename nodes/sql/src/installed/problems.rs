//! Names the programs of an engine that are missing or broken, for `breakwater doctor` and for RDS's errors. It blocks.

use super::system::{Defect, Scanner, programs_of};
use super::{Package, USER};
use crate::settings::EngineSettings;
use breakwater_requirements::{Problem, programs};
use breakwater_sql_contract::{Engine, Origin};
use breakwater_supervisor::User;
use std::path::Path;

/// The system's versions of an engine that run, and the reasons why the others don't.
#[derive(Default)]
pub struct Survey {
    pub packages: Vec<Package>,
    pub problems: Vec<Problem>,
}

impl Survey {
    /// Both lists are empty if the system lacks the engine's server.
    pub fn take(settings: &EngineSettings, engine: Engine) -> Survey {
        let mut survey = Survey::default();
        for result in Scanner::default().examine_all(settings, engine) {
            let problems = result.as_ref().map_or_else(|defect| of_defect(engine, defect), of_package);
            survey.packages.extend(result.ok().filter(|_| problems.is_empty()));
            survey.problems.extend(problems);
        }
        survey
    }

    /// Why the system has no version that runs. It is empty if there is one.
    pub fn reasons(self, settings: &EngineSettings, engine: Engine) -> Vec<Problem> {
        match (self.packages.is_empty(), self.problems.is_empty()) {
            (false, _) => Vec::new(),
            (true, false) => self.problems,
            (true, true) => of_absence(settings, engine),
        }
    }
}

/// Debian has PostgreSQL's programs in `/usr/lib/postgresql/VERSION/bin`, from packages that are named after it.
fn package_of(engine: Engine, path: &Path) -> String {
    let all = programs_of(engine);
    let (_, package) = all.iter().find(|(name, _)| path.ends_with(name)).unwrap_or(&all[0]);
    let major = path.ancestors().nth(2).and_then(|prefix| prefix.file_name()?.to_str()?.parse::<u32>().ok());
    major.filter(|_| engine == Engine::Postgres).map_or((*package).to_owned(), |major| format!("{package}-{major}"))
}

fn of_defect(engine: Engine, defect: &Defect) -> Vec<Problem> {
    let missing = |path: &Path| Problem::missing(format!("{} is missing", path.display()), &package_of(engine, path));
    match defect {
        Defect::NoServer => Vec::new(),
        Defect::BrokenServer { server, reason } => vec![programs::broken(server, reason, &package_of(engine, server))],
        Defect::TooOld { version, minimum } => {
            vec![Problem::new(format!("{engine} {version} is too old: install {minimum} or later"))]
        }
        Defect::MissingFiles(paths) => paths.iter().map(|path| missing(path)).collect(),
    }
}

/// Runs each of a package's programs.
pub fn of_package(package: &Package) -> Vec<Problem> {
    let engine = package.engine;
    let others = programs_of(engine)[1..].iter().map(|(name, _)| package.bin().join(name));
    let check = |path: std::path::PathBuf| {
        let arguments: &[&str] = match path.file_name()?.to_str()? {
            _ if engine == Engine::Postgres => &["--version"],
            "mbstream" => &["--help"],
            "mariadb-install-db" => &["--no-defaults", "--help"],
            _ => &["--no-defaults", "--version"],
        };
        let problem = programs::check(&path, arguments, &package_of(engine, &path)).err()?;
        let remedy = format!(
            "{} doesn't run: delete {}, which is then downloaded again",
            path.display(),
            package.prefix.display()
        );
        Some(if package.origin == Origin::System { problem } else { Problem::new(remedy) })
    };
    let user = (engine == Engine::Postgres).then(|| User::to_run_as(USER).err()).flatten();
    let user = user.map(|error| Problem::missing(error.to_string(), "postgresql"));
    let wrapper = rustix::process::geteuid().is_root().then(|| programs::check_in_path("setpriv", "util-linux").err());
    [package.server.clone()].into_iter().chain(others).filter_map(check).chain(user).chain(wrapper.flatten()).collect()
}

fn of_absence(settings: &EngineSettings, engine: Engine) -> Vec<Problem> {
    let folder = match engine {
        Engine::Postgres => &settings.postgresql,
        Engine::Mariadb => &settings.mariadb,
        Engine::Mysql => &settings.mysql,
    };
    let text = format!("{engine} is missing in {}, which has no {}", folder.display(), programs_of(engine)[0].0);
    match engine {
        Engine::Postgres => vec![Problem::missing(text, "postgresql")],
        Engine::Mariadb if has_mysql_packages() => vec![Problem::new(format!(
            "{text}, and its packages would remove MySQL's: `up --set mariadb=FOLDER` selects another prefix"
        ))],
        Engine::Mariadb => {
            let mut programs = programs_of(engine).to_vec();
            programs.dedup_by_key(|(_, package)| *package);
            programs.iter().map(|(name, package)| Problem::missing(format!("{name} is missing"), package)).collect()
        }
        Engine::Mysql => vec![Problem::new(format!(
            "{text}: install Ubuntu's package mysql-server, or put micromamba on the PATH, with which hosts download it"
        ))],
    }
}

/// Debian's packages of MariaDB's clients and servers conflict with MySQL's, which own the same file names.
fn has_mysql_packages() -> bool {
    let has_client = Path::new("/usr/bin/mysql").exists() && !Path::new("/usr/bin/mariadb").exists();
    has_client || Scanner::default().examine(Engine::Mysql, Path::new("/usr")).err() != Some(Defect::NoServer)
}
