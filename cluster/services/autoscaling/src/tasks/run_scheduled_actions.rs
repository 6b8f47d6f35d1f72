//! Applies the scheduled actions that have become due to the ranges of their targets.

use crate::prelude::*;
use crate::record::ScheduledAction;
use crate::schedule::Schedule;
use breakwater_resources::{Pass, Task, TaskError, Versioned};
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

fn is_due(action: &ScheduledAction, now_minute: i64) -> bool {
    let Some(schedule) = Schedule::parse(&action.schedule) else { return false };
    let is_active = |minute: i64| {
        action.start_unix_s.is_none_or(|start| minute * 60 >= start)
            && action.end_unix_s.is_none_or(|end| minute * 60 < end)
    };
    let checked = action.checked_minute.max(now_minute - LATE_MINUTES_MAX);
    let created = action.created_unix_ms.div_euclid(60_000);
    (checked + 1..=now_minute).any(|minute| is_active(minute) && schedule.is_due(minute, created))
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
