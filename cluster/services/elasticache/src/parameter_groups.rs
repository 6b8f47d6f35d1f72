//! Cache parameter groups: an engine's parameters with values of one's own.

use crate::node_types::memory_bytes;
use crate::parameters::{self, CLUSTER_ENABLED, Parameter, RESERVED};
use crate::prelude::*;
use crate::request::name;
use crate::shapes::{CLUSTER_ON, family};
use breakwater_cache_contract::servers;
use breakwater_types::Scope;
use serde::Serialize;

const NAME_CHARS_MAX: usize = 255;
/// Those that hosts may have.
const FAMILIES: [(&str, Engine); 2] = [("redis7", Engine::Redis), ("memcached1.6", Engine::Memcached)];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParameterGroupRecord {
    pub name: String,
    /// As `redis7`.
    pub family: String,
    pub description: String,
    pub values: BTreeMap<String, String>,
    pub tags: Tags,
}

impl Resource for ParameterGroupRecord {
    const KIND: Kind = PARAMETER_GROUP;

    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

fn engine_of(family: &str) -> Result<Engine, AwsError> {
    let found = FAMILIES.iter().find(|(known, _)| *known == family);
    let unknown =
        || invalid_parameter(format!("CacheParameterGroupFamily {family} is not a valid parameter group family."));
    found.map(|(_, engine)| *engine).ok_or_else(unknown)
}

/// Those that nobody has made, nor can change.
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
    all.extend(redis.map(|(family, _)| group(family, CLUSTER_ON, is_on())));
    all
}

impl ParameterGroupRecord {
    fn has_cluster_mode(&self) -> bool {
        self.values.get(CLUSTER_ENABLED).is_some_and(|value| value == "yes")
    }

    fn shown(&self, scope: &Scope) -> Value {
        json!({
            "CacheParameterGroupName": self.name,
            "CacheParameterGroupFamily": self.family,
            "Description": self.description,
            "IsGlobal": false,
            "ARN": PARAMETER_GROUP.arn(scope, &self.name).to_string(),
        })
    }
}

async fn find(ctx: &Context, call: &Call, named: &str) -> Result<ParameterGroupRecord, AwsError> {
    match defaults().into_iter().find(|group| group.name == name_of(named)) {
        Some(group) => Ok(group),
        None => Ok(ctx.existing::<ParameterGroupRecord>(call, named).await?.record),
    }
}

/// Whether replication groups with these parameters have cluster mode.
pub async fn is_for_cluster_mode(ctx: &Context, call: &Call, named: &str) -> Result<bool, AwsError> {
    find(ctx, call, named).await.map(|group| group.has_cluster_mode())
}

