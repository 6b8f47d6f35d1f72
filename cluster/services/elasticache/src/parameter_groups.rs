//! Cache parameter groups, which hold custom values for an engine's parameters.

use crate::aliases::VALKEY;
use crate::conditions;
use crate::describe::CLUSTER_MODE_SUFFIX;
use crate::node_types::memory_bytes;
use crate::parameters::{self, CLUSTER_ENABLED, Parameter, RESERVED_BYTES, RESERVED_MEMORY, databases};
use crate::prelude::*;
use crate::validation::validate_name;
use breakwater_cache_contract::servers;
use breakwater_types::Scope;
use serde::Serialize;

const NAME_CHARS_MAX: usize = 255;
/// The supported parameter group families.
const FAMILIES: [(&str, Engine); 4] = [
    ("redis7", Engine::Redis),
    ("valkey7", Engine::Redis),
    ("valkey8", Engine::Redis),
    ("memcached1.6", Engine::Memcached),
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParameterGroupRecord {
    pub name: String,
    /// A family such as `redis7`.
    pub family: String,
    pub description: String,
    pub values: BTreeMap<String, String>,
    pub tags: Tags,
}

impl Record for ParameterGroupRecord {
    const KIND: ResourceKind = PARAMETER_GROUP;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for ParameterGroupRecord {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

fn engine_of(family: &str) -> Result<Engine, AwsError> {
    let entry = FAMILIES.iter().find(|(name, _)| *name == family);
    let unknown =
        || invalid_parameter(format!("CacheParameterGroupFamily {family} is not a valid parameter group family."));
    entry.map(|(_, engine)| *engine).ok_or_else(unknown)
}

/// Returns the built-in groups, which aren't stored and can't be modified.
fn defaults() -> Vec<ParameterGroupRecord> {
    let group = |family: &str, mode: &str, values: BTreeMap<String, String>| ParameterGroupRecord {
        name: format!("default.{family}{mode}"),
        family: family.to_owned(),
        description: format!(
            "Default parameter group for {family}{}",
            if mode.is_empty() { "" } else { " with cluster mode on" }
        ),
        values,
        tags: Tags::new(),
    };
    let mut all: Vec<ParameterGroupRecord> =
        FAMILIES.iter().map(|(family, _)| group(family, "", BTreeMap::new())).collect();
    let is_on = || BTreeMap::from([(CLUSTER_ENABLED.to_owned(), "yes".to_owned())]);
    let redis = FAMILIES.iter().filter(|(_, engine)| *engine == Engine::Redis);
    all.extend(redis.map(|(family, _)| group(family, CLUSTER_MODE_SUFFIX, is_on())));
    all
}

impl ParameterGroupRecord {
    fn has_cluster_mode(&self) -> bool {
        self.values.get(CLUSTER_ENABLED).is_some_and(|value| value == "yes")
    }

    fn describe(&self, scope: &Scope) -> Value {
        json!({
            "CacheParameterGroupName": self.name,
            "CacheParameterGroupFamily": self.family,
            "Description": self.description,
            "IsGlobal": false,
            "ARN": PARAMETER_GROUP.arn(scope, &self.name).to_string(),
        })
    }
}

async fn find(ctx: &Context, call: &Call, identifier: &str) -> Result<ParameterGroupRecord, AwsError> {
    match defaults().into_iter().find(|group| group.name == canonical_name(identifier)) {
        Some(group) => Ok(group),
        None => Ok(ctx.get::<ParameterGroupRecord>(call, identifier).await?.record),
    }
}

/// Whether replication groups with these parameters have cluster mode.
pub async fn is_for_cluster_mode(ctx: &Context, call: &Call, identifier: &str) -> Result<bool, AwsError> {
    find(ctx, call, identifier).await.map(|group| group.has_cluster_mode())
}

/// Returns the settings for the cache's servers, and the bytes that each has for keys and values.
pub async fn settings(
    ctx: &Context,
    call: &Call,
    config: &CacheConfig,
) -> Result<(Vec<(String, String)>, u64), AwsError> {
    let group = find(ctx, call, &config.parameter_group()).await?;
    if group.family != config.family() {
        let (name, version) = (&group.name, config.engine_version());
        return Err(invalid_combination(format!(
            "The parameter group {name} of family {} is not compatible with version {version}.",
            group.family
        )));
    }
    if group.has_cluster_mode() != config.has_cluster_mode() {
        let (name, value) = (&group.name, if group.has_cluster_mode() { "yes" } else { "no" });
        return Err(invalid_combination(format!(
            "The parameter group {name} has {CLUSTER_ENABLED} {value}, but the cluster mode of a replication \
             group is fixed at creation."
        )));
    }
    let reserved: u64 = parameters::value_of(config.engine, &group.values, RESERVED_MEMORY).parse().unwrap_or(0);
    let total = memory_bytes(&config.node_type)?;
    let memory_bytes = match parameters::value_of(config.engine, &group.values, RESERVED_BYTES).parse().unwrap_or(0) {
        0 => total / 100 * (100 - reserved),
        // As with a percentage, a tenth remains. To Redis, zero would mean no limit.
        bytes => total.saturating_sub(bytes).max(total / 10),
    };
    Ok((parameters::server_settings(config.engine, &group.values), memory_bytes))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    cache_parameter_group_name: String,
    cache_parameter_group_family: String,
    description: String,
    #[serde(default)]
    tags: Vec<Tag>,
}

pub struct CreateCacheParameterGroup;

impl ResourceOperation for CreateCacheParameterGroup {
    operation!(CreateCacheParameterGroup, CreateRequest, Access::Write, PARAMETER_GROUP);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);
    const CONDITION_KEYS: &'static [&'static str] = &[conditions::PARAMETER_GROUP_NAME];

    fn conditions(request: &CreateRequest, keys: &mut ConditionKeys) {
        keys.set(conditions::PARAMETER_GROUP_NAME, canonical_name(&request.cache_parameter_group_name));
    }

    fn name(request: &CreateRequest) -> &str {
        &request.cache_parameter_group_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        engine_of(&request.cache_parameter_group_family)?;
        if request.cache_parameter_group_family.starts_with(VALKEY) {
            ctx.require_upgrade("Valkey")?;
        }
        let tags = API.new_tags(&request.tags)?;
        let group = ParameterGroupRecord {
            name: validate_name("CacheParameterGroupName", &request.cache_parameter_group_name, NAME_CHARS_MAX)?,
            family: request.cache_parameter_group_family,
            description: request.description,
            values: BTreeMap::new(),
            tags,
        };
        ctx.create(call, &group, json!({"CacheParameterGroup": group.describe(&call.scope)})).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ParameterValue {
    parameter_name: Option<String>,
    parameter_value: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ChangeRequest {
    cache_parameter_group_name: String,
    #[serde(default)]
    parameter_name_values: Vec<ParameterValue>,
    #[serde(default)]
    reset_all_parameters: bool,
}

fn find_parameter<'p>(engine: Engine, requested: &ParameterValue) -> Result<&'p Parameter, AwsError> {
    let name = requested.parameter_name.as_deref().unwrap_or_default();
    let parameter = parameters::all(engine).iter().find(|parameter| parameter.name == name);
    parameter.ok_or_else(|| invalid_parameter(format!("Invalid parameter name: {name}")))
}

type EditValues<'e> = &'e (dyn Fn(Engine, &mut BTreeMap<String, String>) -> Result<(), AwsError> + Sync);

/// Changes a group and the caches that use it. Redis applies parameters at once, memcached at its next reboot.
async fn change(ctx: &Context, call: &Call, identifier: &str, edit: EditValues<'_>) -> Result<Value, AwsError> {
    if canonical_name(identifier).starts_with("default.") {
        return Err(invalid_parameter(format!(
            "The parameter group {identifier} is a default group, and can't be modified."
        )));
    }
    ctx.commit(call, || async {
        let mut stored = ctx.get::<ParameterGroupRecord>(call, identifier).await?;
        let fixed_values = |group: &ParameterGroupRecord| (group.has_cluster_mode(), databases(&group.values));
        let before = fixed_values(&stored.record);
        edit(engine_of(&stored.record.family)?, &mut stored.record.values)?;
        if before != fixed_values(&stored.record) {
            ctx.check_unused(call, &stored.record.name).await?;
        }
        Ok(Change {
            compares: vec![stored.unchanged()],
            ops: vec![stored.put()?],
            response: json!({"CacheParameterGroupName": stored.record.name}),
        })
    })
    .await?;
    let name = canonical_name(identifier);
    for (kind, config, servers) in
        ctx.all_shards(call).await?.into_iter().filter(|(_, config, _)| config.parameter_group == name)
    {
        let (settings, memory_bytes) = settings(ctx, call, &config).await?;
        if settings == servers.settings && memory_bytes == servers.memory_bytes {
            continue;
        }
        let (key, owner) = (servers::key(&servers.id), kind.key(&call.scope, &config.name));
        let plan = || async {
            let no_change = Change { compares: vec![], ops: vec![], response: () };
            // The record is read again, because it may have been modified concurrently.
            if config.engine == Engine::Memcached {
                let stored = ctx.store().find::<CacheConfig>(call, owner.clone()).await?;
                let Some(mut stored) = stored.filter(|stored| stored.record.id == config.id) else {
                    return Ok(no_change);
                };
                stored.record.has_pending = true;
                return Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?], response: () });
            }
            let stored = ctx.store().find::<CacheRecord>(call, key.clone()).await?;
            let Some(mut stored) = stored else { return Ok(no_change) };
            stored.record.settings.clone_from(&settings);
            stored.record.memory_bytes = memory_bytes;
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?], response: () })
        };
        ctx.store().note(call, plan).await?;
    }
    Ok(json!({"CacheParameterGroupName": name}))
}

