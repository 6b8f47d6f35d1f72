//! Calls between nodes.
//!
//! One bidirectional stream per peer carries the calls of all Raft groups and services, batched: what waits
//! when the stream can take more goes out as one frame. Both ends are known by their certificates, and a handler
//! says which kinds of node may call it. Chunks of blobs have a second connection of their own.
//! The stream is one of plain frames ([`framing`]), or of gRPC with an older peer. Uploads always use gRPC.
//!
//! This crate must not: know what a call means, or retry one.
//!
//! Invariants:
//! - Every call has a deadline and ends by it, plus a grace while the machine or the link is measurably slow.
//! - Connections, pings and Raft's messages run on the priority runtime. All other handlers run on the workers.
//! - [`CallError::NotSent`] is returned only where the peer can't have seen the call.
//! - A peer that says nothing for [`Settings::silence_ms_max`] while asked is given up: its connection is closed
//!   and its pending calls end as [`CallError::Unknown`].
//! - A call that arrives after its deadline, and more than five seconds late, isn't handled: a retry may have replaced it.
//! - Queues are bounded; a full one is [`CallError::NotSent`].
//!
//! Start reading at [`Transport::call`]; [`link`] is the client's side of a peer, [`server`] the other.

mod batch;
mod datagrams;
mod framing;
mod link;
mod probe;
mod server;
#[cfg(test)]
mod tests;
mod transit;
mod transport;

pub use datagrams::{DatagramHandler, DatagramReceiver, DatagramSender};
pub use server::{Handler, Inbound, Upload, UploadHandler};
pub use transport::{Settings, Transport, current_traceparent, event_in};

use std::collections::HashMap;
use std::sync::LazyLock;

/// Who a call is for. The numbers are on the wire: never reuse one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u32)]
pub enum Kind {
    /// A Raft message of a group.
    Raft = 1,
    /// The control store.
    Meta = 2,
    /// Items of a partition.
    Item = 3,
    /// Are you there.
    Ping = 4,
    /// A Raft snapshot (upload).
    Snapshot = 5,
    /// Credentials and other secrets of the front door that control nodes give to data nodes.
    Keys = 6,
    /// Audit events on their way to where they are kept.
    Audit = 7,
    /// Chunks of blobs.
    Blobs = 8,
    /// When credentials were last used at a node's front door.
    Usage = 15,
    /// What a host's agent hears of its host: its instance profile's credentials.
    Instance = 12,
    /// Requests of clients that came to the front door of another kind of node.
    Front = 16,
    /// What only a kms-node can do with the master keys of KMS.
    Hsm = 17,
    /// The keys of hosts' stores, which kms-nodes open also while there is no control store.
    StoreKeys = 18,
    /// The data keys of tables that lie under a customer's KMS key.
    TableKeys = 19,
    /// What runs on the hosts of databases.
    Engines = 20,
    /// Measured values on their way to where they are kept.
    Metrics = 21,
    /// Which items were written, for caches before tables.
    Written = 22,
    /// IP packets between instances on different hosts.
    Packets = 23,
    /// Commands and inventory of managed nodes.
    Commands = 24,
    /// Interactive sessions in instances.
    Sessions = 25,
    /// A node's counts of requests and the lag of its Raft groups, for the console's map. From format 8 on.
    Sample = 26,
    /// A request to the leader of the queues' Raft group. From format 9 on.
    Queues = 27,
    /// A request to the leader of the logs' Raft group. From format 9 on.
    Logs = 28,
    /// Invocations of functions, their code and their output. From format 9 on.
    Functions = 29,
    /// How far a node's Raft logs reach. From format 9 on.
    LogEnds = 30,
    /// How far a node has synced its log, for the control nodes to remember. Earlier builds refuse it.
    Witness = 31,
}

impl Kind {
    pub const ALL: [Kind; 26] = [
        Kind::Raft,
        Kind::Meta,
        Kind::Item,
        Kind::Ping,
        Kind::Snapshot,
        Kind::Keys,
        Kind::Audit,
        Kind::Blobs,
        Kind::Usage,
        Kind::Instance,
        Kind::Front,
        Kind::Hsm,
        Kind::StoreKeys,
        Kind::TableKeys,
        Kind::Engines,
        Kind::Metrics,
        Kind::Written,
        Kind::Packets,
        Kind::Commands,
        Kind::Sessions,
        Kind::Sample,
        Kind::Queues,
        Kind::Logs,
        Kind::Functions,
        Kind::LogEnds,
        Kind::Witness,
    ];

    fn has_priority(self) -> bool {
        matches!(self, Kind::Raft | Kind::Ping)
    }

    /// For `status`.
    fn name(self) -> &'static str {
        static NAMES: LazyLock<HashMap<Kind, String>> =
            LazyLock::new(|| Kind::ALL.into_iter().map(|kind| (kind, format!("{kind:?}"))).collect());
        NAMES.get(&self).map_or("", String::as_str)
    }

    pub fn from_wire(n: u32) -> Option<Kind> {
        Self::ALL.into_iter().find(|k| *k as u32 == n)
    }
}

/// Why a peer answered a call with no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub enum Refusal {
    /// The caller's certificate doesn't allow this call.
    Forbidden = 1,
    /// Nobody handles this kind or group there.
    Unhandled = 2,
    /// The peer has too much to do; nothing was done.
    Overloaded = 3,
    /// The call could not be read.
    Malformed = 4,
    /// The handler failed; its text says how.
    Failed = 5,
}

impl Refusal {
    fn from_wire(n: u32) -> Refusal {
        match n {
            1 => Refusal::Forbidden,
            2 => Refusal::Unhandled,
            3 => Refusal::Overloaded,
            4 => Refusal::Malformed,
            // A newer peer's refusal that we don't know is a failure all the same.
            _ => Refusal::Failed,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error("not sent: {0}")]
    NotSent(String),
    #[error("sent, but no answer: {0}")]
    Unknown(String),
    #[error("refused ({0:?}): {1}")]
    Refused(Refusal, String),
}
