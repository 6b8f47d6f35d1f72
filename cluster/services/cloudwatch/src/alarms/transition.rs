//! Changing an alarm's state: one transaction writes it, the history, and the messages of the alarm's actions. So a transition is
//! notified once, also when another node takes over.

use super::history::{acted, changed};
use super::message;
use super::record::{Alarm, State};
use crate::context::Context;
use breakwater_build::boxed;
use breakwater_meta::records::to_stored;
use breakwater_meta::{Compare, Entry, MetaError, Op, Txn};
use std::time::Duration;
use tokio::time::Instant;

const DEADLINE: Duration = Duration::from_secs(5);
const WAIT: &str = "WaitPeriod";
const EXTENSION: &str = "ExtensionPeriod";
const SUPPRESSED: &str = "Alarm";

/// An alarm as it is stored.
pub struct Stored {
    pub alarm: Alarm,
    pub revision: u64,
}

impl Stored {
    pub fn read(entry: &Entry) -> Option<Stored> {
        match breakwater_meta::records::from_stored(&entry.value) {
            Ok(alarm) => Some(Stored { alarm, revision: entry.mod_revision }),
            Err(why) => {
                tracing::error!(why, "an alarm can't be read");
                None
            }
        }
    }
}

/// A new state with what led to it.
pub struct New {
    pub state: State,
    pub reason: String,
    pub reason_data: String,
}

/// What its actions have to write, and their history.
async fn actions(ctx: &Context, alarm: &Alarm, old: State) -> Result<Vec<Op>, MetaError> {
    let definition = match alarm.read() {
        Ok(definition) if definition.actions_enabled => definition,
        Ok(_) => return Ok(vec![]),
        Err(why) => {
            tracing::error!(why, "an alarm's actions can't be read");
            return Ok(vec![]);
        }
    };
    let (now, arn, mut ops) = (ctx.clock.unix_ms(), alarm.arn(), Vec::new());
    for action in definition.actions(alarm.state) {
        let done = if action.starts_with("arn:aws:sns:") {
            let notice = breakwater_sns::ServiceMessage {
                service: "cloudwatch.amazonaws.com",
                source_arn: &arn,
                scope: &alarm.scope,
                topic_arn: action,
                subject: message::subject(alarm),
                text: message::text(alarm, &definition, old),
            };
            notice.ops(&ctx.sns, Instant::now() + DEADLINE).await?
        } else if action.starts_with("arn:aws:autoscaling:") {
            // Scaling policies look at the alarm by themselves.
            Ok(vec![])
        } else {
            Err("this region has only actions that notify a topic of SNS, or that scale".to_owned())
        };
        let error = match done {
            Ok(more) => {
                ops.extend(more);
                None
            }
            Err(why) => Some(why),
        };
        ops.extend(acted(alarm, now, action, alarm.state, error.as_deref()).op(&alarm.scope));
    }
    Ok(ops)
}

async fn write(ctx: &Context, revision: u64, alarm: &Alarm, mut ops: Vec<Op>) -> Result<bool, MetaError> {
    let stored = to_stored(alarm).map_err(MetaError::Invalid)?;
    ops.push(Op::put(alarm.key(), stored));
    let txn = Txn { compares: vec![Compare::ModRevision(alarm.key(), revision)], success: ops, failure: vec![] };
    ctx.meta.txn(txn, Instant::now() + DEADLINE).await.map(|outcome| outcome.succeeded)
}

/// Whether it was written: not where the alarm was changed since it was read. `is_suppressed` where its suppressor is in alarm.
#[boxed]
pub async fn transit(ctx: &Context, stored: &Stored, new: New, is_suppressed: bool) -> Result<bool, MetaError> {
    let now = ctx.clock.unix_ms();
    let old = &stored.alarm;
    let mut alarm = Alarm {
        state: new.state,
        reason: new.reason,
        reason_data: new.reason_data,
        updated_unix_ms: now,
        transitioned_unix_ms: now,
        former: old.state,
        ..old.clone()
    };
    let mut ops: Vec<Op> = changed(&alarm, old).op(&alarm.scope).into_iter().collect();
    let definition = alarm.read().unwrap_or_default();
    let wait_s = definition.actions_suppressor_wait_period.unwrap_or(0);
    if definition.actions_suppressor.is_some() && is_suppressed {
        suppress(&mut alarm, SUPPRESSED, 0);
    } else if definition.actions_suppressor.is_some() && wait_s > 0 {
        suppress(&mut alarm, WAIT, now + wait_s * 1_000);
    } else {
        suppress(&mut alarm, "", 0);
        ops.extend(actions(ctx, &alarm, old.state).await?);
    }
    let is_written = write(ctx, stored.revision, &alarm, ops).await?;
    if is_written {
        tracing::info!(
            alarm = alarm.name,
            from = old.state.name(),
            to = alarm.state.name(),
            "an alarm changed its state"
        );
    }
    Ok(is_written)
}

fn suppress(alarm: &mut Alarm, by: &str, until_unix_ms: i64) {
    alarm.suppressed_by = by.to_owned();
    alarm.suppressed_until_unix_ms = until_unix_ms;
}

/// Goes on with actions that wait for a suppressor.
#[boxed]
pub async fn wait(ctx: &Context, stored: &Stored, is_suppressed: bool) -> Result<(), MetaError> {
    let (now, mut alarm) = (ctx.clock.unix_ms(), stored.alarm.clone());
    let mut ops = vec![];
    match (alarm.suppressed_by.as_str(), is_suppressed) {
        ("", _) | (SUPPRESSED, true) => return Ok(()),
        (SUPPRESSED, false) => {
            let extension_s = alarm.read().unwrap_or_default().actions_suppressor_extension_period.unwrap_or(0);
            suppress(&mut alarm, EXTENSION, now + extension_s * 1_000);
        }
        (_, true) => suppress(&mut alarm, SUPPRESSED, 0),
        (_, false) if now < alarm.suppressed_until_unix_ms => return Ok(()),
        (_, false) => {
            suppress(&mut alarm, "", 0);
            ops = actions(ctx, &alarm, alarm.former).await?;
        }
    }
    write(ctx, stored.revision, &alarm, ops).await.map(|_| ())
}
