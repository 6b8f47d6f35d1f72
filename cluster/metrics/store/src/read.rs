//! Reads the points of series from their blocks and from the raw values.

use crate::block;
use crate::layout::{RECENT, SECONDS, TIERS, TOTAL, hour, shard, total_of};
use crate::machine::{RawValue, corrupt, of_kind};
use breakwater_consensus::{Group, KeyPrefix};
use breakwater_meta::records::from_stored;
use breakwater_metrics::{SeriesId, Stats, Unit};
use breakwater_storage::{Direction, Engine, KeyRange, SnapshotView, StorageError};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// A time range that includes its start and excludes its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    pub from_s: i64,
    pub to_s: i64,
    /// Whether to read high-resolution values, which cover the last three hours. Otherwise periods are a minute, or
    /// longer for old values.
    pub by_second: bool,
}

/// The statistics of one period of a series.
#[derive(Clone, Debug, PartialEq)]
pub struct Point {
    pub unix_s: i64,
    pub unit: Unit,
    pub stats: Stats,
}

type PointsBySeries = HashMap<SeriesId, BTreeMap<(i64, Unit), Stats>>;

/// Locates the group's state on this node.
pub(crate) trait StateLocation {
    fn store(&self) -> &Arc<dyn Engine>;
    fn prefix(&self) -> KeyPrefix;
}

impl StateLocation for Group {
    fn store(&self) -> &Arc<dyn Engine> {
        self.store()
    }
    fn prefix(&self) -> KeyPrefix {
        self.prefix()
    }
}

/// Returns a consistent snapshot of the state, with its key prefix.
pub(crate) fn view(location: &dyn StateLocation) -> Result<(Box<dyn SnapshotView>, KeyPrefix), StorageError> {
    loop {
        let prefix = location.prefix();
        let view = location.store().snapshot()?;
        if location.prefix() == prefix {
            return Ok((view, prefix));
        }
    }
}

/// Returns the points of each series, sorted by time. This call blocks.
pub(crate) fn read(
    location: &dyn StateLocation,
    series: &[SeriesId],
    range: Range,
) -> Result<Vec<Vec<Point>>, StorageError> {
    let (view, prefix) = view(location)?;
    let mut found: PointsBySeries = series.iter().map(|id| (*id, BTreeMap::new())).collect();
    if range.by_second {
        for hour in hour(range.from_s)..=hour(range.to_s) {
            let key = |shard: u8| prefix.key(&[&[SECONDS], &hour.to_be_bytes()[..], &[shard]].concat());
            for shard in shards(series) {
                add_raw_values(&*view, KeyRange::new(key(shard), key(shard + 1)), range, 1, &mut found)?;
            }
        }
    } else {
        let buckets = buckets(&*view, &prefix)?;
        for tier in TIERS {
            let (first, last) = (tier.bucket(range.from_s), tier.bucket(range.to_s));
            for (id, points) in &mut found {
                for (_, bucket) in buckets.range((tier.kind, first)..=(tier.kind, last)) {
                    let Some(stored) = view.get(&prefix.key(&tier.key(*bucket, id)))? else { continue };
                    for ((unit, at), stats) in block::read(&stored).ok_or_else(|| corrupt("a block"))? {
                        if (range.from_s..range.to_s).contains(&at) {
                            points.entry((at, unit)).or_default().add(&stats);
                        }
                    }
                }
            }
        }
        for shard in shards(series) {
            let keys = KeyRange::new(prefix.key(&[RECENT, shard]), prefix.key(&[RECENT, shard + 1]));
            add_raw_values(&*view, keys, range, TIERS[0].span_s, &mut found)?;
        }
    }
    let points = |id| {
        let points = found.get(id).into_iter().flatten();
        points.map(|((unix_s, unit), stats)| Point { unix_s: *unix_s, unit: *unit, stats: stats.clone() }).collect()
    };
    Ok(series.iter().map(points).collect())
}

/// Kinds and buckets that have blocks.
fn buckets(view: &dyn SnapshotView, prefix: &KeyPrefix) -> Result<BTreeSet<(u8, u32)>, StorageError> {
    let totals = view.scan(of_kind(prefix, TOTAL), Direction::Forward)?;
    totals.map(|entry| total_of(prefix, &entry?.0).ok_or_else(|| corrupt("a total's key"))).collect()
}

fn shards(series: &[SeriesId]) -> BTreeSet<u8> {
    series.iter().map(shard).collect()
}

/// Adds the raw values of these series, each at the start of its period.
fn add_raw_values(
    view: &dyn SnapshotView,
    keys: KeyRange,
    range: Range,
    span_s: i64,
    found: &mut PointsBySeries,
) -> Result<(), StorageError> {
    for entry in view.scan(keys, Direction::Forward)? {
        let (_, value) = entry?;
        for value in from_stored::<Vec<RawValue>>(&value).map_err(corrupt)? {
            let at = value.unix_s - value.unix_s.rem_euclid(span_s);
            if (range.from_s..range.to_s).contains(&at)
                && let Some(points) = found.get_mut(&value.series)
            {
                points.entry((at, value.unit)).or_default().add(&value.stats.stats());
            }
        }
    }
    Ok(())
}
