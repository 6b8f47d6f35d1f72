//! Clusters of DAX. Each has nodes, at most one on a host, which are listeners of their own in the hosts' dax-nodes.

use breakwater_types::{AccountId, NodeName};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// `engines/dax/clusters/ID` in the control store.
pub const CLUSTERS: &[u8] = b"engines/dax/clusters/";
/// `engines/dax/lists/CLUSTER/ID`: the names of attributes that clients know by a number, as long as the cluster lives.
pub const LISTS: &[u8] = b"engines/dax/lists/";
/// Where a cluster's node listens on its host: this, and the cluster's number.
pub const PORT: u16 = 28_111;
pub const CLUSTERS_MAX: u16 = 100;

/// Taken while a cluster has this number.
pub fn number_key(number: u16) -> Vec<u8> {
    format!("engines/dax/numbers/{number:05}").into_bytes()
}

pub fn key(id: &str) -> Vec<u8> {
    [CLUSTERS, id.as_bytes()].concat()
}

/// The prefix of a cluster's lists.
pub fn lists_prefix(cluster: &str) -> Vec<u8> {
    [LISTS, cluster.as_bytes(), b"/"].concat()
}

pub fn list_key(cluster: &str, id: u64) -> Vec<u8> {
    [lists_prefix(cluster), format!("{id:016x}").into_bytes()].concat()
}

/// It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRecord {
    /// Unique for ever.
    pub id: String,
    pub number: u16,
    pub account: AccountId,
    pub name: String,
    /// The hosts that have a node of it.
    pub nodes: Vec<NodeName>,
    /// The ARN of the role that it asks DynamoDB as.
    pub role: String,
    pub uses_tls: bool,
    /// How long items and pages of queries are kept.
    pub item_ttl_ms: u64,
    pub query_ttl_ms: u64,
    /// Rises with each restart of a node that somebody asks for.
    pub restarts: u32,
    /// The key of what it belongs to: without that it is deleted.
    pub owner: Vec<u8>,
}

impl ClusterRecord {
    pub fn port(&self) -> u16 {
        PORT + self.number
    }
}

/// What a dax-node asks a control node.
#[derive(Debug, Serialize, Deserialize)]
pub enum ControlRequest {
    /// The actions that the signer of a text may do on a cluster.
    Permissions {
        cluster: String,
        /// Where the client is.
        source: SocketAddr,
        access_key_id: String,
        token: Option<String>,
        text: String,
        signature: String,
    },
    /// Credentials of the cluster's role.
    Role { cluster: String },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum ControlResponse {
    /// Of [`ACTIONS`] those that are allowed.
    Permissions(Vec<String>),
    Role {
        access_key_id: String,
        secret: String,
        token: String,
        expires_unix_s: i64,
    },
    Refused(String),
}

/// What IAM's policies allow on a cluster.
pub const ACTIONS: [&str; 9] = [
    "dax:GetItem",
    "dax:BatchGetItem",
    "dax:Query",
    "dax:Scan",
    "dax:PutItem",
    "dax:UpdateItem",
    "dax:DeleteItem",
    "dax:BatchWriteItem",
    "dax:ConditionCheckItem",
];

/// What a dax-node is asked. Answered with clusters' ids.
#[derive(Debug, Serialize, Deserialize)]
pub enum NodeRequest {
    /// Which clusters have a node there.
    Running,
    /// Items of a cluster, by their keys in its cache, are written: what is remembered of them doesn't hold any more. Without keys, of
    /// all its items.
    Invalidate { cluster: String, keys: Vec<Vec<u8>> },
}

/// What a dax-node asks a data node: which items of these tables were written in partitions that it leads. Answered with
/// [`PartitionWrites`]s as soon as there are any, or with none after a moment.
#[derive(Debug, Serialize, Deserialize)]
pub struct WritesRequest {
    pub account: AccountId,
    pub tables: Vec<String>,
    /// Up to where the caller knows the writes of each partition, by its group.
    pub known: BTreeMap<u64, u64>,
}

/// Writes of one partition, up to a number.
#[derive(Debug, Serialize, Deserialize)]
pub struct PartitionWrites {
    pub table: String,
    pub group: u64,
    pub upto: u64,
    /// The items' keys, as partitions store them. None where the caller knew too little: then it may have been any item.
    pub keys: Option<Vec<Bytes>>,
}
