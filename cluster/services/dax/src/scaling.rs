//! IncreaseReplicationFactor, DecreaseReplicationFactor, RebootNode.

use crate::context::node_id;
use crate::events::cluster_event;
use crate::prelude::*;
use breakwater_resources::zones;

fn change_with_event(
    ctx: &Context,
    call: &Call,
    (config, nodes): (&Versioned<ClusterConfig>, &Versioned<ClusterRecord>),
    message: String,
) -> Result<Change<Value>, AwsError> {
    let mut change = ctx.cluster_change(call, config, nodes)?;
    change.ops.push(cluster_event(ctx, &call.scope, &config.record.name, message)?);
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

impl ResourceOperation for IncreaseReplicationFactor {
    operation!(IncreaseReplicationFactor, IncreaseRequest, Access::Write, CLUSTER);

    fn name(request: &IncreaseRequest) -> &str {
        &request.cluster_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: IncreaseRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let StoredCluster { config, mut nodes } = ctx.cluster(call, &request.cluster_name).await?;
            let current = nodes.record.nodes.len();
            if request.new_replication_factor < current {
                return Err(invalid(format!("The cluster already has {current} nodes.")));
            }
            // A repeated request changes nothing.
            if request.new_replication_factor == current {
                return ctx.cluster_change(call, &config, &nodes);
            }
            let count = request.new_replication_factor - current;
            let added = ctx.hosts.choose_hosts(count, &nodes.record.nodes, &request.availability_zones).await?;
            nodes.record.nodes.extend(added);
            change_with_event(
                ctx,
                call,
                (&config, &nodes),
                format!("Number of nodes increased from {current} to {}.", current + count),
            )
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
    #[serde(default)]
    availability_zones: Vec<String>,
}

pub struct DecreaseReplicationFactor;

impl ResourceOperation for DecreaseReplicationFactor {
    operation!(DecreaseReplicationFactor, DecreaseRequest, Access::Write, CLUSTER);

    fn name(request: &DecreaseRequest) -> &str {
        &request.cluster_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DecreaseRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let StoredCluster { config, mut nodes } = ctx.cluster(call, &request.cluster_name).await?;
            let (current, requested) = (nodes.record.nodes.len(), request.new_replication_factor);
            if !(1..=current).contains(&requested) {
                return Err(invalid(format!("NewReplicationFactor must be between 1 and {current}.")));
            }
            // A repeated request changes nothing.
            if requested == current {
                return ctx.cluster_change(call, &config, &nodes);
            }
            let ids: Vec<String> = (0..current).map(|n| node_id(&config.record.name, n)).collect();
            if let Some(id) = request.node_ids_to_remove.iter().find(|id| !ids.contains(id)) {
                return Err(AwsError::client("NodeNotFoundFault", format!("Node {id} not found.")));
            }
            if !request.node_ids_to_remove.is_empty() && request.node_ids_to_remove.len() != current - requested {
                return Err(invalid("The number of NodeIdsToRemove must match NewReplicationFactor."));
            }
            let zones: Vec<String> =
                request.availability_zones.iter().map(|zone| zones::own_name(&ctx.hosts.region, zone)).collect();
            // Named nodes are removed first, then those in the named zones, then the newest.
            let mut order: Vec<_> = nodes.record.nodes.iter().zip(&ids).collect();
            order.sort_by_key(|(host, id)| {
                let is_in_zones = ctx.hosts.zone_of(host).is_some_and(|zone| zones.contains(&zone.to_string()));
                (request.node_ids_to_remove.contains(id), is_in_zones)
            });
            let removed: Vec<_> = order[requested..].iter().map(|(host, _)| (*host).clone()).collect();
            nodes.record.nodes.retain(|host| !removed.contains(host));
            change_with_event(
                ctx,
                call,
                (&config, &nodes),
                format!("Number of nodes decreased from {current} to {requested}."),
            )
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

/// Restarts all nodes of the cluster with empty caches. No data is lost, because the tables have it all.
pub struct RebootNode;

impl ResourceOperation for RebootNode {
    operation!(RebootNode, RebootRequest, Access::Write, CLUSTER);

    fn name(request: &RebootRequest) -> &str {
        &request.cluster_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RebootRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let StoredCluster { config, mut nodes } = ctx.cluster(call, &request.cluster_name).await?;
            let current = nodes.record.nodes.len();
            if !(0..current).any(|n| node_id(&config.record.name, n) == request.node_id) {
                return Err(AwsError::client("NodeNotFoundFault", format!("Node {} not found.", request.node_id)));
            }
            nodes.record.restarts += 1;
            change_with_event(ctx, call, (&config, &nodes), format!("Node {} restarted.", request.node_id))
        })
        .await
    }
}
