//! Finds the engines that the machine's own packages have installed.

use super::Package;
use crate::settings::EngineSettings;
use breakwater_requirements::{is_older, programs};
use breakwater_sql_contract::{Engine, Origin};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// A version counts only when all of its programs are installed. Each has the package of Debian and Ubuntu that provides it.
const POSTGRESQL_PROGRAMS: [(&str, &str); 4] = [
    ("postgres", "postgresql"),
    ("initdb", "postgresql"),
    ("pg_basebackup", "postgresql-client"),
    ("pg_rewind", "postgresql"),
];
const MARIADB_PROGRAMS: [(&str, &str); 6] = [
    ("mariadbd", "mariadb-server-core"),
    ("mariadb-install-db", "mariadb-server-core"),
    ("mariadb-backup", "mariadb-backup"),
    ("mbstream", "mariadb-backup"),
    ("mariadb-binlog", "mariadb-client"),
    ("mariadb", "mariadb-client"),
];
const MYSQL_PROGRAMS: [(&str, &str); 3] =
    [("mysqld", "mysql-server"), ("mysqlbinlog", "mysql-server"), ("mysql", "mysql-client")];
const MYSQL_PLUGINS: [&str; 3] = ["semisync_source.so", "semisync_replica.so", "mysql_clone.so"];
/// The servers' configuration has `wal_keep_size` and `max_slot_wal_keep_size`.
const POSTGRESQL_VERSION_MIN: &str = "13";
/// The first version of each series with MDEV-32551. Earlier ones count a cancelled wait for the standby as acknowledged,
/// so the preloaded library can't delay its response, and a failover could lose the commit.
const MARIADB_VERSIONS_MIN: [&str; 6] = ["10.11.7", "11.0.5", "11.1.4", "11.2.3", "11.3.2", "11.4.1"];
/// This version introduced the plugins and variables that are named after sources and replicas.
const MYSQL_VERSION_MIN: &str = "8.0.26";

const SERVER_FOLDERS: [&str; 3] = ["sbin", "bin", "libexec"];
const PLUGIN_FOLDERS: [&str; 5] =
    ["lib/mysql/plugin", "lib/plugin", "lib64/mysql/plugin", "lib64/mariadb/plugin", "lib/mariadb/plugin"];

/// Returns the programs of an engine with their packages. The first one is the server.
pub fn programs_of(engine: Engine) -> &'static [(&'static str, &'static str)] {
    match engine {
        Engine::Postgres => &POSTGRESQL_PROGRAMS,
        Engine::Mariadb => &MARIADB_PROGRAMS,
        Engine::Mysql => &MYSQL_PROGRAMS,
    }
}

/// The reason why a prefix has no usable version of an engine.
#[derive(Debug, PartialEq, Eq)]
pub enum Defect {
    NoServer,
    BrokenServer { server: PathBuf, reason: String },
    TooOld { version: String, minimum: &'static str },
    MissingFiles(Vec<PathBuf>),
}

/// Reads the output of a server's `--version`. File names prove nothing, because Debian's `mysqld` is MariaDB.
fn parse_version(output: &str) -> Option<(Engine, String)> {
    if let Some((_, rest)) = output.split_once(" (PostgreSQL) ") {
        return Some((Engine::Postgres, rest.split_whitespace().next()?.to_owned()));
    }
    let (_, rest) = output.rsplit_once(" Ver ")?;
    let version = rest.split(|c: char| !c.is_ascii_digit() && c != '.').next().filter(|text| !text.is_empty())?;
    Some((if rest.contains("MariaDB") { Engine::Mariadb } else { Engine::Mysql }, version.to_owned()))
}

/// Returns the oldest version of MariaDB that is supported in this version's series.
fn mariadb_minimum(version: &str) -> &'static str {
    let series = Engine::Mariadb.major_version(version);
    let own = MARIADB_VERSIONS_MIN.into_iter().find(|minimum| Engine::Mariadb.major_version(minimum) == series);
    own.unwrap_or(MARIADB_VERSIONS_MIN[0])
}

#[derive(Default)]
pub struct Scanner {
    /// Each program's modification time and output, so that it is run only once.
    outputs: BTreeMap<PathBuf, (SystemTime, String)>,
}

impl Scanner {
    /// Returns None if the program doesn't exist.
    fn output_of(&mut self, program: &Path, arguments: &[&str]) -> Option<Result<&str, String>> {
        let modified = fs::metadata(program).and_then(|file| file.modified()).ok()?;
        if self.outputs.get(program).is_none_or(|(cached, _)| *cached != modified) {
            match programs::probe(program, arguments) {
                Ok(output) => drop(self.outputs.insert(program.to_owned(), (modified, output))),
                Err(reason) => return Some(Err(reason)),
            }
        }
        Some(Ok(&self.outputs.get(program)?.1))
    }

    /// Returns the version and the path of the engine's server.
    fn server(&mut self, engine: Engine, prefix: &Path) -> Result<(String, PathBuf), Defect> {
        let arguments: &[&str] =
            if engine == Engine::Postgres { &["--version"] } else { &["--no-defaults", "--version"] };
        for server in SERVER_FOLDERS.map(|folder| prefix.join(folder).join(programs_of(engine)[0].0)) {
            let Some(output) = self.output_of(&server, arguments) else { continue };
            match output.and_then(|text| parse_version(text).ok_or_else(|| "it prints no version".to_owned())) {
                Ok((actual, version)) if actual == engine => return Ok((version, server)),
                Ok(_) => {}
                // Debian's `mysqld` is a link to MariaDB.
                Err(_) if server.is_symlink() && engine == Engine::Mysql => {}
                Err(reason) => return Err(Defect::BrokenServer { server, reason }),
            }
        }
        Err(Defect::NoServer)
    }

