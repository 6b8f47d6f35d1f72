//! What the agents and nodes of a region on several machines agree on: ports, and the commands of a control host's agent.
//!
//! This crate must not: know how hosts join.

use breakwater_types::{NodeKind, NodeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The kinds of hosts. The order determines their ports.
pub const KINDS: [NodeKind; 9] = [
    NodeKind::Control,
    NodeKind::Kms,
    NodeKind::Dynamo,
    NodeKind::Blob,
    NodeKind::Sql,
    NodeKind::Cache,
    NodeKind::Dax,
    NodeKind::Compute,
    NodeKind::Edge,
];

/// Each kind has a block of ten ports from 7400 on, so a machine can run one host of each.
#[derive(Clone, Copy)]
pub enum Port {
    Rpc,
    Certificates,
    /// For the connections that edges forward.
    Front,
    Status,
    AgentStatus,
    /// For other agents and for operators.
    Agent,
}

impl Port {
    pub fn of(self, kind: NodeKind) -> u16 {
        let block = KINDS.iter().position(|other| *other == kind).unwrap_or(KINDS.len());
        7_400 + 10 * block as u16 + self as u16
    }
}

/// The admin action of a control node that takes a [`Command`].
pub const COMMAND_PATH: &str = "/hosts/command";

/// A restored region has another epoch, and so ignores the records of the original.
#[derive(Debug, Serialize, Deserialize)]
pub enum Command {
    /// Returns [`Records`], without entries unless they are newer than `known_version`.
    Read {
        epoch: u64,
        known_version: u64,
    },
    /// Returns false, and changes nothing, unless the stored version is `previous_version`.
    Write {
        epoch: u64,
        previous_version: u64,
        version: u64,
        changes: Vec<(String, Option<String>)>,
    },
    Audit(AuditEntry),
    /// Returns the host's [`Work`].
    Work(NodeName),
    SetDraining(NodeName, bool),
    /// Deletes the records of a node that has been revoked.
    Deregister(NodeName),
    /// Returns [`Formats`].
    Formats {
        finalizes: bool,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Records {
    /// Zero before the first write.
    pub version: u64,
    pub entries: BTreeMap<String, String>,
}

/// An operator's request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AuditEntry {
    pub operator: String,
    pub source: IpAddr,
    pub action: String,
    pub target: String,
    pub refusal: Option<String>,
}

/// Descriptions of the resources on a host.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Work {
    pub all: Vec<String>,
    /// Those that wouldn't survive the loss of another host yet, although they should.
    pub unsettled: Vec<String>,
    /// Those whose stored data no other host has.
    pub sole_copies: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Formats {
    pub active: u32,
    /// The newest format that each node reads.
    pub readable: BTreeMap<String, u32>,
}
