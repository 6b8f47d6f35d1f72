//! Turns new events into the metrics of their log group's filters.
//!
//! The group's state plans each batch of blocks before its metrics are sent. A batch has the same number when it is repeated after
//! a crash, so the metrics store counts it once.

use super::{BUSY_DELAY, Slots, deadline, groups_where};
use crate::context::{Context, EVALUATOR};
use crate::metric_filters::{Filters, MetricFilter, parse_pattern, parse_value};
use crate::record::{FILTERS, LogGroup};
use breakwater_logs_language::FilterPattern;
use breakwater_logs_store::{Action, Block, View};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_metrics::{DataBatch, Datum, MetricName, SendError, Stats, Unit};
use breakwater_resources::{Budget, Exceeded, Pass, Task, TaskError, evaluate};
use breakwater_types::AccountId;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// Keeps a batch well below the largest entry of the metrics' log. One that was refused for its size would be repeated forever.
const BATCH_BYTES_MAX: usize = 2 << 20;
/// What a value takes besides its metric's name.
const VALUE_BYTES: usize = 100;
const ACCOUNT_CONCURRENCY_MAX: usize = 2;
/// A worker then ends, so that it doesn't outlast its node's leadership for long.
const WORKER_BATCHES_MAX: usize = 64;
/// How long after its arrival a block waits for a KMS key that is disabled or denied.
pub const KEY_WAIT_MS_MAX: i64 = 120_000;
const DIMENSION_BYTES_MAX: usize = 255;
/// The clocks of the node that created a filter and of the one that stored a block may differ by this much.
pub const CLOCK_SKEW_MS: i64 = 100;

/// A series, and the first second of a minute.
type Key = (MetricName, Unit, i64);

#[derive(Default)]
struct Values {
    stats: BTreeMap<Key, Stats>,
    bytes: usize,
    /// A value was dropped.
    is_full: bool,
}

impl Values {
    fn add(&mut self, key: Key, stats: &Stats) {
        if !self.stats.contains_key(&key) {
            if self.bytes >= BATCH_BYTES_MAX {
                self.is_full = true;
                return;
            }
            self.bytes += VALUE_BYTES + to_stored(&key.0).map_or(0, |name| name.len());
        }
        self.stats.entry(key).or_default().add(stats);
    }
}

pub struct ApplyFilters(pub Arc<Context>);

struct CompiledFilter {
    filter: MetricFilter,
    pattern: Arc<FilterPattern>,
}

impl CompiledFilter {
    /// Returns the metric and the value that an event has, if any.
    fn measure(
        &self,
        account: &AccountId,
        message: &str,
        budget: &Budget,
    ) -> Result<Option<(MetricName, f64)>, Exceeded> {
        let transformation = &self.filter.transformation;
        let name = |dimensions: &[(&str, &str)]| {
            MetricName::new(account, &transformation.metric_namespace, &transformation.metric_name, dimensions)
        };
        let Some(fields) = self.pattern.extract(message, budget)? else {
            return Ok(transformation.default_value.map(|value| (name(&[]), value)));
        };
        let value = parse_value(&transformation.metric_value)
            .or_else(|| parse_value(&fields.get(&transformation.metric_value)?));
        let dimensions = transformation.dimensions.iter().flatten().map(|(name, selector)| {
            let value = fields.get(selector).filter(|value| (1..=DIMENSION_BYTES_MAX).contains(&value.len()));
            value.map(|value| (name.as_str(), value))
        });
        Ok(dimensions.collect::<Option<Vec<_>>>().zip(value).map(|(dimensions, value)| {
            (name(&Vec::from_iter(dimensions.iter().map(|(name, value)| (*name, value.as_str())))), value)
        }))
    }

    fn apply(&self, account: &AccountId, events: &[(i64, String)], values: &mut Values) -> Result<(), Exceeded> {
        // One filter's excess must not stop the others.
        let budget = Budget::default();
        let unit = self.filter.transformation.unit.as_deref().and_then(Unit::of).unwrap_or(Unit::NONE);
        for (timestamp, message) in events {
            let Some((metric, value)) = self.measure(account, message, &budget)? else { continue };
            let key = (metric, unit, timestamp.div_euclid(60_000) * 60);
            values.add(key, &Stats::of(value));
        }
        Ok(())
    }
}

impl ApplyFilters {
    async fn filters(&self, group: &LogGroup) -> Result<Arc<[CompiledFilter]>, TaskError> {
        let stored = self.0.meta.get(&group.key(FILTERS), deadline()).await?;
        let filters: Option<Filters> =
            stored.map(|entry| from_stored(&entry.value)).transpose().map_err(TaskError::other)?;
        let mut compiled = Vec::new();
        for filter in filters.into_iter().flat_map(Filters::into_values) {
            compiled.push(CompiledFilter { pattern: parse_pattern(&group.scope, &filter.pattern).await?, filter });
        }
        Ok(compiled.into())
    }

