//! Downloads the versions that the system lacks from conda-forge.

use super::Package;
use super::system::Scanner;
use crate::error::SqlError;
use crate::settings::EngineSettings;
use breakwater_sql_contract::{Engine, Origin};
use breakwater_supervisor::downloads::{self, Installation, TOTAL_TIMEOUT};
use std::fmt;
use std::path::{Path, PathBuf};

/// A version that conda-forge has. All hosts must get the same one, so it is exact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    pub engine: Engine,
    pub version: &'static str,
}

pub const RELEASES: [Release; 7] = [
    Release { engine: Engine::Postgres, version: "13.23" },
    Release { engine: Engine::Postgres, version: "14.23" },
    Release { engine: Engine::Postgres, version: "16.14" },
    Release { engine: Engine::Postgres, version: "17.10" },
    Release { engine: Engine::Postgres, version: "18.6" },
    Release { engine: Engine::Mysql, version: "8.0.33" },
    Release { engine: Engine::Mysql, version: "8.4.2" },
];

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.engine, self.version)
    }
}

impl Release {
    /// Returns the release with the same major version.
    pub fn find(engine: Engine, version: &str) -> Option<Release> {
        let major = engine.major_version(version);
        RELEASES.into_iter().find(|release| release.engine == engine && engine.major_version(release.version) == major)
    }

    fn prefix(self, folder: &Path) -> PathBuf {
        folder.join(format!("{}-{}", self.engine.name(), self.version))
    }

    /// Returns None unless the download is complete.
    pub fn package(self, folder: &Path) -> Option<Package> {
        let prefix = self.prefix(folder);
        let server = prefix.join(if self.engine == Engine::Postgres { "bin/postgres" } else { "bin/mysqld" });
        let is_complete = downloads::is_complete(&prefix);
        let version = self.version.to_owned();
        is_complete.then_some(Package { engine: self.engine, version, origin: Origin::Downloaded, prefix, server })
    }

    fn conda_packages(self) -> impl Iterator<Item = String> {
        let names: &[&str] =
            if self.engine == Engine::Postgres { &["postgresql"] } else { &["mysql-server", "mysql-client"] };
        names.iter().map(move |name| format!("{name}=={}", self.version))
    }
}

/// Returns the path of micromamba, or the reason why this host downloads nothing.
pub fn downloader(settings: &EngineSettings) -> Result<PathBuf, &'static str> {
    if !settings.downloads {
        return Err("downloads are turned off by engine_downloads or BREAKWATER_NO_ENGINES");
    }
    downloads::find_micromamba().ok_or("micromamba isn't on the PATH")
}

/// Returns once the release is complete, whichever process has downloaded it.
pub async fn download(micromamba: &Path, folder: &Path, release: Release) -> Result<(), SqlError> {
    let download = async {
        let prefix = release.prefix(folder);
        let Some(installation) = Installation::begin(&prefix).await? else { return Ok(()) };
        let result = install(&installation, micromamba, prefix, release).await;
        installation.finish(result.is_ok()).await?;
        result
    };
    tokio::time::timeout(TOTAL_TIMEOUT, download).await.map_err(|_| SqlError::Timeout("the download"))?
}

async fn install(
    installation: &Installation,
    micromamba: &Path,
    prefix: PathBuf,
    release: Release,
) -> Result<(), SqlError> {
    let packages: Vec<String> = release.conda_packages().collect();
    installation.download(micromamba, &prefix, &packages).await?;
    let package = tokio::task::spawn_blocking(move || Scanner::default().examine(release.engine, &prefix)).await?;
    if !package.is_ok_and(|package| package.version == release.version) {
        return Err(SqlError::UnexpectedResponse("programs of this version that run on this machine"));
    }
    Ok(())
}
