//! Vulnerability data, and its comparison with installed packages.
//!
//! [`Feed`] reduces Debian's tracker and OSV records to [`Vulnerability`] values, and [`fixes_since`] reads a package's
//! changelog. Both name source packages, whose versions are ordered by [`compare_versions`].
//!
//! This crate must not: know AWS's API or the control store.

mod changelog;
mod cvss;
mod encoding;
mod feed;
mod files;
mod osv;
mod packed;
mod tracker;
mod version;
mod vulnerability;

pub use changelog::{ChangelogFix, fixes_since};
pub use feed::{CHUNK_BYTES_MAX, CHUNKS_MAX, Chunk, Feed, FeedError, Summary};
pub use packed::{pack, unpack};
pub use version::{compare_versions, split_version};
pub use vulnerability::{Cvss, Range, Severity, Vulnerability, is_identifier, shorten};
