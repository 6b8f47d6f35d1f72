//! The database engines, and the versions of them that a host can run.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Records of earlier builds have no engine, and decode as the first one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Engine {
    #[default]
    Postgres,
    Mariadb,
    Mysql,
}

impl Engine {
    pub const ALL: [Engine; 3] = [Engine::Postgres, Engine::Mariadb, Engine::Mysql];

    /// The name in RDS's API.
    pub fn name(self) -> &'static str {
        match self {
            Engine::Postgres => "postgres",
            Engine::Mariadb => "mariadb",
            Engine::Mysql => "mysql",
        }
    }

    pub fn from_name(name: &str) -> Option<Engine> {
        Engine::ALL.into_iter().find(|engine| engine.name() == name)
    }

    /// The part of a version that determines its file format: `15` of `15.18`, and `8.4` of `8.4.2`.
    pub fn major_version(self, version: &str) -> &str {
        let parts = if self == Engine::Postgres { 1 } else { 2 };
        version.match_indices('.').nth(parts - 1).map_or(version, |(end, _)| &version[..end])
    }

    /// Returns a warning if the version is newer than all that this release was tested with.
    pub fn untested_note(self, version: &str) -> Option<String> {
        let (newest, effect) = match self {
            Engine::Postgres => (
                "18",
                ": the master user has fewer rights, and a commit that is cancelled while it waits for the standby can \
                 be lost in a failover",
            ),
            Engine::Mariadb => ("11.8", ""),
            Engine::Mysql => ("8.4", ""),
        };
        let numbers = |text: &str| -> Vec<u32> {
            text.split(|c: char| !c.is_ascii_digit()).map_while(|number| number.parse().ok()).collect()
        };
        (numbers(self.major_version(version)) > numbers(newest))
            .then(|| format!("{self} {version} is newer than {newest}, the last version that was tested{effect}"))
    }
}

/// The product's name.
impl fmt::Display for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Engine::Postgres => "PostgreSQL",
            Engine::Mariadb => "MariaDB",
            Engine::Mysql => "MySQL",
        })
    }
}

/// Where a host gets a version's programs from, in order of preference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Origin {
    /// The machine's own packages. A request without a version gets the newest of these, if there are any.
    System,
    Downloaded,
    /// The host downloads it when a database or a request first needs it.
    Downloadable,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EngineVersion {
    pub engine: Engine,
    pub version: String,
    pub origin: Origin,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_major_version_has_two_parts_except_in_postgresql() {
        assert_eq!(["15.18", "15", ""].map(|version| Engine::Postgres.major_version(version)), ["15", "15", ""]);
        assert_eq!(["8.4.2", "8.4", "8"].map(|version| Engine::Mysql.major_version(version)), ["8.4", "8.4", "8"]);
        assert_eq!(Engine::Mariadb.major_version("10.11.19"), "10.11");
    }
}
