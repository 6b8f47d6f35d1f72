//! The engines that are installed on this host. One that is missing at the start is detected when it is installed.

use crate::error::CacheError;
use breakwater_cache_contract::servers::{Engine, VALKEY_PREFIX};
use breakwater_net::idle;
use breakwater_requirements::{Problem, is_older, programs};
use breakwater_supervisor::{Programs, User};
use parking_lot::Mutex;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
pub const ENGINES: [Engine; 2] = [Engine::Redis, Engine::Memcached];
pub const DEFAULT_FOLDER: &str = "/usr/bin";
/// It names the program that serves Redis on this host. Redis 8 and Valkey can't load each other's data, so a host stays with
/// one for as long as that is installed.
const CHOICE_FILE: &str = "redis-program";
/// The servers' configuration has `bind-source-addr` and `cluster-port`. Ubuntu 22.04 has version 6.0.
const REDIS_VERSION_MIN: &str = "7.0";

/// An engine's program that runs.
#[derive(Clone)]
pub struct Package {
    pub program: &'static str,
    pub programs: Programs,
    /// Such as `7.0.15`, or `Valkey 8.1.1`.
    pub version: String,
}

/// The names of an engine's programs, which Debian's packages have too, and of the users that distributions create for it.
fn names(engine: Engine) -> (&'static [&'static str], [&'static str; 2]) {
    match engine {
        Engine::Redis => (&["redis-server", "valkey-server"], ["redis", "valkey"]),
        Engine::Memcached => (&["memcached"], ["memcache", "memcached"]),
    }
}

/// Extracts a version such as `7.0.15` from `Redis server v=7.0.15 sha=…` or `memcached 1.6.18`.
fn parse_version(output: &str) -> Option<&str> {
    let mut words = output.split_whitespace().map(|word| word.trim_start_matches("v="));
    words.find(|word| word.starts_with(|c: char| c.is_ascii_digit()))
}

impl Package {
    /// Returns the engine's program, which is the `preferred` one if that exists. The `PATH` counts only with the default
    /// folder. It blocks.
    pub fn find(engine: Engine, folder: &Path, preferred: &str) -> Result<Package, Problem> {
        let mut names = names(engine).0.to_vec();
        let text = format!("{} is missing in {}", names[0], folder.display());
        let missing = match programs::find(names[0]) {
            Some(other) => {
                Problem::new(format!("{text}, which the setting programs names: link {} there", other.display()))
            }
            None => Problem::missing(text, names[0]),
        };
        names.sort_by_key(|name| *name != preferred);
        let mut first_problem = None;
        for name in names {
            let on_path = programs::find(name).filter(|_| folder == Path::new(DEFAULT_FOLDER));
            for path in [folder.join(name)].into_iter().filter(|path| path.is_file()).chain(on_path) {
                match Package::examine(engine, name, &path) {
                    Ok(package) => return Ok(package),
                    Err(problem) => drop(first_problem.get_or_insert(problem)),
                }
            }
            if name == preferred && first_problem.is_some() {
                break;
            }
        }
        Err(first_problem.unwrap_or(missing))
    }

    fn examine(engine: Engine, program: &'static str, path: &Path) -> Result<Package, Problem> {
        let output = programs::check(path, &["--version"], program)?;
        let version = parse_version(&output).ok_or_else(|| programs::broken(path, "it prints no version", program))?;
        if engine == Engine::Redis && is_older(version, REDIS_VERSION_MIN) {
            return Err(Problem::new(format!(
                "Redis {version} is too old: install {REDIS_VERSION_MIN} or later, as from https://packages.redis.io, or \
                 select its folder with `up --set cache-node:programs=FOLDER`"
            )));
        }
        // Valkey also installs itself under Redis's name, and its version 7 doesn't print its own.
        let is_valkey = engine == Engine::Redis && !output.starts_with("Redis");
        let version = format!("{}{version}", if is_valkey { VALKEY_PREFIX } else { "" });
        let [usual, other] = names(engine).1;
        let user = User::to_run_as(usual).or_else(|error| User::to_run_as(other).map_err(|_| error));
        let user = user.map_err(|error| Problem::missing(error.to_string(), program))?;
        programs::check_in_path("setpriv", "util-linux")?;
        let programs = Programs::new(path.with_file_name(""), user).killed_with_parent();
        Ok(Package { program, programs, version })
    }

    pub fn path(&self) -> PathBuf {
        self.programs.bin().join(self.program)
    }
}

pub struct Installed {
    folder: PathBuf,
    choice_file: PathBuf,
    /// A package stays when its program disappears, which an upgrade causes briefly.
    packages: Mutex<Vec<(Engine, Package)>>,
}

impl Installed {
    /// Detects the engines now, and polls for the missing ones in the background.
    pub fn start(folder: PathBuf, data_dir: &Path) -> Arc<Self> {
        let installed =
            Arc::new(Installed { folder, choice_file: data_dir.join(CHOICE_FILE), packages: Mutex::default() });
        for problem in ENGINES.into_iter().filter_map(|engine| installed.detect(engine).err()) {
            tracing::info!(%problem, "a cache engine is unavailable, will retry");
        }
        tokio::spawn(installed.clone().poll());
        installed
    }

    /// Runs the engine's program, and uses it for new servers. It blocks.
    pub fn detect(&self, engine: Engine) -> Result<(), Problem> {
        let preferred = fs::read_to_string(&self.choice_file).unwrap_or_default();
        let package = Package::find(engine, &self.folder, &preferred)?;
        if engine == Engine::Redis
            && package.program != preferred
            && let Err(error) = fs::write(&self.choice_file, package.program)
        {
            tracing::warn!(%error, "failed to store the choice of a cache engine, will retry");
        }
        let mut packages = self.packages.lock();
        if !packages.iter().any(|(own, current)| *own == engine && current.version == package.version) {
            tracing::info!(program = package.program, version = package.version, "found a cache engine");
        }
        packages.retain(|(other, _)| *other != engine);
        packages.push((engine, package));
        Ok(())
    }

    /// A package's program exists before its user and its libraries do, so a failure isn't final.
    async fn poll(self: Arc<Self>) {
        while self.versions().len() < ENGINES.len() {
            tokio::time::sleep(idle::aligned(POLL_INTERVAL)).await;
            for engine in ENGINES.into_iter().filter(|engine| self.package(*engine).is_err()) {
                let installed = self.clone();
                // `CheckProgram` reports the problem.
                let _ = tokio::task::spawn_blocking(move || installed.detect(engine)).await;
            }
        }
    }

    pub fn package(&self, engine: Engine) -> Result<Package, CacheError> {
        let package = self.packages.lock().iter().find(|(own, _)| *own == engine).map(|(_, package)| package.clone());
        package.ok_or(CacheError::NotInstalled(engine))
    }

    pub fn programs(&self, engine: Engine) -> Result<Programs, CacheError> {
        Ok(self.package(engine)?.programs)
    }

    pub fn versions(&self) -> Vec<(Engine, String)> {
        ENGINES.into_iter().filter_map(|engine| Some((engine, self.package(engine).ok()?.version))).collect()
    }
}
