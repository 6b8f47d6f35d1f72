//! IncreaseReplicaCount, DecreaseReplicaCount: members of replication groups come and go.

use crate::prelude::*;
use crate::shapes::{Shown, group, not_in_cluster_mode, too_many};
use crate::shards::node_group_number;
use breakwater_cache_contract::servers::MEMBERS_MAX;

impl Context {
    /// Writes a group and its servers, and answers with it.
    pub fn changed_group(
        &self,
        call: &Call,
        set: &Versioned<ReplicationGroup>,
        shards: &[Versioned<CacheRecord>],
    ) -> Result<Change<Value>, AwsError> {
        let records: Vec<CacheRecord> = shards.iter().map(|shard| shard.record.clone()).collect();
        let shown = group(self, &call.scope, &set.record.0, &records);
        let (mut compares, mut ops) = (vec![set.unchanged()], vec![set.put()?]);
        for shard in shards {
            compares.push(shard.unchanged());
            ops.push(shard.put()?);
        }
        Ok(Change { compares, ops, response: json!({"ReplicationGroup": shown}) })
    }
}

/// How many replicas one shard is to have.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct OfShard {
    node_group_id: String,
    new_replica_count: usize,
    #[serde(default)]
    preferred_availability_zones: Vec<String>,
}

/// What is wished of a shard: by itself, or as of all.
fn of_shard<'w>(
    shard: &CacheRecord,
    all: Option<usize>,
    each: &'w [OfShard],
) -> Result<Option<(usize, &'w [String])>, AwsError> {
    for one in each {
        if node_group_number(&one.node_group_id)? == shard.node_group() {
            return Ok(Some((one.new_replica_count, &one.preferred_availability_zones)));
        }
    }
    Ok(all.filter(|_| each.is_empty()).map(|count| (count, &[][..])))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct IncreaseRequest {
    replication_group_id: String,
    new_replica_count: Option<usize>,
    #[serde(default)]
    replica_configuration: Vec<OfShard>,
}

pub struct IncreaseReplicaCount;

impl OnResource for IncreaseReplicaCount {
    on_resource!(IncreaseReplicaCount, IncreaseRequest, Access::Write, GROUP);

    fn named(request: &IncreaseRequest) -> &str {
        &request.replication_group_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: IncreaseRequest) -> Result<Value, AwsError> {
        if request.new_replica_count.is_none() && request.replica_configuration.is_empty() {
            return Err(invalid_parameter("NewReplicaCount must be provided."));
        }
        ctx.commit(call, || async {
            let Group { mut set, mut shards } = ctx.group(call, &request.replication_group_id).await?;
            let version = set.record.0.version.clone();
            for shard in shards.iter_mut().map(|shard| &mut shard.record) {
                let wished = of_shard(shard, request.new_replica_count, &request.replica_configuration)?;
                let Some((wished, zones)) = wished else { continue };
                let has = shard.members.len();
                if wished >= MEMBERS_MAX {
                    return Err(too_many());
                }
                if wished < has {
                    return Err(invalid_parameter(format!("The group has {} replicas already.", has - 1)));
                }
                let more = wished + 1 - has;
                let chosen = ctx.hosts.choose(Engine::Redis, Some(&version), more, &shard.members, zones).await?;
                (shard.members, shard.version) = (chosen.0, shard.version + 1);
            }
            set.record.0.grown_unix_ms = ctx.clock.unix_ms();
            ctx.changed_group(call, &set, &shards)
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
    replica_configuration: Vec<OfShard>,
    #[serde(default)]
    replicas_to_remove: Vec<String>,
}

pub struct DecreaseReplicaCount;

fn check_fewer(set: &CacheSet, left: usize) -> Result<(), AwsError> {
    // Shards may do without replicas, though failover is always on.
    let needs_one = if set.has_cluster_mode() { set.is_multi_az } else { set.automatic_failover };
    match needs_one && left < 2 {
        true => Err(AwsError::client(
            "InvalidReplicationGroupState",
            "A group with automatic failover keeps at least one replica. Turn AutomaticFailoverEnabled off first.",
        )),
        false => Ok(()),
    }
}

/// The numbers of the replicas that a shard loses. `named`: all that the request names.
fn fewer(shard: &CacheRecord, wished: Option<usize>, named: &[String]) -> Result<Vec<u8>, AwsError> {
    let replicas = shard.members.iter().map(|member| member.n).filter(|n| *n != shard.group.primary);
    let replicas: Vec<u8> = replicas.collect();
    let is_named = |n: &u8| named.iter().any(|name| shard.member_name(*n) == name.to_lowercase());
    let gone: Vec<u8> = replicas.iter().copied().filter(is_named).collect();
    let Some(wished) = wished else { return Ok(gone) };
    if wished >= replicas.len() {
        return Err(invalid_parameter(format!("The group has {} replicas.", replicas.len())));
    }
    if !named.is_empty() && gone.len() != replicas.len() - wished {
        return Err(invalid_parameter("As many replicas must be named as are to be removed."));
    }
    Ok(if named.is_empty() { replicas[wished..].to_vec() } else { gone })
}

impl OnResource for DecreaseReplicaCount {
    on_resource!(DecreaseReplicaCount, DecreaseRequest, Access::Write, GROUP);

    fn named(request: &DecreaseRequest) -> &str {
        &request.replication_group_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DecreaseRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let Group { set, mut shards } = ctx.group(call, &request.replication_group_id).await?;
            let (mut removed, named) = (0, &request.replicas_to_remove);
            for shard in shards.iter_mut().map(|shard| &mut shard.record) {
                let wished = of_shard(shard, request.new_replica_count, &request.replica_configuration)?;
                let gone = fewer(shard, wished.map(|(count, _)| count), named)?;
                if !gone.is_empty() {
                    check_fewer(&set.record.0, shard.members.len() - gone.len())?;
                    shard.members.retain(|member| !gone.contains(&member.n));
                    shard.version += 1;
                    removed += gone.len();
                }
            }
            if removed < named.len() {
                return Err(invalid_parameter("ReplicasToRemove names what is no replica of the group."));
            }
            if removed == 0 {
                return Err(invalid_parameter("NewReplicaCount or ReplicasToRemove must be provided."));
            }
            ctx.changed_group(call, &set, &shards)
        })
        .await
    }
}

/// A replica, as DeleteCacheCluster names it.
pub async fn remove(ctx: &Context, call: &Call, named: &str) -> Result<Value, AwsError> {
    ctx.commit(call, || async {
        let found = ctx.group_with_member(call, named).await?;
        let (Group { set, mut shards }, place, n) = found.ok_or_else(|| (CLUSTER.not_found)(named))?;
        if set.record.0.has_cluster_mode() {
            return Err(not_in_cluster_mode("Deleting one member"));
        }
        let mut servers = shards.swap_remove(place);
        let name = servers.record.member_name(n);
        let member = servers.record.member(n).cloned().ok_or_else(|| (CLUSTER.not_found)(&name))?;
        if n == servers.record.group.primary {
            let message = format!("{name} is the primary of its replication group.");
            return Err(AwsError::client("InvalidCacheClusterState", message));
        }
        check_fewer(&set.record.0, servers.record.members.len() - 1)?;
        let one = Shown { ctx, scope: &call.scope, set: &set.record.0, servers: &servers.record };
        let mut gone = one.cluster(Some(&member), false);
        gone["CacheClusterStatus"] = "deleting".into();
        servers.record.members.retain(|member| member.n != n);
        servers.record.version += 1;
        let compares = vec![set.unchanged(), servers.unchanged()];
        Ok(Change { compares, ops: vec![servers.put()?], response: json!({"CacheCluster": gone}) })
    })
    .await
}
