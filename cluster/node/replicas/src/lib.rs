//! What control nodes and data nodes do with their Raft replicas for a backup, a restore and a recovery, and to detect a rollback.
//!
//! This crate must not: know what a group stores. It handles every group that a node has, so none can be left out.

mod rollbacks;
mod session;
mod start;
mod watermarks;

pub use rollbacks::detect_rollback;
pub use session::{Exporter, Session};
pub use start::{AfterLoss, restore_and_recover, restore_disk_id};
