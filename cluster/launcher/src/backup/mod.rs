//! Backs up a running region, and restores it as a new one.
//!
//! All Raft groups are copied as of one instant, and databases, caches and volumes afterwards, so no data is older than the
//! record that describes it. A restore gives each host what its predecessor had: to the nodes it looks like a loss of power.

mod coverage;
mod create;
mod description;
mod import;
mod progress;
pub mod remote_import;
pub mod restore;
mod s3;
pub mod schedule;
mod source;
mod target;

pub use create::{Job, default_key};
pub use description::Description;
pub use source::Source;
pub use target::{Location, S3Options};

use crate::Region;
use std::path::PathBuf;

/// It holds the series and the schedule. A restored region has its own, so it never deletes its predecessor's backups.
fn folder(region: &Region) -> PathBuf {
    region.root.join("backup")
}
