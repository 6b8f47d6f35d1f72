//! Hosts, and the resources that run on them.

use breakwater_types::{AccountId, GroupId, NodeKind, NodeName};
use serde::Serialize;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    pub name: NodeName,
    pub kind: NodeKind,
    pub zone: String,
    pub is_reachable: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Category {
    /// A Raft group of the control nodes.
    Control,
    /// A table, or one of its global indexes.
    Table,
    Database,
    /// A cache, or one of its shards.
    Cache,
    Dax,
    Instance,
    Alarm,
    /// A load balancer, whose members are its nodes.
    Balancer,
}

/// The permission that describes a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    pub account: AccountId,
    pub action: &'static str,
    pub arn: String,
    pub condition_keys: Vec<(String, String)>,
    /// What the service's API calls the resource. An index has its table's name, and a shard its cache's.
    pub name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// The host has replicas of Raft groups.
    Partitions,
    Primary,
    /// It is becoming the primary.
    Promoting,
    /// It is in sync, and would be promoted.
    Standby,
    /// It will be the standby once it has caught up.
    Syncing,
    Replica,
    /// One of several equal nodes, or an instance.
    Node,
}

/// A resource's part on one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub host: NodeName,
    pub role: Role,
    /// The number of a cache's member, and otherwise 0.
    pub number: u8,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    pub group: GroupId,
    pub hosts: Vec<NodeName>,
    /// The last known leader, and its term.
    pub leader: Option<(NodeName, u64)>,
    pub is_splitting: bool,
}

/// A load balancer's target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// An instance's id, or an address.
    pub id: String,
    pub port: u16,
    /// The instance's host.
    pub host: Option<NodeName>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    /// It is unique in the region, and survives renaming.
    pub id: String,
    pub category: Category,
    pub name: String,
    /// A few words for people, such as the engine.
    pub note: String,
    /// None if it belongs to the region, and not to an account.
    pub access: Option<Access>,
    /// The id of a read replica's source.
    pub source: Option<String>,
    pub members: Vec<Member>,
    pub partitions: Vec<Partition>,
    pub targets: Vec<Target>,
    /// It increases with each new primary. For an alarm, it is the time of the last transition in Unix milliseconds.
    pub generation: u64,
    /// An alarm's state, or why the resource isn't in service, such as `stopped`.
    pub state: Option<&'static str>,
}

impl Resource {
    pub fn new(id: String, category: Category, name: String, access: Option<Access>) -> Resource {
        let (note, members, partitions, targets, source) = Default::default();
        Resource { id, category, name, note, access, source, members, partitions, targets, generation: 0, state: None }
    }

    /// Adds one member for each host of the partitions.
    pub(crate) fn with_partitions(self, partitions: Vec<Partition>) -> Resource {
        let mut hosts: Vec<&NodeName> = partitions.iter().flat_map(|partition| &partition.hosts).collect();
        hosts.sort();
        hosts.dedup();
        let member = |host: &NodeName| Member { host: host.clone(), role: Role::Partitions, number: 0 };
        let members = hosts.into_iter().map(member).collect();
        Resource { members, partitions, ..self }
    }

    /// The member that serves a database's or cache's endpoint, or is about to. It is the first one.
    pub fn primary(&self) -> Option<&Member> {
        self.members.first().filter(|_| self.category != Category::Alarm && self.generation > 0)
    }

    pub fn member_with(&self, role: Role) -> Option<&Member> {
        self.members.iter().find(|member| member.role == role)
    }
}
