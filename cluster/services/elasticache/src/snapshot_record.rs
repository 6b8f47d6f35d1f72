//! The record of a snapshot, and its description. Its data is one copy per shard, which the host of the shard's primary
//! creates ([`breakwater_cache_contract::copies`]). All copies of a snapshot have the same data key.

use crate::aliases::EngineAlias;
use crate::describe::engine_name;
use crate::encryption::describe_key;
use crate::parameters::server_databases;
use crate::prelude::*;
use breakwater_cache_contract::copies::{CopyRecord, CopyState, copy_key};
use breakwater_cache_contract::keys::WrappedKey;
use breakwater_cache_contract::shards::{Range, format_ranges, node_group_id};
use breakwater_resources::seconds;
use breakwater_types::Scope;
use serde::Serialize;

/// The prefix of the names of automated snapshots.
pub const AUTOMATED_PREFIX: &str = "automatic.";
/// The name of the feature in errors.
pub const SHARDED_SNAPSHOTS: &str = "Snapshots in cluster mode";

/// It is nested in a stored record, so it can't get new fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotShard {
    pub n: u16,
    pub slots: Vec<Range>,
    /// The copy's id.
    pub copy: String,
    /// The primary's name.
    pub member: String,
    pub replicas: usize,
}

/// A snapshot, with the configuration that its cache had. New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotRecord {
    /// The name is in lower case.
    pub name: String,
    /// The copy's id. In cluster mode it is that of the first shard.
    pub copy: String,
    pub created_unix_ms: i64,
    pub is_automated: bool,
    /// The id of the source cache.
    pub cache: String,
    /// The cache's name.
    pub source: String,
    pub description: String,
    pub is_of_group: bool,
    /// The name of the member that the request named, else of the primary.
    pub member: String,
    pub cache_created_unix_ms: i64,
    pub node_type: String,
    pub version: String,
    pub port: u16,
    pub parameter_group: String,
    pub subnet_group: String,
    pub maintenance_window: String,
    pub snapshot_window: String,
    pub snapshot_days: u32,
    pub auto_minor: bool,
    pub automatic_failover: bool,
    pub tags: Tags,
    /// Empty without cluster mode. This and the following fields are set from format 8 on.
    pub shards: Vec<SnapshotShard>,
    pub alias: Option<EngineAlias>,
    /// The number of databases, unless the snapshot is older than this field.
    pub databases: Option<u32>,
}

