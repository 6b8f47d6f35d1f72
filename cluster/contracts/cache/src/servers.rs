//! Redis and memcached caches. A cache consists of members, each of which is a server on a different host.

use crate::copies::CompleteCopy;
use crate::keys::WrappedKey;
use crate::logs::{SlowCommand, SlowLogPosition};
use crate::shards::{Range, Shard, expand};
use breakwater_failover::Group;
use breakwater_server_logs::{Batch, Position};
use breakwater_types::NodeName;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// `engines/cache/caches/ID` in the control store.
pub const CACHES: &[u8] = b"engines/cache/caches/";
pub const CACHES_MAX: u16 = 100;
pub const MEMBERS_MAX: usize = 6;
/// Each cache has this many consecutive ports: the primary endpoint, one per member number, and the reader endpoint.
pub const PORTS: u16 = 8;
pub const READERS: u16 = PORTS - 1;
/// A member accepts clients on this port plus the cache's first port plus its own number.
const CLIENTS: u16 = 29_000;
/// The base of the ports for replication.
const REPLICAS: u16 = 30_000;
/// The base of the ports for the Redis cluster bus.
const CLUSTER: u16 = 31_000;

/// The key that reserves a number for a cache.
pub fn number_key(number: u16) -> Vec<u8> {
    format!("engines/cache/numbers/{number:05}").into_bytes()
}

pub fn key(id: &str) -> Vec<u8> {
    [CACHES, id.as_bytes()].concat()
}

/// Where clients reach caches, through the edge.
#[derive(Clone, Copy, Debug)]
pub struct Published {
    /// The shared address, and the port of the first cache. The other caches use the following ports.
    pub first: SocketAddr,
    /// The first cache's address, if each cache has a dedicated one. The cache then also uses the engine's standard
    /// port.
    pub own: Option<IpAddr>,
}

impl Published {
    /// The dedicated addresses of all possible caches.
    pub fn own_addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.own.into_iter().flat_map(|first| (0..CACHES_MAX).map(move |number| own_address(first, number)))
    }

    /// An endpoint on the address that all caches share.
    pub fn shared(&self, record: &CacheRecord, port_offset: u16) -> SocketAddr {
        SocketAddr::new(self.first.ip(), self.first.port() + record.first_port() + port_offset)
    }

    /// An endpoint as API responses name it. `port_offset` is 0 for the primary, [`READERS`] for the reader endpoint,
    /// or a member's number.
    pub fn advertised(&self, record: &CacheRecord, port_offset: u16) -> SocketAddr {
        match self.own {
            Some(first) => SocketAddr::new(own_address(first, record.number), record.port + port_offset),
            None => self.shared(record, port_offset),
        }
    }
}

fn own_address(first: IpAddr, number: u16) -> IpAddr {
    match first {
        IpAddr::V4(first) => Ipv4Addr::from_bits(first.to_bits().wrapping_add(number.into())).into(),
        IpAddr::V6(first) => Ipv6Addr::from_bits(first.to_bits().wrapping_add(number.into())).into(),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Engine {
    Redis,
    Memcached,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The member's unique number, from 1 to [`MEMBERS_MAX`].
    pub n: u8,
    pub host: NodeName,
    /// Counts the requested restarts.
    pub restarts: u32,
}

/// The Redis user with which members and cache-nodes log in. Its password is [`CacheRecord::secret`].
pub const INTERNAL_USER: &str = "breakwater";

/// The setting that only a Redis with its own build of jemalloc can enable. Debian's can't, and runs without it.
pub const ACTIVE_DEFRAG: &str = "activedefrag";
/// The only setting that a running Redis can't change.
pub const DATABASES: &str = "databases";

/// A Redis user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub name: String,
    pub is_enabled: bool,
    /// The SHA-256 digest of each password, in hexadecimal. If there is none, no password is required.
    pub passwords: Vec<String>,
    /// The allowed keys and commands, in Redis's ACL syntax.
    pub access: String,
}

/// The desired state of a cache. New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheRecord {
    /// The id is never reused.
    pub id: String,
    pub number: u16,
    /// The name in API responses.
    pub name: String,
    /// Each member of a replication group has its own name.
    pub is_replication_group: bool,
    pub engine: Engine,
    /// The primary endpoint's port, if the cache has a dedicated address.
    pub port: u16,
    /// Incremented whenever the members change.
    pub version: u32,
    pub members: Vec<Member>,
    /// The primary and the standby of a Redis cache. The members of a memcached cache are independent.
    pub group: Group<u8>,
    pub memory_bytes: u64,
    /// The engine's parameters.
    pub settings: Vec<(String, String)>,
    pub users: Vec<User>,
    pub uses_tls: bool,
    /// The password of [`INTERNAL_USER`].
    pub secret: String,
    /// The member to promote, if a failover was requested.
    pub requested_primary: Option<u8>,
    /// A replica is promoted when the primary's host is unreachable.
    pub automatic_failover: bool,
    /// Members save their data to disk on a graceful shutdown.
    pub saves_on_shutdown: bool,
    /// The key of the resource that owns the cache. The cache is deleted when that key is gone.
    pub owner: Vec<u8>,
    /// The copy to load when the cache is created.
    pub seed: Option<CompleteCopy>,
    /// The id of the copy for a final snapshot. The cache is deleted once that copy is complete.
    pub final_copy: Option<String>,
    /// In cluster mode, the shard that this record describes.
    pub shard: Option<Shard>,
    /// The slots that the shard should own after resharding. If the list is empty, the shard is deleted afterwards.
    pub desired_slots: Option<Vec<Range>>,
    /// The key of a cache with encryption at rest. It and the next field are set from format 8 on. Before, such a cache
    /// was never saved.
    pub data_key: Option<WrappedKey>,
    /// The key of `seed`, if that is encrypted.
    pub seed_key: Option<WrappedKey>,
    /// The generation that `requested_primary` ends with a planned change of roles. Set only in rehearsal mode.
    pub role_change: Option<u64>,
}

