//! Applies the scheduled actions that have become due to the ranges of their targets.

use crate::prelude::*;
use crate::record::ScheduledAction;
use breakwater_resources::{Pass, Task, TaskError, Versioned};
use breakwater_schedules::Schedule;
use std::time::Duration;

/// An action that is later than this is skipped.
const LATE_MINUTES_MAX: i64 = 60;

pub struct RunScheduledActions(pub Arc<Context>);

impl Task for RunScheduledActions {
    const NAME: &'static str = "autoscaling.run_scheduled_actions";
    const INTERVAL: Duration = Duration::from_secs(10);
    type State = ();

    async fn run_once(&self, pass: &Pass, _state: &mut ()) -> Result<(), TaskError> {
        let minute = self.0.clock.unix_ms().div_euclid(60_000);
        for action in pass.decode_all::<ScheduledAction>(&self.0.records.scan_prefix(b"autoscaling/scheduled/")) {
            if action.record.checked_minute < minute {
                pass.process("task.scaling", action.id(), self.run(pass, &action, minute)).await;
            }
        }
        Ok(())
    }
}

/// Whether the schedule occurs in a minute that hasn't been checked. A rate counts from the minute in which its action
/// was created.
fn is_due(action: &ScheduledAction, now_minute: i64) -> bool {
    let zone = action.timezone.as_deref().unwrap_or("UTC");
    let Ok(schedule) = Schedule::parse(&action.schedule).and_then(|schedule| schedule.in_zone(zone)) else {
        return false;
    };
    let schedule = schedule.counting_from(action.created_unix_ms.div_euclid(60_000) * 60);
    let before_start = action.start_unix_s.map_or(0, |start| start.saturating_sub(1).div_euclid(60));
    let checked = action.checked_minute.max(now_minute - LATE_MINUTES_MAX).max(before_start).min(now_minute);
    let next_minute = schedule.next_after(checked * 60 + 59).map(|time| time.div_euclid(60));
    next_minute.is_some_and(|minute| minute <= now_minute && action.end_unix_s.is_none_or(|end| minute * 60 < end))
}

impl RunScheduledActions {
    /// Writes the target and the action's progress in one transaction, so that an action runs exactly once.
    async fn run(&self, pass: &Pass, stored: &Versioned<ScheduledAction>, minute: i64) -> Result<(), TaskError> {
        let (ctx, action) = (&self.0, &stored.record);
        let is_due = is_due(action, minute);
        if !is_due && minute - action.checked_minute < LATE_MINUTES_MAX {
            return Ok(());
        }
        let checked = ScheduledAction { checked_minute: minute, ..action.clone() };
        let (mut compares, mut ops) = (vec![stored.unchanged()], vec![put(stored.key.clone(), &checked)?]);
        if is_due && let Some(entry) = ctx.records.get(&TARGET.key(&action.scope, &action.resource.record_name(""))) {
            let Some(mut target) = pass.decode::<Target>(&entry) else { return Ok(()) };
            if !target.record.suspended.scheduled_scaling_suspended {
                target.record.min = action.min.unwrap_or(target.record.min);
                target.record.max = action.max.unwrap_or(target.record.max).max(target.record.min);
                compares.push(target.unchanged());
                ops.push(target.put()?);
                tracing::info!(action = action.name, target = action.resource.name(), "running scheduled action");
            }
        }
        ctx.write(compares, ops).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_types::Scope;

    /// 2026-12-21 is a Monday.
    fn minute(day: i64, hour: i64, minute: i64) -> i64 {
        29_963_520 + (day - 21) * 1_440 + hour * 60 + minute
    }

    /// An action that has been checked until just before a minute.
    fn action(schedule: &str, now_minute: i64) -> ScheduledAction {
        let resource = json!({"ServiceNamespace": "dynamodb", "ResourceId": "table/a", "ScalableDimension": "a"});
        ScheduledAction {
            scope: Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap()),
            resource: serde_json::from_value(resource).unwrap(),
            name: "night".to_owned(),
            id: String::new(),
            schedule: schedule.to_owned(),
            start_unix_s: None,
            end_unix_s: None,
            min: Some(1),
            max: None,
            created_unix_ms: minute(20, 0, 0) * 60_000,
            checked_minute: now_minute - 1,
            timezone: None,
        }
    }

    #[test]
    fn schedules_are_due_at_their_minutes() {
        for (text, due, not) in [
            ("at(2026-12-24T18:00:30)", minute(24, 18, 0), minute(24, 18, 1)),
            ("cron(0 9 ? * MON-FRI *)", minute(21, 9, 0), minute(20, 9, 0)),
            ("cron(*/15 9-17 * * ? 2026)", minute(22, 17, 45), minute(22, 18, 0)),
            ("cron(0 0 1,15,21 DEC ? *)", minute(21, 0, 0), minute(22, 0, 0)),
            ("rate(2 hours)", minute(21, 2, 0), minute(21, 1, 0)),
        ] {
            assert!(is_due(&action(text, due), due) && !is_due(&action(text, not), not), "{text}");
        }
    }

    #[test]
    fn an_action_follows_its_time_zone_and_its_period() {
        let now = minute(21, 8, 0);
        let berlin = ScheduledAction { timezone: Some("Europe/Berlin".to_owned()), ..action("cron(0 9 * * ? *)", now) };
        assert!(is_due(&berlin, now) && !is_due(&ScheduledAction { timezone: None, ..berlin.clone() }, now));
        let is_due_within = |start, end| {
            let (start_unix_s, end_unix_s) = (Some(now * 60 + start), Some(now * 60 + end));
            is_due(&ScheduledAction { start_unix_s, end_unix_s, ..berlin.clone() }, now)
        };
        assert_eq!([is_due_within(0, 1), is_due_within(1, 60), is_due_within(-60, 0)], [true, false, false]);
    }
}
