//! DescribeCacheEngineVersions, which lists the versions that are installed on the hosts, and their aliases.

use crate::aliases::{ALIASES, REDIS_VERSIONS, VALKEY, is_offered};
use crate::describe::{engine_name, family};
use crate::prelude::*;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    engine: Option<String>,
    engine_version: Option<String>,
    cache_parameter_group_family: Option<String>,
    default_only: Option<bool>,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeCacheEngineVersions;

impl ResourceOperation for DescribeCacheEngineVersions {
    operation!(DescribeCacheEngineVersions, Request, Access::List);

    async fn handle(ctx: &Arc<Context>, _call: &Call, request: Request) -> Result<Value, AwsError> {
        let mut versions: BTreeMap<String, Value> = BTreeMap::new();
        let installed: Vec<(Engine, String)> =
            ctx.hosts.poll().await.into_values().flat_map(|host| host.engines).collect();
        let has_aliases = ctx.can_store_new_fields() && installed.iter().any(|(engine, _)| *engine == Engine::Redis);
        let offered = installed.iter().filter(|(engine, version)| is_offered(*engine, version));
        let offered = Vec::from_iter(offered.map(|(engine, version)| (engine_name(*engine), version.as_str())));
        let [oldest, _] = REDIS_VERSIONS;
        let lacks_oldest = !offered.iter().any(|(_, version)| version.starts_with("7.0."));
        let aliases = ALIASES.into_iter().rev().chain(lacks_oldest.then_some((engine_name(Engine::Redis), oldest)));
        // AWS lists these versions without their last number.
        let aliases = aliases.filter_map(|(name, version)| Some((name, version.rsplit_once('.')?.0)));
        for (name, version) in offered.into_iter().chain(aliases.filter(|_| has_aliases)) {
            let family = family(name, version);
            let matches_filter = |requested: &Option<String>, actual: &str| {
                requested.as_deref().is_none_or(|requested| requested == actual)
            };
            let has_version = request.engine_version.as_deref().is_none_or(|requested| version.starts_with(requested));
            if matches_filter(&request.engine, name)
                && matches_filter(&request.cache_parameter_group_family, &family)
                && has_version
            {
                let description = json!({
                    "Engine": name,
                    "EngineVersion": version,
                    "CacheParameterGroupFamily": family,
                    "CacheEngineDescription": match name {
                        "redis" => "Redis",
                        VALKEY => "Valkey",
                        other => other,
                    },
                    "CacheEngineVersionDescription": format!("{name} version {version}"),
                });
                // The default is the version on the first host, or Valkey's newest, which a new cache gets unless it
                // requests another.
                let key = if request.default_only == Some(true) { family } else { format!("{name} {version}") };
                versions.entry(key).or_insert(description);
            }
        }
        let page = API.page(versions.into_iter().collect(), request.marker.as_deref(), request.max_records)?;
        Ok(API.page_response("CacheEngineVersions", page, identity))
    }
}
