//! The faults of a database. The control store's leader derives them from the hosts' reports.

use serde::{Deserialize, Serialize};

/// The prefix of [`crate::Report::problem`] when the database's parameters keep its server from starting. A report
/// can't have a field for this, because earlier builds must be able to read it.
pub const INCOMPATIBLE_PARAMETERS: &str = "the server doesn't start with its parameters: ";
/// The [`crate::Report::problem`] of a standby for whose replay a requested failover has to wait.
pub const REPLAY_BEHIND: &str = "it hasn't replayed the WAL that it has received";
/// The [`crate::Report::problem`] of a running primary that has read a damaged page.
pub const DAMAGED: &str = "the server has read a damaged page";
/// The [`crate::Report::problem`] of a server that a scenario has switched off.
pub const NO_POWER: &str = "its zone has no power";
/// The prefix of the error of a request that needs programs which the host is still downloading.
pub const DOWNLOADING: &str = "the host is downloading ";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    pub kind: FaultKind,
    /// A clause for users, such as "host sql-node-a1 is unreachable".
    pub reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FaultKind {
    /// The server behind the endpoint isn't running.
    Down,
    /// The server has been down for minutes without progress. Its host keeps retrying.
    Failed,
    IncompatibleParameters,
    /// A database with two hosts has no standby that is in sync.
    NoStandby,
    /// A read replica serves queries, but receives nothing from its source.
    NotReplicating,
    /// The primary runs with damaged files. From format 10 on.
    Damaged,
}
