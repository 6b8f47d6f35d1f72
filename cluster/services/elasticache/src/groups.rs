//! CreateReplicationGroup, DescribeReplicationGroups, DeleteReplicationGroup.

use crate::deletion::Leaving;
use crate::parameter_groups::is_for_cluster_mode;
use crate::prelude::*;
use crate::request::{New, Wish, cache_name, create};
use crate::shapes::{Shown, group, too_many};
use crate::shards::{NodeGroup, wished};
use breakwater_cache_contract::servers::MEMBERS_MAX;
use breakwater_types::formats::SHARDS;
use std::time::Duration;
use tokio::time::Instant;

/// A question about one cache that is being made is answered when it serves, or after so long.
pub const NEWS_MAX: Duration = Duration::from_secs(6);
pub const NEWS_EVERY: Duration = Duration::from_millis(200);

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
    wish: Wish,
}

pub struct CreateReplicationGroup;

impl OnResource for CreateReplicationGroup {
    on_resource!(CreateReplicationGroup, CreateRequest, Access::Write, GROUP);

    fn named(request: &CreateRequest) -> &str {
        &request.replication_group_id
    }

    fn makes(request: &CreateRequest) -> Option<(Kind, &str)> {
        request.wish.snapshot()
    }

    fn tags(request: &CreateRequest) -> Option<&[Tag]> {
        Some(&request.wish.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let name = cache_name("ReplicationGroupId", &request.replication_group_id)?;
        if request.global_replication_group_id.is_some() || request.primary_cluster_id.is_some() {
            return Err(invalid_combination(
                "A group from another one or from a cluster (GlobalReplicationGroupId, PrimaryClusterId) isn't available in \
                 this region yet.",
            ));
        }
        if request.wish.engine(Engine::Redis)? != Engine::Redis {
            return Err(invalid_combination("A replication group has the engine redis."));
        }
        let has_cluster_mode = request.has_cluster_mode(ctx, call).await?;
        // An earlier build would drop the shards from the records that it changes.
        if has_cluster_mode && ctx.formats.active() < SHARDS {
            return Err(AwsError::unavailable("the region still has nodes of an older build"));
        }
        let (replicas, groups) = (request.replicas_per_node_group, request.node_group_configuration);
        let shards = match has_cluster_mode {
            true => wished(request.num_node_groups, replicas, &groups)?,
            false => vec![],
        };
        let replicas = replicas.or(groups.first().and_then(|group| group.replica_count));
        let count = match shards.iter().map(|shard| shard.count).min() {
            Some(count) => count,
            None => request.num_cache_clusters.or(replicas.map(|replicas| replicas + 1)).unwrap_or(1),
        };
        if !(1..=MEMBERS_MAX).contains(&count) {
            return Err(too_many());
        }
        let (automatic_failover, is_multi_az) =
            (request.automatic_failover_enabled.unwrap_or(has_cluster_mode), request.multi_az_enabled.unwrap_or(false));
        check_failover(has_cluster_mode, automatic_failover, is_multi_az, count)?;
        let zones = groups.first().and_then(NodeGroup::zones).unwrap_or(request.zones);
        let description = request.replication_group_description;
        let new = New {
            name,
            description,
            is_replication_group: true,
            automatic_failover,
            is_multi_az,
            count,
            zones,
            shards,
        };
        let (set, servers) = request.wish.cache(ctx, call, (GROUP, Engine::Redis), new).await?;
        let exists = || {
            let message = format!("Replication group {} already exists.", set.name);
            AwsError::client("ReplicationGroupAlreadyExists", message)
        };
        let shown = |shards: &[CacheRecord]| json!({"ReplicationGroup": group(ctx, &call.scope, &set, shards)});
        create(ctx, call, (ReplicationGroup(set.clone()), &set), servers, exists, shown).await
    }
}

impl CreateRequest {
    /// The parameter group says it, ClusterMode, or that there are several node groups.
    async fn has_cluster_mode(&self, ctx: &Context, call: &Call) -> Result<bool, AwsError> {
        let has_several = self.num_node_groups.unwrap_or(1).max(self.node_group_configuration.len()) > 1;
        let mode = self.wish.cluster_mode()?;
        let parameters = match self.wish.parameter_group() {
            Some(named) => Some(is_for_cluster_mode(ctx, call, named).await?),
            None => None,
        };
        let is_on = parameters.or(mode).unwrap_or(has_several);
        if mode.is_some_and(|wished| wished != is_on) {
            return Err(invalid_combination(
                "ClusterMode and the parameter group's cluster-enabled don't fit together.",
            ));
        }
        match has_several && !is_on {
            true => Err(invalid_combination(
                "Several node groups need cluster mode: a parameter group with cluster-enabled, as default.redis7.cluster.on.",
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
        return Err(invalid_combination("MultiAZEnabled needs AutomaticFailoverEnabled."));
    }
    // Shards without replicas have nobody to fail over to, and yet it is on.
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

impl OnResource for DescribeReplicationGroups {
    on_resource!(DescribeReplicationGroups, DescribeRequest, Access::List, GROUP);

    fn named(request: &DescribeRequest) -> &str {
        request.replication_group_id.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let until = Instant::now() + NEWS_MAX;
        loop {
            ctx.hosts.look().await;
            let mut all: Vec<_> = ctx.all_sets(call).await?.into_iter().filter(|(kind, ..)| *kind == GROUP).collect();
            if let Some(named) = &request.replication_group_id {
                let name = name_of(named);
                all.retain(|(_, set, _)| set.name == name);
                if all.is_empty() {
                    return Err((GROUP.not_found)(named));
                }
            }
            let shown = all.iter().map(|(_, set, shards)| (set.name.clone(), group(ctx, &call.scope, set, shards)));
            let shown: Vec<(String, Value)> = shown.collect();
            let is_settling = matches!((&all[..], &shown[..]), ([(_, set, shards)], [(_, one)])
                if shards.iter().all(|servers| Shown { ctx, scope: &call.scope, set, servers }.is_settling(&one["Status"])));
            if !is_settling || Instant::now() > until {
                let page = page(shown, request.max_records, request.marker.as_deref())?;
                return Ok(paged("ReplicationGroups", page.items, page.next));
            }
            tokio::time::sleep(NEWS_EVERY).await;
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

impl OnResource for DeleteReplicationGroup {
    on_resource!(DeleteReplicationGroup, DeleteRequest, Access::Write, GROUP);

    fn makes(request: &DeleteRequest) -> Option<(Kind, &str)> {
        Some((SNAPSHOT, request.final_snapshot_identifier.as_deref()?))
    }

    fn named(request: &DeleteRequest) -> &str {
        &request.replication_group_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        if request.retain_primary_cluster == Some(true) {
            return Err(invalid_combination(
                "Keeping the primary (RetainPrimaryCluster) isn't available in this region yet.",
            ));
        }
        ctx.commit(call, || async {
            let last = request.final_snapshot_identifier.is_some();
            let found = ctx.group_to_delete(call, &request.replication_group_id, last).await?;
            let (mut gone, set) = (group(ctx, &call.scope, &found.set.record.0, &found.records()), found.set);
            gone["Status"] = "deleting".into();
            let leaving = Leaving { kind: GROUP, set: &set.record.0, shards: &found.shards, delete: set.delete() };
            let (mut compares, ops) = ctx.leaves(call, leaving, request.final_snapshot_identifier.as_deref()).await?;
            compares.push(set.unchanged());
            Ok(Change { compares, ops, response: json!({"ReplicationGroup": gone}) })
        })
        .await
    }
}
