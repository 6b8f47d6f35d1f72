//! Caches of Redis and memcached. Each has members, which are servers on hosts of their own.

use crate::copies::CompleteCopy;
use crate::shards::{Range, Shard, expand};
use breakwater_failover::Group;
use breakwater_types::NodeName;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// `engines/cache/caches/ID` in the control store.
pub const CACHES: &[u8] = b"engines/cache/caches/";
pub const CACHES_MAX: u16 = 100;
pub const MEMBERS_MAX: usize = 6;
/// Each cache has so many ports in a row: that of its primary, those of its members by their numbers, and that of its readers.
pub const PORTS: u16 = 8;
pub const READERS: u16 = PORTS - 1;
/// Where a member takes clients on its host: this, the cache's first port, and its own number.
const CLIENTS: u16 = 29_000;
/// Where it takes its replicas.
const REPLICAS: u16 = 30_000;
/// Where it takes connections of the other servers in its Redis cluster (the cluster bus).
const CLUSTER: u16 = 31_000;

/// Taken while a cache has this number.
pub fn number_key(number: u16) -> Vec<u8> {
    format!("engines/cache/numbers/{number:05}").into_bytes()
}

pub fn key(id: &str) -> Vec<u8> {
    [CACHES, id.as_bytes()].concat()
}

/// Where clients reach caches, through the edge.
#[derive(Clone, Copy, Debug)]
pub struct Published {
    /// An address and the port of the first cache; others follow.
    pub first: SocketAddr,
    /// The address of the first cache, where each has one of its own: then it has the engine's usual port too.
    pub own: Option<IpAddr>,
}

impl Published {
    /// Of all caches there may be.
    pub fn own_addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.own.into_iter().flat_map(|first| (0..CACHES_MAX).map(move |number| own_address(first, number)))
    }

    /// On the address of all caches.
    pub fn shared(&self, record: &CacheRecord, place: u16) -> SocketAddr {
        SocketAddr::new(self.first.ip(), self.first.port() + record.first_port() + place)
    }

    /// As answers name it. `place`: 0 is the primary, [`READERS`] are the readers, others are members.
    pub fn advertised(&self, record: &CacheRecord, place: u16) -> SocketAddr {
        match self.own {
            Some(first) => SocketAddr::new(own_address(first, record.number), record.port + place),
            None => self.shared(record, place),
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
    /// From 1 to [`MEMBERS_MAX`], another one for each.
    pub n: u8,
    pub host: NodeName,
    /// Rises with each restart that somebody asks for.
    pub restarts: u32,
}

/// Who members are to each other, and the cache-node to its own. The password is the cache's.
pub const INTERNAL_USER: &str = "breakwater";

/// Who may log in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub name: String,
    pub is_enabled: bool,
    /// SHA-256 of each password, in hexadecimal digits. Without any, none is asked for.
    pub passwords: Vec<String>,
    /// Keys and commands, as Redis's ACLs have them.
    pub access: String,
}

/// It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheRecord {
    /// Unique for ever.
    pub id: String,
    pub number: u16,
    /// As answers name it.
    pub name: String,
    /// Its members have names of their own.
    pub is_replication_group: bool,
    pub engine: Engine,
    /// Of the primary, where the cache has an address of its own.
    pub port: u16,
    /// Rises with each change of the members.
    pub version: u32,
    pub members: Vec<Member>,
    /// Of Redis: which member takes writes, and which follows it. Of memcached each member is alone.
    pub group: Group<u8>,
    pub memory_bytes: u64,
    /// Of the engine's configuration.
    pub settings: Vec<(String, String)>,
    pub users: Vec<User>,
    pub uses_tls: bool,
    /// What members log in to each other with.
    pub secret: String,
    /// The member that is to take writes, if somebody wants another one.
    pub requested_primary: Option<u8>,
    /// A replica takes over when the primary's host is away.
    pub automatic_failover: bool,
    /// Members that stop in order save what they have.
    pub saves_on_shutdown: bool,
    /// The key of what it belongs to: without that it is deleted.
    pub owner: Vec<u8>,
    /// What it begins with.
    pub seed: Option<CompleteCopy>,
    /// The copy with which it ends, where it is to be deleted after a last snapshot.
    pub final_copy: Option<String>,
    /// In cluster mode: the part of the cache that this is.
    pub shard: Option<Shard>,
    /// The slots that a shard is to have, where they are others than it has. A shard that is to have none is deleted then.
    pub desired_slots: Option<Vec<Range>>,
}

