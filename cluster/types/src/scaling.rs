//! The limits at which DynamoDB's partitions split, move and throttle. Control nodes and data nodes both read them.

use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableScaling {
    /// A partition that holds more than this is split.
    pub split_bytes: u64,
    /// Whether busy partitions are split. `None` splits them only where that gains something.
    pub split_by_load: Option<bool>,
    /// How long a partition has to be busy before it is split.
    pub split_load_period: Duration,
    /// How long a split partition stays for routers with an outdated map, unless its stream is still readable.
    pub retired_period: Duration,
    /// The read units that one partition serves in a second.
    pub partition_read_units: u64,
    /// The write units that one partition serves in a second.
    pub partition_write_units: u64,
    /// The read units, and the write units, that an on-demand table or index serves in a second.
    pub on_demand_units_max: u64,
    /// Whether requests above a throughput limit are refused, rather than only counted.
    pub enforces_throughput: bool,
    /// The replicas of a data node are replaced once it has been unreachable for this long.
    pub node_lost_after: Duration,
    /// The rate at which a node sends snapshots to moving replicas.
    pub move_bytes_per_second: u64,
    /// How often changes are archived for point-in-time recovery.
    pub archive_interval: Duration,
}

impl Default for TableScaling {
    fn default() -> Self {
        TableScaling {
            split_bytes: 10 << 30,
            split_by_load: None,
            split_load_period: Duration::from_secs(30),
            retired_period: Duration::from_secs(900),
            partition_read_units: 3_000,
            partition_write_units: 1_000,
            on_demand_units_max: 40_000,
            enforces_throughput: false,
            node_lost_after: Duration::from_secs(600),
            move_bytes_per_second: 100 << 20,
            archive_interval: Duration::from_secs(60),
        }
    }
}
