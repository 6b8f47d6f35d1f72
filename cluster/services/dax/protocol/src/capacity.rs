//! Encodes consumed capacity and item collection metrics.

use serde_json::{Map, Value};

use crate::cbor::Writer;
use crate::reply::ReplyError;
use crate::value;

const NO_CAPACITY: ReplyError = ReplyError::InvalidResponse("consumed capacity is malformed");
const NO_METRICS: ReplyError = ReplyError::InvalidResponse("item collection metrics are malformed");

fn units(capacity: &Value) -> Option<f64> {
    capacity.get("CapacityUnits")?.as_f64()
}

/// Writes a byte string with the table name, the total, and the units of the table, the global and the local indexes.
pub(crate) fn write_packed(capacity: &Value, out: &mut Writer) -> Result<(), ReplyError> {
    out.nested(|out| {
        out.text(capacity.get("TableName").and_then(Value::as_str).ok_or(NO_CAPACITY)?);
        out.float(units(capacity).ok_or(NO_CAPACITY)?);
        match capacity.get("Table").and_then(units) {
            Some(table) => out.float(table),
            None => out.null(),
        }
        for indexes in ["GlobalSecondaryIndexes", "LocalSecondaryIndexes"] {
            let Some(indexes) = capacity.get(indexes).and_then(Value::as_object) else {
                out.null();
                continue;
            };
            out.map(indexes.len());
            for (name, index) in indexes {
                out.text(name);
                out.float(units(index).ok_or(NO_CAPACITY)?);
            }
        }
        Ok(())
    })
}

/// Writes capacity as a map, which is the format for transactions.
pub(crate) fn write_map(capacity: &Value, out: &mut Writer) -> Result<(), ReplyError> {
    let capacity = capacity.as_object().ok_or(NO_CAPACITY)?;
    // These are the members with their numeric keys, in the order in which they are written.
    let members = [
        ("TableName", 4),
        ("CapacityUnits", 1),
        ("ReadCapacityUnits", 2),
        ("WriteCapacityUnits", 3),
        ("Table", 5),
        ("GlobalSecondaryIndexes", 6),
        ("LocalSecondaryIndexes", 7),
    ];
    let members: Vec<_> = members.iter().filter_map(|(name, key)| Some((key, capacity.get(*name)?))).collect();
    out.map(members.len());
    for (key, value) in members {
        out.unsigned(*key);
        match (key, value) {
            (1..=3, value) => out.float(value.as_f64().ok_or(NO_CAPACITY)?),
            (4, value) => out.text(value.as_str().ok_or(NO_CAPACITY)?),
            // The table's units are a nested map of the same format.
            (5, value) => write_map(value, out)?,
            (_, value) => {
                let indexes = value.as_object().ok_or(NO_CAPACITY)?;
                out.map(indexes.len());
                for (name, index) in indexes {
                    out.text(name);
                    write_map(index, out)?;
                }
            }
        }
    }
    Ok(())
}

/// Writes an array with the capacity of each table. If the response has none the array is empty, because clients reject
/// null.
pub(crate) fn write_all(
    response: &Value,
    is_requested: bool,
    write: fn(&Value, &mut Writer) -> Result<(), ReplyError>,
    out: &mut Writer,
) -> Result<(), ReplyError> {
    let all = response.get("ConsumedCapacity").and_then(Value::as_array).filter(|_| is_requested);
    out.array(all.map_or(0, Vec::len));
    all.into_iter().flatten().try_for_each(|capacity| write(capacity, out))
}

/// Writes a byte string with the partition key and the lower and upper size estimate.
pub(crate) fn write_metrics(metrics: &Value, out: &mut Writer) -> Result<(), ReplyError> {
    out.nested(|out| {
        let key = metrics.get("ItemCollectionKey").and_then(Value::as_object);
        value::write(key.and_then(|key| key.values().next()).ok_or(NO_METRICS)?, out)?;
        for bound in 0..2 {
            let size = metrics.get("SizeEstimateRangeGB").and_then(|range| range.get(bound)).and_then(Value::as_f64);
            out.float(size.ok_or(NO_METRICS)?);
        }
        Ok(())
    })
}

/// Writes a map from table names to arrays of metrics.
pub(crate) fn write_all_metrics(response: &Value, is_requested: bool, out: &mut Writer) -> Result<(), ReplyError> {
    let empty = Map::new();
    let tables =
        response.get("ItemCollectionMetrics").and_then(Value::as_object).filter(|_| is_requested).unwrap_or(&empty);
    out.map(tables.len());
    for (table, metrics) in tables {
        let metrics = metrics.as_array().ok_or(NO_METRICS)?;
        out.text(table);
        out.array(metrics.len());
        metrics.iter().try_for_each(|metrics| write_metrics(metrics, out))?;
    }
    Ok(())
}
