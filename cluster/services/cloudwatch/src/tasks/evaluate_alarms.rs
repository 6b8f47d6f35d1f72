//! Evaluates all alarms, on the leader of the control store.

use crate::alarms::composite::{self, AlarmsByKey};
use crate::alarms::condition::Condition;
use crate::alarms::reason::{Observation, data, reason};
use crate::alarms::record::{ALARM, ALARMS, Alarm, Definition, State};
use crate::alarms::transition::{NewState, StoredAlarm, change_state, update_suppression};
use crate::context::{Context, Reader};
use crate::get_metric_data::Queries;
use crate::math::{self, PointBudget};
use crate::metric::{metric_name, unit};
use crate::period::Window;
use crate::statistic::Statistic;
use breakwater_aws::AwsError;
use breakwater_meta::Mirror;
use breakwater_resources::{Budget, Pass, Task, TaskError, crash_guard};
use futures::StreamExt;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

const MINUTE_S: i64 = 60;
/// Nodes publish metrics at the end of each minute, and alarms are evaluated this much later.
const ARRIVAL_DELAY_S: i64 = 5;
const DAY_S: i64 = 86_400;
const CONCURRENCY_MAX: usize = 16;

/// Returns an alarm's evaluation interval, and its delay after a full minute, in seconds.
fn schedule(definition: &Definition) -> (i64, i64) {
    let period_s = period_s(definition);
    if period_s < MINUTE_S {
        (10, 0)
    } else if period_s * definition.evaluation_periods.unwrap_or(1) > DAY_S {
        (3_600, ARRIVAL_DELAY_S)
    } else {
        (MINUTE_S, ARRIVAL_DELAY_S)
    }
}

fn period_s(definition: &Definition) -> i64 {
    definition.period_s().unwrap_or(MINUTE_S).max(1)
}

/// Reads the periods of a metric alarm up to `end_s`. Of several series, it returns one that is in the gravest state.
fn observe(
    reader: &Reader,
    definition: &Definition,
    condition: &Condition,
    end_s: i64,
    budget: &Budget,
) -> Result<Observation, AwsError> {
    let period_s = period_s(definition);
    let count = condition.range(period_s);
    let start_s = end_s - period_s * i64::try_from(count).unwrap_or(1);
    let observation = |value_at: &dyn Fn(i64) -> Option<(f64, f64)>| {
        let starts = (1..=count).map(|k| end_s - period_s * i64::try_from(k).unwrap_or(1));
        Observation { period_s, periods: starts.map(|at| (at, value_at(at))).collect() }
    };
    if definition.metrics.is_empty() {
        let name = definition.metric_name.as_deref().unwrap_or_default();
        let namespace = definition.namespace.as_deref().unwrap_or_default();
        let metric = metric_name(&reader.account, namespace, name, &definition.dimensions);
        let word = definition.statistic.as_deref().or(definition.extended_statistic.as_deref()).unwrap_or_default();
        let statistic = Statistic::parse(word).ok_or_else(|| AwsError::internal(format!("the statistic {word}")))?;
        let periods = Window { start_s, end_s, period_s }.read(reader, &[metric])?.pop().unwrap_or_default();
        let periods = match unit(definition.unit.as_ref())? {
            Some(unit) => periods.get(&unit),
            None => periods.values().next(),
        };
        Ok(observation(&|at| periods?.get(&at).and_then(|stats| Some((statistic.of(stats)?, stats.count)))))
    } else {
        let queries = Queries::parse(&reader.account, definition.metrics.clone(), start_s, end_s)?;
        let found = queries.run(reader, &PointBudget::new(budget))?;
        let all = found.iter().map(|found| observation(&|at| Some((*found.line.points.get(&at)?, 1.0))));
        let gravest = all.min_by_key(|observed| match condition.state(&observed.values()) {
            Some(State::Alarm) => 0,
            Some(State::Ok) => 1,
            Some(State::InsufficientData) | None => 2,
        });
        Ok(gravest.unwrap_or_else(|| observation(&|_| None)))
    }
}

