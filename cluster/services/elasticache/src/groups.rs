//! CreateReplicationGroup, DescribeReplicationGroups, DeleteReplicationGroup.

use crate::conditions;
use crate::creation::{CreateOptions, NewCache, create};
use crate::describe::{CLUSTER_MODE_SUFFIX, ShardView, describe_group};
use crate::kinds::of_kind;
use crate::parameter_groups::is_for_cluster_mode;
use crate::prelude::*;
use crate::shards::{NodeGroup, requested_shards};
use crate::snapshot_record::SnapshotRecord;
use crate::validation::cache_name;
use breakwater_cache_contract::servers::MEMBERS_MAX;
use breakwater_types::formats::SHARDS;
use std::time::Duration;
use tokio::time::Instant;

/// A describe call for a single cache that is changing waits this long for it to become available.
pub const SETTLE_TIMEOUT: Duration = Duration::from_secs(6);
pub const SETTLE_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    replication_group_id: String,
    replication_group_description: String,
    global_replication_group_id: Option<String>,
    primary_cluster_id: Option<String>,
    automatic_failover_enabled: Option<bool>,
    #[serde(rename = "MultiAZEnabled")]
    multi_az_enabled: Option<bool>,
    num_cache_clusters: Option<usize>,
    #[serde(default, rename = "PreferredCacheClusterAZs")]
    zones: Vec<String>,
    num_node_groups: Option<usize>,
    replicas_per_node_group: Option<usize>,
    #[serde(default)]
    node_group_configuration: Vec<NodeGroup>,
    #[serde(flatten)]
    options: CreateOptions,
}

pub struct CreateReplicationGroup;

impl ResourceOperation for CreateReplicationGroup {
    operation!(CreateReplicationGroup, CreateRequest, Access::Write, GROUP);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.options.tags);
    const CONDITION_KEYS: &'static [&'static str] = &[
        conditions::AT_REST_ENCRYPTION,
        conditions::AUTH_TOKEN,
        conditions::AUTOMATIC_FAILOVER,
        conditions::CLUSTER_MODE,
        conditions::ENGINE_TYPE,
        conditions::ENGINE_VERSION,
        conditions::KMS_KEY,
        conditions::MULTI_AZ,
        conditions::NODE_GROUPS,
        conditions::NODE_TYPE,
        conditions::PARAMETER_GROUP_NAME,
        conditions::REPLICAS,
        conditions::SNAPSHOT_RETENTION,
        conditions::TRANSIT_ENCRYPTION,
    ];

    fn resources(request: &CreateRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(request.options.resources((GROUP, &request.replication_group_id)))
    }

    fn conditions(request: &CreateRequest, keys: &mut ConditionKeys) {
        let options = &request.options;
        options.conditions(Engine::Redis, keys);
        options.encryption_conditions(keys);
        // The keys come from the request alone, so cluster-enabled in a custom parameter group doesn't count.
        let has_cluster_mode = request.shard_count() > 1
            || matches!(options.cluster_mode(), Ok(Some(true)))
            || options.parameter_group().is_some_and(|name| canonical_name(name).ends_with(CLUSTER_MODE_SUFFIX));
        let per_shard = request.node_group_configuration.iter().filter_map(|group| group.replica_count);
        let unsharded = request.num_cache_clusters.map(|count| count.saturating_sub(1));
        let replicas = per_shard.chain(request.replicas_per_node_group).chain(unsharded).max();
        conditions::set(
            keys,
            conditions::AUTOMATIC_FAILOVER,
            request.automatic_failover_enabled.or(Some(has_cluster_mode)),
        );
        conditions::set(keys, conditions::CLUSTER_MODE, Some(has_cluster_mode));
        conditions::set(keys, conditions::MULTI_AZ, request.multi_az_enabled.or(Some(false)));
        conditions::set(keys, conditions::NODE_GROUPS, Some(request.shard_count()));
        conditions::set(keys, conditions::REPLICAS, replicas.or(Some(0)));
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, mut request: CreateRequest) -> Result<Value, AwsError> {
        let name = cache_name("ReplicationGroupId", &request.replication_group_id)?;
        if request.global_replication_group_id.is_some() || request.primary_cluster_id.is_some() {
            return Err(unsupported("Creating a group from GlobalReplicationGroupId or PrimaryClusterId"));
        }
        if request.options.engine(Engine::Redis)? != Engine::Redis {
            return Err(invalid_combination("Replication groups support only the engines redis and valkey."));
        }
        request.default_to_snapshot(ctx, call).await?;
        let has_cluster_mode = request.has_cluster_mode(ctx, call).await?;
        // An earlier build would drop the shards from the records that it changes.
        if has_cluster_mode && ctx.formats.active() < SHARDS {
            return Err(AwsError::unavailable("the region still has nodes of an older build"));
        }
        let (replicas, groups) = (request.replicas_per_node_group, request.node_group_configuration);
        let shards = match has_cluster_mode {
            true => requested_shards(request.num_node_groups, replicas, &groups)?,
            false => vec![],
        };
        let replicas = replicas.or(groups.first().and_then(|group| group.replica_count));
        let count = match shards.iter().map(|shard| shard.count).min() {
            Some(count) => count,
            None => request.num_cache_clusters.or(replicas.map(|replicas| replicas + 1)).unwrap_or(1),
        };
        if !(1..=MEMBERS_MAX).contains(&count) {
            return Err(too_many_nodes());
        }
        let (automatic_failover, is_multi_az) =
            (request.automatic_failover_enabled.unwrap_or(has_cluster_mode), request.multi_az_enabled.unwrap_or(false));
        check_failover(has_cluster_mode, automatic_failover, is_multi_az, count)?;
        let zones = groups.first().and_then(NodeGroup::zones).unwrap_or(request.zones);
        let has_slots = groups.iter().any(|group| group.slots.is_some());
        let description = request.replication_group_description;
        let new = NewCache {
            name,
            description,
            is_single_az: false,
            automatic_failover,
            is_multi_az,
            count,
            zones,
            shards,
            has_slots,
        };
        let (config, servers) = request.options.build(ctx, call, (GROUP, Engine::Redis), new).await?;
        let response =
            |shards: &[CacheRecord]| json!({"ReplicationGroup": describe_group(ctx, &call.scope, &config, shards)});
        create(ctx, call, (GROUP, &config), servers, response).await
    }
}

