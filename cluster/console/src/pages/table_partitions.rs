//! The partitions of a table and of its global indexes, on the table's page.

use super::*;
use layout::{or_dash, scrolled};

const COLUMNS: [&str; 9] =
    ["Partition", "Hash range", "Items", "Size", "Read units/s", "Write units/s", "Replicas", "Leader", "In progress"];
/// Enough to tell most ranges apart. The cell's title has all digits.
const HASH_DIGITS: usize = 8;

pub fn partitions(maps: &[Value]) -> Markup {
    html! {
        @for map in maps {
            @let label = match text(map, "index") {
                "" => "Partitions of the table".to_owned(),
                index => format!("Partitions of index {index}"),
            };
            h3 { (label) }
            (scrolled(&label, &rows(list(map, "partitions"))))
        }
        p.faint { "Partitions split as data and traffic grow. Sizes and loads lag by some seconds." }
    }
}

fn rows(partitions: &[Value]) -> Markup {
    html! {
        table {
            thead { tr { @for column in COLUMNS { th scope="col" { (column) } } } }
            tbody {
                @for partition in partitions {
                    @let (start, end) = (text(partition, "hash_start"), text(partition, "hash_end"));
                    @let replicas: Vec<_> = list(partition, "replicas").iter().map(node).collect();
                    tr {
                        td { (partition["ordinal"]) }
                        td.id title={(start) "–" (end)} { code { (format!("{start:.HASH_DIGITS$}–{end:.HASH_DIGITS$}")) } }
                        td { (partition["items"]) }
                        td.id { (size(partition["bytes"].as_u64().unwrap_or_default())) }
                        td { (partition["read_units"]) }
                        td { (partition["write_units"]) }
                        td.id { (replicas.join(", ")) }
                        td { (or_dash(node(&partition["leader"]))) }
                        td { (or_dash(&activity(partition))) }
                    }
                }
            }
        }
    }
}

/// Returns the short name of a data node, such as `a1`.
fn node(name: &Value) -> &str {
    let name = name.as_str().unwrap_or_default();
    name.strip_prefix("dynamo-node-").unwrap_or(name)
}

fn size(bytes: u64) -> String {
    match [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)].into_iter().find(|(_, unit)| bytes >= *unit) {
        Some((name, unit)) => format!("{:.1} {name}", bytes as f64 / unit as f64),
        None => format!("{bytes} B"),
    }
}

fn activity(partition: &Value) -> String {
    match (&partition["split"], &partition["move"]) {
        (Value::Null, Value::Null) => String::new(),
        (Value::Null, moving) => format!("moving from {} to {}", node(&moving["from"]), node(&moving["to"])),
        (split, _) => format!("splitting ({})", text(split, "reason")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_and_moves_in_progress_are_shown() {
        let map = json!({"index": "by-<colour>", "partitions": [
            {"bytes": 3 << 19, "split": {"reason": "load"}},
            {"bytes": 1_023, "move": {"from": "dynamo-node-a1", "to": "dynamo-node-a2"}},
        ]});
        let page = partitions(&[map]).into_string();
        for expected in ["index by-&lt;colour&gt;", "1.5 MiB", "splitting (load)", "1023 B", "moving from a1 to a2"] {
            assert!(page.contains(expected), "{expected}: {page}");
        }
    }
}
