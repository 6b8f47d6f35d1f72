//! Reads the settings for DynamoDB's splits, moves and throughput.

use crate::Source;
use breakwater_types::TableScaling;
use std::time::Duration;

/// Keeps sums of durations and rates far from overflow.
const VALUE_MAX: u64 = 1 << 50;
const SECONDS_MAX: u64 = 366 * 24 * 3_600;
const SPLIT_BYTES_MIN: u64 = 16 << 10;

fn number(source: &mut Source, key: &'static str, default: u64, (min, max): (u64, u64), about: &'static str) -> u64 {
    let value = source.or(key, default, about);
    source.check((min..=max).contains(&value), &format!("{key}: must be from {min} to {max}"));
    value
}

fn positive(source: &mut Source, key: &'static str, default: u64, about: &'static str) -> u64 {
    number(source, key, default, (1, VALUE_MAX), about)
}

fn seconds(source: &mut Source, key: &'static str, default: Duration, about: &'static str) -> Duration {
    Duration::from_secs(number(source, key, default.as_secs(), (1, SECONDS_MAX), about))
}

pub fn read_table_scaling(source: &mut Source) -> TableScaling {
    let default = TableScaling::default();
    let by_load = source.or("split_by_load", "auto".to_owned(), "split busy partitions: on, off or auto");
    source.check(["on", "off", "auto"].contains(&by_load.as_str()), "split_by_load: must be on, off or auto");
    let throughput = source.or("throughput", "observe".to_owned(), "throughput limits of tables: observe or enforce");
    source.check(["observe", "enforce"].contains(&throughput.as_str()), "throughput: must be observe or enforce");
    TableScaling {
        split_bytes: number(
            source,
            "split_bytes",
            default.split_bytes,
            (SPLIT_BYTES_MIN, VALUE_MAX),
            "size above which a partition is split",
        ),
        split_by_load: (by_load != "auto").then_some(by_load == "on"),
        split_load_period: seconds(
            source,
            "split_load_s",
            default.split_load_period,
            "how long a partition is busy before it is split",
        ),
        retired_period: seconds(
            source,
            "retired_partition_s",
            default.retired_period,
            "how long a split partition without a stream forwards requests",
        ),
        partition_read_units: positive(
            source,
            "partition_read_units",
            default.partition_read_units,
            "read units that a partition serves in a second",
        ),
        partition_write_units: positive(
            source,
            "partition_write_units",
            default.partition_write_units,
            "write units that a partition serves in a second",
        ),
        on_demand_units_max: positive(
            source,
            "on_demand_units_max",
            default.on_demand_units_max,
            "read or write units that an on-demand table serves in a second",
        ),
        enforces_throughput: throughput == "enforce",
        node_lost_after: seconds(
            source,
            "node_lost_s",
            default.node_lost_after,
            "how long a data node is unreachable before its replicas are replaced",
        ),
        move_bytes_per_second: positive(
            source,
            "move_bytes_per_s",
            default.move_bytes_per_second,
            "rate at which a data node sends snapshots to moving replicas",
        ),
        archive_interval: seconds(
            source,
            "archive_interval_s",
            default.archive_interval,
            "how often changes are archived for point-in-time recovery",
        ),
    }
}