pub struct ModifyCacheParameterGroup;

impl ResourceOperation for ModifyCacheParameterGroup {
    operation!(ModifyCacheParameterGroup, ChangeRequest, Access::Write, PARAMETER_GROUP);
    const CONDITION_KEYS: &'static [&'static str] = &[conditions::PARAMETER_GROUP_NAME];

    fn conditions(request: &ChangeRequest, keys: &mut ConditionKeys) {
        keys.set(conditions::PARAMETER_GROUP_NAME, canonical_name(&request.cache_parameter_group_name));
    }

    fn name(request: &ChangeRequest) -> &str {
        &request.cache_parameter_group_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ChangeRequest) -> Result<Value, AwsError> {
        let assign = |engine, values: &mut BTreeMap<String, String>| {
            for requested in &request.parameter_name_values {
                let (parameter, value) =
                    (find_parameter(engine, requested)?, requested.parameter_value.as_deref().unwrap_or_default());
                if !parameter.accepts(value) {
                    let name = parameter.name;
                    return Err(invalid_parameter(format!(
                        "The parameter value {value} is not valid for {name}: {}",
                        parameter.allowed()
                    )));
                }
                ctx.require_format(parameter.format_min(), &format!("The parameter {}", parameter.name))?;
                values.insert(parameter.name.to_owned(), value.to_owned());
            }
            Ok(())
        };
        change(ctx, call, &request.cache_parameter_group_name, &assign).await
    }
}

