//! The catalog of the engines that this host can run: the system's own, and those that it downloads.
//!
//! PostgreSQL refuses to run as root, so a node that is root runs it as the user `postgres`.

pub mod download;
pub mod problems;
pub mod step;
pub mod system;

use crate::backoff::Backoff;
use crate::error::SqlError;
use crate::settings::EngineSettings;
use breakwater_net::idle;
use breakwater_requirements::Problem;
use breakwater_sql_contract::{DOWNLOADING, Engine, EngineVersion, Origin};
use breakwater_supervisor::{Programs, User};
use download::{RELEASES, Release};
use parking_lot::Mutex;
use problems::Survey;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use system::Scanner;

pub const USER: &str = "postgres";
const SCAN_INTERVAL: Duration = Duration::from_secs(1);

/// One installed version of an engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Package {
    pub engine: Engine,
    pub version: String,
    pub origin: Origin,
    pub prefix: PathBuf,
    pub server: PathBuf,
}

impl Package {
    pub fn bin(&self) -> PathBuf {
        self.prefix.join("bin")
    }

    pub fn has_major_version_of(&self, engine: Engine, version: &str) -> bool {
        self.engine == engine && engine.major_version(&self.version) == engine.major_version(version)
    }
}

#[derive(Default)]
struct Download {
    is_running: bool,
    backoff: Backoff,
    last_error: Option<String>,
}

pub struct Installed {
    settings: EngineSettings,
    system: Mutex<Vec<Package>>,
    /// It is set once PostgreSQL has a user to run as.
    postgres_user: OnceLock<Option<User>>,
    downloads: Mutex<BTreeMap<Release, Download>>,
}

impl Installed {
    /// Scans the system, and from then on picks up the versions that are installed or upgraded.
    pub fn start(settings: EngineSettings) -> Arc<Installed> {
        let mut scanner = Scanner::default();
        let system = Mutex::new(scanner.scan(&settings));
        let installed =
            Arc::new(Installed { settings, system, postgres_user: OnceLock::new(), downloads: Mutex::default() });
        tokio::spawn(installed.clone().watch(scanner));
        installed
    }

    async fn watch(self: Arc<Self>, mut scanner: Scanner) {
        loop {
            tokio::time::sleep(idle::aligned(SCAN_INTERVAL)).await;
            let installed = self.clone();
            let scan = tokio::task::spawn_blocking(move || (scanner.scan(&installed.settings), scanner));
            let Ok((packages, returned)) = scan.await else { return };
            scanner = returned;
            let mut system = self.system.lock();
            // Missing versions aren't removed: a package upgrade hides one briefly, and its servers still need
            // supervision.
            for package in packages {
                if !system.contains(&package) {
                    tracing::info!(engine = %package.engine, version = package.version, "found a newly installed engine");
                    system.retain(|old| (old.engine, &old.prefix) != (package.engine, &package.prefix));
                    system.push(package);
                }
            }
        }
    }

    fn postgres_user(&self) -> Result<Option<User>, SqlError> {
        match self.postgres_user.get() {
            Some(user) => Ok(*user),
            None => Ok(User::to_run_as(USER).map(|user| *self.postgres_user.get_or_init(|| user))?),
        }
    }

    /// The cache that the machine's hosts share.
    pub fn folder(&self) -> &std::path::Path {
        &self.settings.folder
    }

    fn can_run(&self, engine: Engine) -> bool {
        engine != Engine::Postgres || self.postgres_user().is_ok()
    }

    pub fn system_versions(&self) -> Vec<EngineVersion> {
        let system = self.system.lock();
        let runnable = system.iter().filter(|package| self.can_run(package.engine));
        runnable
            .map(|package| EngineVersion {
                engine: package.engine,
                version: package.version.clone(),
                origin: package.origin,
            })
            .collect()
    }

    fn system_has(&self, release: Release) -> bool {
        self.system.lock().iter().any(|package| package.has_major_version_of(release.engine, release.version))
    }

    /// The system's versions, and the releases of the major versions that the system lacks.
    pub fn versions(&self) -> Vec<EngineVersion> {
        let can_download = download::downloader(&self.settings).is_ok();
        let releases =
            RELEASES.into_iter().filter(|release| self.can_run(release.engine) && !self.system_has(*release));
        let releases = releases.filter_map(|release| {
            let downloaded = release.package(&self.settings.folder).map(|package| package.origin);
            let origin = downloaded.or(can_download.then_some(Origin::Downloadable))?;
            Some(EngineVersion { engine: release.engine, version: release.version.to_owned(), origin })
        });
        self.system_versions().into_iter().chain(releases).collect()
    }

