//! The engines that are installed on this host. One that is missing at the start is detected when it is installed.

use crate::error::CacheError;
use breakwater_cache_contract::servers::Engine;
use breakwater_net::idle;
use breakwater_supervisor::{Programs, User};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub struct Package {
    pub engine: Engine,
    pub program: &'static str,
    /// The user that Debian's package creates.
    user: &'static str,
    /// The programs and their version, once they are detected.
    found: OnceLock<(Programs, String)>,
    is_warned: OnceLock<()>,
}

pub struct Installed {
    bin: PathBuf,
    packages: [Package; 2],
}

/// Extracts a version such as `7.0.15` from `Redis server v=7.0.15 sha=…` or `memcached 1.6.18`.
fn version_of(program: &Path) -> Option<String> {
    let output = std::process::Command::new(program).arg("--version").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    let mut words = text.split_whitespace().map(|word| word.trim_start_matches("v="));
    words.find(|word| word.starts_with(|c: char| c.is_ascii_digit())).map(str::to_owned)
}

impl Package {
    fn new(engine: Engine, program: &'static str, user: &'static str) -> Self {
        Package { engine, program, user, found: OnceLock::new(), is_warned: OnceLock::new() }
    }

    /// Returns the user that the servers run as, and the program's version.
    pub fn probe(&self, bin: &Path) -> Result<(Option<User>, String), CacheError> {
        Ok((User::to_run_as(self.user)?, version_of(&bin.join(self.program)).ok_or(CacheError::UnknownVersion)?))
    }

    /// A package's program exists before its user and its libraries do, so a failure isn't final.
    fn detect(&self, bin: &Path) {
        if self.found.get().is_some() || !bin.join(self.program).exists() {
            return;
        }
        match self.probe(bin) {
            Ok((user, version)) => {
                tracing::info!(program = self.program, version, "found a cache engine");
                self.found.get_or_init(|| (Programs::new(bin.to_owned(), user).killed_with_parent(), version));
            }
            Err(error) if self.is_warned.set(()).is_ok() => {
                tracing::warn!(program = self.program, %error, "failed to run a cache engine, will retry");
            }
            Err(_) => {}
        }
    }
}

pub fn packages() -> [Package; 2] {
    [Package::new(Engine::Redis, "redis-server", "redis"), Package::new(Engine::Memcached, "memcached", "memcache")]
}

impl Installed {
    /// Detects the engines in `bin` now, and polls for the missing ones in the background.
    pub fn start(bin: PathBuf) -> Arc<Self> {
        let installed = Arc::new(Installed { bin, packages: packages() });
        installed.detect();
        tokio::spawn(installed.clone().poll());
        installed
    }

    fn detect(&self) {
        self.packages.iter().for_each(|package| package.detect(&self.bin));
    }

    async fn poll(self: Arc<Self>) {
        while self.versions().len() < self.packages.len() {
            tokio::time::sleep(idle::aligned(POLL_INTERVAL)).await;
            let installed = self.clone();
            // Fails only when the runtime stops.
            let _ = tokio::task::spawn_blocking(move || installed.detect()).await;
        }
    }

    pub fn programs(&self, engine: Engine) -> Result<Programs, CacheError> {
        let package = self.packages.iter().find(|package| package.engine == engine);
        let found = package.and_then(|package| package.found.get()).map(|(programs, _)| programs.clone());
        found.ok_or(CacheError::NotInstalled(engine))
    }

    pub fn versions(&self) -> Vec<(Engine, String)> {
        self.packages.iter().filter_map(|package| Some((package.engine, package.found.get()?.1.clone()))).collect()
    }
}