impl CacheRecord {
    /// Whether the cache's contents must never be on a disk in plaintext.
    pub fn is_encrypted_at_rest(&self) -> bool {
        self.data_key.is_some() || !self.saves_on_shutdown
    }

    pub fn member(&self, n: u8) -> Option<&Member> {
        self.members.iter().find(|member| member.n == n)
    }

    /// A member's name, such as `orders-001`. Outside a replication group it is the cache's name.
    pub fn member_name(&self, n: u8) -> String {
        match self.is_replication_group {
            true => format!("{}-{n:03}", self.name),
            false => self.name.clone(),
        }
    }

    /// A member's CacheNodeId, which stays when others are removed. A member of a replication group is a cache cluster
    /// with one node.
    pub fn node_id(&self, n: u8) -> String {
        format!("{:04}", if self.is_replication_group { 1 } else { n })
    }

    /// The number of the node group. Without cluster mode there is only one.
    pub fn node_group(&self) -> u16 {
        self.shard.as_ref().map_or(1, |shard| shard.n)
    }

    /// The slots that must migrate to other shards, with their keys.
    pub fn leaving_slots(&self) -> Vec<u16> {
        let (Some(shard), Some(desired)) = (&self.shard, &self.desired_slots) else { return vec![] };
        let stays = |slot: &u16| desired.iter().any(|(first, last)| (*first..=*last).contains(slot));
        expand(&shard.slots).filter(|slot| !stays(slot)).collect()
    }

    /// The offset of the cache's first port from the first port of all caches.
    pub fn first_port(&self) -> u16 {
        self.number * PORTS
    }

    /// The port on which a member accepts clients on its host.
    pub fn client_port(&self, n: u8) -> u16 {
        CLIENTS + self.first_port() + u16::from(n)
    }

    pub fn replica_port(&self, n: u8) -> u16 {
        REPLICAS + self.first_port() + u16::from(n)
    }

    pub fn cluster_port(&self, n: u8) -> u16 {
        CLUSTER + self.first_port() + u16::from(n)
    }
}

pub const VALKEY_PREFIX: &str = "Valkey ";

/// A request to a cache-node.
#[derive(Debug, Serialize, Deserialize)]
pub enum NodeRequest {
    /// Returns the state of all servers on the host, and the installed engines.
    Reports,
    /// Sent to the host of standby `n`. It allows the primary of this generation to accept writes for [`LEASE_MS`].
    GrantLease { id: String, n: u8, generation: u64 },
    /// Stops a member from accepting writes in this generation or an earlier one. The response confirms that it has
    /// stopped.
    StepDown { id: String, n: u8, generation: u64 },
    /// Makes a shard's primary import these slots from the server `from`. With `is_complete`, all keys have arrived,
    /// and the primary takes ownership of the slots.
    ImportSlots { id: String, n: u8, from: String, slots: Vec<u16>, is_complete: bool },
    /// Reads the entries of a Redis member's log that follow a position. From format 9 on, like the next request.
    EngineLog { id: String, n: u8, from: Position },
    /// Reads a member's slow commands from a position on, oldest first.
    SlowLog { id: String, n: u8, from: SlowLogPosition },
    /// Runs an engine's program. The response is [`NodeResponse::Refused`] with the remedy if that fails. Earlier builds
    /// refuse the request.
    CheckProgram { engine: Engine },
}

/// How long a primary may accept writes after requesting a lease. The standby waits slightly longer before its
/// promotion.
pub const LEASE_MS: u64 = 1_000;

#[derive(Debug, Serialize, Deserialize)]
pub enum NodeResponse {
    Reports {
        reports: Vec<Report>,
        /// The version of each engine. It has the prefix [`VALKEY_PREFIX`] if Valkey serves as Redis.
        engines: Vec<(Engine, String)>,
    },
    Granted,
    /// `offset` is the replication offset that a replica must reach to have every write.
    SteppedDown {
        offset: u64,
    },
    Refused(String),
    EngineLog(Batch),
    SlowLog {
        commands: Vec<SlowCommand>,
        next: SlowLogPosition,
    },
}

/// The state of one member on a host. The serde names are keys of the cache-node's `/status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub id: String,
    pub n: u8,
    /// The server accepts requests.
    #[serde(rename = "runs")]
    pub is_running: bool,
    pub role: Role,
    /// The generation in which the member is the primary or a replica.
    pub generation: u64,
    /// The member has a complete copy of the data.
    #[serde(rename = "is_whole")]
    pub is_synced: bool,
    /// The replica's link to the primary is up, and the primary is renewing its lease.
    #[serde(rename = "hears_primary")]
    pub reaches_primary: bool,
    /// The replication offset.
    pub offset: u64,
    /// The reason why the member isn't in its desired state. Control nodes recognize the prefixes in [`problem`].
    pub problem: Option<String>,
}

/// Prefixes of [`Report::problem`]. They are text because nodes of earlier builds couldn't read a report with another
/// field.
pub mod problem {
    /// The server rejects a value of its parameter group.
    pub const PARAMETERS: &str = "the server rejects its parameters: ";
    /// The server runs, but doesn't respond to its cache-node.
    pub const UNRESPONSIVE: &str = "the server doesn't respond: ";
    /// The server is stopped, or about to be.
    pub const NO_POWER: &str = "an experiment has interrupted its power";
    /// A replica has no connection to its primary.
    pub const NOT_REPLICATING: &str = "the server has no connection to its primary";
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    #[default]
    #[serde(rename = "Nothing")]
    Unassigned,
    Primary,
    Replica,
}
