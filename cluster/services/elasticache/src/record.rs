//! A cache as ElastiCache's API has it: `aws/ACCOUNT/REGION/elasticache/KIND/NAME`. Its servers have a record of their own
//! ([`breakwater_cache_contract::servers::CacheRecord`]).

use crate::context::{CLUSTER, GROUP};
use breakwater_cache_contract::servers::Engine;
use breakwater_cache_contract::shards::record_id;
use breakwater_resources::{Kind, Resource, Tags};
use serde::{Deserialize, Serialize};

/// It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheSet {
    /// In lower case.
    pub name: String,
    /// Of its servers' record, or what those of its shards begin with.
    pub id: String,
    pub description: String,
    pub engine: Engine,
    pub version: String,
    pub node_type: String,
    pub created_unix_ms: i64,
    /// When members were added last.
    pub grown_unix_ms: i64,
    /// When its token was set last, if it has one.
    pub token_unix_ms: Option<i64>,
    pub maintenance_window: String,
    pub snapshot_window: String,
    pub snapshot_days: u32,
    /// Empty: the default one.
    pub parameter_group: String,
    /// Parameters that count from its next reboot on.
    pub has_pending: bool,
    pub subnet_group: String,
    pub auto_minor: bool,
    pub automatic_failover: bool,
    pub is_multi_az: bool,
    pub is_encrypted: bool,
    pub tags: Tags,
    /// Whose users it lets in. Empty: none, and a token decides.
    pub user_group: String,
    /// The numbers of its node groups, in cluster mode. Each has a record of servers.
    pub shards: Vec<u16>,
    /// How many slots moved between its shards when those were changed last.
    pub moving_slots: u16,
}

impl CacheSet {
    pub fn has_cluster_mode(&self) -> bool {
        !self.shards.is_empty()
    }

    /// Of the records of its servers.
    pub fn server_ids(&self) -> Vec<String> {
        match self.has_cluster_mode() {
            true => self.shards.iter().map(|n| record_id(&self.id, *n)).collect(),
            false => vec![self.id.clone()],
        }
    }
}

/// Of Redis: a primary and its replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationGroup(pub CacheSet);

/// Of memcached, or one Redis server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster(pub CacheSet);

impl Resource for ReplicationGroup {
    const KIND: Kind = GROUP;

    fn tags(&mut self) -> &mut Tags {
        &mut self.0.tags
    }
}

impl Resource for Cluster {
    const KIND: Kind = CLUSTER;

    fn tags(&mut self) -> &mut Tags {
        &mut self.0.tags
    }
}