impl Record for SnapshotRecord {
    const KIND: ResourceKind = SNAPSHOT;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for SnapshotRecord {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

impl SnapshotRecord {
    /// Returns the ids of the copies, in the order of the shards.
    pub fn copy_ids(&self) -> Vec<&str> {
        match self.shards.is_empty() {
            true => vec![&self.copy],
            false => self.shards.iter().map(|shard| shard.copy.as_str()).collect(),
        }
    }

    pub fn set_copies(&mut self, copies: &[CopyRecord]) {
        self.copy = copies.first().map(|copy| copy.id.clone()).unwrap_or_default();
        self.shards.iter_mut().zip(copies).for_each(|(shard, copy)| shard.copy.clone_from(&copy.id));
    }
}

/// Returns the request for the data of one shard.
pub fn new_copy(owner: Vec<u8>, cache: String, data_key: Option<WrappedKey>) -> CopyRecord {
    let id = format!("{:032x}", rand::random::<u128>());
    CopyRecord { id, cache, state: CopyState::Requested, owners: vec![owner], data_key, source: None }
}

/// A cache with its shards in order.
pub type Source<'s> = (ResourceKind, &'s Versioned<CacheConfig>, &'s [Versioned<CacheRecord>]);

/// A snapshot that is yet to be stored, with a copy for each shard.
pub struct NewSnapshot {
    pub record: SnapshotRecord,
    pub copies: Vec<CopyRecord>,
}

impl NewSnapshot {
    pub fn ops(&self, scope: &Scope) -> Result<Vec<Op>, AwsError> {
        let copies = self.copies.iter().map(|copy| put(copy_key(&copy.id), copy));
        copies.chain([put(SNAPSHOT.key(scope, &self.record.name), &self.record)]).collect()
    }

    pub fn describe(&self, scope: &Scope) -> Value {
        describe(scope, &self.record, &Vec::from_iter(self.copies.iter().map(Some)), false)
    }
}

fn snapshot_shard((servers, copy): (&Versioned<CacheRecord>, &CopyRecord)) -> Option<SnapshotShard> {
    let (servers, shard) = (&servers.record, servers.record.shard.as_ref()?);
    Some(SnapshotShard {
        n: shard.n,
        slots: shard.slots.clone(),
        copy: copy.id.clone(),
        member: servers.member_name(servers.group.primary),
        replicas: servers.members.len().saturating_sub(1),
    })
}

/// Returns a new snapshot of a cache. It inherits the cache's tags and data key. `member` defaults to the primary.
pub fn new_snapshot(
    ctx: &Context,
    (scope, name): (&Scope, String),
    (kind, config, shards): Source<'_>,
    member: Option<u8>,
) -> Result<NewSnapshot, AwsError> {
    let servers = &shards.first().ok_or_else(|| AwsError::internal("a cache has no servers"))?.record;
    let (config, has_new_fields) = (&config.record, ctx.can_store_new_fields());
    if shards.len() > 1 {
        ctx.require_upgrade(SHARDED_SNAPSHOTS)?;
    }
    let copy = |shard: &Versioned<CacheRecord>| {
        new_copy(SNAPSHOT.key(scope, &name), shard.record.id.clone(), servers.data_key.clone())
    };
    let copies: Vec<CopyRecord> = shards.iter().map(copy).collect();
    let record = SnapshotRecord {
        is_automated: name.starts_with(AUTOMATED_PREFIX),
        name,
        copy: copies.first().map(|copy| copy.id.clone()).unwrap_or_default(),
        created_unix_ms: ctx.clock.unix_ms(),
        cache: config.id.clone(),
        source: config.name.clone(),
        description: config.description.clone(),
        is_of_group: kind == GROUP,
        member: servers.member_name(member.unwrap_or(servers.group.primary)),
        cache_created_unix_ms: config.created_unix_ms,
        node_type: config.node_type.clone(),
        version: config.version.clone(),
        port: servers.port,
        parameter_group: config.parameter_group(),
        subnet_group: config.subnet_group.clone(),
        maintenance_window: config.maintenance_window.clone(),
        snapshot_window: config.snapshot_window.clone(),
        snapshot_days: config.snapshot_days,
        auto_minor: config.auto_minor,
        automatic_failover: config.automatic_failover,
        tags: config.tags.clone(),
        shards: shards.iter().zip(&copies).filter_map(snapshot_shard).filter(|_| has_new_fields).collect(),
        alias: config.alias.clone(),
        databases: has_new_fields.then(|| server_databases(&servers.settings)),
    };
    Ok(NewSnapshot { record, copies })
}

/// The copies of a snapshot, in the order of its shards. A missing one counts as failed.
pub type Copies<'c> = [Option<&'c CopyRecord>];

/// A snapshot has failed only when no copy is pending any more.
pub fn status(copies: &Copies<'_>) -> &'static str {
    let states = || copies.iter().map(|copy| copy.map(|copy| &copy.state));
    if states().any(|state| state == Some(&CopyState::Requested)) {
        return "creating";
    }
    if states().all(|state| matches!(state, Some(CopyState::Complete(_)))) { "available" } else { "failed" }
}

pub fn data_key<'c>(copies: &Copies<'c>) -> Option<&'c WrappedKey> {
    copies.iter().find_map(|&copy| copy?.data_key.as_ref())
}

