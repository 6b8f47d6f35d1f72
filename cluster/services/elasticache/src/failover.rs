//! TestFailover and RebootCacheCluster, which inject faults on request.

use crate::context::check_not_deleting;
use crate::describe::ShardView;
use crate::parameter_groups::settings;
use crate::prelude::*;
use breakwater_cache_contract::shards::node_group_id;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FailoverRequest {
    replication_group_id: String,
    node_group_id: String,
}

/// Promotes the standby, which is the replica that is furthest ahead.
pub struct TestFailover;

impl ResourceOperation for TestFailover {
    operation!(TestFailover, FailoverRequest, Access::Write, GROUP);

    fn name(request: &FailoverRequest) -> &str {
        &request.replication_group_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: FailoverRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let StoredGroup { config, mut shards } = ctx.group(call, &request.replication_group_id).await?;
            let name = &config.record.name;
            let requested =
                shards.iter_mut().find(|shard| node_group_id(shard.record.node_group()) == request.node_group_id);
            let Some(servers) = requested else {
                let message = format!("Node group {} not found.", request.node_group_id);
                return Err(AwsError::new("NodeGroupNotFoundFault", 404, message));
            };
            if !config.record.automatic_failover {
                return Err(AwsError::client(
                    "TestFailoverNotAvailableFault",
                    format!("Replication group {name} has no automatic failover."),
                ));
            }
            let standby = servers.record.group.standby.filter(|_| !servers.record.group.is_promoting);
            let standby = standby.ok_or_else(|| {
                AwsError::client(
                    "InvalidReplicationGroupState",
                    format!("No replica of {name} is in sync. Retry the request later."),
                )
            })?;
            ctx.prepare_failover(&servers.record).await?;
            servers.record.requested_primary = Some(standby);
            servers.record.role_change = None;
            ctx.group_change(call, &config, &shards)
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RebootRequest {
    cache_cluster_id: String,
    cache_node_ids_to_reboot: Vec<String>,
}

pub struct RebootCacheCluster;

impl RebootRequest {
    /// `only` is the member's number if the cache cluster is a member of a replication group.
    fn restart(&self, servers: &mut CacheRecord, only: Option<u8>) -> Result<(), AwsError> {
        for id in &self.cache_node_ids_to_reboot {
            let matches = |member: &Member| only.is_none_or(|n| n == member.n) && servers.node_id(member.n) == *id;
            let index = servers.members.iter().position(matches);
            let index =
                index.ok_or_else(|| AwsError::new("CacheNodeNotFound", 404, format!("CacheNode not found: {id}")))?;
            servers.members[index].restarts += 1;
        }
        Ok(())
    }
}

impl ResourceOperation for RebootCacheCluster {
    operation!(RebootCacheCluster, RebootRequest, Access::Write, CLUSTER);

    fn name(request: &RebootRequest) -> &str {
        &request.cache_cluster_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RebootRequest) -> Result<Value, AwsError> {
        let identifier = &request.cache_cluster_id;
        let rebooting = |mut description: Value| {
            description["CacheClusterStatus"] = "rebooting cluster nodes".into();
            json!({"CacheCluster": description})
        };
        ctx.commit(call, || async {
            if let Some((StoredGroup { config, mut shards }, index, n)) = ctx.owning_group(call, identifier).await? {
                let mut servers = shards.swap_remove(index);
                check_not_deleting(&servers.record)?;
                request.restart(&mut servers.record, Some(n))?;
                let view = ShardView { ctx, scope: &call.scope, config: &config.record, servers: &servers.record };
                let response = rebooting(view.cluster(servers.record.member(n), true));
                let compares = vec![config.unchanged(), servers.unchanged()];
                return Ok(Change { compares, ops: vec![servers.put()?], response });
            }
            let StoredCluster { mut config, mut servers } = ctx.cluster(call, identifier).await?;
            request.restart(&mut servers.record, None)?;
            // Pending parameters take effect now.
            servers.record.settings = settings(ctx, call, &config.record).await?.0;
            config.record.has_pending = false;
            let view = ShardView { ctx, scope: &call.scope, config: &config.record, servers: &servers.record };
            let response = rebooting(view.cluster(None, true));
            let compares = vec![config.unchanged(), servers.unchanged()];
            Ok(Change { compares, ops: vec![config.put()?, servers.put()?], response })
        })
        .await
    }
}
