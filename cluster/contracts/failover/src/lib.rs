//! Who leads a group of servers that replicate, and who takes over: decisions, without a clock or a network.
//!
//! This crate must not: know what the servers store, or how they replicate.
//!
//! A group has a primary, and a standby once one has everything. From then on the primary acknowledges a write only when the
//! standby of its generation has it. Only that standby is ever promoted, so no acknowledged write is lost; a primary whose
//! standby was promoted can't acknowledge any more, whatever it knows. The record of the group is changed by
//! compare-and-set alone:
//!
//! | change | by whom | when |
//! | --- | --- | --- |
//! | [`Group::with_standby`] | the primary | the standby has everything, and each further write waits for it |
//! | [`Group::without_standby`] | the control node | the standby is away. The primary stops waiting for it after that |
//! | [`Group::promote_standby`] | the control node | the primary is gone, or somebody wants another one |
//! | [`Group::finish_promotion`] | the new primary | it takes writes |
//!
//! Start reading at [`decide`].

use serde::{Deserialize, Serialize};

mod heard;

#[cfg(test)]
mod tests;

pub use heard::{DecisionDebouncer, HostReports};

/// `N` names a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group<N> {
    /// Rises with each new primary.
    pub generation: u64,
    pub primary: N,
    /// The one that has every acknowledged write.
    pub standby: Option<N>,
    /// The primary of this generation doesn't take writes yet.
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

    /// None without a standby: no other copy has every acknowledged write.
    pub fn promote_standby(&self) -> Option<Self> {
        let primary = self.standby.clone()?;
        Some(Group { generation: self.generation + 1, primary, standby: None, is_promoting: true })
    }

    pub fn finish_promotion(&self) -> Self {
        Group { is_promoting: false, ..self.clone() }
    }
}

/// What a control node knows of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerState {
    /// Its host hasn't answered for longer than a server may take.
    Unreachable,
    /// Its host says that the server doesn't run.
    Stopped,
    Primary,
    /// Whether it receives what the primary writes.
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

/// What is to be done about a group. `failover_requested`: somebody asked for another primary.
pub fn decide<N>(group: &Group<N>, primary: ServerState, standby: ServerState, failover_requested: bool) -> Decision {
    if group.is_promoting || group.standby.is_none() {
        // Nobody else has everything: the primary has to come back.
        return Decision::NoChange;
    }
    match (primary, standby) {
        (ServerState::Stopped | ServerState::Replica { .. }, ServerState::Replica { .. }) => Decision::Promote,
        // A host may be silent to control nodes alone: then its standby hears it still.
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
        // Both are away: the first that comes back decides. A primary that starts again may go on alone.
        _ => Decision::NoChange,
    }
}
