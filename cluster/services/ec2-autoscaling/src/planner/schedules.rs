//! Runs scheduled actions.

use crate::records::{Group, Process, ScheduledAction};
use crate::recurrence::Recurrence;

fn recurrence(action: &ScheduledAction) -> Option<Recurrence> {
    Recurrence::parse(action.recurrence.as_deref()?, action.time_zone.as_deref()).ok()
}

fn next_after(action: &ScheduledAction, unix_s: i64) -> Option<i64> {
    let next = recurrence(action)?.next_after(unix_s)?;
    action.end_unix_s.is_none_or(|end| next <= end).then_some(next)
}

/// Returns the last time at which an action was due.
fn last_due(action: &ScheduledAction, now_s: i64) -> i64 {
    let until = action.end_unix_s.map_or(now_s, |end| end.min(now_s));
    let last = recurrence(action).and_then(|recurrence| recurrence.last_until(until));
    last.map_or(action.next_unix_s, |last| last.max(action.next_unix_s))
}

/// An action that was missed, as while the region was down, runs once. One without a further time is removed.
pub(super) fn run_due(group: &mut Group, now: i64) {
    let now_s = now / 1_000;
    let mut due: Vec<_> = group.scheduled_actions.extract_if(.., |action| action.next_unix_s <= now_s).collect();
    due.sort_by_cached_key(|action| last_due(action, now_s));
    for action in due {
        if group.runs(Process::ScheduledActions) {
            // A size that the action leaves unchanged gives way to one that it sets.
            let min = action.min.unwrap_or(group.min.min(action.max.unwrap_or(group.min)));
            let max = action.max.unwrap_or(group.max).max(min);
            let sizes = [Some(min), Some(max), action.desired.map(|desired| desired.clamp(min, max))];
            let reason =
                format!("the scheduled action {} executed, an update of AutoScalingGroup constraints", action.name);
            if let Err(error) = group.resize(sizes, &reason, now) {
                let (group, action) = (&group.name, &action.name);
                tracing::warn!(group, action, %error, "failed to run scheduled action, skipping it");
            }
        }
        if let Some(next_unix_s) = next_after(&action, now_s) {
            group.scheduled_actions.push(ScheduledAction { next_unix_s, ..action });
        }
    }
}