impl CreateRequest {
    fn shard_count(&self) -> usize {
        self.num_node_groups.unwrap_or(1).max(self.node_group_configuration.len())
    }

    /// A request without a number of shards gets that of its snapshot.
    async fn default_to_snapshot(&mut self, ctx: &Context, call: &Call) -> Result<(), AwsError> {
        let has_count = self.num_node_groups.is_some() || !self.node_group_configuration.is_empty();
        if let Some(name) = self.options.snapshot_name.as_deref().filter(|_| !has_count) {
            self.num_node_groups = Some(ctx.get::<SnapshotRecord>(call, name).await?.record.copy_ids().len());
        }
        Ok(())
    }

    /// Cluster mode follows from the parameter group, else from ClusterMode, else from the number of shards.
    async fn has_cluster_mode(&self, ctx: &Context, call: &Call) -> Result<bool, AwsError> {
        let has_several = self.shard_count() > 1;
        let mode = self.options.cluster_mode()?;
        let parameters = match self.options.parameter_group() {
            Some(identifier) => Some(is_for_cluster_mode(ctx, call, identifier).await?),
            None => None,
        };
        let is_on = parameters.or(mode).unwrap_or(has_several);
        if mode.is_some_and(|requested| requested != is_on) {
            return Err(invalid_combination("ClusterMode contradicts the parameter group's value of cluster-enabled."));
        }
        match has_several && !is_on {
            true => Err(invalid_combination(
                "Several node groups require a parameter group with cluster-enabled, such as default.redis7.cluster.on.",
            )),
            false => Ok(is_on),
        }
    }
}

pub fn check_failover(
    has_cluster_mode: bool,
    automatic_failover: bool,
    is_multi_az: bool,
    count: usize,
) -> Result<(), AwsError> {
    if has_cluster_mode && !automatic_failover {
        return Err(invalid_parameter(
            "Redis with cluster mode enabled cannot be created with auto failover turned off.",
        ));
    }
    if is_multi_az && !automatic_failover {
        return Err(invalid_combination("MultiAZEnabled requires AutomaticFailoverEnabled."));
    }
    // Cluster mode always has automatic failover, even for shards without replicas.
    match (if has_cluster_mode { is_multi_az } else { automatic_failover }) && count < 2 {
        true => Err(invalid_parameter(
            "When using automatic failover, there must be at least 2 cache clusters in the replication group.",
        )),
        false => Ok(()),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    replication_group_id: Option<String>,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeReplicationGroups;

impl ResourceOperation for DescribeReplicationGroups {
    operation!(DescribeReplicationGroups, DescribeRequest, Access::List, GROUP);

    fn name(request: &DescribeRequest) -> &str {
        request.replication_group_id.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        loop {
            ctx.hosts.poll().await;
            let mut all: Vec<_> = ctx.all_caches(call).await?.into_iter().filter(|(kind, ..)| *kind == GROUP).collect();
            if let Some(identifier) = &request.replication_group_id {
                let name = canonical_name(identifier);
                all.retain(|(_, config, _)| config.name == name);
                if all.is_empty() {
                    return Err((GROUP.not_found)(identifier));
                }
            }
            let groups = all
                .iter()
                .map(|(_, config, shards)| (config.name.clone(), describe_group(ctx, &call.scope, config, shards)));
            let groups: Vec<(String, Value)> = groups.collect();
            let is_settling = matches!((&all[..], &groups[..]), ([(_, config, shards)], [(_, group)])
                if shards.iter().all(|servers| ShardView { ctx, scope: &call.scope, config, servers }.is_settling(&group["Status"])));
            if !is_settling || Instant::now() > deadline {
                let page = API.page(groups, request.marker.as_deref(), request.max_records)?;
                return Ok(API.page_response("ReplicationGroups", page, identity));
            }
            tokio::time::sleep(SETTLE_INTERVAL).await;
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    replication_group_id: String,
    retain_primary_cluster: Option<bool>,
    final_snapshot_identifier: Option<String>,
}

pub struct DeleteReplicationGroup;

impl ResourceOperation for DeleteReplicationGroup {
    operation!(DeleteReplicationGroup, DeleteRequest, Access::Write, GROUP);

    fn resources(request: &DeleteRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        let snapshot = of_kind(SNAPSHOT, &request.final_snapshot_identifier);
        Ok(of_kind(GROUP, [&request.replication_group_id]).chain(snapshot).collect())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        if request.retain_primary_cluster == Some(true) {
            return Err(unsupported("RetainPrimaryCluster"));
        }
        ctx.commit(call, || async {
            let group = ctx.group_in_any_state(call, &request.replication_group_id).await?;
            let mut description = describe_group(ctx, &call.scope, &group.config.record, &group.records());
            description["Status"] = "deleting".into();
            let snapshot = request.final_snapshot_identifier.as_deref();
            let (compares, ops) = ctx.delete_cache(call, (GROUP, &group.config, &group.shards), snapshot).await?;
            Ok(Change { compares, ops, response: json!({"ReplicationGroup": description}) })
        })
        .await
    }
}