pub struct ResetCacheParameterGroup;

impl ResourceOperation for ResetCacheParameterGroup {
    operation!(ResetCacheParameterGroup, ChangeRequest, Access::Write, PARAMETER_GROUP);
    const CONDITION_KEYS: &'static [&'static str] = &[conditions::PARAMETER_GROUP_NAME];

    fn conditions(request: &ChangeRequest, keys: &mut ConditionKeys) {
        keys.set(conditions::PARAMETER_GROUP_NAME, canonical_name(&request.cache_parameter_group_name));
    }

    fn name(request: &ChangeRequest) -> &str {
        &request.cache_parameter_group_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ChangeRequest) -> Result<Value, AwsError> {
        let reset = |engine, values: &mut BTreeMap<String, String>| {
            if request.reset_all_parameters {
                values.clear();
            }
            for requested in &request.parameter_name_values {
                values.remove(find_parameter(engine, requested)?.name);
            }
            Ok(())
        };
        change(ctx, call, &request.cache_parameter_group_name, &reset).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    cache_parameter_group_name: String,
}

impl Context {
    async fn check_unused(&self, call: &Call, group: &str) -> Result<(), AwsError> {
        match self.all_caches(call).await?.iter().find(|(_, config, _)| config.parameter_group == *group) {
            Some((_, cache, _)) => {
                let message = format!("The parameter group {group} is in use by {}.", cache.name);
                Err(AwsError::client("InvalidCacheParameterGroupState", message))
            }
            None => Ok(()),
        }
    }
}

