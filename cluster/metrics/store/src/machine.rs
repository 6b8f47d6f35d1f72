//! The group's state: applying a parcel stores its values as they came, and what is new of their names.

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
    Keep(Kept),
}

/// A parcel as it is kept.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Kept {
    pub(crate) source: [u8; 16],
    pub(crate) number: u64,
    /// The day on which it came.
    pub(crate) day: u32,
    /// Names of series without a value on this day so far.
    pub(crate) names: Vec<MetricName>,
    pub(crate) values: Vec<Measured>,
}

/// One value of a series.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Measured {
    pub(crate) series: SeriesId,
    pub(crate) unix_s: i64,
    pub(crate) by_second: bool,
    pub(crate) unit: Unit,
    pub(crate) stats: Packed,
}

/// Most are a single value.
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

/// What is stored of a name. It may get fields at its end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Named {
    pub(crate) day: u32,
    pub(crate) dimensions: Vec<(String, String)>,
}

/// What is known of the state in memory.
#[derive(Debug)]
pub(crate) struct Known {
    /// The last day on which a series got a value.
    pub(crate) series: HashMap<SeriesId, u32>,
    pub(crate) sources: HashMap<[u8; 16], u64>,
    /// Bytes that aren't folded yet, by shard.
    pub(crate) recent: [u64; SHARDS as usize],
    /// Bytes of blocks by kind and bucket.
    pub(crate) totals: BTreeMap<(u8, u32), u64>,
}

impl Default for Known {
    fn default() -> Self {
        Known { series: HashMap::new(), sources: HashMap::new(), recent: [0; SHARDS as usize], totals: BTreeMap::new() }
    }
}

impl Known {
    pub(crate) fn blocks_bytes(&self) -> u64 {
        self.totals.values().sum()
    }
}

pub struct MetricsMachine {
    pub(crate) known: Arc<RwLock<Known>>,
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
        MetricsMachine { known: Arc::default() }
    }

    fn keep(&self, index: u64, kept: Kept, prefix: &KeyPrefix, batch: &mut Batch) -> Result<(), String> {
        let mut known = self.known.write();
        if known.sources.get(&kept.source).is_some_and(|last| *last >= kept.number) {
            return Ok(());
        }
        known.sources.insert(kept.source, kept.number);
        batch.put(prefix.key(&source_key(&kept.source)), to_stored(&(kept.number, kept.day))?);
        for name in kept.names {
            let id = name.id();
            let key = prefix.key(&name_key(&name, &id));
            batch.put(key, to_stored(&Named { day: kept.day, dimensions: name.dimensions })?);
            known.series.insert(id, kept.day);
        }
        let mut shards: BTreeMap<u8, Vec<&Measured>> = BTreeMap::new();
        let mut seconds: BTreeMap<(u32, u8), Vec<&Measured>> = BTreeMap::new();
        for value in &kept.values {
            let shard = shard(&value.series);
            shards.entry(shard).or_default().push(value);
            if value.by_second {
                seconds.entry((hour(value.unix_s), shard)).or_default().push(value);
            }
        }
        for (shard, values) in shards {
            let stored = to_stored(&values)?;
            known.recent[usize::from(shard)] += stored.len() as u64;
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
        let mut known = Known::default();
        for found in store.scan(of_kind(prefix, SOURCE), Direction::Forward)? {
            let (key, value) = found?;
            let source = key.last_chunk().ok_or_else(|| corrupt("a source's key"))?;
            let (number, _day): (u64, u32) = from_stored(&value).map_err(corrupt)?;
            known.sources.insert(*source, number);
        }
        for found in store.scan(of_kind(prefix, NAME), Direction::Forward)? {
            let (key, value) = found?;
            let id = key.last_chunk().ok_or_else(|| corrupt("a name's key"))?;
            let named: Named = from_stored(&value).map_err(corrupt)?;
            known.series.insert(*id, named.day);
        }
        for found in store.scan(of_kind(prefix, RECENT), Direction::Forward)? {
            let (key, value) = found?;
            let shard = key.get(prefix.as_bytes().len() + 1).ok_or_else(|| corrupt("a key of values"))?;
            let bytes = known.recent.get_mut(usize::from(*shard)).ok_or_else(|| corrupt("a shard"))?;
            *bytes += value.len() as u64;
        }
        for found in store.scan(of_kind(prefix, TOTAL), Direction::Forward)? {
            let (key, value) = found?;
            let of = total_of(prefix, &key).ok_or_else(|| corrupt("a total's key"))?;
            known.totals.insert(of, from_stored(&value).map_err(corrupt)?);
        }
        *self.known.write() = known;
        Ok(())
    }

    fn apply(&self, at: Applying, command: &Bytes, prefix: &KeyPrefix, batch: &mut Batch) -> Result<Bytes, String> {
        match from_stored(command)? {
            Command::Keep(kept) => self.keep(at.index, kept, prefix, batch)?,
        }
        Ok(Bytes::new())
    }

    fn applied(&self, _last_index: u64) {}
}
