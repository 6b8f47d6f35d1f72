//! TestFailover and RebootCacheCluster: faults that somebody asks for.

use crate::parameter_groups::settings;
use crate::prelude::*;
use crate::shapes::Shown;
use breakwater_cache_contract::shards::node_group_id;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FailoverRequest {
    replication_group_id: String,
    node_group_id: String,
}

/// The replica that has most takes over.
pub struct TestFailover;

impl OnResource for TestFailover {
    on_resource!(TestFailover, FailoverRequest, Access::Write, GROUP);

    fn named(request: &FailoverRequest) -> &str {
        &request.replication_group_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: FailoverRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let Group { set, mut shards } = ctx.group(call, &request.replication_group_id).await?;
            let name = &set.record.0.name;
            let wished =
                shards.iter_mut().find(|shard| node_group_id(shard.record.node_group()) == request.node_group_id);
            let Some(servers) = wished else {
                let message = format!("Node group {} not found.", request.node_group_id);
                return Err(AwsError::new("NodeGroupNotFoundFault", 404, message));
            };
            if !set.record.0.automatic_failover {
                return Err(AwsError::client(
                    "TestFailoverNotAvailableFault",
                    format!("Replication group {name} has no automatic failover."),
                ));
            }
            let standby = servers.record.group.standby.filter(|_| !servers.record.group.is_promoting);
            let standby = standby.ok_or_else(|| {
                AwsError::client(
                    "InvalidReplicationGroupState",
                    format!("No replica of {name} has everything now. Try again in a moment."),
                )
            })?;
            servers.record.requested_primary = Some(standby);
            ctx.changed_group(call, &set, &shards)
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
    /// `only`: the member of a replication group that is the cache cluster.
    fn restart(&self, servers: &mut CacheRecord, only: Option<u8>) -> Result<(), AwsError> {
        for id in &self.cache_node_ids_to_reboot {
            let is_named = |member: &Member| only.is_none_or(|n| n == member.n) && servers.node_id(member.n) == *id;
            let place = servers.members.iter().position(is_named);
            let place =
                place.ok_or_else(|| AwsError::new("CacheNodeNotFound", 404, format!("CacheNode not found: {id}")))?;
            servers.members[place].restarts += 1;
        }
        Ok(())
    }
}

impl OnResource for RebootCacheCluster {
    on_resource!(RebootCacheCluster, RebootRequest, Access::Write, CLUSTER);

    fn named(request: &RebootRequest) -> &str {
        &request.cache_cluster_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RebootRequest) -> Result<Value, AwsError> {
        let named = &request.cache_cluster_id;
        let rebooting = |mut shown: Value| {
            shown["CacheClusterStatus"] = "rebooting cluster nodes".into();
            json!({"CacheCluster": shown})
        };
        if ctx.resource::<Cluster>(call, named).await?.is_none() && ctx.named_by_member(call, named).await?.is_some() {
            return ctx
                .commit(call, || async {
                    let missing = || (CLUSTER.not_found)(named);
                    let found = ctx.group_with_member(call, named).await?;
                    let (Group { set, mut shards }, place, n) = found.ok_or_else(missing)?;
                    let mut servers = shards.swap_remove(place);
                    request.restart(&mut servers.record, Some(n))?;
                    let member = servers.record.member(n).ok_or_else(missing)?;
                    let one = Shown { ctx, scope: &call.scope, set: &set.record.0, servers: &servers.record };
                    let response = rebooting(one.cluster(Some(member), true));
                    Ok(Change {
                        compares: vec![set.unchanged(), servers.unchanged()],
                        ops: vec![servers.put()?],
                        response,
                    })
                })
                .await;
        }
        ctx.commit(call, || async {
            let Set { mut set, mut servers } = ctx.cluster(call, named).await?;
            request.restart(&mut servers.record, None)?;
            // What waited for it.
            servers.record.settings = settings(ctx, call, &set.record.0).await?.0;
            set.record.0.has_pending = false;
            let one = Shown { ctx, scope: &call.scope, set: &set.record.0, servers: &servers.record };
            let response = rebooting(one.cluster(None, true));
            let compares = vec![set.unchanged(), servers.unchanged()];
            Ok(Change { compares, ops: vec![set.put()?, servers.put()?], response })
        })
        .await
    }
}
