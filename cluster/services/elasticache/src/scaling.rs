//! IncreaseReplicaCount and DecreaseReplicaCount.

use crate::conditions;
use crate::context::{GroupMember, check_not_deleting};
use crate::describe::{ShardView, describe_group};
use crate::prelude::*;
use crate::shards::node_group_number;
use breakwater_cache_contract::servers::MEMBERS_MAX;

impl Context {
    /// Returns the change that stores a group with its shards, and responds with the group.
    pub fn group_change(
        &self,
        call: &Call,
        config: &Versioned<CacheConfig>,
        shards: &[Versioned<CacheRecord>],
    ) -> Result<Change<Value>, AwsError> {
        let records: Vec<CacheRecord> = shards.iter().map(|shard| shard.record.clone()).collect();
        let description = describe_group(self, &call.scope, &config.record, &records);
        let (mut compares, mut ops) = (vec![config.unchanged()], vec![config.put()?]);
        for shard in shards {
            compares.push(shard.unchanged());
            ops.push(shard.put()?);
        }
        Ok(Change { compares, ops, response: json!({"ReplicationGroup": description}) })
    }
}

/// The requested number of replicas for one shard.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ShardReplicas {
    node_group_id: String,
    new_replica_count: usize,
    #[serde(default)]
    preferred_availability_zones: Vec<String>,
}

