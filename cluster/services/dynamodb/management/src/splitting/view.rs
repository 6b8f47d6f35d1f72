//! Describes a table's partitions for operators.

use super::plan::reason_name;
use breakwater_dynamodb::node::{Context, Loads};
use breakwater_dynamodb::tables::{PartitionRecord, TableRecord};
use breakwater_types::Scope;
use serde_json::{Value, json};

/// Describes the partition maps of the table with this ARN. It returns nothing if this node doesn't know the table yet.
pub fn describe_table(ctx: &Context, arn: &str) -> Vec<Value> {
    let find = || {
        let mut parts = arn.splitn(6, ':').skip(3);
        let (region, account) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        ctx.known_table(&Scope::new(account, region), parts.next()?.strip_prefix("table/")?)
    };
    find().map(|table| describe(ctx, &table, &ctx.stats.loads())).unwrap_or_default()
}

/// Returns one description for the table's partition map, and one for each global index's.
pub(super) fn describe(ctx: &Context, table: &TableRecord, loads: &Loads) -> Vec<Value> {
    let partition = |(ordinal, partition): (usize, &PartitionRecord)| {
        let group = partition.group;
        let size = ctx.stats.size(group);
        let (read_units, write_units) =
            loads.get(&group).map_or((0.0, 0.0), |load| (load.read_units, load.write_units));
        let split = table.split_of(group).map(|split| {
            json!({"reason": reason_name(split.reason), "children": split.children.each_ref().map(|c| c.group.0)})
        });
        let moving = table.moves.iter().find(|moving| moving.group == group);
        json!({
            "ordinal": ordinal,
            "group": group.0,
            "hash_start": format!("{:032x}", partition.hash_start),
            "hash_end": format!("{:032x}", partition.hash_end),
            "items": size.items,
            "bytes": size.bytes,
            "read_units": (read_units * 10.0).round() / 10.0,
            "write_units": (write_units * 10.0).round() / 10.0,
            "replicas": partition.replicas.iter().map(|replica| &replica.node).collect::<Vec<_>>(),
            "leader": ctx.leader_of(group),
            "split": split,
            "move": moving.map(|moving| json!({"from": moving.from, "to": moving.to.node})),
        })
    };
    let indexes = table.global_indexes.iter().map(|index| (Some(index), &index.partitions));
    let maps = [(None, &table.partitions)].into_iter().chain(indexes);
    maps.map(|(index, partitions)| {
        let number = index.map(|index| index.number);
        json!({
            "account": table.scope.account.as_str(),
            "table": table.name,
            "index": index.map(|index| &index.definition.name),
            "partitions": partitions.iter().enumerate().map(partition).collect::<Vec<_>>(),
            "logical_partitions": partitions.iter().map(|one| table.division(number, one).count).sum::<u32>(),
            "retired": table.retired.iter().filter(|retired| retired.index == number).count(),
        })
    })
    .collect()
}
