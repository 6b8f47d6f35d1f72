//! Formats the partitions of a table for `status --table`.

use crate::tables::{Partition, Partitions};
use std::fmt::Write as _;

/// Enough to tell the ranges of a table apart, unless it has been split many times around one key.
const HASH_DIGITS: usize = 8;

pub fn format_bytes(bytes: u64) -> String {
    let units = [("GB", 1u64 << 30), ("MB", 1 << 20), ("KB", 1 << 10)];
    match units.into_iter().find(|(_, size)| bytes >= *size) {
        Some((unit, size)) => format!("{:.1} {unit}", bytes as f64 / size as f64),
        None => format!("{bytes} B"),
    }
}

fn short(node: &str) -> &str {
    node.strip_prefix("dynamo-node-").unwrap_or(node)
}

fn activity(partition: &Partition) -> String {
    let split = partition.split.iter().map(|split| {
        let children: Vec<String> = split.children.iter().map(u64::to_string).collect();
        format!("splitting into groups {} ({})", children.join(" and "), split.reason)
    });
    let moving = partition.moving.iter().map(|route| format!("moving {} to {}", short(&route.from), short(&route.to)));
    split.chain(moving).collect::<Vec<_>>().join("; ")
}

fn row(out: &mut String, cells: [&str; 10]) {
    let [ordinal, group, range, items, size, reads, writes, replicas, leader, activity] = cells;
    let line = format!(
        "{ordinal:>9} {group:>6}  {range:<17} {items:>10} {size:>9} {reads:>8} {writes:>8}  {replicas:<11} {leader:<6} {activity}"
    );
    let _ = writeln!(out, "{}", line.trim_end());
}

pub fn format_partitions(tables: &[Partitions]) -> String {
    let mut out = String::new();
    for table in tables {
        let index = table.index.as_ref().map(|index| format!(" index {index}")).unwrap_or_default();
        let count = table.partitions.len();
        let plural = if count == 1 { "" } else { "s" };
        let logical = if table.logical_partitions > count {
            format!(" ({} logical)", table.logical_partitions)
        } else {
            String::new()
        };
        let retired = if table.retired == 0 { String::new() } else { format!(", {} retired", table.retired) };
        let _ = writeln!(
            out,
            "table {}{index} of account {}: {count} partition{plural}{logical}{retired}",
            table.table, table.account
        );
        row(
            &mut out,
            [
                "PARTITION",
                "GROUP",
                "HASH RANGE",
                "ITEMS",
                "SIZE",
                "RCU/S",
                "WCU/S",
                "REPLICAS",
                "LEADER",
                "IN PROGRESS",
            ],
        );
        for partition in &table.partitions {
            let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
            let rate = |units: Option<f64>| or_dash(units.map(|units| format!("{units:.0}")));
            let replicas: Vec<&str> = partition.replicas.iter().map(|node| short(node)).collect();
            row(
                &mut out,
                [
                    &partition.ordinal.to_string(),
                    &partition.group.to_string(),
                    &format!("{:.HASH_DIGITS$}-{:.HASH_DIGITS$}", partition.hash_start, partition.hash_end),
                    &or_dash(partition.items.map(|items| items.to_string())),
                    &or_dash(partition.bytes.map(format_bytes)),
                    &rate(partition.read_units),
                    &rate(partition.write_units),
                    &replicas.join(" "),
                    partition.leader.as_deref().map_or("-", short),
                    &activity(partition),
                ],
            );
        }
        out.push('\n');
    }
    out.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::parse_description;
    use serde_json::json;

    #[test]
    fn a_row_shows_range_size_load_replicas_and_changes() {
        let (start, end) = ("0".repeat(32), format!("7{}", "f".repeat(31)));
        let description = json!({"tables": [{"account": "1", "table": "Music", "index": null, "retired": 2, "partitions": [
            {"ordinal": 0, "group": 5, "hash_start": start, "hash_end": end, "items": 12, "bytes": 1536, "read_units": 2.4,
             "write_units": 900, "replicas": ["dynamo-node-a1", "dynamo-node-b2"], "leader": "dynamo-node-b2",
             "split": {"reason": "load", "children": [8, 9]}, "move": null},
            {"ordinal": 1, "group": 6, "hash_start": end, "hash_end": end, "replicas": ["dynamo-node-a1"],
             "move": {"from": "dynamo-node-a1", "to": "dynamo-node-a2"}},
        ]}]});
        let text = format_partitions(&parse_description(&description).unwrap());
        let lines: Vec<String> =
            text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(lines[0], "table Music of account 1: 2 partitions, 2 retired");
        assert_eq!(lines[2], "0 5 00000000-7fffffff 12 1.5 KB 2 900 a1 b2 b2 splitting into groups 8 and 9 (load)");
        assert_eq!(lines[3], "1 6 7fffffff-7fffffff - - - - a1 - moving a1 to a2");
    }
}
