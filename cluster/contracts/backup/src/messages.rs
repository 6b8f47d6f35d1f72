//! Requests and their responses.

use breakwater_types::NodeName;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// What a node has prepared for earlier requests lasts as long as the connection.
#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    /// Delivers spooled audit events. A control node also catches up, and stops removing the chunks of deleted blobs.
    Prepare,
    /// Stops applying commands for a moment, and takes images of all replicas. Returns [`NodeReplicas`].
    Pause,
    /// Fails if the pause has timed out.
    Resume,
    /// Like [`Request::Pause`], without the pause.
    Survey,
    /// Returns the [`Inventory`] of a control node's image.
    Inventory,
    /// Describes the blobs in a control node's image that it lacks a chunk of, and that were created before this time.
    MissingBlobs { before_unix_ms: i64 },
    /// Sends the item's data. A node then returns an [`Export`].
    Read(Item),
}

/// Backups store this.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Item {
    /// It has no data. Its detail is the Raft id of a node's disk.
    Disk,
    /// Its detail is the Raft id of the host's replica.
    Group(u64),
    Blobs,
    Database(String),
    Cache(String),
    Volume(String),
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Item::Disk => f.write_str("disk"),
            Item::Group(id) => write!(f, "group.{id}"),
            Item::Blobs => f.write_str("blobs"),
            Item::Database(id) => write!(f, "database.{id}"),
            Item::Cache(id) => write!(f, "cache.{id}"),
            Item::Volume(id) => write!(f, "volume.{id}"),
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Export {
    Sent {
        /// What the restoring node must know besides the data.
        detail: String,
        /// Parts that the region itself has lost.
        lost: Vec<String>,
    },
    /// It has no data yet. A restored region creates it from its record.
    NotCreated,
    Deleted,
    /// The region itself has lost its data.
    Lost,
}

impl Export {
    pub fn sent(detail: &str) -> Export {
        Export::Sent { detail: detail.to_owned(), lost: Vec::new() }
    }
}

/// Hosts by Raft id. There are two sets during a change of members.
pub type Voters = Vec<BTreeMap<u64, NodeName>>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Replica {
    pub group: u64,
    pub member: u64,
    /// The replica with the greatest value is the most recent.
    pub last_entry: (u64, u64, u64),
    pub voters: Voters,
    /// It has every write that was acknowledged before this time.
    pub complete_unix_ms: Option<i64>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct NodeReplicas {
    pub disk: u64,
    pub replicas: Vec<Replica>,
}

/// What the control store has recorded about the data outside it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Inventory {
    /// The region's active storage format.
    pub format: u32,
    /// No table has had a group with this number or a higher one.
    pub next_group: u64,
    pub tables: Vec<Table>,
    pub resources: Vec<Resource>,
    /// Describes the read replicas whose source is in another region.
    pub external_replicas: Vec<String>,
    /// Whether an instance, an Elastic IP or a DNS name has an address of the region's network.
    pub has_public_addresses: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Table {
    /// Of its record.
    pub key: String,
    pub description: String,
    /// The groups that serve its items and its complete indexes, with their hosts.
    pub groups: BTreeMap<u64, BTreeSet<NodeName>>,
    /// Whether it has a global index, a stream or point-in-time recovery.
    pub has_feeds: bool,
}

/// A database, a Redis shard or a volume. Read replicas aren't listed, because they copy their source.
#[derive(Debug, Serialize, Deserialize)]
pub struct Resource {
    pub item: Item,
    pub description: String,
    /// The primary's host, and then the standby's if that is in sync.
    pub copies: Vec<NodeName>,
    /// All hosts that should have a copy.
    pub hosts: Vec<NodeName>,
    /// Whether it should have running servers.
    pub has_servers: bool,
    /// A shard's slots. An export with another detail doesn't fit the record.
    pub slots: Option<String>,
}

/// A JSON list of [`ForcedGroup`] in a node's data folder. The node carries it out at its start, and deletes it.
pub const RECOVERY_ORDER: &str = "recover.json";

/// The node's replica becomes the group's only voter, if the voters are still these.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForcedGroup {
    pub group: u64,
    pub voters: Voters,
}