    async fn measure(&self, group: &LogGroup, view: &View, blocks: Vec<Block>) -> Result<Values, TaskError> {
        let filters = self.filters(group).await?;
        let mut values = Values::default();
        let mut incomplete_blocks = 0;
        for block in blocks.into_iter().filter(|block| block.is_filtered && !filters.is_empty()) {
            let data = view.data(&block).map_err(TaskError::other)?;
            let is_overdue = block.ingested_ms + KEY_WAIT_MS_MAX < self.0.clock.unix_ms();
            let events = match self.0.decode_block(group, &data, deadline()).await {
                Ok(events) => events,
                // The key may never return, and later blocks can't be counted, packed or expired before this one.
                Err(error) if error.code == "AccessDeniedException" && is_overdue => {
                    incomplete_blocks += 1;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            let filters = filters.clone();
            let account = group.scope.account.clone();
            let apply = move |_: &Budget| {
                let mut values = Values::default();
                let existing = filters.iter().filter(|one| one.filter.created_ms <= block.ingested_ms + CLOCK_SKEW_MS);
                let exceeded = existing.filter(|one| one.apply(&account, &events, &mut values).is_err()).count();
                (values, exceeded)
            };
            match evaluate(&EVALUATOR, &group.scope, apply).await {
                Ok((of_block, exceeded)) => {
                    of_block.stats.into_iter().for_each(|(key, stats)| values.add(key, &stats));
                    incomplete_blocks += usize::from(exceeded > 0 || of_block.is_full || values.is_full);
                }
                Err(error) if error.code == "ValidationException" => incomplete_blocks += 1,
                Err(error) => return Err(error.into()),
            }
        }
        if incomplete_blocks > 0 {
            let reason = "metric filters exceeded a limit or lack the KMS key";
            self.0.drops.record(&group.scope.account, "logs", &group.name, incomplete_blocks, &reason);
        }
        Ok(values)
    }

    /// Sends the metrics of the planned blocks, and has the next ones planned.
    async fn advance(&self, group: &LogGroup) -> Result<(), TaskError> {
        let ctx = &self.0;
        let view = ctx.view(group.id, deadline()).await?;
        let Some(state) = view.record.as_ref().filter(|state| state.filtered_until < state.next_arrival) else {
            return Ok(());
        };
        let until = state.planned_until;
        let values =
            self.measure(group, &view, view.blocks(state.filtered_until, until).map_err(TaskError::other)?).await?;
        if !values.stats.is_empty() {
            let datum = |((metric, unit, unix_s), stats)| Datum { metric, unit, unix_s, by_second: false, stats };
            let source = (u128::from(group.id) << 64 | u128::from(u32::from_be_bytes(*b"logs"))).to_be_bytes();
            let batch = DataBatch { source, number: until, data: values.stats.into_iter().map(datum).collect() };
            match ctx.filter_metrics.lock().await.send(&batch, deadline()).await {
                Ok(()) => {}
                Err(SendError::Full) => {
                    ctx.drops.record(&group.scope.account, "logs", &group.name, batch.data.len(), &"too many series");
                }
                Err(SendError::Unavailable(reason)) => return Err(TaskError::other(reason)),
            }
        }
        ctx.change(group.reference(), Action::Filtered { until }, deadline()).await?;
        Ok(())
    }
}

impl Task for ApplyFilters {
    const NAME: &'static str = "logs.apply_filters";
    const INTERVAL: Duration = Duration::from_secs(1);
    const RECORDS: &'static [&'static [u8]] = &[super::GROUPS.as_bytes()];
    /// Each account has its own, so that slow filters delay no other account's alarms.
    type State = HashMap<AccountId, Slots<ACCOUNT_CONCURRENCY_MAX>>;

    async fn run_once(&self, pass: &Pass, slots: &mut Self::State) -> Result<(), TaskError> {
        slots.retain(|_, slots| Arc::strong_count(&slots.0) > 1);
        for stored in groups_where(&self.0, pass, |state| state.filtered_until < state.next_arrival) {
            let task = ApplyFilters(self.0.clone());
            let group = stored.record.clone();
            let slots = slots.entry(group.scope.account.clone()).or_default().0.clone();
            pass.spawn_worker("task.apply_filters", stored.id(), async move {
                for _ in 0..WORKER_BATCHES_MAX {
                    let _slot = slots.acquire().await.map_err(TaskError::other)?;
                    task.advance(&group).await?;
                    if task.0.machine().group(group.id).is_none_or(|state| state.next_arrival == state.planned_until) {
                        break;
                    }
                    tokio::time::sleep(BUSY_DELAY).await;
                }
                Ok(())
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_batch_takes_values_only_of_the_series_and_minutes_that_it_has() {
        let metric = MetricName::new(&"111122223333".parse().unwrap(), "n", &"m".repeat(255), &[]);
        let key = |minute| (metric.clone(), Unit::NONE, minute);
        let mut values = Values::default();
        (0..10_000).chain([0]).for_each(|minute| values.add(key(minute), &Stats::of(1.0)));
        assert!(values.is_full && values.stats.len() < BATCH_BYTES_MAX / 255);
        assert_ne!(values.stats[&key(0)], values.stats[&key(1)]);
    }
}