/// Returns a shard's requested number of replicas and their zones, or None if the request doesn't concern it.
fn requested_replicas<'w>(
    shard: &CacheRecord,
    default_count: Option<usize>,
    per_shard: &'w [ShardReplicas],
) -> Result<Option<(usize, &'w [String])>, AwsError> {
    for entry in per_shard {
        if node_group_number(&entry.node_group_id)? == shard.node_group() {
            return Ok(Some((entry.new_replica_count, &entry.preferred_availability_zones)));
        }
    }
    Ok(default_count.filter(|_| per_shard.is_empty()).map(|count| (count, &[][..])))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct IncreaseRequest {
    replication_group_id: String,
    new_replica_count: Option<usize>,
    #[serde(default)]
    replica_configuration: Vec<ShardReplicas>,
}

pub struct IncreaseReplicaCount;

impl ResourceOperation for IncreaseReplicaCount {
    operation!(IncreaseReplicaCount, IncreaseRequest, Access::Write, GROUP);
    const CONDITION_KEYS: &'static [&'static str] = &[conditions::REPLICAS];

    fn conditions(request: &IncreaseRequest, keys: &mut ConditionKeys) {
        let per_shard = request.replica_configuration.iter().map(|shard| shard.new_replica_count);
        conditions::set(keys, conditions::REPLICAS, per_shard.max().or(request.new_replica_count));
    }

    fn name(request: &IncreaseRequest) -> &str {
        &request.replication_group_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: IncreaseRequest) -> Result<Value, AwsError> {
        if request.new_replica_count.is_none() && request.replica_configuration.is_empty() {
            return Err(invalid_parameter("NewReplicaCount must be provided."));
        }
        ctx.commit(call, || async {
            let StoredGroup { mut config, mut shards } = ctx.group(call, &request.replication_group_id).await?;
            let version = config.record.version.clone();
            for shard in shards.iter_mut().map(|shard| &mut shard.record) {
                let requested = requested_replicas(shard, request.new_replica_count, &request.replica_configuration)?;
                let Some((requested, zones)) = requested else { continue };
                let current = shard.members.len();
                if requested >= MEMBERS_MAX {
                    return Err(too_many_nodes());
                }
                if requested + 1 < current {
                    return Err(invalid_parameter(format!("The group already has {} replicas.", current - 1)));
                }
                // A repeated request adds nothing.
                if requested >= current {
                    let added = requested + 1 - current;
                    let (members, _) =
                        ctx.hosts.choose_hosts(Engine::Redis, Some(&version), added, &shard.members, zones).await?;
                    (shard.members, shard.version) = (members, shard.version + 1);
                    config.record.grown_unix_ms = ctx.clock.unix_ms();
                }
            }
            ctx.group_change(call, &config, &shards)
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DecreaseRequest {
    replication_group_id: String,
    new_replica_count: Option<usize>,
    #[serde(default)]
    replica_configuration: Vec<ShardReplicas>,
    #[serde(default)]
    replicas_to_remove: Vec<String>,
}

pub struct DecreaseReplicaCount;

fn check_remaining(config: &CacheConfig, remaining: usize) -> Result<(), AwsError> {
    // In cluster mode, shards need no replicas although automatic failover is always enabled.
    let needs_replica = if config.has_cluster_mode() { config.is_multi_az } else { config.automatic_failover };
    match needs_replica && remaining < 2 {
        true => Err(AwsError::client(
            "InvalidReplicationGroupState",
            "A group with automatic failover needs at least one replica. Disable AutomaticFailoverEnabled first.",
        )),
        false => Ok(()),
    }
}

/// Returns the numbers of the replicas to remove from a shard. `names` may also have replicas of other shards.
fn replicas_to_remove(shard: &CacheRecord, requested: Option<usize>, names: &[String]) -> Result<Vec<u8>, AwsError> {
    let replicas = shard.members.iter().map(|member| member.n).filter(|n| *n != shard.group.primary);
    let replicas: Vec<u8> = replicas.collect();
    let matches = |n: &u8| names.iter().any(|name| shard.member_name(*n) == name.to_lowercase());
    let removed: Vec<u8> = replicas.iter().copied().filter(matches).collect();
    let Some(requested) = requested else { return Ok(removed) };
    if requested > replicas.len() {
        return Err(invalid_parameter(format!("The group has only {} replicas.", replicas.len())));
    }
    if !names.is_empty() && removed.len() != replicas.len() - requested {
        return Err(invalid_parameter("The number of ReplicasToRemove must match NewReplicaCount."));
    }
    Ok(if names.is_empty() { replicas[requested..].to_vec() } else { removed })
}

impl ResourceOperation for DecreaseReplicaCount {
    operation!(DecreaseReplicaCount, DecreaseRequest, Access::Write, GROUP);
    const CONDITION_KEYS: &'static [&'static str] = &[conditions::REPLICAS];

    fn conditions(request: &DecreaseRequest, keys: &mut ConditionKeys) {
        let per_shard = request.replica_configuration.iter().map(|shard| shard.new_replica_count);
        conditions::set(keys, conditions::REPLICAS, per_shard.min().or(request.new_replica_count));
    }

    fn name(request: &DecreaseRequest) -> &str {
        &request.replication_group_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DecreaseRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let StoredGroup { config, mut shards } = ctx.group(call, &request.replication_group_id).await?;
            let (mut removed_count, mut has_count, names) = (0, false, &request.replicas_to_remove);
            for shard in shards.iter_mut().map(|shard| &mut shard.record) {
                let requested = requested_replicas(shard, request.new_replica_count, &request.replica_configuration)?;
                has_count |= requested.is_some();
                let removed = replicas_to_remove(shard, requested.map(|(count, _)| count), names)?;
                if !removed.is_empty() {
                    check_remaining(&config.record, shard.members.len() - removed.len())?;
                    shard.members.retain(|member| !removed.contains(&member.n));
                    shard.version += 1;
                    removed_count += removed.len();
                }
            }
            if removed_count < names.len() {
                return Err(invalid_parameter("ReplicasToRemove contains a node that is not a replica of the group."));
            }
            // A repeated request has a count, and removes nothing.
            if removed_count == 0 && !has_count {
                return Err(invalid_parameter("NewReplicaCount or ReplicasToRemove must be provided."));
            }
            ctx.group_change(call, &config, &shards)
        })
        .await
    }
}

/// Plans DeleteCacheCluster for a member of a replication group. A final snapshot is taken from the primary.
pub async fn remove_replica(
    ctx: &Context,
    call: &Call,
    (StoredGroup { config, mut shards }, index, n): GroupMember,
    final_snapshot: Option<&str>,
) -> Result<Change<Value>, AwsError> {
    let mut servers = shards.swap_remove(index);
    check_not_deleting(&servers.record)?;
    if config.record.has_cluster_mode() {
        return Err(not_in_cluster_mode("Deleting one member"));
    }
    if n == servers.record.group.primary {
        let message = format!("{} is the primary of its replication group.", servers.record.member_name(n));
        return Err(AwsError::client("InvalidCacheClusterState", message));
    }
    check_remaining(&config.record, servers.record.members.len() - 1)?;
    let view = ShardView { ctx, scope: &call.scope, config: &config.record, servers: &servers.record };
    let mut cluster = view.cluster(servers.record.member(n), false);
    cluster["CacheClusterStatus"] = "deleting".into();
    let (mut compares, mut ops) = (vec![config.unchanged(), servers.unchanged()], Vec::new());
    if let Some(name) = final_snapshot {
        let source = (GROUP, &config, std::slice::from_ref(&servers));
        let snapshot = ctx.manual_snapshot(call, ("FinalSnapshotIdentifier", name), source, Some(n)).await?;
        compares.push(Compare::Absent(SNAPSHOT.key(&call.scope, &snapshot.record.name)));
        ops = snapshot.ops(&call.scope)?;
    }
    servers.record.members.retain(|member| member.n != n);
    servers.record.version += 1;
    ops.push(servers.put()?);
    Ok(Change { compares, ops, response: json!({"CacheCluster": cluster}) })
}
