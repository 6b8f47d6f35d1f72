//! Evaluates all alarms, on the control node that leads the control store.

use super::composite::{self, All};
use super::evaluate::Condition;
use super::history::{Item, KEPT_MS};
use super::reason::{Seen, data, reason};
use super::record::{ALARMS, Alarm, Definition, HISTORY, State};
use super::transition::{New, Stored, transit, wait};
use crate::context::{Context, Reader};
use crate::get_metric_data::Queries;
use crate::math::Budget;
use crate::metric::{named, unit};
use crate::period::Window;
use crate::statistic::Statistic;
use breakwater_aws::AwsError;
use breakwater_build::boxed;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Op, RangeRequest, Txn};
use breakwater_resources::crash_guard;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const LOOK: Duration = Duration::from_secs(1);
const DEADLINE: Duration = Duration::from_secs(5);
const MINUTE_S: i64 = 60;
/// Nodes report at the end of each minute: alarms are evaluated so many seconds later.
const ARRIVAL_S: i64 = 5;
const DAY_S: i64 = 86_400;
const TIDY_EVERY: Duration = Duration::from_secs(600);
const TIDY_MAX: usize = 500;

/// How often an alarm is evaluated, and how long after a full minute.
fn rhythm(definition: &Definition) -> (i64, i64) {
    let period_s = period_s(definition);
    if period_s < MINUTE_S {
        (10, 0)
    } else if period_s * definition.evaluation_periods.unwrap_or(1) > DAY_S {
        (3_600, ARRIVAL_S)
    } else {
        (MINUTE_S, ARRIVAL_S)
    }
}

fn period_s(definition: &Definition) -> i64 {
    let of_metrics = definition.metrics.iter().map(|query| query.period_s()).max();
    definition.period.or(of_metrics).unwrap_or(MINUTE_S).max(1)
}

/// What the evaluation of a metric alarm sees, up to a time.
fn see(
    reader: &Reader,
    definition: &Definition,
    condition: &Condition,
    end_s: i64,
    budget: &Budget,
) -> Result<Seen, AwsError> {
    let period_s = period_s(definition);
    let count = condition.range(period_s);
    let start_s = end_s - period_s * i64::try_from(count).unwrap_or(1);
    let mut values: HashMap<i64, (f64, f64)> = HashMap::new();
    if definition.metrics.is_empty() {
        let name = definition.metric_name.as_deref().unwrap_or_default();
        let namespace = definition.namespace.as_deref().unwrap_or_default();
        let metric = named(&reader.account, namespace, name, &definition.dimensions);
        let word = definition.statistic.as_deref().or(definition.extended_statistic.as_deref()).unwrap_or_default();
        let statistic = Statistic::read(word).ok_or_else(|| AwsError::internal(format!("the statistic {word}")))?;
        let periods = Window { start_s, end_s, period_s }.read(reader, &[metric])?.pop().unwrap_or_default();
        let periods = match unit(definition.unit.as_ref())? {
            Some(unit) => periods.get(&unit),
            None => periods.values().next(),
        };
        for (at, stats) in periods.into_iter().flatten() {
            if let Some(value) = statistic.of(stats) {
                values.insert(*at, (value, stats.count));
            }
        }
    } else {
        let queries = Queries::read(&reader.account, definition.metrics.clone(), start_s, end_s)?;
        let found = queries.run(reader, budget)?;
        values.extend(found.into_iter().flat_map(|found| found.line.points).map(|(at, value)| (at, (value, 1.0))));
    }
    let starts = (1..=count).map(|k| end_s - period_s * i64::try_from(k).unwrap_or(1));
    Ok(Seen { period_s, periods: starts.map(|at| (at, values.get(&at).copied())).collect() })
}