/// Whether a percentile has too few samples to be significant, and the alarm is configured to ignore that case.
fn has_too_few_samples(definition: &Definition, observed: &Observation) -> bool {
    let ignores = definition.evaluate_low_sample_count_percentile.as_deref() == Some("ignore");
    let statistic = definition.extended_statistic.as_deref().and_then(Statistic::parse);
    let Some(Statistic::Percentile(percent)) = statistic.filter(|_| ignores) else { return false };
    let share = percent / 100.0;
    let needed = 10.0 / if share >= 0.5 { 1.0 - share } else { share };
    observed.periods.iter().filter_map(|(_, found)| *found).any(|(_, samples)| samples < needed)
}

/// The time up to which an alarm's periods are read.
fn last_boundary_s(reader: &Reader, definition: &Definition) -> i64 {
    reader.now_s - reader.now_s.rem_euclid(period_s(definition).min(MINUTE_S))
}

/// Returns the start and the value of the last period with data. A composite alarm has none.
pub fn latest_value(reader: &Reader, alarm: &Alarm, budget: &Budget) -> Result<Option<(i64, f64)>, AwsError> {
    let definition = alarm.definition().map_err(AwsError::internal)?;
    let Some(condition) = Condition::of(&definition) else { return Ok(None) };
    let observed = observe(reader, &definition, &condition, last_boundary_s(reader, &definition), budget)?;
    Ok(observed.periods.into_iter().find_map(|(start_s, found)| Some((start_s, found?.0))))
}

/// Returns the new state of a metric alarm, if it changes.
fn evaluate(reader: &Reader, alarm: &Alarm, budget: &Budget) -> Result<Option<NewState>, AwsError> {
    let definition = alarm.definition().map_err(AwsError::internal)?;
    let condition = Condition::of(&definition).ok_or_else(|| AwsError::internal("an alarm without a condition"))?;
    let observed = match observe(reader, &definition, &condition, last_boundary_s(reader, &definition), budget) {
        // A retry would fail too, so the owner must see that the alarm doesn't work.
        Err(e) if budget.exceeded().is_some() => {
            let (state, reason) = (State::InsufficientData, format!("Insufficient Data: {}.", e.message));
            return Ok((state != alarm.state).then(|| NewState { state, reason, reason_data: String::new() }));
        }
        observed => observed?,
    };
    let Some(state) = condition.state(&observed.values()) else { return Ok(None) };
    if state == alarm.state || has_too_few_samples(&definition, &observed) {
        return Ok(None);
    }
    let statistic = definition.statistic.as_deref().or(definition.extended_statistic.as_deref());
    let has_datapoints_to_alarm = definition.datapoints_to_alarm.is_some();
    Ok(Some(NewState {
        state,
        reason: reason(&condition, has_datapoints_to_alarm, state, &observed),
        reason_data: data(&condition, statistic, definition.unit.as_deref(), &observed, reader.now_s * 1_000),
    }))
}

pub struct EvaluateAlarms(pub Arc<Context>);

impl Task for EvaluateAlarms {
    const NAME: &'static str = "cloudwatch.evaluate_alarms";
    const INTERVAL: Duration = Duration::from_secs(1);
    const RECORDS: &'static [&'static [u8]] = &[ALARMS];
    /// For each metric alarm, the number of the interval in which it was last evaluated.
    type State = HashMap<Vec<u8>, i64>;

    /// Composite alarms follow their children at once.
    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.alarms)
    }

    async fn run_once(&self, pass: &Pass, evaluated: &mut Self::State) -> Result<(), TaskError> {
        let entries = self.0.alarms.scan_prefix(ALARMS);
        let all: AlarmsByKey =
            pass.decode_all(&entries).into_iter().map(|stored| (stored.key.clone(), stored)).collect();
        let unreadable = entries.iter().map(|entry| &entry.key[..]).filter(|key| !all.contains_key(*key)).collect();
        evaluated.retain(|key, _| all.contains_key(key));
        // Composite alarms don't need the metrics, so they are evaluated also if those are unavailable.
        let result = metric_alarms(&self.0, &all, evaluated).await;
        composite_alarms(&self.0, all, unreadable).await;
        result
    }
}