/// Describes the part of a snapshot that has one shard's data.
fn describe_node(snapshot: &SnapshotRecord, index: usize, copy: Option<&CopyRecord>, with_slots: bool) -> Value {
    let bytes = match copy.map(|copy| &copy.state) {
        Some(CopyState::Complete(complete)) => complete.bytes,
        _ => 0,
    };
    let mut node = json!({
        "CacheNodeId": "0001",
        "CacheSize": format!("{} MB", bytes.div_ceil(1 << 20)),
        "CacheNodeCreateTime": seconds(snapshot.cache_created_unix_ms),
        "SnapshotCreateTime": seconds(snapshot.created_unix_ms),
    });
    if !snapshot.is_of_group {
        return node;
    }
    let shard = snapshot.shards.get(index);
    let id = node_group_id(shard.map_or(1, |shard| shard.n));
    node["CacheClusterId"] = shard.map_or(&snapshot.member, |shard| &shard.member).as_str().into();
    if with_slots {
        node["NodeGroupConfiguration"] = match shard {
            Some(shard) => {
                json!({"NodeGroupId": id, "Slots": format_ranges(&shard.slots), "ReplicaCount": shard.replicas})
            }
            None => json!({"NodeGroupId": id, "Slots": "0-16383"}),
        };
    }
    node["NodeGroupId"] = id.into();
    node
}

pub fn describe(scope: &Scope, snapshot: &SnapshotRecord, copies: &Copies<'_>, with_slots: bool) -> Value {
    let node = |(index, copy): (usize, &Option<&CopyRecord>)| describe_node(snapshot, index, *copy, with_slots);
    let mut description = json!({
        "SnapshotName": snapshot.name,
        "SnapshotStatus": status(copies),
        "SnapshotSource": if snapshot.is_automated { "automated" } else { "manual" },
        "CacheNodeType": snapshot.node_type,
        "Engine": snapshot.alias.as_ref().map_or(engine_name(Engine::Redis), |alias| &alias.engine),
        "EngineVersion": snapshot.alias.as_ref().map_or(&snapshot.version, |alias| &alias.version),
        "PreferredMaintenanceWindow": snapshot.maintenance_window,
        "Port": snapshot.port,
        "CacheParameterGroupName": snapshot.parameter_group,
        "CacheSubnetGroupName": if snapshot.subnet_group.is_empty() { "default" } else { &snapshot.subnet_group },
        "AutoMinorVersionUpgrade": snapshot.auto_minor,
        "SnapshotRetentionLimit": snapshot.snapshot_days,
        "SnapshotWindow": snapshot.snapshot_window,
        "ARN": SNAPSHOT.arn(scope, &snapshot.name).to_string(),
        "DataTiering": "disabled",
    });
    if snapshot.is_of_group {
        description["ReplicationGroupId"] = snapshot.source.as_str().into();
        description["ReplicationGroupDescription"] = snapshot.description.as_str().into();
        description["NumNodeGroups"] = copies.len().into();
        description["AutomaticFailover"] = if snapshot.automatic_failover { "enabled" } else { "disabled" }.into();
    } else {
        description["CacheClusterId"] = snapshot.source.as_str().into();
        description["CacheClusterCreateTime"] = seconds(snapshot.cache_created_unix_ms);
        description["NumCacheNodes"] = 1.into();
    }
    description["NodeSnapshots"] = copies.iter().enumerate().map(node).collect();
    describe_key(&mut description, data_key(copies));
    description
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_cache_contract::copies::CompleteCopy;

    #[test]
    fn a_snapshot_is_available_when_all_of_its_copies_are() {
        let copy = |state| CopyRecord { state, ..new_copy(vec![], String::new(), None) };
        let complete = copy(CopyState::Complete(CompleteCopy { pieces: String::new(), count: 0, bytes: 0 }));
        let (pending, failed) = (copy(CopyState::Requested), copy(CopyState::Failed(String::new())));
        assert_eq!(status(&[Some(&complete), Some(&complete)]), "available");
        assert_eq!(status(&[Some(&failed), Some(&pending)]), "creating");
        assert_eq!([status(&[Some(&complete), Some(&failed)]), status(&[Some(&complete), None])], ["failed"; 2]);
    }
}
