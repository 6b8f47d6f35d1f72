//! Decides when a replication group fails over. The decisions use neither a clock nor the network.
//!
//! This crate must not: know what the servers store, or how they replicate.
//!
//! A group has a primary, and a standby once a replica is in sync. From then on the primary acknowledges a write only
//! when the standby of its generation has it. Only that standby is ever promoted, so no acknowledged write is lost. A
//! primary whose standby was promoted can't acknowledge writes, even if it is unaware of the failover. The group's
//! record is changed only by compare-and-set:
//!
//! | change | by whom | when |
//! | --- | --- | --- |
//! | [`Group::with_standby`] | the primary | the standby is in sync, and every later write waits for it |
//! | [`Group::without_standby`] | the control node | the standby is unreachable; the primary then stops waiting |
//! | [`Group::promote_standby`] | the control node | the primary is down, or a failover was requested |
//! | [`Group::finish_promotion`] | the new primary | it accepts writes |
//!
//! Start reading at [`decide`].

use serde::{Deserialize, Serialize};

mod reports;

#[cfg(test)]
mod tests;

pub use reports::{DecisionDebouncer, HostReports};

/// `N` names a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group<N> {
    /// Incremented for each new primary.
    pub generation: u64,
    pub primary: N,
    /// The replica that has every acknowledged write.
    pub standby: Option<N>,
    /// The primary of this generation doesn't accept writes yet.
    pub is_promoting: bool,
}

impl<N: Clone> Group<N> {
    pub fn new(primary: N) -> Self {
        Group { generation: 1, primary, standby: None, is_promoting: true }
    }

    pub fn with_standby(&self, standby: N) -> Self {
        Group { standby: Some(standby), ..self.clone() }
    }

    pub fn without_standby(&self) -> Self {
        Group { standby: None, ..self.clone() }
    }

    /// Returns None without a standby, because no other copy has every acknowledged write.
    pub fn promote_standby(&self) -> Option<Self> {
        let primary = self.standby.clone()?;
        Some(Group { generation: self.generation + 1, primary, standby: None, is_promoting: true })
    }

    pub fn finish_promotion(&self) -> Self {
        Group { is_promoting: false, ..self.clone() }
    }
}

/// The state of a server, as a control node observes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerState {
    /// The server's host hasn't responded within the timeout.
    Unreachable,
    /// The host reports that the server isn't running.
    Stopped,
    Primary,
    /// `reaches_primary` is true while the replica receives the primary's writes.
    Replica {
        reaches_primary: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    NoChange,
    /// [`Group::without_standby`].
    DropStandby,
    /// [`Group::promote_standby`].
    Promote,
}

/// Decides whether to change the group.
pub fn decide<N>(group: &Group<N>, primary: ServerState, standby: ServerState, failover_requested: bool) -> Decision {
    if group.is_promoting || group.standby.is_none() {
        // No other copy has every write, so the primary has to recover.
        return Decision::NoChange;
    }
    match (primary, standby) {
        (ServerState::Stopped | ServerState::Replica { .. }, ServerState::Replica { .. }) => Decision::Promote,
        // If the standby still reaches the primary, its host is cut off only from the control nodes.
        (ServerState::Unreachable, ServerState::Replica { reaches_primary: false }) => Decision::Promote,
        (ServerState::Primary, ServerState::Replica { reaches_primary: true }) if failover_requested => {
            Decision::Promote
        }
        (
            ServerState::Primary,
            ServerState::Unreachable
            | ServerState::Stopped
            | ServerState::Primary
            | ServerState::Replica { reaches_primary: false },
        ) => Decision::DropStandby,
        // If both are down, the first to recover decides. A restarted primary may continue without its standby.
        _ => Decision::NoChange,
    }
}
