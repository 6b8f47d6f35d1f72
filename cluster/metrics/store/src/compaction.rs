//! Compaction: merges raw values into blocks per series, and downsamples old blocks. Each replica compacts
//! independently, on one thread at a time. Each step is one atomic write.

use crate::block::{self, Points};
use crate::epochs::take_epoch;
use crate::layout::{DAY_S, NAME, RECENT, SECONDS, SECONDS_S, SHARDS, SOURCE, TIERS, Tier, account_of_name, hour};
use crate::machine::{NameRecord, RawValue, Summary, corrupt, of_kind};
use crate::read::{StateLocation, view};
use breakwater_consensus::KeyPrefix;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_metrics::SeriesId;
use breakwater_storage::{Batch, Direction, KeyRange, SnapshotView, StorageError};
use breakwater_types::AccountId;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};

/// A shard with more raw bytes than this is compacted early, because each query of the shard reads all of them.
const RECENT_MAX: u64 = 8 << 20;
/// The number of series that one step downsamples.
const STEP: usize = 1_000;
/// Names and sources expire after this many days without a value.
const IDLE_DAYS: u32 = 14;

pub(crate) struct Compactor<'g> {
    pub(crate) location: &'g dyn StateLocation,
    pub(crate) summary: &'g RwLock<Summary>,
}

/// A write batch of block changes, with their effect on the size totals.
struct Step<'v> {
    view: &'v dyn SnapshotView,
    prefix: KeyPrefix,
    batch: Batch,
    grown: BTreeMap<(u8, u32), i64>,
}

impl Step<'_> {
    fn merge(&mut self, tier: Tier, bucket: u32, series: &SeriesId, points: Points) -> Result<(), StorageError> {
        let key = self.prefix.key(&tier.key(bucket, series));
        let stored = self.view.get(&key)?;
        let mut all = match &stored {
            Some(stored) => block::read(stored).ok_or_else(|| corrupt("a block"))?,
            None => Points::new(),
        };
        for ((unit, at), stats) in points {
            block::add(&mut all, unit, at, &stats);
        }
        let block = block::write(&all);
        let before = stored.map_or(0, |stored| stored.len());
        *self.grown.entry((tier.kind, bucket)).or_default() += block.len() as i64 - before as i64;
        self.batch.put(key, block);
        Ok(())
    }
}

/// Downsamples points to a coarser tier, grouped by bucket. Values that arrived once a minute keep only their count,
/// sum and bounds: with their distribution, the coarser tier would be larger than the finer one.
fn downsample(points: &Points, to: Tier) -> BTreeMap<u32, Points> {
    let (mut buckets, mut spread) = (BTreeMap::<u32, Points>::new(), BTreeSet::new());
    for ((unit, at), stats) in points {
        let start = at - at.rem_euclid(to.span_s);
        block::add(buckets.entry(to.bucket(start)).or_default(), *unit, start, stats);
        if !stats.values.is_empty() {
            spread.insert((*unit, start));
        }
    }
    for (key, stats) in buckets.values_mut().flatten() {
        if !spread.contains(key) {
            stats.values.clear();
        }
    }
    buckets
}

