//! Caches as control nodes and their hosts know them: what each is to be, and what is asked about it.
//!
//! This crate must not: know AWS's API, or a cache's protocol.

pub mod copies;
pub mod servers;
pub mod shards;
