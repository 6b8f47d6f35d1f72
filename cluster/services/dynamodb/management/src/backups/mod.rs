//! On-demand backups, which store a table's items as blobs, and the filling of new tables.
//!
//! The leader of the control nodes does both. A table stays CREATING while it is filled, so that no client uses it.
//! Progress is stored after each file, and a new leader continues from there.
//!
//! Start reading at [`record`], then `worker`. [`loader`] fills a table for restores and imports, and [`dump`] reads one.

mod back_up;
pub mod dump;
pub(crate) mod files;
mod json_files;
pub mod loader;
pub mod record;
pub(crate) mod restore;
mod worker;

pub use worker::BackupTask;