impl Compactor<'_> {
    /// Runs all compaction that is due. A full run also compacts small shards and expires old data.
    pub(crate) fn run(&self, unix_s: i64, is_full: bool, bytes_max: u64) -> Result<(), StorageError> {
        for shard in 0..SHARDS {
            let recent = self.summary.read().recent[usize::from(shard)];
            if recent > RECENT_MAX || (is_full && recent > 0) {
                self.compact_shard(shard)?;
            }
        }
        if is_full {
            self.expire_seconds(unix_s)?;
            self.age(unix_s)?;
            self.expire_names(unix_s)?;
        }
        while self.summary.read().blocks_bytes() > bytes_max {
            if !self.shrink(unix_s)? {
                break;
            }
        }
        Ok(())
    }

    /// Writes a step, unless a snapshot has replaced the state in the meantime.
    fn commit(&self, step: Step<'_>, compacted: Option<(u8, u64)>) -> Result<(), StorageError> {
        let Step { prefix, mut batch, grown, .. } = step;
        let mut summary = self.summary.write();
        if self.location.prefix() != prefix {
            return Ok(());
        }
        for ((kind, bucket), bytes) in grown {
            let total = summary.totals.entry((kind, bucket)).or_default();
            *total = total.saturating_add_signed(bytes);
            let key = TIERS.iter().find(|tier| tier.kind == kind).map(|tier| prefix.key(&tier.total_key(bucket)));
            let key = key.ok_or_else(|| corrupt("a kind of blocks"))?;
            if *total == 0 {
                summary.totals.remove(&(kind, bucket));
                batch.delete(key);
            } else {
                batch.put(key, to_stored(total).map_err(corrupt)?);
            }
        }
        if let Some((shard, bytes)) = compacted {
            let recent = &mut summary.recent[usize::from(shard)];
            *recent = recent.saturating_sub(bytes);
        }
        drop(summary);
        self.location.store().write(&batch)
    }

    fn compact_shard(&self, shard: u8) -> Result<(), StorageError> {
        let (view, prefix) = view(self.location)?;
        let mut step = Step { view: &*view, prefix, batch: Batch::new(), grown: BTreeMap::new() };
        let (mut series, mut bytes) = (BTreeMap::<(u32, SeriesId), Points>::new(), 0);
        let minutes = TIERS[0];
        let range = KeyRange::new(prefix.key(&[RECENT, shard]), prefix.key(&[RECENT, shard + 1]));
        for found in view.scan(range, Direction::Forward)? {
            let (key, value) = found?;
            bytes += value.len() as u64;
            for value in from_stored::<Vec<RawValue>>(&value).map_err(corrupt)? {
                let at = value.unix_s - value.unix_s.rem_euclid(minutes.span_s);
                let points = series.entry((minutes.bucket(at), value.series)).or_default();
                block::add(points, value.unit, at, &value.stats.stats());
            }
            step.batch.delete(key);
            if bytes > 2 * RECENT_MAX {
                break;
            }
        }
        for ((bucket, id), points) in series {
            step.merge(minutes, bucket, &id, points)?;
        }
        self.commit(step, Some((shard, bytes)))
    }

    /// Downsamples the blocks that have exceeded the retention of their tier.
    fn age(&self, unix_s: i64) -> Result<(), StorageError> {
        for (at, tier) in TIERS.iter().enumerate() {
            let oldest_s = unix_s - tier.retention_days * DAY_S;
            loop {
                let first = self
                    .summary
                    .read()
                    .totals
                    .range((tier.kind, 0)..)
                    .next()
                    .map(|((kind, bucket), _)| (*kind, *bucket));
                let Some((_, bucket)) = first.filter(|(kind, _)| *kind == tier.kind) else { break };
                if tier.starts_s(bucket + 1) > oldest_s {
                    break;
                }
                self.downsample_bucket(*tier, TIERS.get(at + 1).copied(), bucket)?;
            }
        }
        Ok(())
    }

    /// Moves the blocks of one bucket into coarser ones, or drops them.
    fn downsample_bucket(&self, from: Tier, to: Option<Tier>, bucket: u32) -> Result<(), StorageError> {
        tracing::info!(span_s = from.span_s, bucket, "downsampling or expiring old metrics");
        loop {
            let (view, prefix) = view(self.location)?;
            let mut step = Step { view: &*view, prefix, batch: Batch::new(), grown: BTreeMap::new() };
            let range =
                KeyRange::new(prefix.key(&from.key(bucket, &[0; 16])), prefix.key(&from.key(bucket + 1, &[0; 16])));
            let mut blocks = 0;
            for found in view.scan(range, Direction::Forward)?.take(STEP) {
                let (key, value) = found?;
                let id: &SeriesId = key.last_chunk().ok_or_else(|| corrupt("a block's key"))?;
                blocks += 1;
                *step.grown.entry((from.kind, bucket)).or_default() -= value.len() as i64;
                if let Some(to) = to {
                    for (bucket, points) in downsample(&block::read(&value).ok_or_else(|| corrupt("a block"))?, to) {
                        step.merge(to, bucket, id, points)?;
                    }
                }
                step.batch.delete(key);
            }
            let is_last = blocks < STEP;
            if is_last {
                let left = self.summary.read().totals.get(&(from.kind, bucket)).copied().unwrap_or(0);
                step.grown.insert((from.kind, bucket), -i64::try_from(left).unwrap_or(i64::MAX));
            }
            self.commit(step, None)?;
            if is_last {
                return Ok(());
            }
        }
    }

    /// Frees space by downsampling or dropping the oldest bucket of the finest tier early. Returns false if only
    /// current buckets are left.
    fn shrink(&self, unix_s: i64) -> Result<bool, StorageError> {
        for (at, tier) in TIERS.iter().enumerate() {
            let oldest =
                self.summary.read().totals.keys().find(|(kind, _)| *kind == tier.kind).map(|(_, bucket)| *bucket);
            if let Some(bucket) = oldest.filter(|bucket| tier.starts_s(bucket + 1) <= unix_s) {
                tracing::warn!(
                    span_s = tier.span_s,
                    bucket,
                    "metrics exceed the size limit, downsampling the oldest early"
                );
                self.downsample_bucket(*tier, TIERS.get(at + 1).copied(), bucket)?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes the names and blocks of the series whose epoch has ended. Such a series gets no more values, and a full run
    /// has just moved its raw values into blocks.
    pub(crate) fn remove_series(&self, has_ended: &dyn Fn(&AccountId, u64) -> bool) -> Result<(), StorageError> {
        let (view, prefix) = view(self.location)?;
        let mut ended = Vec::new();
        for found in view.scan(of_kind(&prefix, NAME), Direction::Forward)? {
            let (key, value) = found?;
            let mut name: NameRecord = from_stored(&value).map_err(corrupt)?;
            let account = account_of_name(&prefix, &key).ok_or_else(|| corrupt("a name's key"))?;
            if has_ended(&account, take_epoch(&mut name.dimensions)) {
                ended.push(key);
            }
        }
        let buckets: Vec<(u8, u32)> = self.summary.read().totals.keys().copied().collect();
        for names in ended.chunks(STEP) {
            let mut step = Step { view: &*view, prefix, batch: Batch::new(), grown: BTreeMap::new() };
            for name in names {
                let id: &SeriesId = name.last_chunk().ok_or_else(|| corrupt("a name's key"))?;
                for tier in TIERS {
                    for (_, bucket) in buckets.iter().filter(|(kind, _)| *kind == tier.kind) {
                        let key = prefix.key(&tier.key(*bucket, id));
                        let Some(block) = view.get(&key)? else { continue };
                        *step.grown.entry((tier.kind, *bucket)).or_default() -= block.len() as i64;
                        step.batch.delete(key);
                    }
                }
                step.batch.delete(name.clone());
                self.summary.write().series.remove(id);
            }
            self.commit(step, None)?;
        }
        Ok(())
    }

    fn expire_seconds(&self, unix_s: i64) -> Result<(), StorageError> {
        let before = hour(unix_s - SECONDS_S);
        let prefix = self.location.prefix();
        let end = prefix.key(&[&[SECONDS], &before.to_be_bytes()[..]].concat());
        self.location.store().delete_range(KeyRange::new(prefix.key(&[SECONDS]), end))
    }

    /// Removes the names and sources that have been idle for [`IDLE_DAYS`].
    fn expire_names(&self, unix_s: i64) -> Result<(), StorageError> {
        let oldest = TIERS[0].bucket(unix_s).saturating_sub(IDLE_DAYS);
        let (view, prefix) = view(self.location)?;
        let (mut names, mut sources) = (Vec::new(), Vec::new());
        for found in view.scan(of_kind(&prefix, NAME), Direction::Forward)? {
            let (key, value) = found?;
            if from_stored::<NameRecord>(&value).map_err(corrupt)?.day < oldest {
                names.push(key);
            }
        }
        for found in view.scan(of_kind(&prefix, SOURCE), Direction::Forward)? {
            let (key, value) = found?;
            if from_stored::<(u64, u32)>(&value).map_err(corrupt)?.1 < oldest {
                sources.push(key);
            }
        }
        if names.is_empty() && sources.is_empty() {
            return Ok(());
        }
        let id = |key: &[u8]| key.last_chunk::<16>().copied().unwrap_or_default();
        // The lock keeps new batches from being applied until the deletions are written.
        let mut summary = self.summary.write();
        // A series may have received a value since the scan.
        names.retain(|key| summary.series.get(&id(key)).is_none_or(|day| *day < oldest));
        let mut batch = Batch::new();
        for key in names {
            summary.series.remove(&id(&key));
            batch.delete(key);
        }
        for key in sources {
            summary.sources.remove(&id(&key));
            batch.delete(key);
        }
        self.location.store().write(&batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::{BatchRecord, Command, MetricsMachine, Packed};
    use crate::read::{Point, Range, read};
    use breakwater_consensus::{Applying, StateMachine};
    use breakwater_metrics::{MetricName, Stats, Unit};
    use breakwater_storage::{Engine, MemoryEngine};
    use breakwater_types::{AccountId, GroupId};
    use std::sync::Arc;

    struct Replica {
        machine: MetricsMachine,
        store: Arc<dyn Engine>,
        prefix: KeyPrefix,
        index: std::cell::Cell<u64>,
    }

    impl StateLocation for Replica {
        fn store(&self) -> &Arc<dyn Engine> {
            &self.store
        }
        fn prefix(&self) -> KeyPrefix {
            self.prefix
        }
    }

    fn metric(name: &str) -> MetricName {
        MetricName::new(&AccountId::new("111122223333").unwrap(), "Shop", name, &[("a", "1")])
    }

    impl Replica {
        fn new() -> Self {
            let prefix = KeyPrefix::new(GroupId::METRICS, 0);
            let store: Arc<dyn Engine> = Arc::new(MemoryEngine::new(1));
            Replica { machine: MetricsMachine::new(), store, prefix, index: 1.into() }
        }

        fn apply(&self, number: u64, name: &str, values: &[(i64, f64)]) {
            let measured = |(unix_s, value): &(i64, f64)| RawValue {
                series: metric(name).id(),
                unix_s: *unix_s,
                by_second: true,
                unit: Unit::COUNT,
                stats: Packed::new(Stats::of(*value)),
            };
            let values = values.iter().map(measured).collect();
            let record = BatchRecord { source: [7; 16], number, day: 100, names: vec![metric(name)], values };
            let command = to_stored(&Command::Store(record)).unwrap();
            let (mut batch, at) = (Batch::new(), Applying { index: self.index.get(), term: 1 });
            self.index.set(at.index + 1);
            self.machine.apply(at, &command.into(), &self.prefix, &mut batch).unwrap();
            self.store.write(&batch).unwrap();
        }

        fn compactor(&self) -> Compactor<'_> {
            Compactor { location: self, summary: &self.machine.summary }
        }

        fn read(&self, name: &str, from_s: i64, to_s: i64, by_second: bool) -> Vec<Point> {
            read(self, &[metric(name).id()], Range { from_s, to_s, by_second }).unwrap().remove(0)
        }

        /// Times, counts and sums.
        fn points(&self, name: &str) -> Vec<(i64, f64, f64)> {
            let points = self.read(name, 0, 1_000 * DAY_S, false);
            points.iter().map(|point| (point.unix_s, point.stats.count, point.stats.sum)).collect()
        }
    }

    #[test]
    fn the_series_of_an_ended_epoch_are_removed_with_their_blocks() {
        let (replica, start) = (Replica::new(), 100 * DAY_S);
        replica.apply(1, "a", &[(start, 1.0)]);
        replica.compactor().run(start + 100, true, u64::MAX).unwrap();
        replica.compactor().remove_series(&|_, epoch| epoch != 0).unwrap();
        assert_eq!(replica.points("a"), [(start, 1.0, 1.0)]);

        replica.compactor().remove_series(&|account, epoch| *account == metric("a").account && epoch == 0).unwrap();
        assert_eq!(replica.points("a"), []);
        let summary = replica.machine.summary.read();
        assert!(summary.series.is_empty() && summary.totals.is_empty());
    }

    #[test]
    fn values_count_once_before_and_after_compaction() {
        let (replica, start) = (Replica::new(), 100 * DAY_S);
        replica.apply(1, "a", &[(start, 1.0), (start + 30, 2.0), (start + 60, 5.0)]);
        replica.apply(1, "a", &[(start, 1.0)]);
        let expected = [(start, 2.0, 3.0), (start + 60, 1.0, 5.0)];
        assert_eq!(replica.points("a"), expected);
        replica.compactor().run(start + 100, true, u64::MAX).unwrap();
        assert_eq!(replica.points("a"), expected);
        assert_eq!(replica.machine.summary.read().recent.iter().sum::<u64>(), 0);
        // A late value is added to its minute, even if that minute is already compacted.
        replica.apply(2, "a", &[(start + 1, 4.0)]);
        let expected = [(start, 3.0, 7.0), (start + 60, 1.0, 5.0)];
        assert_eq!(replica.points("a"), expected);
        replica.compactor().run(start + 200, true, u64::MAX).unwrap();
        assert_eq!(replica.points("a"), expected);
        // A duplicate batch is still ignored after a restart.
        replica.machine.open(&*replica.store, &replica.prefix).unwrap();
        replica.apply(2, "a", &[(start, 9.0)]);
        assert_eq!(replica.points("a"), expected);
        assert!(replica.machine.summary.read().blocks_bytes() > 0);
        // High-resolution values are retained for three hours.
        assert_eq!(replica.read("a", start, start + 60, true).len(), 3);
        replica.compactor().run(start + 5 * 3_600, true, u64::MAX).unwrap();
        assert_eq!(replica.read("a", start, start + 60, true).len(), 0);
    }

    #[test]
    fn old_values_are_downsampled_then_expire() {
        let (replica, start) = (Replica::new(), 128 * DAY_S);
        let values: Vec<(i64, f64)> = (0..120).map(|n| (start + n * 60, 1.0)).collect();
        replica.apply(1, "a", &values);
        replica.compactor().run(start, true, u64::MAX).unwrap();
        let after = |days: i64| {
            replica.compactor().run(start + days * DAY_S, true, u64::MAX).unwrap();
            let points = replica.points("a");
            (points.len(), points.iter().map(|(_, _, sum)| sum).sum::<f64>())
        };
        assert_eq!((after(14), after(17), after(62), after(75)), ((120, 120.0), (24, 120.0), (24, 120.0), (2, 120.0)));
        assert_eq!((after(454), after(455 + 65)), ((2, 120.0), (0, 0.0)));
        assert!(replica.machine.summary.read().totals.is_empty());
    }

    #[test]
    fn the_size_limit_downsamples_the_oldest_first() {
        let (replica, start) = (Replica::new(), 128 * DAY_S);
        for day in 0..3 {
            let values: Vec<(i64, f64)> = (0..600).map(|n| (start + day * DAY_S + n * 60, (n * n) as f64)).collect();
            replica.apply(1 + day as u64, "a", &values);
        }
        let now = start + 2 * DAY_S + 40_000;
        replica.compactor().run(now, true, u64::MAX).unwrap();
        let all = replica.machine.summary.read().blocks_bytes();
        replica.compactor().run(now, true, all - 1).unwrap();
        let first_day = replica.read("a", start, start + DAY_S, false);
        assert_eq!((first_day.len(), replica.points("a").len()), (120, 1_320));
        // The current day is retained regardless of its size.
        replica.compactor().run(now, true, 0).unwrap();
        assert_eq!(replica.read("a", start + 2 * DAY_S, now, false).len(), 600);
    }

    #[test]
    fn idle_names_expire_after_two_weeks() {
        let replica = Replica::new();
        replica.apply(1, "a", &[(100 * DAY_S, 1.0)]);
        replica.compactor().run(114 * DAY_S, true, u64::MAX).unwrap();
        assert_eq!(replica.machine.summary.read().series.len(), 1);
        replica.compactor().run(115 * DAY_S, true, u64::MAX).unwrap();
        let summary = replica.machine.summary.read();
        assert_eq!((summary.series.len(), summary.sources.len()), (0, 0));
    }
}
