//! Reading the points of some series: from their blocks, and from what isn't folded yet.

use crate::block;
use crate::layout::{RECENT, SECONDS, TIERS, TOTAL, hour, shard, total_of};
use crate::machine::{Measured, corrupt, of_kind};
use breakwater_consensus::{Group, KeyPrefix};
use breakwater_meta::records::from_stored;
use breakwater_metrics::{SeriesId, Stats, Unit};
use breakwater_storage::{Direction, Engine, KeyRange, SnapshotView, StorageError};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// From a time on, before another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    pub from_s: i64,
    pub to_s: i64,
    /// As values came, of the last three hours; otherwise by the minute or, of older ones, by longer periods.
    pub by_second: bool,
}

/// What was measured in one period of a series.
#[derive(Clone, Debug, PartialEq)]
pub struct Point {
    pub unix_s: i64,
    pub unit: Unit,
    pub stats: Stats,
}

type Found = HashMap<SeriesId, BTreeMap<(i64, Unit), Stats>>;

/// Where the group's state lies on this node.
pub(crate) trait Home {
    fn store(&self) -> &Arc<dyn Engine>;
    fn prefix(&self) -> KeyPrefix;
}

impl Home for Group {
    fn store(&self) -> &Arc<dyn Engine> {
        self.store()
    }
    fn prefix(&self) -> KeyPrefix {
        self.prefix()
    }
}

/// The state at one moment.
pub(crate) fn view(home: &dyn Home) -> Result<(Box<dyn SnapshotView>, KeyPrefix), StorageError> {
    loop {
        let prefix = home.prefix();
        let view = home.store().snapshot()?;
        if home.prefix() == prefix {
            return Ok((view, prefix));
        }
    }
}

/// For each series its points in the order of their times. Blocks.
pub(crate) fn read(home: &dyn Home, series: &[SeriesId], range: Range) -> Result<Vec<Vec<Point>>, StorageError> {
    let (view, prefix) = view(home)?;
    let mut found: Found = series.iter().map(|id| (*id, BTreeMap::new())).collect();
    if range.by_second {
        for hour in hour(range.from_s)..=hour(range.to_s) {
            let key = |shard: u8| prefix.key(&[&[SECONDS], &hour.to_be_bytes()[..], &[shard]].concat());
            for shard in shards(series) {
                as_they_came(&*view, KeyRange::new(key(shard), key(shard + 1)), range, 1, &mut found)?;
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
            as_they_came(&*view, keys, range, TIERS[0].span_s, &mut found)?;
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

/// Adds values of these series that aren't in blocks, each at the start of its period.
fn as_they_came(
    view: &dyn SnapshotView,
    keys: KeyRange,
    range: Range,
    span_s: i64,
    found: &mut Found,
) -> Result<(), StorageError> {
    for entry in view.scan(keys, Direction::Forward)? {
        let (_, value) = entry?;
        for value in from_stored::<Vec<Measured>>(&value).map_err(corrupt)? {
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
