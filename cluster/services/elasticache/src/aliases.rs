//! Engine versions that the API offers although no host has them: Redis 7.1, which exists only at AWS, and Valkey. The
//! installed Redis serves them, because they share its protocol and nearly all of its commands. Hosts with Redis 8 or
//! with Valkey serve Redis 7.0 in the same way.

use crate::describe::{engine_name, family};
use crate::events::cache_event;
use crate::hosts::matches_version;
use crate::prelude::*;
use breakwater_cache_contract::servers::VALKEY_PREFIX;
use breakwater_types::Scope;
use serde::Serialize;

pub const VALKEY: &str = "valkey";
/// The engines and versions as AWS describes its caches, in ascending order.
pub const ALIASES: [(&str, &str); 5] =
    [("redis", "7.1.0"), (VALKEY, "7.2.6"), (VALKEY, "8.0.1"), (VALKEY, "8.1.0"), (VALKEY, "8.2.0")];
/// AWS's versions of Redis, for hosts that have another one.
pub const REDIS_VERSIONS: [&str; 2] = ["7.0.7", "7.1.0"];

/// What responses report instead of the installed Redis. It is nested in stored records, so it can't get new fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EngineAlias {
    pub engine: String,
    pub version: String,
}

fn unknown_version(engine: &str, version: Option<&str>) -> AwsError {
    invalid_combination(format!("Cannot find version {} for {engine}", version.unwrap_or_default()))
}

/// Returns None if the request is for an installed engine. Valkey defaults to its newest version.
fn find(engine: &str, version: Option<&str>) -> Result<Option<EngineAlias>, AwsError> {
    let is_requested = |(name, offered): &&(&str, &str)| *name == engine && matches_version(offered, version);
    let has_minor_version = version.is_some_and(|version| version.contains('.'));
    match ALIASES.iter().rfind(is_requested).filter(|_| engine == VALKEY || has_minor_version) {
        Some((engine, version)) => {
            Ok(Some(EngineAlias { engine: (*engine).to_owned(), version: (*version).to_owned() }))
        }
        None if engine == VALKEY => Err(unknown_version(engine, version)),
        None => Ok(None),
    }
}

/// Whether the API offers an installed version under its own number. AWS has no Redis 8.
pub fn is_offered(engine: Engine, installed: &str) -> bool {
    engine != Engine::Redis || installed.starts_with("7.")
}

/// Returns the alias under which an installed version serves a request that names none of the [`ALIASES`].
pub fn alias_of_installed(
    engine: Engine,
    installed: &str,
    requested: Option<&str>,
) -> Result<Option<EngineAlias>, AwsError> {
    if is_offered(engine, installed) && matches_version(installed, requested) {
        return Ok(None);
    }
    let name = engine_name(engine);
    let version = REDIS_VERSIONS.into_iter().rfind(|own| engine == Engine::Redis && matches_version(own, requested));
    let version = version.ok_or_else(|| unknown_version(name, requested))?;
    Ok(Some(EngineAlias { engine: name.to_owned(), version: version.to_owned() }))
}

impl Context {
    /// Returns the alias that a request's Engine and EngineVersion name, if they name one.
    pub fn engine_alias(&self, engine: &str, version: Option<&str>) -> Result<Option<EngineAlias>, AwsError> {
        let alias = find(engine, version)?;
        if let Some(EngineAlias { engine, version }) = &alias {
            self.require_upgrade(&format!("Version {version} of {engine}"))?;
        }
        Ok(alias)
    }

    /// Applies the Engine and EngineVersion of a modification. The servers stay as they are, so any direction works.
    pub fn change_engine(
        &self,
        config: &mut CacheConfig,
        engine: Option<&str>,
        version: Option<&str>,
    ) -> Result<(), AwsError> {
        let (current, engine) = (config.engine_name(), engine.unwrap_or(config.engine_name()).to_lowercase());
        if engine == current && matches_version(config.engine_version(), version) {
            return Ok(());
        }
        if engine != current && (config.engine != Engine::Redis || !["redis", VALKEY].contains(&engine.as_str())) {
            return Err(invalid_combination(format!("The engine can't be changed from {current} to {engine}.")));
        }
        config.alias = match self.engine_alias(&engine, version)? {
            None => alias_of_installed(config.engine, &config.version, version)?,
            alias => alias,
        };
        Ok(())
    }

    /// Returns the write of an event that names the program behind a cache, if its alias is no longer `previous`.
    pub fn alias_event(
        &self,
        (scope, kind, config): (&Scope, ResourceKind, &CacheConfig),
        previous: Option<&EngineAlias>,
    ) -> Result<Option<Op>, AwsError> {
        let (engine, version, installed) = (config.engine_name(), config.engine_version(), &config.version);
        let program = if installed.starts_with(VALKEY_PREFIX) { "" } else { "Redis " };
        let message = format!("Engine {engine} {version} is served by the installed {program}{installed}");
        let has_changed = config.alias.as_ref() != previous;
        has_changed.then(|| cache_event(self, (scope, kind, &config.name), &message)).transpose()
    }
}

impl CacheConfig {
    pub fn engine_name(&self) -> &str {
        self.alias.as_ref().map_or(engine_name(self.engine), |alias| &alias.engine)
    }

    pub fn engine_version(&self) -> &str {
        self.alias.as_ref().map_or(&self.version, |alias| &alias.version)
    }

    pub fn family(&self) -> String {
        family(self.engine_name(), self.engine_version())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redis_8_and_valkey_serve_the_family_redis7() {
        let version = |installed, requested| {
            alias_of_installed(Engine::Redis, installed, requested).map(|alias| alias.map(|alias| alias.version)).ok()
        };
        for installed in ["8.0.2", "Valkey 7.2.5", "Valkey 9.1.0"] {
            let offered = [None, Some("7"), Some("7.0")].map(|requested| version(installed, requested).flatten());
            assert_eq!(offered, ["7.1.0", "7.1.0", "7.0.7"].map(|version| Some(version.to_owned())));
            assert_eq!(
                ["8.0", "7.2", "6.2", "Valkey 9"].map(|other| version(installed, Some(other))),
                [const { None }; 4]
            );
        }
        assert_eq!([None, Some("7.0")].map(|requested| version("7.0.15", requested)), [Some(None), Some(None)]);
        assert!(alias_of_installed(Engine::Memcached, "1.6.18", Some("7.0")).is_err());
    }

    #[test]
    fn only_versions_that_are_not_installed_have_an_alias() {
        let version = |engine, version| find(engine, version).unwrap().map(|alias| alias.version);
        for installed in [None, Some("7"), Some("7.0"), Some("7.10"), Some("5.0")] {
            assert_eq!(version("redis", installed), None, "{installed:?}");
        }
        assert_eq!(version("memcached", Some("7.1")), None);
        assert_eq!(version("redis", Some("7.1")).as_deref(), Some("7.1.0"));
        assert_eq!(version(VALKEY, Some("7")).as_deref(), Some("7.2.6"));
        assert_eq!(version(VALKEY, Some("8.0")).as_deref(), Some("8.0.1"));
        assert_eq!(version(VALKEY, None).as_deref(), Some("8.2.0"));
        assert!(find(VALKEY, Some("7.1")).is_err() && find(VALKEY, Some("")).is_err());
    }
}
