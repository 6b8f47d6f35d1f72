//! Rehearsal mode, in which the region fails as AWS does. `docs/guides/rehearsal.md` describes it.
//!
//! This crate must not: implement a behaviour. It holds the switches, and draws the delays.
//!
//! Invariants:
//! - While the mode is off everywhere, [`Rehearsals::active`] costs one atomic load.
//! - A draw depends only on the seed, the behaviour, a resource's name and a counter, never on scheduling.
//! - An account's own switch overrides the region's.
//! - Switching a behaviour off ends its delays.
//!
//! Start reading at [`Rehearsals`].

mod behaviour;
pub mod delays;
mod draw;
mod rehearsals;
mod settings;

pub use behaviour::{Behaviour, Behaviours};
pub use delays::{DelayLog, DelayRequest, DrawnDelay};
pub use draw::Draw;
pub use rehearsals::Rehearsals;
pub use settings::{Rehearsal, SCALES, SWITCHES, switch_key};

/// Every node that has a part in the mode mirrors the keys under this prefix. They are stored from format 9 on.
pub const PREFIX: &str = "faults/rehearsal/";
/// The admin action with which a node lists the switches that it applies.
pub const LIST_PATH: &str = "/faults/rehearsal/list";
