//! Which format the cluster writes. What nodes store in common or send to each other has one number for the whole
//! cluster: a node reads every format that its build knows, and writes the one that is active. The active one is
//! raised when every node's build reads it, so a rolling upgrade never has a node meet what it can't read; it never
//! falls, so a build that is too old is refused when it starts.

use std::sync::atomic::{AtomicU32, Ordering};

/// The format of builds that don't say what they read.
pub const OLDEST: u32 = 1;

/// The newest format that this build knows.
///
/// 2: a partition's command holds hybrid times as differences. 3: calls leave audit events. 4: the audit group knows the
/// order in which events came; trails, blobs, passwords. 5: partitions keep a feed of changes for global indexes.
/// 6: control nodes keep metrics. 7: audit events travel and are kept in parcels; caches have
/// shards. 8: the control store counts crashes of background tasks, records of stacks and databases have more fields, and
/// partitions split and move. 9: encrypted files have a second header, some records have more fields, and control nodes
/// store queues and logs. A region may have joined hosts and blob-nodes. 10: see [`DURABILITY`].
pub const NEWEST: u32 = DURABILITY;

/// What this process reads at most.
static READABLE: AtomicU32 = AtomicU32::new(NEWEST);

/// The newest format that this process reads.
pub fn newest() -> u32 {
    READABLE.load(Ordering::Relaxed)
}

/// From now on this process reads no newer one, as an earlier build: for trying upgrades.
pub fn read_at_most(format: u32) {
    READABLE.fetch_min(format, Ordering::Relaxed);
}

/// From here on every control node keeps audit events.
pub const EVENTS: u32 = 3;

/// From here on trails deliver what comes, and nodes keep blobs.
pub const TRAILS: u32 = 4;

/// From here on tables have global indexes.
pub const FEEDS: u32 = 5;

/// From here on every control node keeps metrics.
pub const METRICS: u32 = 6;

/// From here on audit events travel and are kept in parcels.
pub const PARCELS: u32 = 7;

/// From here on tables have backups, and are made from them.
pub const BACKUPS: u32 = 7;

/// From here on caches may have cluster mode.
pub const SHARDS: u32 = 7;

/// From here on the control store counts crashes of background tasks, and records may have the fields that format 7 lacks.
pub const RECOVERY: u32 = 8;

/// From here on partitions split and move, and tables have throughput limits and point-in-time recovery.
pub const SPLITS: u32 = 8;

/// From here on encrypted files have a second header, and records may have the fields that format 8 lacks.
pub const INTEGRITY: u32 = 9;

/// From here on every control node has a replica of the groups of queues and logs.
pub const SERVICE_GROUPS: u32 = 9;

/// From here on the region has functions, event buses and internal queues.
pub const FUNCTIONS: u32 = 9;
/// From here on small chunks of blobs are stored in packs.
pub const PACKS: u32 = 9;
/// From here on one group may carry several logical partitions of a table.
pub const LOGICAL_PARTITIONS: u32 = 9;
/// From here on compute-nodes send packets as datagrams, with segmentation offload.
pub const PACKET_OFFLOAD: u32 = 9;

/// From here on queues have rules for sequence numbers, turns and holds, audit events are evicted by account, and the control
/// store has databases' announced states, secrets' previous ciphertexts, and messages that wait for KMS.
pub const DURABILITY: u32 = 10;

/// The active format as this node knows it: at worst an older one, which everybody reads.
#[derive(Debug)]
pub struct Formats(AtomicU32);

impl Default for Formats {
    fn default() -> Self {
        Formats(AtomicU32::new(OLDEST))
    }
}

impl Formats {
    pub fn active(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }

    /// What this process doesn't read it doesn't write.
    pub fn raise_to(&self, format: u32) {
        self.0.fetch_max(format.min(newest()), Ordering::Relaxed);
    }
}
