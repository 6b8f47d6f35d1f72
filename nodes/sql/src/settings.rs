//! A sql-node's settings.

use breakwater_node::{Common, Source};
use breakwater_sql_contract::Engine;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug)]
pub struct Settings {
    pub common: Common,
    pub engines: EngineSettings,
}

impl Settings {
    pub fn read(source: &mut Source) -> Self {
        let common = Common::read(source);
        source.check(!common.control.is_empty(), "control: at least one control node is required");
        Settings { common, engines: EngineSettings::read(source) }
    }
}

/// Where the engines' programs come from.
#[derive(Clone, Debug)]
pub struct EngineSettings {
    /// The folder that contains `VERSION/bin`, as on Debian.
    pub postgresql: PathBuf,
    pub mariadb: PathBuf,
    pub mysql: PathBuf,
    /// The engines that have their default folder. They are also searched on the `PATH`.
    pub on_path: Vec<Engine>,
    pub downloads: bool,
    /// The folder of the downloaded versions.
    pub folder: PathBuf,
}

impl EngineSettings {
    pub fn read(source: &mut Source) -> Self {
        let is_forbidden = std::env::var_os("BREAKWATER_NO_ENGINES").is_some_and(|value| !value.is_empty());
        let mut on_path = Vec::new();
        let mut folder = |engine, key, default: &str, help| {
            let folder: PathBuf = source.or(key, default.into(), help);
            on_path.extend((folder == Path::new(default)).then_some(engine));
            folder
        };
        let settings = EngineSettings {
            postgresql: folder(
                Engine::Postgres,
                "postgresql",
                "/usr/lib/postgresql",
                "folder of PostgreSQL's versions",
            ),
            mariadb: folder(Engine::Mariadb, "mariadb", "/usr", "prefix under which MariaDB is installed"),
            mysql: folder(Engine::Mysql, "mysql", "/usr", "prefix under which MySQL is installed"),
            on_path,
            downloads: source.or("engine_downloads", true, "whether missing versions are downloaded with micromamba")
                && !is_forbidden,
            folder: source.or("engines_dir", caches().join("breakwater/engines"), "folder of the downloaded versions"),
        };
        for (key, path) in
            [("mariadb", &settings.mariadb), ("mysql", &settings.mysql), ("engines_dir", &settings.folder)]
        {
            source.check(path.is_absolute(), &format!("{key}: the path must be absolute"));
        }
        settings
    }
}

/// Under root, servers run as other users, who can't read root's home folder.
fn caches() -> PathBuf {
    let configured = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let own = configured.or_else(|| Some(std::env::home_dir()?.join(".cache")));
    own.filter(|_| !rustix::process::geteuid().is_root()).unwrap_or_else(|| "/var/cache".into())
}
