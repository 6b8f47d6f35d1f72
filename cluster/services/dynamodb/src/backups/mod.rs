//! On-demand backups, which store a table's items as blobs, and restores from them.
//!
//! The leader of the control nodes does both. A table stays CREATING while it is restored, so that no client uses it.
//! Progress is stored after each file, and a new leader continues from there.
//!
//! Start reading at [`record`], then `worker`.

pub mod record;
mod worker;

pub use worker::BackupTask;
