//! Which of the hosts' versions serves a request. Hosts choose their programs by the major version alone, so an
//! instance may report another minor version than the one that runs.

use crate::prelude::*;
use breakwater_resources::event;
use breakwater_sql_contract::{EngineVersion, Origin};

/// Returns a key for sorting versions: `15.10` is newer than `15.9`.
fn numbers(version: &str) -> Vec<u32> {
    version.split('.').filter_map(|part| part.parse().ok()).collect()
}

/// Whether the request is for this version or its major version. Without a requested version, all match.
fn matches(engine: Engine, version: &str, requested: Option<&str>) -> bool {
    // Terraform sends an empty version if its configuration has none.
    requested.is_none_or(|requested| ["", version, engine.major_version(version)].contains(&requested))
}

/// Returns the version that a host's version offers for a request: itself, or the requested minor version.
///
/// PostgreSQL offers only earlier minor versions. The packages of the other engines are often older than every version
/// that RDS still has, so they offer later ones too.
pub fn offered(available: &EngineVersion, requested: Option<&str>) -> Option<String> {
    let (engine, version) = (available.engine, &available.version);
    if matches(engine, version, requested) {
        return Some(version.clone());
    }
    let (major, requested) = (engine.major_version(version), requested?);
    let minor: u32 = requested.strip_prefix(major)?.strip_prefix('.')?.parse().ok()?;
    let is_offered = engine != Engine::Postgres || (1..*numbers(version).get(1)?).contains(&minor);
    (is_offered && requested == format!("{major}.{minor}")).then(|| requested.to_owned())
}

/// Returns the version that serves a request. The machine's own packages come first, so that a version which hosts can
/// download doesn't change the default.
pub fn best<'v>(
    available: impl IntoIterator<Item = &'v EngineVersion>,
    engine: Engine,
    requested: Option<&str>,
) -> Option<&'v EngineVersion> {
    let serves = |candidate: &&EngineVersion| candidate.engine == engine && offered(candidate, requested).is_some();
    available.into_iter().filter(serves).max_by_key(|candidate| {
        (
            matches(engine, &candidate.version, requested),
            candidate.origin == Origin::System,
            numbers(&candidate.version),
        )
    })
}

/// Returns the version to request for a database that starts from another's files. Every minor version can read them,
/// but a host's PostgreSQL may be too old to offer the same one.
pub fn for_copy(engine: Engine, version: &str) -> &str {
    if engine == Engine::Postgres { engine.major_version(version) } else { version }
}

impl Context {
    /// Returns the write of an event that names the program behind an instance, if that has another version or one
    /// that is newer than this release knows.
    pub async fn version_event(
        &self,
        call: &Call,
        instance: &str,
        database: &DatabaseRecord,
    ) -> Result<Option<Op>, AwsError> {
        let (engine, version) = (database.engine, &database.version);
        let (_, installed) = self.hosts.any_with(engine, version).await?;
        let served = (installed != *version)
            .then(|| format!("Engine version {version} is served by the installed {engine} {installed}."));
        let untested = engine.untested_note(&installed).map(|note| format!("{note}."));
        let message = Vec::from_iter(served.into_iter().chain(untested)).join(" ");
        if message.is_empty() {
            return Ok(None);
        }
        Ok(Some(event(API.name, &call.scope, self.clock.unix_ms(), instance, ("notification", message))?))
    }

    /// Applies the EngineVersion of a modification, which may be a later minor version. The servers stay as they are.
    pub async fn change_version(
        &self,
        call: &Call,
        instance: &str,
        database: &mut DatabaseRecord,
        requested: Option<&str>,
    ) -> Result<Option<Op>, AwsError> {
        let (engine, current) = (database.engine, &database.version);
        let Some(version) = requested.filter(|_| !matches(engine, current, requested)) else { return Ok(None) };
        let is_upgrade =
            engine.major_version(version) == engine.major_version(current) && numbers(version) > numbers(current);
        if !is_upgrade || best(&self.hosts.versions().await, engine, requested).is_none() {
            return Err(invalid_combination(format!("Cannot upgrade {} from {current} to {version}", engine.name())));
        }
        version.clone_into(&mut database.version);
        self.version_event(call, instance, database).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(engine: Engine, version: &str, origin: Origin) -> EngineVersion {
        EngineVersion { engine, version: version.to_owned(), origin }
    }

    #[test]
    fn the_default_is_the_newest_version_of_the_system_or_else_the_newest() {
        let available = [
            version(Engine::Postgres, "15.9", Origin::System),
            version(Engine::Postgres, "15.18", Origin::System),
            version(Engine::Postgres, "17.2", Origin::Downloaded),
            version(Engine::Mysql, "8.0.33", Origin::Downloaded),
            version(Engine::Mysql, "8.4.2", Origin::Downloadable),
        ];
        let found = |engine, requested| best(&available, engine, requested).map(|best| best.version.as_str());
        for (requested, expected) in
            [("", "15.18"), ("15", "15.18"), ("15.9", "15.9"), ("15.1", "15.18"), ("17", "17.2")]
        {
            assert_eq!(found(Engine::Postgres, Some(requested)), Some(expected), "{requested}");
        }
        assert_eq!(["1", "15.19", "8.4"].map(|requested| found(Engine::Postgres, Some(requested))), [None; 3]);
        assert_eq!(found(Engine::Mysql, None), Some("8.4.2"));
        assert_eq!(found(Engine::Mysql, Some("8.0.40")), Some("8.0.33"));
        assert_eq!(found(Engine::Mariadb, None), None);
    }

    #[test]
    fn only_postgresql_is_limited_to_earlier_minor_versions() {
        let offers = |engine, installed, requested| {
            offered(&version(engine, installed, Origin::System), Some(requested)).as_deref() == Some(requested)
        };
        assert!(offers(Engine::Postgres, "15.18", "15.3"));
        for other in ["14.3", "15.0", "15.03", "15.3.x", "15.19"] {
            assert!(!offers(Engine::Postgres, "15.18", other), "{other}");
        }
        assert!(offers(Engine::Mysql, "8.4.2", "8.4.0") && offers(Engine::Mysql, "8.4.2", "8.4.5"));
        for other in ["8", "8.0.35", "8.40.1", "8.4.05", "8.4.+5", "8.4.5.1", "8.4."] {
            assert!(!offers(Engine::Mysql, "8.4.2", other), "{other}");
        }
    }
}