    /// Examines a folder that has one version of an engine, with its programs in `bin`.
    pub fn examine(&mut self, engine: Engine, prefix: &Path) -> Result<Package, Defect> {
        let (version, server) = self.server(engine, prefix)?;
        let minimum = match engine {
            Engine::Postgres => POSTGRESQL_VERSION_MIN,
            Engine::Mariadb => mariadb_minimum(&version),
            Engine::Mysql => MYSQL_VERSION_MIN,
        };
        if is_older(&version, minimum) {
            return Err(Defect::TooOld { version, minimum });
        }
        let package = Package { engine, version, origin: Origin::System, prefix: prefix.to_owned(), server };
        let programs = programs_of(engine)[1..].iter().map(|(program, _)| package.bin().join(program));
        let plugins = MYSQL_PLUGINS.iter().filter(|_| engine == Engine::Mysql);
        let plugins = plugins.map(|file| plugin_folder(prefix).join(file));
        let missing: Vec<PathBuf> = programs.chain(plugins).filter(|path| !path.exists()).collect();
        if missing.is_empty() { Ok(package) } else { Err(Defect::MissingFiles(missing)) }
    }

    /// The prefix of the engine's server on the `PATH`, or else the one that `pg_config` names.
    fn prefix_on_path(&mut self, engine: Engine) -> Option<PathBuf> {
        let bin = match programs::find(programs_of(engine)[0].0) {
            Some(server) => server.canonicalize().ok()?.parent()?.to_owned(),
            None if engine == Engine::Postgres => {
                self.output_of(&programs::find("pg_config")?, &["--bindir"])?.ok()?.trim().into()
            }
            None => return None,
        };
        bin.parent().map(Path::to_owned)
    }

    /// Examines each prefix that has the engine's server. The `PATH` counts only if the engine's folder has none.
    pub fn examine_all(&mut self, settings: &EngineSettings, engine: Engine) -> Vec<Result<Package, Defect>> {
        let mut prefixes: Vec<PathBuf> = match engine {
            Engine::Postgres => {
                fs::read_dir(&settings.postgresql).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
            }
            Engine::Mariadb => vec![settings.mariadb.clone()],
            Engine::Mysql => vec![settings.mysql.clone()],
        };
        // The folder may itself be the prefix of one version.
        prefixes.extend((engine == Engine::Postgres).then(|| settings.postgresql.clone()));
        prefixes.sort();
        let mut results = Vec::from_iter(prefixes.iter().map(|prefix| self.examine(engine, prefix)));
        if settings.on_path.contains(&engine) && results.iter().all(|result| *result == Err(Defect::NoServer)) {
            results.extend(self.prefix_on_path(engine).map(|prefix| self.examine(engine, &prefix)));
        }
        results.retain(|result| *result != Err(Defect::NoServer));
        results
    }

    pub fn scan(&mut self, settings: &EngineSettings) -> Vec<Package> {
        Engine::ALL.into_iter().flat_map(|engine| self.examine_all(settings, engine)).flatten().collect()
    }
}

/// The folder of MariaDB's or MySQL's plugins. It may not exist, because MariaDB needs none of its own.
pub fn plugin_folder(prefix: &Path) -> PathBuf {
    let existing = PLUGIN_FOLDERS.iter().map(|folder| prefix.join(folder)).find(|folder| folder.is_dir());
    existing.unwrap_or_else(|| prefix.join(PLUGIN_FOLDERS[0]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mariadb_is_too_old_if_it_counts_a_cancelled_wait_as_acknowledged() {
        let is_too_old = |version: &str| is_older(version, mariadb_minimum(version));
        assert_eq!(["10.6.17", "10.11.6", "11.0.4", "11.2.2"].map(is_too_old), [true; 4]);
        assert_eq!(["10.11.7", "10.11.19", "11.4.2", "12.0.1"].map(is_too_old), [false; 4]);
    }

    #[test]
    fn the_engine_is_recognized_by_its_output_and_not_by_its_name() {
        let outputs = [
            ("postgres (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)", Engine::Postgres, "15.18"),
            ("/usr/sbin/mysqld  Ver 10.11.19-MariaDB-0+deb12u1 for debian-linux-gnu", Engine::Mariadb, "10.11.19"),
            ("/usr/sbin/mysqld  Ver 8.0.39-0ubuntu0.24.04.2 for Linux on x86_64 ((Ubuntu))", Engine::Mysql, "8.0.39"),
            ("/opt/my MariaDB/bin/mysqld  Ver 8.4.2 for Linux on x86_64 (conda-forge)", Engine::Mysql, "8.4.2"),
        ];
        for (output, engine, version) in outputs {
            assert_eq!(parse_version(output), Some((engine, version.to_owned())));
        }
        assert_eq!(["", "mysqld Ver", "mysqld Ver x", "a b c"].map(parse_version), [None, None, None, None]);
    }
}
