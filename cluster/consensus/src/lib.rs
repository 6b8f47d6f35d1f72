//! Many Raft groups in one process, over one log writer and one stream per peer.
//!
//! The only crate that names openraft. It knows groups, members, commands and snapshots; what a command means is
//! the [`StateMachine`]'s affair.
//!
//! This crate must not: look into commands, or know what a table or a policy is.
//!
//! Invariants:
//! - An entry is synced in the local log before it counts towards a quorum ([`log`]).
//! - The applied index is written in the same batch as what it applied ([`machine`]).
//! - The state is synced before the log that could rebuild it is purged ([`machine`], building a snapshot).
//! - A command proposed under a [`Lead`] is appended by that very leadership or not at all.
//! - A message names the member it is for: a node that lost its disk never answers as its former self.
//! - What one member stored is never opened as another ([`Groups::start_as`]).
//! - Raft runs on the priority runtime, by a clock that is never faster than real time ([`clock`]).
//! - A replica whose log or store fails stops, says so in [`Group::status`], and acknowledges nothing more.
//! - A node with a damaged store or stuck workers hands its groups over ([`fitness`]), and is rebuilt ([`scrub`]).
//!
//! Start reading at [`Groups`]; resting groups are in [`rest`].

mod clock;
mod coalesce;
mod elections;
mod fitness;
mod group;
mod groups;
mod heartbeats;
mod image;
mod keys;
mod log;
mod machine;
mod member;
mod metrics;
mod network;
mod rebuild;
mod repair;
mod rest;
mod scrub;
mod slow_links;
mod snapshot;
mod types;
mod upload;

pub use group::{Group, GroupStatus, Lead, LeaderHint, MemberStatus, ProposeError, ReadError};
pub use groups::{Groups, Settings, StartError, raft_id_of};
pub use image::Image;
pub use keys::KeyPrefix;
pub use machine::{Applying, StateMachine};
pub use member::{FirstId, Member, OpenError, Place};
pub use metrics::GroupMetrics;
pub use rebuild::{QuorumCheck, discard_damaged, is_rebuilding, note_damage};
pub use upload::RateLimit;
