//! Power outages that experiments cause. An outage stops one cache's servers in one zone, and nothing else on their hosts.

use breakwater_types::Zone;
use serde::{Deserialize, Serialize};

/// `engines/cache/outages/ID` in the control store, from format 8 on.
pub const OUTAGES: &[u8] = b"engines/cache/outages/";

pub fn key(id: &str) -> Vec<u8> {
    [OUTAGES, id.as_bytes()].concat()
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PowerOutage {
    /// The [`crate::servers::CacheRecord::owner`] of the affected shards.
    pub owner: Vec<u8>,
    pub zone: Zone,
    /// Hosts ignore the record from then on.
    pub ends_unix_ms: i64,
}