/// Returns the key and the new state of an alarm, if it changes.
async fn new_state(reader: Reader, (key, alarm, revision): (Vec<u8>, Alarm, u64)) -> Option<(Vec<u8>, NewState)> {
    let name = alarm.name.clone();
    let scope = alarm.scope.clone();
    let work = move |budget: &Budget| evaluate(&reader.for_account(&alarm.scope.account), &alarm, budget);
    let evaluation = breakwater_resources::evaluate(&math::ALARM, &scope, work);
    match crash_guard::run("task.alarm", &key, revision, evaluation).await? {
        Ok(Ok(new)) => Some((key, new?)),
        Ok(Err(e)) | Err(e) => {
            tracing::warn!(alarm = name, error = %e, "failed to evaluate alarm, will retry");
            None
        }
    }
}

async fn metric_alarms(
    ctx: &Context,
    all: &AlarmsByKey,
    evaluated: &mut HashMap<Vec<u8>, i64>,
) -> Result<(), TaskError> {
    let (now_s, mut due, mut intervals) = (ctx.now_s(), Vec::new(), Vec::new());
    for (key, stored) in all.iter().filter(|(_, stored)| !stored.record.is_composite) {
        let (interval_s, delay_s) =
            stored.record.definition().map_or((MINUTE_S, 0), |definition| schedule(&definition));
        let interval = (now_s - delay_s).div_euclid(interval_s);
        if evaluated.get(key) != Some(&interval) {
            intervals.push((key.clone(), interval));
            due.push((key.clone(), stored.record.clone(), stored.revision));
        }
    }
    let Some((_, first, _)) = due.first() else { return Ok(()) };
    let reader = ctx.reader(&first.scope.account).await?;
    evaluated.extend(intervals);
    let changes = futures::stream::iter(due).map(|due| new_state(reader.clone(), due)).buffered(CONCURRENCY_MAX);
    for (key, new) in changes.collect::<Vec<_>>().await.into_iter().flatten() {
        let Some(stored) = all.get(&key) else { continue };
        let written = change_state(ctx, stored, new, false, None).await;
        if let Err(e) = &written {
            tracing::warn!(alarm = stored.record.name, error = %e, "failed to write state of alarm, will retry");
        }
        // If the alarm was modified concurrently or the outcome is unknown, the next pass evaluates it again.
        if !matches!(written, Ok(true)) {
            evaluated.remove(&key);
        }
    }
    Ok(())
}

async fn composite_alarms(ctx: &Context, mut all: AlarmsByKey, unreadable: BTreeSet<&[u8]>) {
    for (key, rule) in composite::in_order(&all) {
        let Some(stored) = all.get(&key) else { continue };
        // A child that can't be decoded has an unknown state, unlike one that doesn't exist.
        let is_unreadable = |child: &String| unreadable.contains(&ALARM.key(&stored.record.scope, child)[..]);
        if !unreadable.is_empty() && composite::children(&stored.record).iter().any(is_unreadable) {
            continue;
        }
        let is_suppressed = composite::is_suppressed(&all, &stored.record);
        let evaluate = || rule.and_then(|rule| composite::evaluate(&all, &stored.record, &rule));
        let Some(new) = crash_guard::run_blocking("task.alarm", &key, stored.revision, evaluate) else { continue };
        let written = match new {
            Some(new) => {
                let state = new.state;
                change_state(ctx, stored, new, is_suppressed, None).await.map(|is_written| is_written.then_some(state))
            }
            None => update_suppression(ctx, stored, is_suppressed).await.map(|()| None),
        };
        match written {
            // Its parents come later in this pass.
            Ok(Some(state)) => {
                if let Some(StoredAlarm { record, .. }) = all.get_mut(&key) {
                    (record.state, record.transitioned_unix_ms) = (state, ctx.clock.unix_ms());
                }
            }
            Ok(None) => {}
            Err(e) => {
                tracing::warn!(alarm = stored.record.name, error = %e, "failed to update composite alarm, will retry")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_periods_are_evaluated_every_ten_seconds() {
        let of = |period, count| {
            schedule(&Definition { period: Some(period), evaluation_periods: Some(count), ..Definition::default() })
        };
        assert_eq!((of(10, 3), of(60, 5), of(3_600, 24), of(3_600, 25)), ((10, 0), (60, 5), (60, 5), (3_600, 5)));
    }
}
