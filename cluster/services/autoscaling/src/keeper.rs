//! Changes capacities: on the control node that leads, every few seconds.

use crate::alarms::{self, Tracking};
use crate::capacity::{self, Scaled};
use crate::prelude::*;
use crate::record::{Activity, Kind, Policy, Scheduled, key};
use crate::schedule::Schedule;
use breakwater_build::boxed;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{MetaError, Op, Txn};
use breakwater_resources::crash_guard;
use serde::de::DeserializeOwned;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

const EVERY: Duration = Duration::from_secs(10);
const DEADLINE: Duration = Duration::from_secs(5);
/// Scheduled actions that are up to so many minutes late are still carried out.
const LATE_MINUTES: i64 = 60;
const KEPT_MS: i64 = 42 * 86_400_000;

/// A record with its key and revision.
struct Known<T> {
    key: Vec<u8>,
    revision: u64,
    record: T,
}

fn all<T: DeserializeOwned>(ctx: &Context, word: &str) -> Vec<Known<T>> {
    let entries = ctx.known.scan_prefix(format!("autoscaling/{word}/").as_bytes());
    let read = |entry: &Arc<breakwater_meta::Entry>| {
        let record = from_stored(&entry.value).ok()?;
        Some(Known { key: entry.key.to_vec(), revision: entry.mod_revision, record })
    };
    entries.iter().filter_map(read).collect()
}

async fn write<T: Serialize>(ctx: &Context, known: &Known<T>) -> Result<(), MetaError> {
    let stored = to_stored(&known.record).map_err(MetaError::Invalid)?;
    let unchanged = Compare::ModRevision(known.key.clone(), known.revision);
    let txn = Txn { compares: vec![unchanged], success: vec![Op::put(known.key.clone(), stored)], failure: vec![] };
    ctx.meta.txn(txn, Instant::now() + DEADLINE).await.map(|_| ())
}

/// Runs on every control node; the one that leads acts.
#[boxed]
pub async fn keep(ctx: Arc<Context>, leads: Arc<dyn Fn() -> bool + Send + Sync>) {
    loop {
        tokio::time::sleep(EVERY).await;
        if !leads() {
            continue;
        }
        schedules(&ctx).await;
        let policies = all::<Policy>(&ctx, "policy");
        for target in all::<Target>(&ctx, "target") {
            let of_target: Vec<&Known<Policy>> = policies
                .iter()
                .filter(|known| known.record.place == target.record.place && known.record.scope == target.record.scope)
                .collect();
            let scaling = scale(&ctx, &target.record, &of_target);
            if let Some(Err(e)) = crash_guard::run("task.scaling", &target.key, target.revision, scaling).await {
                tracing::warn!(target = target.record.place.text(), error = %e, "a capacity stays as it is for now");
            }
        }
        forget(&ctx).await;
    }
}

/// The capacity that a policy computes, and the reason.
struct Wish {
    capacity: i64,
    cause: String,
}

fn wanted(place: &Place, tracking: &Tracking, capacity: i64, value: f64) -> Result<i64, AwsError> {
    let wanted = match place.scaled()? {
        // Of a minute's sum.
        Scaled::Table { .. } => value / 60.0 / (tracking.target_value / 100.0),
        Scaled::Replicas(_) => capacity.max(1) as f64 * value / tracking.target_value,
    };
    Ok(wanted.ceil() as i64)
}