/// What a server of the cache is told, and how many bytes it has for keys and values.
pub async fn settings(ctx: &Context, call: &Call, set: &CacheSet) -> Result<(Vec<(String, String)>, u64), AwsError> {
    let group = find(ctx, call, &set.parameter_group()).await?;
    if group.family != family(set.engine, &set.version) {
        let (name, version) = (&group.name, &set.version);
        return Err(invalid_combination(format!(
            "The parameter group {name} of {} doesn't fit version {version}.",
            group.family
        )));
    }
    if group.has_cluster_mode() != set.has_cluster_mode() {
        let (name, has) = (&group.name, if group.has_cluster_mode() { "yes" } else { "no" });
        return Err(invalid_combination(format!(
            "The parameter group {name} has {CLUSTER_ENABLED} {has}, which is chosen when a replication group is created."
        )));
    }
    let value = |parameter: &Parameter| {
        group.values.get(parameter.name).map_or_else(|| parameter.default.to_owned(), Clone::clone)
    };
    let all = parameters::all(set.engine);
    let reserved = all.iter().find(|parameter| parameter.name == RESERVED).and_then(|p| value(p).parse().ok());
    let told = all.iter().filter(|parameter| ![RESERVED, CLUSTER_ENABLED].contains(&parameter.name));
    let memory_bytes = memory_bytes(&set.node_type)? / 100 * (100 - reserved.unwrap_or(0_u64));
    Ok((told.map(|parameter| (parameter.name.to_owned(), value(parameter))).collect(), memory_bytes))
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

impl OnResource for CreateCacheParameterGroup {
    on_resource!(CreateCacheParameterGroup, CreateRequest, Access::Write, PARAMETER_GROUP);

    fn named(request: &CreateRequest) -> &str {
        &request.cache_parameter_group_name
    }

    fn tags(request: &CreateRequest) -> Option<&[Tag]> {
        Some(&request.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        engine_of(&request.cache_parameter_group_family)?;
        let mut tags = Tags::new();
        add_tags(&mut tags, &request.tags)?;
        let group = ParameterGroupRecord {
            name: name("CacheParameterGroupName", &request.cache_parameter_group_name, NAME_CHARS_MAX)?,
            family: request.cache_parameter_group_family,
            description: request.description,
            values: BTreeMap::new(),
            tags,
        };
        ctx.commit(call, || async {
            let at = PARAMETER_GROUP.key(&call.scope, &group.name);
            if ctx.resource::<ParameterGroupRecord>(call, &group.name).await?.is_some() {
                let message = format!("Parameter group {} already exists", group.name);
                return Err(AwsError::client("CacheParameterGroupAlreadyExists", message));
            }
            let response = json!({"CacheParameterGroup": group.shown(&call.scope)});
            Ok(Change { compares: vec![Compare::Absent(at.clone())], ops: vec![put(at, &group)?], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Wished {
    parameter_name: Option<String>,
    parameter_value: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ChangeRequest {
    cache_parameter_group_name: String,
    #[serde(default)]
    parameter_name_values: Vec<Wished>,
    #[serde(default)]
    reset_all_parameters: bool,
}

fn known<'p>(engine: Engine, wished: &Wished) -> Result<&'p Parameter, AwsError> {
    let name = wished.parameter_name.as_deref().unwrap_or_default();
    let found = parameters::all(engine).iter().find(|parameter| parameter.name == name);
    found.ok_or_else(|| invalid_parameter(format!("Invalid parameter name: {name}")))
}

type EditValues<'e> = &'e (dyn Fn(Engine, &mut BTreeMap<String, String>) -> Result<(), AwsError> + Sync);

/// Changes a group, and the caches that have it: Redis takes its parameters at once, memcached at its next reboot.
async fn change(ctx: &Context, call: &Call, named: &str, edit: EditValues<'_>) -> Result<Value, AwsError> {
    if name_of(named).starts_with("default.") {
        return Err(invalid_parameter(format!(
            "The parameter group {named} is a default one, which can't be changed."
        )));
    }
    ctx.commit(call, || async {
        let mut found = ctx.existing::<ParameterGroupRecord>(call, named).await?;
        let had_cluster_mode = found.record.has_cluster_mode();
        edit(engine_of(&found.record.family)?, &mut found.record.values)?;
        if had_cluster_mode != found.record.has_cluster_mode() {
            ctx.check_unused(call, &found.record.name).await?;
        }
        Ok(Change {
            compares: vec![found.unchanged()],
            ops: vec![found.put()?],
            response: json!({"CacheParameterGroupName": found.record.name}),
        })
    })
    .await?;
    let name = name_of(named);
    for (kind, set, servers) in ctx.all(call).await?.into_iter().filter(|(_, set, _)| set.parameter_group == name) {
        let (settings, memory_bytes) = settings(ctx, call, &set).await?;
        if settings == servers.settings && memory_bytes == servers.memory_bytes {
            continue;
        }
        let (at, owner) = (servers::key(&servers.id), kind.key(&call.scope, &set.name));
        let plan = || async {
            let nothing = Change { compares: vec![], ops: vec![], response: () };
            // Either record as it is now: others may have changed it.
            if set.engine == Engine::Memcached {
                let found = ctx.store().find::<CacheSet>(call, owner.clone()).await?;
                let Some(mut found) = found.filter(|found| found.record.id == set.id) else { return Ok(nothing) };
                found.record.has_pending = true;
                return Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response: () });
            }
            let found = ctx.store().find::<CacheRecord>(call, at.clone()).await?;
            let Some(mut found) = found else { return Ok(nothing) };
            found.record.settings.clone_from(&settings);
            found.record.memory_bytes = memory_bytes;
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response: () })
        };
        ctx.store().note(call, plan).await?;
    }
    Ok(json!({"CacheParameterGroupName": name}))
}

pub struct ModifyCacheParameterGroup;

impl OnResource for ModifyCacheParameterGroup {
    on_resource!(ModifyCacheParameterGroup, ChangeRequest, Access::Write, PARAMETER_GROUP);

    fn named(request: &ChangeRequest) -> &str {
        &request.cache_parameter_group_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ChangeRequest) -> Result<Value, AwsError> {
        let set = |engine, values: &mut BTreeMap<String, String>| {
            for wished in &request.parameter_name_values {
                let (parameter, value) =
                    (known(engine, wished)?, wished.parameter_value.as_deref().unwrap_or_default());
                if !parameter.takes(value) {
                    let name = parameter.name;
                    return Err(invalid_parameter(format!(
                        "The parameter value {value} is not valid for {name}: {}",
                        parameter.allowed()
                    )));
                }
                values.insert(parameter.name.to_owned(), value.to_owned());
            }
            Ok(())
        };
        change(ctx, call, &request.cache_parameter_group_name, &set).await
    }
}

pub struct ResetCacheParameterGroup;

impl OnResource for ResetCacheParameterGroup {
    on_resource!(ResetCacheParameterGroup, ChangeRequest, Access::Write, PARAMETER_GROUP);

    fn named(request: &ChangeRequest) -> &str {
        &request.cache_parameter_group_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ChangeRequest) -> Result<Value, AwsError> {
        let reset = |engine, values: &mut BTreeMap<String, String>| {
            if request.reset_all_parameters {
                values.clear();
            }
            for wished in &request.parameter_name_values {
                values.remove(known(engine, wished)?.name);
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
        match self.all_sets(call).await?.iter().find(|(_, set, _)| set.parameter_group == *group) {
            Some((_, user, _)) => {
                let message = format!("The parameter group {group} is in use by {}.", user.name);
                Err(AwsError::client("InvalidCacheParameterGroupState", message))
            }
            None => Ok(()),
        }
    }
}

pub struct DeleteCacheParameterGroup;

impl OnResource for DeleteCacheParameterGroup {
    on_resource!(DeleteCacheParameterGroup, DeleteRequest, Access::Write, PARAMETER_GROUP);

    fn named(request: &DeleteRequest) -> &str {
        &request.cache_parameter_group_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let found = ctx.existing::<ParameterGroupRecord>(call, &request.cache_parameter_group_name).await?;
            let name = &found.record.name;
            ctx.check_unused(call, name).await?;
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.delete()], response: json!({}) })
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

impl OnResource for DescribeCacheParameterGroups {
    on_resource!(DescribeCacheParameterGroups, DescribeRequest, Access::List, PARAMETER_GROUP);

    fn named(request: &DescribeRequest) -> &str {
        request.cache_parameter_group_name.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let found = match &request.cache_parameter_group_name {
            Some(named) => vec![find(ctx, call, named).await?],
            None => {
                let mut all: Vec<ParameterGroupRecord> = ctx.list(call).await?;
                all.extend(defaults());
                all
            }
        };
        let shown = found.iter().map(|group| (group.name.clone(), group.shown(&call.scope)));
        let page = page(shown.collect(), request.max_records, request.marker.as_deref())?;
        Ok(paged("CacheParameterGroups", page.items, page.next))
    }
}

fn shown(engine: Engine, values: &BTreeMap<String, String>) -> Vec<(String, Value)> {
    let change = if engine == Engine::Redis { "immediate" } else { "requires-reboot" };
    let one = |parameter: &Parameter| {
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
    parameters::all(engine).iter().map(|parameter| (parameter.name.to_owned(), one(parameter))).collect()
}

pub struct DescribeCacheParameters;

impl OnResource for DescribeCacheParameters {
    on_resource!(DescribeCacheParameters, DescribeRequest, Access::List, PARAMETER_GROUP);

    fn named(request: &DescribeRequest) -> &str {
        request.cache_parameter_group_name.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let group = find(ctx, call, request.cache_parameter_group_name.as_deref().unwrap_or_default()).await?;
        let mut all = shown(engine_of(&group.family)?, &group.values);
        if group.name.starts_with("default.") {
            all.iter_mut().for_each(|(_, one)| one["Source"] = "system".into());
        }
        all.retain(|(_, shown)| request.source.as_deref().is_none_or(|source| shown["Source"] == source));
        let page = page(all, request.max_records, request.marker.as_deref())?;
        Ok(paged("Parameters", page.items, page.next))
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

impl OnResource for DescribeEngineDefaultParameters {
    on_resource!(DescribeEngineDefaultParameters, DefaultsRequest, Access::List, PARAMETER_GROUP);

    fn named(_request: &DefaultsRequest) -> &str {
        "*"
    }

    async fn handle(_ctx: &Arc<Context>, _call: &Call, request: DefaultsRequest) -> Result<Value, AwsError> {
        let all = shown(engine_of(&request.cache_parameter_group_family)?, &BTreeMap::new());
        let page = page(all, request.max_records, request.marker.as_deref())?;
        let mut defaults = paged("Parameters", page.items, page.next);
        defaults["CacheParameterGroupFamily"] = request.cache_parameter_group_family.into();
        Ok(json!({"EngineDefaults": defaults}))
    }
}