/// Whether a percentile has too few samples to mean anything, and the alarm's owner wants that to be ignored.
fn has_too_few(definition: &Definition, seen: &Seen) -> bool {
    let ignores = definition.evaluate_low_sample_count_percentile.as_deref() == Some("ignore");
    let statistic = definition.extended_statistic.as_deref().and_then(Statistic::read);
    let Some(Statistic::Percentile(percent)) = statistic.filter(|_| ignores) else { return false };
    let share = percent / 100.0;
    let needed = 10.0 / if share >= 0.5 { 1.0 - share } else { share };
    seen.periods.iter().filter_map(|(_, found)| *found).any(|(_, samples)| samples < needed)
}

/// The state that a metric alarm should have, if that is another one.
fn judge(reader: &Reader, alarm: &Alarm) -> Result<Option<New>, AwsError> {
    let definition = alarm.read().map_err(AwsError::internal)?;
    let condition = Condition::of(&definition).ok_or_else(|| AwsError::internal("an alarm without a condition"))?;
    let step_s = if period_s(&definition) < MINUTE_S { period_s(&definition) } else { MINUTE_S };
    let budget = Budget::for_alarm();
    let seen = match see(reader, &definition, &condition, reader.now_s - reader.now_s.rem_euclid(step_s), &budget) {
        // A retry would fail too, so the owner must see that the alarm doesn't work.
        Err(e) if budget.is_exceeded() => {
            let (state, reason) = (State::InsufficientData, format!("Insufficient Data: {}.", e.message));
            return Ok((state != alarm.state).then(|| New { state, reason, reason_data: String::new() }));
        }
        seen => seen?,
    };
    let Some(state) = condition.state(&seen.values()) else { return Ok(None) };
    if state == alarm.state || has_too_few(&definition, &seen) {
        return Ok(None);
    }
    let statistic = definition.statistic.as_deref().or(definition.extended_statistic.as_deref());
    let says_how_many = definition.datapoints_to_alarm.is_some();
    Ok(Some(New {
        state,
        reason: reason(&condition, says_how_many, state, &seen),
        reason_data: data(&condition, statistic, definition.unit.as_deref(), &seen, reader.now_s * 1_000),
    }))
}

/// Runs on every control node; the one that leads evaluates.
#[boxed]
pub async fn watch(ctx: Arc<Context>, leads: Arc<dyn Fn() -> bool + Send + Sync>) {
    let mut changed = ctx.alarms.changed();
    let mut evaluated: HashMap<Vec<u8>, i64> = HashMap::new();
    let mut tidied = Instant::now();
    loop {
        // Composite alarms follow their children at once.
        let _ = tokio::time::timeout(LOOK, changed.changed()).await;
        if !leads() {
            evaluated.clear();
            continue;
        }
        let all: All = ctx
            .alarms
            .scan_prefix(ALARMS)
            .iter()
            .filter_map(|entry| Some((entry.key.to_vec(), Stored::read(entry)?)))
            .collect();
        evaluated.retain(|key, _| all.contains_key(key));
        metrics(&ctx, &all, &mut evaluated).await;
        composites(&ctx, all).await;
        if tidied.elapsed() > TIDY_EVERY {
            forget(&ctx).await;
            tidied = Instant::now();
        }
    }
}

