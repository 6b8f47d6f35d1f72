//! Replaces the instances of a group in batches.

use super::capacity::BATCH_MAX;
use super::{Inputs, is_counted, victims};
use crate::records::*;

const FAILURES_MAX: u32 = 6;
const PROGRESS_TIMEOUT_MS: i64 = 3_600_000;

/// Returns the least number of instances that stay in service, and the most that may exist. One of them is relaxed
/// if the percentages would allow no replacement at all.
fn bounds(desired: i64, range: HealthyRange) -> (i64, i64) {
    let (least, most) = ((desired * range.min_percent + 99) / 100, desired * range.max_percent / 100);
    match least == most && desired > 0 {
        true if range.min_percent == 100 || range.max_percent > 100 => (least, most + 1),
        true => (least - 1, most),
        false => (least, most),
    }
}

fn fail(group: &mut Group, refresh: &Refresh, reason: &str, now: i64) {
    let reason =
        bounded(&format!("{reason} {}", group.launch_error.as_deref().unwrap_or_default())).trim_end().to_owned();
    match refresh.rollback {
        Some(_) => group.end_refresh(RefreshStatus::RollbackFailed, Some(reason), now),
        None if refresh.preferences.rolls_back => group.roll_back(reason, now),
        None => group.end_refresh(RefreshStatus::Failed, Some(reason), now),
    }
}

fn complete(group: &mut Group, refresh: &Refresh, now: i64) {
    if refresh.rollback.is_some() {
        return group.end_refresh(RefreshStatus::RollbackSuccessful, None, now);
    }
    let baked_ms = if refresh.status == RefreshStatus::Baking { now - refresh.progressed_unix_ms } else { 0 };
    if baked_ms >= refresh.preferences.bake_s * 1_000 {
        group.source = group.launch_source().clone();
        group.end_refresh(RefreshStatus::Successful, None, now);
    } else if let Some(active) = group.active_refresh_mut().filter(|active| active.status != RefreshStatus::Baking) {
        (active.status, active.reason, active.progressed_unix_ms) = (RefreshStatus::Baking, None, now);
    }
}

/// Terminates as many outdated instances as `spare` ready ones allow. Those that aren't in service cost nothing.
fn terminate_outdated(group: &mut Group, preferences: &Preferences, mut spare: i64, now: i64) {
    let cause = format!("{} an instance was taken out of service in response to an instance refresh.", at(now));
    let may_go =
        |member: &Member| member.is_outdated && (!member.is_protected || preferences.protected == Treatment::Replace);
    let is_idle = |member: &Member| match member.state {
        Lifecycle::Standby => preferences.standby == Treatment::Replace,
        state => state.is_pending(),
    };
    for _ in 0..BATCH_MAX {
        let index = match group.members.iter().position(|member| may_go(member) && is_idle(member)) {
            Some(index) => index,
            None => {
                let Some(index) = victims::choose(group, now, may_go).filter(|_| spare > 0) else { return };
                spare -= 1;
                index
            }
        };
        group.terminate(index, &cause, now);
    }
}

/// Returns by how many instances the group may exceed its desired capacity.
pub(super) fn advance(group: &mut Group, inputs: Inputs<'_>) -> i64 {
    let Some(refresh) = group.active_refresh().cloned() else { return 0 };
    let (now, preferences) = (inputs.now, &refresh.preferences);
    let since = refresh.rollback.as_ref().map_or(refresh.started_unix_ms, |rollback| rollback.started_unix_ms);
    let is_warm =
        |one: &Member| one.joined_unix_ms < since || now - one.in_service_unix_ms >= preferences.warmup_s * 1_000;
    // An outdated instance counts while it is in service, or a refresh could never replace a broken version.
    let is_ready = |one: &&Member| match one.is_outdated {
        true => one.state == Lifecycle::InService && is_counted(group, one),
        false => inputs.is_ready(group, one) && is_warm(one),
    };
    let ready = group.members.iter().filter(is_ready).count() as i64;
    let ready_and_current = group.members.iter().filter(is_ready).filter(|member| !member.is_outdated).count() as i64;
    let outdated = group.outdated_count();
    let remaining = ((group.desired - ready_and_current).max(0) as usize).min(refresh.total);
    let is_running = [Process::InstanceRefresh, Process::Launch, Process::Terminate].iter().all(|one| group.runs(*one));
    if let Some(active) = group.active_refresh_mut() {
        if remaining < active.remaining {
            (active.remaining, active.failures, active.progressed_unix_ms) = (remaining, 0, now);
        }
        if active.status == RefreshStatus::Pending {
            active.status = RefreshStatus::InProgress;
        }
        active.reason = (!is_running).then(|| "Paused while a process that it needs is suspended.".to_owned());
    }
    let timeout_ms = PROGRESS_TIMEOUT_MS + (preferences.warmup_s + preferences.bake_s) * 1_000;
    let (least, most) = bounds(group.desired, preferences.healthy);
    if outdated == 0 && ready >= group.desired {
        complete(group, &refresh, now);
    } else if refresh.failures >= FAILURES_MAX && remaining >= refresh.remaining {
        fail(group, &refresh, "New instances failed to launch or to pass their health checks.", now);
    } else if now - refresh.progressed_unix_ms > timeout_ms && remaining >= refresh.remaining {
        fail(group, &refresh, "No instance could be replaced for an hour.", now);
    } else if is_running {
        terminate_outdated(group, preferences, ready - least, now);
    }
    let replaceable = group.members.iter().filter(|member| member.is_outdated && is_counted(group, member)).count();
    (most - group.desired).min(replaceable as i64)
}
