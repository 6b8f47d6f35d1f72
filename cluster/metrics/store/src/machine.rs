//! The state machine: applying a batch stores its raw values and any new names.

use crate::layout::{
    NAME, RECENT, SHARDS, SOURCE, TOTAL, hour, name_key, recent_key, seconds_key, shard, source_key, total_of,
};
use breakwater_consensus::{Applying, KeyPrefix, StateMachine};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_metrics::{MetricName, SeriesId, Stats, Unit};
use breakwater_storage::{Batch, Direction, Engine, KeyRange, StorageError};
use bytes::Bytes;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Store(BatchRecord),
}

/// A batch as it is stored in the Raft log.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct BatchRecord {
    pub(crate) source: [u8; 16],
    pub(crate) number: u64,
    /// The day on which the batch arrived.
    pub(crate) day: u32,
    /// The names of the series that had no earlier value on this day.
    pub(crate) names: Vec<MetricName>,
    pub(crate) values: Vec<RawValue>,
}

/// One value of a series.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RawValue {
    pub(crate) series: SeriesId,
    pub(crate) unix_s: i64,
    pub(crate) by_second: bool,
    pub(crate) unit: Unit,
    pub(crate) stats: Packed,
}

/// A compact form of [`Stats`], since most data points are a single value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Packed {
    One(f64),
    Many(Stats),
}

impl Packed {
    pub(crate) fn new(stats: Stats) -> Packed {
        if stats == Stats::of(stats.sum) { Packed::One(stats.sum) } else { Packed::Many(stats) }
    }

    pub(crate) fn stats(self) -> Stats {
        match self {
            Packed::One(value) => Stats::of(value),
            Packed::Many(stats) => stats,
        }
    }
}

/// The stored record of a name. New fields may be appended.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NameRecord {
    pub(crate) day: u32,
    pub(crate) dimensions: Vec<(String, String)>,
}

/// The in-memory summary of the stored state.
#[derive(Debug)]
pub(crate) struct Summary {
    /// The last day on which a series got a value.
    pub(crate) series: HashMap<SeriesId, u32>,
    pub(crate) sources: HashMap<[u8; 16], u64>,
    /// Bytes of raw values that are not compacted yet, by shard.
    pub(crate) recent: [u64; SHARDS as usize],
    /// Bytes of blocks by kind and bucket.
    pub(crate) totals: BTreeMap<(u8, u32), u64>,
}

impl Default for Summary {
    fn default() -> Self {
        Summary {
            series: HashMap::new(),
            sources: HashMap::new(),
            recent: [0; SHARDS as usize],
            totals: BTreeMap::new(),
        }
    }
}

impl Summary {
    pub(crate) fn blocks_bytes(&self) -> u64 {
        self.totals.values().sum()
    }
}

pub struct MetricsMachine {
    pub(crate) summary: Arc<RwLock<Summary>>,
}

impl std::fmt::Debug for MetricsMachine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("MetricsMachine")
    }
}

pub(crate) fn corrupt(what: impl Into<String>) -> StorageError {
    StorageError::Corrupt { place: "metrics".to_owned(), what: what.into() }
}

pub(crate) fn of_kind(prefix: &KeyPrefix, kind: u8) -> KeyRange {
    KeyRange::new(prefix.key(&[kind]), prefix.key(&[kind + 1]))
}

impl MetricsMachine {
    pub(crate) fn new() -> Self {
        MetricsMachine { summary: Arc::default() }
    }

    fn store_batch(
        &self,
        index: u64,
        record: BatchRecord,
        prefix: &KeyPrefix,
        batch: &mut Batch,
    ) -> Result<(), String> {
        let mut summary = self.summary.write();
        if summary.sources.get(&record.source).is_some_and(|last| *last >= record.number) {
            return Ok(());
        }
        summary.sources.insert(record.source, record.number);
        batch.put(prefix.key(&source_key(&record.source)), to_stored(&(record.number, record.day))?);
        for name in record.names {
            let id = name.id();
            let key = prefix.key(&name_key(&name, &id));
            batch.put(key, to_stored(&NameRecord { day: record.day, dimensions: name.dimensions })?);
            summary.series.insert(id, record.day);
        }
        let mut shards: BTreeMap<u8, Vec<&RawValue>> = BTreeMap::new();
        let mut seconds: BTreeMap<(u32, u8), Vec<&RawValue>> = BTreeMap::new();
        for value in &record.values {
            let shard = shard(&value.series);
            shards.entry(shard).or_default().push(value);
            if value.by_second {
                seconds.entry((hour(value.unix_s), shard)).or_default().push(value);
            }
        }
        for (shard, values) in shards {
            let stored = to_stored(&values)?;
            summary.recent[usize::from(shard)] += stored.len() as u64;
            batch.put(prefix.key(&recent_key(shard, index)), stored);
        }
        for ((hour, shard), values) in seconds {
            batch.put(prefix.key(&seconds_key(hour, shard, index)), to_stored(&values)?);
        }
        Ok(())
    }
}

impl StateMachine for MetricsMachine {
    fn log_is_heavy(&self) -> bool {
        true
    }

    fn open(&self, store: &dyn Engine, prefix: &KeyPrefix) -> Result<(), StorageError> {
        let mut summary = Summary::default();
        for found in store.scan(of_kind(prefix, SOURCE), Direction::Forward)? {
            let (key, value) = found?;
            let source = key.last_chunk().ok_or_else(|| corrupt("a source's key"))?;
            let (number, _day): (u64, u32) = from_stored(&value).map_err(corrupt)?;
            summary.sources.insert(*source, number);
        }
        for found in store.scan(of_kind(prefix, NAME), Direction::Forward)? {
            let (key, value) = found?;
            let id = key.last_chunk().ok_or_else(|| corrupt("a name's key"))?;
            let named: NameRecord = from_stored(&value).map_err(corrupt)?;
            summary.series.insert(*id, named.day);
        }
        for found in store.scan(of_kind(prefix, RECENT), Direction::Forward)? {
            let (key, value) = found?;
            let shard = key.get(prefix.as_bytes().len() + 1).ok_or_else(|| corrupt("a key of values"))?;
            let bytes = summary.recent.get_mut(usize::from(*shard)).ok_or_else(|| corrupt("a shard"))?;
            *bytes += value.len() as u64;
        }
        for found in store.scan(of_kind(prefix, TOTAL), Direction::Forward)? {
            let (key, value) = found?;
            let of = total_of(prefix, &key).ok_or_else(|| corrupt("a total's key"))?;
            summary.totals.insert(of, from_stored(&value).map_err(corrupt)?);
        }
        *self.summary.write() = summary;
        Ok(())
    }

    fn apply(&self, at: Applying, command: &Bytes, prefix: &KeyPrefix, batch: &mut Batch) -> Result<Bytes, String> {
        match from_stored(command)? {
            Command::Store(record) => self.store_batch(at.index, record, prefix, batch)?,
        }
        Ok(Bytes::new())
    }

    fn applied(&self, _last_index: u64) {}
}
