//! Finds the engines that the machine's own packages have installed.

use super::Package;
use crate::settings::EngineSettings;
use breakwater_requirements::is_older;
use breakwater_sql_contract::{Engine, Origin};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::SystemTime;

/// These programs come in two packages, and a version counts only when both are installed.
const POSTGRESQL_PROGRAMS: [&str; 4] = ["postgres", "initdb", "pg_basebackup", "pg_rewind"];
const MARIADB_PROGRAMS: [&str; 5] = ["mariadb-install-db", "mariadb-backup", "mbstream", "mariadb-binlog", "mariadb"];
const MYSQL_PROGRAMS: [&str; 2] = ["mysqlbinlog", "mysql"];
const MYSQL_PLUGINS: [&str; 3] = ["semisync_source.so", "semisync_replica.so", "mysql_clone.so"];
/// The first version of each series with MDEV-32551. Earlier ones count a cancelled wait for the standby as acknowledged,
/// so the preloaded library can't delay its response, and a failover could lose the commit.
const MARIADB_VERSIONS_MIN: [&str; 6] = ["10.11.7", "11.0.5", "11.1.4", "11.2.3", "11.3.2", "11.4.1"];
/// This version introduced the plugins and variables that are named after sources and replicas.
const MYSQL_VERSION_MIN: &str = "8.0.26";

const SERVER_FOLDERS: [&str; 3] = ["sbin", "bin", "libexec"];
const PLUGIN_FOLDERS: [&str; 5] =
    ["lib/mysql/plugin", "lib/plugin", "lib64/mysql/plugin", "lib64/mariadb/plugin", "lib/mariadb/plugin"];

/// The reason why a prefix has no usable MariaDB or MySQL.
#[derive(Debug, PartialEq, Eq)]
pub enum Defect {
    NoServer,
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
    /// The output of `--version` and the program's modification time, so that each program is run only once.
    outputs: BTreeMap<PathBuf, (SystemTime, String)>,
}

impl Scanner {
    /// Returns the version of a server program, if it is one of `engine`.
    fn version_of(&mut self, engine: Engine, server: &Path) -> Option<String> {
        let modified = fs::metadata(server).and_then(|file| file.modified()).ok()?;
        if self.outputs.get(server).is_none_or(|(cached, _)| *cached != modified) {
            let mut command = Command::new(server);
            command.args((engine != Engine::Postgres).then_some("--no-defaults")).arg("--version");
            let output = command.stdin(Stdio::null()).output().ok().filter(|output| output.status.success())?;
            self.outputs.insert(server.to_owned(), (modified, String::from_utf8(output.stdout).ok()?));
        }
        let (actual, version) = parse_version(&self.outputs.get(server)?.1)?;
        (actual == engine).then_some(version)
    }

    /// Examines a folder that has one version of an engine, with its programs in `bin`.
    pub fn examine(&mut self, engine: Engine, prefix: &Path) -> Result<Package, Defect> {
        let (name, programs, plugin_files): (_, &[&str], &[&str]) = match engine {
            Engine::Postgres => ("postgres", &POSTGRESQL_PROGRAMS, &[]),
            Engine::Mariadb => ("mariadbd", &MARIADB_PROGRAMS, &[]),
            Engine::Mysql => ("mysqld", &MYSQL_PROGRAMS, &MYSQL_PLUGINS),
        };
        let mut servers = SERVER_FOLDERS.iter().map(|folder| prefix.join(folder).join(name));
        let found = servers.find_map(|server| Some((self.version_of(engine, &server)?, server)));
        let (version, server) = found.ok_or(Defect::NoServer)?;
        let minimum = match engine {
            Engine::Postgres => "",
            Engine::Mariadb => mariadb_minimum(&version),
            Engine::Mysql => MYSQL_VERSION_MIN,
        };
        if is_older(&version, minimum) {
            return Err(Defect::TooOld { version, minimum });
        }
        let package = Package { engine, version, origin: Origin::System, prefix: prefix.to_owned(), server };
        let programs = programs.iter().map(|program| package.bin().join(program));
        let plugins = plugin_files.iter().map(|file| plugin_folder(prefix).join(file));
        let missing: Vec<PathBuf> = programs.chain(plugins).filter(|path| !path.exists()).collect();
        if missing.is_empty() { Ok(package) } else { Err(Defect::MissingFiles(missing)) }
    }

    /// Returns the versions under a folder such as Debian's `/usr/lib/postgresql`.
    pub fn postgresql(&mut self, root: &Path) -> Vec<Package> {
        let prefixes = fs::read_dir(root).into_iter().flatten().flatten();
        let mut packages: Vec<Package> =
            prefixes.filter_map(|prefix| self.examine(Engine::Postgres, &prefix.path()).ok()).collect();
        packages.sort_by(|a, b| a.version.cmp(&b.version));
        packages
    }

    pub fn scan(&mut self, settings: &EngineSettings) -> Vec<Package> {
        let mut packages = self.postgresql(&settings.postgresql);
        packages.extend(self.examine(Engine::Mariadb, &settings.mariadb));
        packages.extend(self.examine(Engine::Mysql, &settings.mysql));
        packages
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
