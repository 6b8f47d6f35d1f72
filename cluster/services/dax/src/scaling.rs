//! IncreaseReplicationFactor, DecreaseReplicationFactor, RebootNode.

use crate::context::node_id;
use crate::events::told;
use crate::prelude::*;

/// With what is told of it.
fn changed(
    ctx: &Context,
    call: &Call,
    (cache, nodes): (&Versioned<CacheRecord>, &Versioned<ClusterRecord>),
    what: String,
) -> Result<Change<Value>, AwsError> {
    let mut change = ctx.changed(call, cache, nodes)?;
    change.ops.push(told(ctx, call, &cache.record.name, what)?);
    Ok(change)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct IncreaseRequest {
    cluster_name: String,
    new_replication_factor: usize,
    #[serde(default)]
    availability_zones: Vec<String>,
}

pub struct IncreaseReplicationFactor;

impl Operation for IncreaseReplicationFactor {
    on_cluster!(IncreaseReplicationFactor, IncreaseRequest, Access::Write, cluster_name);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: IncreaseRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let Cluster { cache, mut nodes } = ctx.cluster(call, &request.cluster_name).await?;
            let has = nodes.record.nodes.len();
            if request.new_replication_factor <= has {
                return Err(invalid(format!("The cluster has {has} nodes already.")));
            }
            let count = request.new_replication_factor - has;
            let more = ctx.hosts.choose(count, &nodes.record.nodes, &request.availability_zones).await?;
            nodes.record.nodes.extend(more);
            changed(ctx, call, (&cache, &nodes), format!("Cluster has {} nodes, and had {has}.", has + count))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DecreaseRequest {
    cluster_name: String,
    new_replication_factor: usize,
    #[serde(default)]
    node_ids_to_remove: Vec<String>,
}

pub struct DecreaseReplicationFactor;

impl Operation for DecreaseReplicationFactor {
    on_cluster!(DecreaseReplicationFactor, DecreaseRequest, Access::Write, cluster_name);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DecreaseRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let Cluster { cache, mut nodes } = ctx.cluster(call, &request.cluster_name).await?;
            let (has, wished) = (nodes.record.nodes.len(), request.new_replication_factor);
            if !(1..has).contains(&wished) {
                return Err(invalid(format!("The cluster has {has} nodes, and needs one at least.")));
            }
            let ids: Vec<String> = (0..has).map(|n| node_id(&cache.record.name, n)).collect();
            if let Some(id) = request.node_ids_to_remove.iter().find(|id| !ids.contains(id)) {
                return Err(fault("NodeNotFoundFault", format!("Node {id} not found.")));
            }
            if !request.node_ids_to_remove.is_empty() && request.node_ids_to_remove.len() != has - wished {
                return Err(invalid("As many nodes must be named as are to be removed."));
            }
            let mut n = 0;
            nodes.record.nodes.retain(|_| {
                n += 1;
                match request.node_ids_to_remove.is_empty() {
                    true => n <= wished,
                    false => !request.node_ids_to_remove.contains(&ids[n - 1]),
                }
            });
            changed(ctx, call, (&cache, &nodes), format!("Cluster has {wished} nodes, and had {has}."))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RebootRequest {
    cluster_name: String,
    node_id: String,
}

/// All nodes of the cluster begin with empty caches: each is a copy of what the table has.
pub struct RebootNode;

impl Operation for RebootNode {
    on_cluster!(RebootNode, RebootRequest, Access::Write, cluster_name);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RebootRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let Cluster { cache, mut nodes } = ctx.cluster(call, &request.cluster_name).await?;
            let has = nodes.record.nodes.len();
            if !(0..has).any(|n| node_id(&cache.record.name, n) == request.node_id) {
                return Err(fault("NodeNotFoundFault", format!("Node {} not found.", request.node_id)));
            }
            nodes.record.restarts += 1;
            changed(ctx, call, (&cache, &nodes), format!("Node {} restarted.", request.node_id))
        })
        .await
    }
}