pub struct DeleteCacheParameterGroup;

impl ResourceOperation for DeleteCacheParameterGroup {
    operation!(DeleteCacheParameterGroup, DeleteRequest, Access::Write, PARAMETER_GROUP);
    const CONDITION_KEYS: &'static [&'static str] = &[conditions::PARAMETER_GROUP_NAME];

    fn conditions(request: &DeleteRequest, keys: &mut ConditionKeys) {
        keys.set(conditions::PARAMETER_GROUP_NAME, canonical_name(&request.cache_parameter_group_name));
    }

    fn name(request: &DeleteRequest) -> &str {
        &request.cache_parameter_group_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let stored = ctx.get::<ParameterGroupRecord>(call, &request.cache_parameter_group_name).await?;
            let name = &stored.record.name;
            ctx.check_unused(call, name).await?;
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.delete()], response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    cache_parameter_group_name: Option<String>,
    source: Option<String>,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeCacheParameterGroups;

impl ResourceOperation for DescribeCacheParameterGroups {
    operation!(DescribeCacheParameterGroups, DescribeRequest, Access::List, PARAMETER_GROUP);

    fn name(request: &DescribeRequest) -> &str {
        request.cache_parameter_group_name.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let (token, size) = (request.marker.as_deref(), request.max_records);
        let page = match &request.cache_parameter_group_name {
            Some(name) => API.page(vec![(canonical_name(name), find(ctx, call, name).await?)], token, size)?,
            None => ctx.page_with_builtin(call, (token, size), defaults(), |_| true).await?,
        };
        Ok(API.page_response("CacheParameterGroups", page, |group| group.describe(&call.scope)))
    }
}

fn describe_parameters(engine: Engine, values: &BTreeMap<String, String>) -> Vec<(String, Value)> {
    let change = if engine == Engine::Redis { "immediate" } else { "requires-reboot" };
    let describe = |parameter: &Parameter| {
        let value = values.get(parameter.name);
        json!({
            "ParameterName": parameter.name,
            "ParameterValue": value.map_or(parameter.default, String::as_str),
            "Description": parameter.description,
            "Source": if value.is_some() { "user" } else { "system" },
            "DataType": parameter.data_type(),
            "AllowedValues": parameter.allowed(),
            "IsModifiable": true,
            "MinimumEngineVersion": if engine == Engine::Redis { "7.0.0" } else { "1.6.0" },
            "ChangeType": change,
        })
    };
    parameters::all(engine).iter().map(|parameter| (parameter.name.to_owned(), describe(parameter))).collect()
}

pub struct DescribeCacheParameters;

impl ResourceOperation for DescribeCacheParameters {
    operation!(DescribeCacheParameters, DescribeRequest, Access::List, PARAMETER_GROUP);

    fn name(request: &DescribeRequest) -> &str {
        request.cache_parameter_group_name.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let group = find(ctx, call, request.cache_parameter_group_name.as_deref().unwrap_or_default()).await?;
        let mut all = describe_parameters(engine_of(&group.family)?, &group.values);
        if group.name.starts_with("default.") {
            all.iter_mut().for_each(|(_, parameter)| parameter["Source"] = "system".into());
        }
        all.retain(|(_, description)| request.source.as_deref().is_none_or(|source| description["Source"] == source));
        let page = API.page(all, request.marker.as_deref(), request.max_records)?;
        Ok(API.page_response("Parameters", page, identity))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DefaultsRequest {
    cache_parameter_group_family: String,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeEngineDefaultParameters;

impl ResourceOperation for DescribeEngineDefaultParameters {
    operation!(
        DescribeEngineDefaultParameters,
        DefaultsRequest,
        Access::List,
        ResourceKind { tag_access: None, ..PARAMETER_GROUP }
    );

    async fn handle(_ctx: &Arc<Context>, _call: &Call, request: DefaultsRequest) -> Result<Value, AwsError> {
        let all = describe_parameters(engine_of(&request.cache_parameter_group_family)?, &BTreeMap::new());
        let page = API.page(all, request.marker.as_deref(), request.max_records)?;
        let mut defaults = API.page_response("Parameters", page, identity);
        defaults["CacheParameterGroupFamily"] = request.cache_parameter_group_family.into();
        Ok(json!({"EngineDefaults": defaults}))
    }
}