impl CacheRecord {
    pub fn member(&self, n: u8) -> Option<&Member> {
        self.members.iter().find(|member| member.n == n)
    }

    /// As `orders-001`; a cache of one server is called as that.
    pub fn member_name(&self, n: u8) -> String {
        match self.is_replication_group {
            true => format!("{}-{n:03}", self.name),
            false => self.name.clone(),
        }
    }

    /// A member's CacheNodeId, which stays when others are removed. A member of a replication group is a cache cluster with one node.
    pub fn node_id(&self, n: u8) -> String {
        format!("{:04}", if self.is_replication_group { 1 } else { n })
    }

    /// The number of its node group; without cluster mode there is one.
    pub fn node_group(&self) -> u16 {
        self.shard.as_ref().map_or(1, |shard| shard.n)
    }

    /// Slots that are to go to other shards, with their keys.
    pub fn leaving_slots(&self) -> Vec<u16> {
        let (Some(shard), Some(wanted)) = (&self.shard, &self.desired_slots) else { return vec![] };
        let stays = |slot: &u16| wanted.iter().any(|(first, last)| (*first..=*last).contains(slot));
        expand(&shard.slots).filter(|slot| !stays(slot)).collect()
    }

    /// The first of its ports, counted from the first of all.
    pub fn first_port(&self) -> u16 {
        self.number * PORTS
    }

    /// Where a member takes clients on its host.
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

/// What is asked of a cache-node.
#[derive(Debug, Serialize, Deserialize)]
pub enum NodeRequest {
    /// What its servers are, and which engines the host has.
    Reports,
    /// That a member may go on taking writes in a generation for [`LEASE_MS`]. Of the host of the member that would follow it.
    GrantLease { id: String, n: u8, generation: u64 },
    /// A member is to take no more writes of this generation or an earlier one. Answered when it doesn't.
    StepDown { id: String, n: u8, generation: u64 },
    /// Of a shard's primary: keys of these slots come from a server of its cluster, or all have come and the slots are its own.
    ImportSlots { id: String, n: u8, from: String, slots: Vec<u16>, is_complete: bool },
}

/// How long a primary may take writes after it has asked for leave. Its standby waits a little longer before it takes over.
pub const LEASE_MS: u64 = 1_000;

#[derive(Debug, Serialize, Deserialize)]
pub enum NodeResponse {
    Reports {
        reports: Vec<Report>,
        /// The version of each engine.
        engines: Vec<(Engine, String)>,
    },
    Granted,
    /// How far its replicas have to get to have everything.
    SteppedDown {
        offset: u64,
    },
    Refused(String),
}

/// What a host says of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub id: String,
    pub n: u8,
    /// Its server takes requests.
    #[serde(rename = "runs")]
    pub is_running: bool,
    pub role: Role,
    /// The generation that it leads or follows.
    pub generation: u64,
    /// Of a replica: it has a whole copy.
    #[serde(rename = "is_whole")]
    pub is_synced: bool,
    /// Of a replica: its primary's host asks it for leave, and what is written arrives.
    #[serde(rename = "hears_primary")]
    pub reaches_primary: bool,
    /// Of the stream of writes.
    pub offset: u64,
    /// Why it isn't what it is to be. Control nodes recognise the prefixes in [`problem`].
    pub problem: Option<String>,
}

/// Prefixes of [`Report::problem`]. They are text because nodes of earlier builds couldn't read a report with another field.
pub mod problem {
    /// The server rejects a value of its parameter group.
    pub const PARAMETERS: &str = "the server rejects its parameters: ";
    /// The server runs, but doesn't respond to its cache-node.
    pub const UNRESPONSIVE: &str = "the server doesn't respond: ";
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