async fn scale(ctx: &Context, target: &Target, policies: &[&Known<Policy>]) -> Result<(), AwsError> {
    let (place, now) = (&target.place, ctx.clock.unix_ms());
    let current = capacity::of(ctx, &target.scope, place).await?;
    let (mut out, mut down) = (Vec::<Wish>::new(), Vec::<Wish>::new());
    for known in policies {
        let policy = &known.record;
        if policy.capacity != current {
            // Somebody changed it: the alarms' thresholds are those of the former capacity.
            alarms::write(ctx, policy, current).await?;
            let record = Policy { capacity: current, ..policy.clone() };
            let written = Known { key: known.key.clone(), revision: known.revision, record };
            write(ctx, &written).await.map_err(AwsError::unavailable)?;
            return Ok(());
        }
        let (tracking, states) = (policy.tracking()?, alarms::states(ctx, policy).await?);
        let is_over = |since_ms: i64, cooldown: Option<i64>| {
            let default_s = if matches!(place.scaled(), Ok(Scaled::Replicas(_))) { 300 } else { 0 };
            now - since_ms >= cooldown.unwrap_or(default_s) * 1_000
        };
        if let Some(value) = states.high.filter(|_| is_over(policy.scaled_out_unix_ms, tracking.scale_out_cooldown)) {
            let cause = format!(
                "monitor alarm {} in state ALARM triggered policy {}",
                policy.alarms.first().map_or("", String::as_str),
                policy.name
            );
            out.push(Wish { capacity: wanted(place, &tracking, current, value)?, cause });
        }
        let last = policy.scaled_in_unix_ms.max(policy.scaled_out_unix_ms);
        if let Some(value) =
            states.low.filter(|_| is_over(last, tracking.scale_in_cooldown) && tracking.disable_scale_in != Some(true))
        {
            let cause = format!(
                "monitor alarm {} in state ALARM triggered policy {}",
                policy.alarms.get(1).map_or("", String::as_str),
                policy.name
            );
            down.push(Wish { capacity: wanted(place, &tracking, current, value)?, cause });
        }
    }
    // An alarm may still be that of a former capacity.
    out.retain(|wish| wish.capacity > current);
    down.retain(|wish| wish.capacity < current);
    let largest = |wishes: Vec<Wish>| wishes.into_iter().max_by_key(|wish| wish.capacity);
    let agreed = !down.is_empty() && down.len() == policies.len();
    let bounded = current.clamp(target.min, target.max);
    let wish = if bounded != current {
        Some(Wish { capacity: bounded, cause: "the capacity was outside of the scalable target's range".to_owned() })
    } else if !out.is_empty() && !target.suspended.dynamic_scaling_out_suspended {
        largest(out)
    } else if agreed && !target.suspended.dynamic_scaling_in_suspended {
        largest(down)
    } else {
        None
    };
    let Some(wish) = wish else { return Ok(()) };
    let capacity = wish.capacity.clamp(target.min, target.max);
    if capacity == current {
        return Ok(());
    }
    let done = capacity::set(ctx, &target.scope, place, capacity).await;
    note(ctx, target, capacity, wish.cause, done.as_ref().err()).await;
    done?;
    tracing::info!(target = place.text(), from = current, to = capacity, "a capacity was changed");
    for known in policies {
        let mut record = known.record.clone();
        *(if capacity > current { &mut record.scaled_out_unix_ms } else { &mut record.scaled_in_unix_ms }) = now;
        let written = Known { key: known.key.clone(), revision: known.revision, record };
        write(ctx, &written).await.map_err(AwsError::unavailable)?;
    }
    Ok(())
}

async fn note(ctx: &Context, target: &Target, capacity: i64, cause: String, error: Option<&AwsError>) {
    let activity = Activity {
        place: target.place.clone(),
        id: Uuid::new_v4().to_string(),
        description: format!("Setting {} to {capacity}.", target.place.scalable_dimension),
        cause,
        unix_ms: ctx.clock.unix_ms(),
        error: error.map(|e| e.message.to_string()),
    };
    let at = key(&Kind::Activity, &target.scope, &target.place, &activity.id);
    let Ok(stored) = to_stored(&activity) else { return };
    let txn = Txn { compares: vec![], success: vec![Op::put(at, stored)], failure: vec![] };
    if let Err(e) = ctx.meta.txn(txn, Instant::now() + DEADLINE).await {
        tracing::warn!(error = %e, "a scaling activity isn't listed");
    }
}

/// Carries out the actions that have become due since the last look.
async fn schedules(ctx: &Context) {
    let now = ctx.clock.unix_ms().div_euclid(60_000);
    for mut known in all::<Scheduled>(ctx, "scheduled") {
        let read = || Schedule::parse(&known.record.schedule);
        let Some(Some(schedule)) = crash_guard::run_blocking("task.scaling", &known.key, known.revision, read) else {
            continue;
        };
        let action = &known.record;
        let from = action.seen_minute.max(now - LATE_MINUTES);
        let is_meant = |minute: i64| {
            action.start_unix_s.is_none_or(|start| minute * 60 >= start)
                && action.end_unix_s.is_none_or(|end| minute * 60 < end)
        };
        let made = action.created_unix_ms.div_euclid(60_000);
        let is_due = (from + 1..=now).any(|minute| is_meant(minute) && schedule.is_due(minute, made));
        if !is_due && now - action.seen_minute < LATE_MINUTES {
            continue;
        }
        let mut targets = all::<Target>(ctx, "target").into_iter();
        let target = targets.find(|target| target.record.place == action.place && target.record.scope == action.scope);
        if let Some(mut target) = target.filter(|target| is_due && !target.record.suspended.scheduled_scaling_suspended)
        {
            target.record.min = action.min.unwrap_or(target.record.min);
            target.record.max = action.max.unwrap_or(target.record.max).max(target.record.min);
            if let Err(e) = write(ctx, &target).await {
                tracing::warn!(action = action.name, error = %e, "a scheduled action waits");
                continue;
            }
            tracing::info!(action = action.name, "a scheduled action has changed a scalable target's range");
        }
        known.record.seen_minute = now;
        if let Err(e) = write(ctx, &known).await {
            tracing::warn!(error = %e, "a scheduled action may be carried out twice");
        }
    }
}

/// Removes activities that are too old.
async fn forget(ctx: &Context) {
    let oldest = ctx.clock.unix_ms() - KEPT_MS;
    let old = all::<Activity>(ctx, "activity").into_iter().filter(|known| known.record.unix_ms < oldest);
    let success: Vec<Op> = old.take(500).map(|known| Op::Delete { key: known.key }).collect();
    if !success.is_empty() {
        // Those that stay are removed the next time.
        let _ = ctx.meta.txn(Txn { compares: vec![], success, failure: vec![] }, Instant::now() + DEADLINE).await;
    }
}
