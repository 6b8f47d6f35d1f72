//! The contract between dax-nodes and the other nodes. A DAX cluster has at most one node per host, and each is a
//! separate listener in that host's dax-node.

use breakwater_types::{AccountId, NodeName};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// `engines/dax/clusters/ID` in the control store.
pub const CLUSTERS: &[u8] = b"engines/dax/clusters/";
/// `engines/dax/lists/CLUSTER/ID`: lists of attribute names, which clients refer to by id for the cluster's lifetime.
pub const LISTS: &[u8] = b"engines/dax/lists/";
/// A cluster's node listens on this port plus the cluster's number.
pub const PORT: u16 = 28_111;
pub const CLUSTERS_MAX: u16 = 100;

/// As at AWS.
pub const NODES_MAX: usize = 11;

/// All clusters share these addresses, each with its own port.
pub fn node_address(first: std::net::Ipv4Addr, index: usize) -> std::net::Ipv4Addr {
    std::net::Ipv4Addr::from_bits(first.to_bits().wrapping_add(index as u32))
}

/// The key that reserves a number for a cluster.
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

/// The desired state of a cluster. New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRecord {
    /// The id is never reused.
    pub id: String,
    pub number: u16,
    pub account: AccountId,
    pub name: String,
    /// The hosts that run a node of the cluster.
    pub nodes: Vec<NodeName>,
    /// The ARN of the role that the cluster assumes to call DynamoDB.
    pub role: String,
    pub uses_tls: bool,
    /// How long items and query results are cached.
    pub item_ttl_ms: u64,
    pub query_ttl_ms: u64,
    /// Counts the requested restarts of nodes.
    pub restarts: u32,
    /// The key of the resource that owns the cluster. The cluster is deleted when that key is gone.
    pub owner: Vec<u8>,
}

impl ClusterRecord {
    pub fn port(&self) -> u16 {
        PORT + self.number
    }

    /// Where edges publish the node with this index, given the endpoint of the first cluster's first node.
    pub fn published(&self, first: std::net::SocketAddrV4, index: usize) -> SocketAddr {
        (node_address(*first.ip(), index), first.port() + self.number).into()
    }
}

/// A request from a dax-node to a control node.
#[derive(Debug, Serialize, Deserialize)]
pub enum ControlRequest {
    /// Verifies the signature of `text`, and returns the actions that the signer may perform on the cluster.
    Permissions {
        cluster: String,
        /// The client's address.
        source: SocketAddr,
        access_key_id: String,
        token: Option<String>,
        text: String,
        signature: String,
    },
    /// Returns credentials for the cluster's role.
    Role { cluster: String },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum ControlResponse {
    /// The subset of [`ACTIONS`] that is allowed.
    Permissions(Vec<String>),
    Role {
        access_key_id: String,
        secret: String,
        token: String,
        expires_unix_s: i64,
    },
    Refused(String),
}

/// The IAM actions that apply to a cluster's data.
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

/// A request to a dax-node. The response is a list of cluster ids.
#[derive(Debug, Serialize, Deserialize)]
pub enum NodeRequest {
    /// Lists the clusters that have a node on the host.
    Running,
    /// Invalidates the cached items with these cache keys, because they were written. An empty list invalidates all
    /// items.
    Invalidate { cluster: String, keys: Vec<Vec<u8>> },
}

/// Polls a data node for the items that were written in the partitions of these tables that it leads. The response
/// lists [`PartitionWrites`] as soon as there are any, and is empty after a short wait.
#[derive(Debug, Serialize, Deserialize)]
pub struct WritesRequest {
    pub account: AccountId,
    pub tables: Vec<String>,
    /// The last sequence number that the caller has received for each partition, by Raft group.
    pub known: BTreeMap<u64, u64>,
}

/// The writes of one partition, up to the sequence number `upto`.
#[derive(Debug, Serialize, Deserialize)]
pub struct PartitionWrites {
    pub table: String,
    pub group: u64,
    pub upto: u64,
    /// The items' keys in their storage encoding. None if the caller is too far behind: any item may have been written.
    pub keys: Option<Vec<Bytes>>,
}
