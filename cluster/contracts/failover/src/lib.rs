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
//! | [`Group::paired`] | the primary | the standby has everything, and each further write waits for it |
//! | [`Group::alone`] | the control node | the standby is away. The primary stops waiting for it after that |
//! | [`Group::moving`] | the control node | the primary is gone, or somebody wants another one |
//! | [`Group::settled`] | the new primary | it takes writes |
//!
//! Start reading at [`decide`].

use serde::{Deserialize, Serialize};

mod heard;

#[cfg(test)]
mod tests;

pub use heard::{Again, Heard};

/// `N` names a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group<N> {
    /// Rises with each new primary.
    pub generation: u64,
    pub primary: N,
    /// The one that has every acknowledged write.
    pub standby: Option<N>,
    /// The primary of this generation doesn't take writes yet.
    pub is_moving: bool,
}

impl<N: Clone> Group<N> {
    pub fn new(primary: N) -> Self {
        Group { generation: 1, primary, standby: None, is_moving: true }
    }

    pub fn paired(&self, standby: N) -> Self {
        Group { standby: Some(standby), ..self.clone() }
    }

    pub fn alone(&self) -> Self {
        Group { standby: None, ..self.clone() }
    }

    /// None without a standby: no other copy has every acknowledged write.
    pub fn moving(&self) -> Option<Self> {
        let primary = self.standby.clone()?;
        Some(Group { generation: self.generation + 1, primary, standby: None, is_moving: true })
    }

    pub fn settled(&self) -> Self {
        Group { is_moving: false, ..self.clone() }
    }
}

/// What a control node knows of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    /// Its host hasn't answered for longer than a server may take.
    Silent,
    /// Its host says that the server doesn't run.
    Stopped,
    Primary,
    /// Whether it receives what the primary writes.
    Replica {
        hears_primary: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Stay,
    /// [`Group::alone`].
    DropStandby,
    /// [`Group::moving`].
    Promote,
}

/// What is to be done about a group. `wants_another`: somebody asked for another primary.
pub fn decide<N>(group: &Group<N>, primary: Seen, standby: Seen, wants_another: bool) -> Decision {
    if group.is_moving || group.standby.is_none() {
        // Nobody else has everything: the primary has to come back.
        return Decision::Stay;
    }
    match (primary, standby) {
        (Seen::Stopped | Seen::Replica { .. }, Seen::Replica { .. }) => Decision::Promote,
        // A host may be silent to control nodes alone: then its standby hears it still.
        (Seen::Silent, Seen::Replica { hears_primary: false }) => Decision::Promote,
        (Seen::Primary, Seen::Replica { hears_primary: true }) if wants_another => Decision::Promote,
        (Seen::Primary, Seen::Silent | Seen::Stopped | Seen::Primary | Seen::Replica { hears_primary: false }) => {
            Decision::DropStandby
        }
        // Both are away: the first that comes back decides. A primary that starts again may go on alone.
        _ => Decision::Stay,
    }
}
