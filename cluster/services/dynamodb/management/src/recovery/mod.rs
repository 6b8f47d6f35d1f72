//! Point-in-time recovery. The leader of the control nodes archives a table's changes as blobs, and replays them into a
//! new table. All of it needs the format `SPLITS`.
//!
//! An archive has *bases*, which are dumps of the table, and one sequence of *segments*, in which each key's changes are
//! in order. A restore loads the newest base that ended before its time. Then it replays the segments from the start of
//! that base on, and skips the changes from its time on.
//!
//! Start reading at [`record`], then `archiver`, `pull` and `replay`. [`crate::backups::BackupTask`] runs their steps.
//! [`window`] returns the restorable times, and [`copy`] provides the items of one of them.

pub(crate) mod archiver;
pub mod copy;
mod pull;
pub mod record;
pub(crate) mod replay;
pub(crate) mod schedule;

pub use record::{Window, window};