    /// Returns the package of the same major version, because the system's may have been upgraded to a newer minor one.
    fn package(&self, engine: Engine, version: &str) -> Option<Package> {
        let system = self.system.lock().iter().find(|package| package.has_major_version_of(engine, version)).cloned();
        let downloaded = Release::find(engine, version).and_then(|release| release.package(&self.settings.folder));
        // A database stays with its download when the system gets that major version, which may be an older minor one.
        [system, downloaded].into_iter().flatten().min_by_key(|package| (package.version != version, package.origin))
    }

    /// If the package has to be downloaded first, this starts the download and fails with [`DOWNLOADING`].
    pub fn find(self: &Arc<Self>, engine: Engine, version: &str) -> Result<Package, SqlError> {
        if let Some(package) = self.package(engine, version) {
            return Ok(package);
        }
        let release = Release::find(engine, version);
        let remedy = match (release, download::downloader(&self.settings)) {
            (Some(release), Ok(micromamba)) => return Err(self.start_download(micromamba, release)),
            (Some(_), Err(reason)) => format!("install {}. It isn't downloaded, because {reason}", packages_of(engine)),
            (None, _) => format!("install {}", packages_of(engine)),
        };
        Err(SqlError::NotInstalled { engine, version: version.to_owned(), remedy })
    }

    /// Names what keeps a version from running, or without one, what keeps the system's from it. It blocks.
    pub fn problems(&self, engine: Engine, version: Option<&str>) -> Vec<Problem> {
        match version {
            // A version that has yet to be downloaded is checked afterwards.
            Some(version) => {
                self.package(engine, version).map(|package| problems::of_package(&package)).unwrap_or_default()
            }
            // A download may replace a missing engine, but the user expects an installed one to be used.
            None => match Survey::take(&self.settings, engine) {
                survey if survey.problems.is_empty() && self.versions().iter().any(|own| own.engine == engine) => {
                    Vec::new()
                }
                survey => survey.reasons(&self.settings, engine),
            },
        }
    }

    pub fn postgres(self: &Arc<Self>, version: &str) -> Result<Programs, SqlError> {
        let user = self.postgres_user()?;
        Ok(Programs::new(self.find(Engine::Postgres, version)?.bin(), user))
    }

    /// Starts a download unless it is running or has just failed. Returns the error that callers get meanwhile.
    fn start_download(self: &Arc<Self>, micromamba: PathBuf, release: Release) -> SqlError {
        let mut downloads = self.downloads.lock();
        let download = downloads.entry(release).or_default();
        if !download.is_running && download.backoff.is_due() {
            download.is_running = true;
            tokio::spawn(self.clone().download(micromamba, release));
        }
        SqlError::NotReady(match (&download.last_error, download.is_running) {
            (None, _) => format!("{DOWNLOADING}{release}"),
            (Some(error), true) => format!("{DOWNLOADING}{release} again, after this error: {error}"),
            (Some(error), false) => format!("failed to download {release} from conda-forge, will retry: {error}"),
        })
    }

    async fn download(self: Arc<Self>, micromamba: PathBuf, release: Release) {
        tracing::info!(%release, folder = %self.settings.folder.display(), "downloading an engine from conda-forge");
        let result = download::download(&micromamba, &self.settings.folder, release).await;
        match &result {
            Ok(()) => tracing::info!(%release, "downloaded an engine"),
            Err(error) => {
                tracing::warn!(%release, %error, "failed to download an engine, will retry when it is needed")
            }
        }
        let mut downloads = self.downloads.lock();
        let download = downloads.entry(release).or_default();
        download.is_running = false;
        download.last_error = result.err().map(|error| error.to_string());
        if download.last_error.is_some() {
            download.backoff.attempted();
        }
    }
}

fn packages_of(engine: Engine) -> &'static str {
    match engine {
        Engine::Postgres => "that version's package postgresql-N",
        Engine::Mariadb => "that version's packages mariadb-server-core, mariadb-backup and mariadb-client",
        Engine::Mysql => "that version's server and client packages",
    }
}