async fn metrics(ctx: &Arc<Context>, all: &All, evaluated: &mut HashMap<Vec<u8>, i64>) {
    let now_s = ctx.now_s();
    let mut due: Vec<(Vec<u8>, Alarm, u64)> = Vec::new();
    for (key, stored) in all.iter().filter(|(_, stored)| !stored.alarm.is_composite) {
        let (every_s, after_s) = stored.alarm.read().map_or((MINUTE_S, 0), |definition| rhythm(&definition));
        let turn = (now_s - after_s).div_euclid(every_s);
        if evaluated.insert(key.clone(), turn) != Some(turn) {
            due.push((key.clone(), stored.alarm.clone(), stored.revision));
        }
    }
    if due.is_empty() {
        return;
    }
    let Ok(reader) = ctx.reader(&due[0].1.scope.account).await else {
        tracing::warn!("alarms aren't evaluated: this node's replica of the metrics is behind");
        for (key, ..) in due {
            evaluated.remove(&key);
        }
        return;
    };
    let judged = tokio::task::spawn_blocking(move || {
        let judge = |(key, alarm, revision): (Vec<u8>, Alarm, u64)| {
            let reader = reader.of(&alarm.scope.account);
            match crash_guard::run_blocking("task.alarm", &key, revision, || judge(&reader, &alarm))? {
                Ok(new) => Some((key, new?)),
                Err(e) => {
                    tracing::warn!(alarm = alarm.name, error = %e, "an alarm can't be evaluated");
                    None
                }
            }
        };
        due.into_iter().filter_map(judge).collect::<Vec<_>>()
    });
    for (key, new) in judged.await.unwrap_or_default() {
        let Some(stored) = all.get(&key) else { continue };
        match transit(ctx, stored, new, false).await {
            Ok(true) => {}
            // Somebody changed it, or it isn't known: it is looked at again.
            Ok(false) => drop(evaluated.remove(&key)),
            Err(e) => {
                tracing::warn!(alarm = stored.alarm.name, error = %e, "an alarm keeps its state for now");
                evaluated.remove(&key);
            }
        }
    }
}

async fn composites(ctx: &Arc<Context>, mut all: All) {
    for (key, rule) in composite::in_order(&all) {
        let Some(stored) = all.get(&key) else { continue };
        let is_suppressed = composite::is_suppressed(&all, &stored.alarm);
        let evaluate = || rule.and_then(|rule| composite::judge(&all, &stored.alarm, &rule));
        let Some(new) = crash_guard::run_blocking("task.alarm", &key, stored.revision, evaluate) else { continue };
        let written = match new {
            Some(new) => {
                let state = new.state;
                transit(ctx, stored, new, is_suppressed).await.map(|is_written| is_written.then_some(state))
            }
            None => wait(ctx, stored, is_suppressed).await.map(|()| None),
        };
        match written {
            // Its parents come later in this pass.
            Ok(Some(state)) => {
                if let Some(Stored { alarm, .. }) = all.get_mut(&key) {
                    (alarm.state, alarm.transitioned_unix_ms) = (state, ctx.clock.unix_ms());
                }
            }
            Ok(None) => {}
            Err(e) => {
                tracing::warn!(alarm = stored.alarm.name, error = %e, "failed to update composite alarm, will retry")
            }
        }
    }
}

/// Removes history that is too old.
async fn forget(ctx: &Context) {
    let oldest = ctx.clock.unix_ms() - KEPT_MS;
    let (mut range, deadline) = (RangeRequest::prefix(HISTORY, TIDY_MAX), Instant::now() + DEADLINE);
    loop {
        let Ok(page) = ctx.meta.range(range.clone(), deadline).await else { return };
        let old = page
            .entries
            .iter()
            .filter(|entry| from_stored::<Item>(&entry.value).is_ok_and(|item| item.unix_ms < oldest));
        let success: Vec<Op> = old.map(|entry| Op::Delete { key: entry.key.to_vec() }).collect();
        if !success.is_empty()
            && ctx.meta.txn(Txn { compares: vec![], success, failure: vec![] }, deadline).await.is_err()
        {
            return;
        }
        let (true, Some(last)) = (page.more, page.entries.last()) else { return };
        range.start = [&last.key[..], &[0]].concat();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_periods_are_evaluated_every_ten_seconds() {
        let of = |period, count| {
            rhythm(&Definition { period: Some(period), evaluation_periods: Some(count), ..Definition::default() })
        };
        assert_eq!((of(10, 3), of(60, 5), of(3_600, 24), of(3_600, 25)), ((10, 0), (60, 5), (60, 5), (3_600, 5)));
    }
}
