//! Delivers a schedule's occurrences, with retries and a dead-letter queue.

use crate::context::Context;
use crate::record::{Completion, Schedule, State, TIMERS, schedule_key};
use crate::targets::{TargetKind, substitute};
use breakwater_aws::AwsError;
use breakwater_event_targets::timers::{Firing, Timed};
use breakwater_event_targets::{Endpoint, Failure, Identity, consume, deadline};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_resources::internal_queues::{Channel, Consumer, Disposition, Message, NewMessage};
use breakwater_resources::queues::MESSAGE_BYTES_MAX;
use breakwater_types::{Scope, rfc3339};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// Context attributes can make an input several times as long. The rest of a message is for the dead letter's attributes.
const DEAD_LETTER_BYTES_MAX: usize = MESSAGE_BYTES_MAX - (16 << 10);

/// It is stored. It has the schedule as it was when the timer fired.
#[derive(Serialize, Deserialize)]
struct Occurrence {
    id: Uuid,
    scheduled_unix_s: i64,
    /// The time in the flexible window, from which the age is counted.
    starts_unix_ms: i64,
    /// Whether deleting or disabling the schedule cancels it, because it waits in a flexible window.
    /// A schedule that deletes itself cancels nothing.
    is_cancellable: bool,
    /// Whether rehearsal mode added it.
    is_repeat: bool,
    schedule: Schedule,
}

impl Occurrence {
    fn message(&self, delay: Duration) -> Result<NewMessage, AwsError> {
        let body = to_stored(self).map_err(AwsError::internal)?;
        Ok(NewMessage { delay, ..NewMessage::new(Channel::Schedules, &self.schedule.target.arn, body) })
    }

    fn input(&self, execution_id: &str, attempt: u32) -> String {
        let schedule = &self.schedule;
        match (&schedule.target.input, &schedule.target.kind) {
            (Some(input), _) => substitute(input, &schedule.arn(), self.scheduled_unix_s, execution_id, attempt),
            (None, TargetKind::Bus { .. } | TargetKind::Universal) => "{}".to_owned(),
            // As at AWS, this detail is a string.
            (None, TargetKind::Function | TargetKind::Queue { .. } | TargetKind::Topic) => json!({
                "version": "0",
                "id": self.id,
                "detail-type": "Scheduled Event",
                "source": "aws.scheduler",
                "account": schedule.scope.account.as_str(),
                "time": rfc3339(self.scheduled_unix_s),
                "region": schedule.scope.region.as_str(),
                "resources": [schedule.arn()],
                "detail": "{}",
            })
            .to_string(),
        }
    }
}

impl Timed for Schedule {
    const TASK: &'static str = "scheduler.fire_timers";
    const TIMERS: &'static str = TIMERS;

    fn scope(&self) -> &Scope {
        &self.scope
    }

    fn fire(&self, due_unix_s: i64, now_unix_ms: i64) -> Result<Firing, AwsError> {
        let (scheduled_unix_s, next_unix_s) = self.timing.advance(due_unix_s, now_unix_ms / 1_000)?;
        let deletes_record = next_unix_s.is_none() && self.completion == Completion::Delete;
        let offset_ms = rand::random_range(0..=i64::from(self.window_minutes.unwrap_or(0)) * 60_000);
        let occurrence = Occurrence {
            id: Uuid::new_v4(),
            scheduled_unix_s,
            starts_unix_ms: now_unix_ms.max(scheduled_unix_s * 1_000 + offset_ms),
            is_cancellable: self.window_minutes.is_some() && self.completion == Completion::None,
            is_repeat: false,
            schedule: self.clone(),
        };
        let delay = Duration::from_millis(occurrence.starts_unix_ms.abs_diff(now_unix_ms));
        Ok(Firing { message: occurrence.message(delay)?, next_unix_s, deletes_record })
    }
}

pub struct Deliverer(pub Arc<Context>);

impl Deliverer {
    async fn is_enabled(&self, schedule: &Schedule) -> Result<bool, AwsError> {
        let entry = self
            .0
            .meta
            .get(&schedule_key(&schedule.scope, &schedule.path()), deadline())
            .await
            .map_err(AwsError::unavailable)?;
        let current =
            entry.map(|entry| from_stored::<Schedule>(&entry.value)).transpose().map_err(AwsError::internal)?;
        Ok(current.is_some_and(|current| {
            current.timing.state == State::Enabled && current.created_unix_ms == schedule.created_unix_ms
        }))
    }

    async fn attempt(&self, Occurrence { schedule, id, .. }: &Occurrence, input: &str) -> Result<(), Failure> {
        let role = self.0.assume_role(schedule).await?;
        Ok(schedule.target.call(&self.0.sender, &role, &schedule.arn(), input, *id).await?)
    }

    async fn give_up(
        &self,
        schedule: &Schedule,
        input: &str,
        attributes: Vec<(&'static str, String)>,
    ) -> Result<(), AwsError> {
        let ctx = &self.0;
        if let Some(arn) = &schedule.target.dead_letter_arn {
            let sent = async {
                let role = ctx.assume_role(schedule).await?;
                let queue = Endpoint { arn, identity: Identity::Role(&role), trace_header: None };
                ctx.sender.send_dead_letter(queue, input, attributes).await.map_err(Failure::from)
            };
            match sent.await {
                Ok(()) => ctx.count(schedule, "InvocationsSentToDeadLetterCount"),
                Err(failure) if failure.is_transient => return Err(failure.error),
                Err(_) => ctx.count(schedule, "InvocationsFailedToBeSentToDeadLetterCount"),
            }
        }
        ctx.count(schedule, "InvocationDroppedCount");
        Ok(())
    }

    async fn deliver(&self, occurrence: Occurrence, attempts: u32) -> Result<Disposition, AwsError> {
        let ctx = &self.0;
        let schedule = &occurrence.schedule;
        if occurrence.is_cancellable && !self.is_enabled(schedule).await? {
            return Ok(Disposition::Delete);
        }
        let execution_id = Uuid::new_v4().to_string();
        let input = occurrence.input(&execution_id, attempts);
        ctx.count(schedule, "InvocationAttemptCount");
        let Err(failure) = self.attempt(&occurrence, &input).await else {
            let delay = if occurrence.is_repeat {
                None
            } else {
                ctx.sender.repeat_delay(&schedule.scope.account, &schedule.arn())
            };
            let Some(delay) = delay else { return Ok(Disposition::Delete) };
            return Ok(Disposition::Replace(vec![Occurrence { is_repeat: true, ..occurrence }.message(delay)?]));
        };
        ctx.count(schedule, "TargetErrorCount");
        let age_ms = ctx.clock.unix_ms() - occurrence.starts_unix_ms;
        let mut attributes = match schedule.target.retry_policy.next_attempt(&failure, attempts, age_ms) {
            Ok(delay) => return Ok(Disposition::RetryAfter(delay)),
            Err(attributes) => attributes,
        };
        tracing::debug!(schedule = schedule.arn(), code = %failure.error.code, "failed to call target, giving up");
        let body = &input[..input.floor_char_boundary(DEAD_LETTER_BYTES_MAX)];
        attributes.extend([
            ("ERROR_CODE", failure.error.code.into_owned()),
            ("EXECUTION_ID", execution_id),
            ("IS_PAYLOAD_TRUNCATED", (body.len() < input.len()).to_string()),
            ("SCHEDULED_TIME", rfc3339(occurrence.scheduled_unix_s)),
            ("SCHEDULE_ARN", schedule.arn()),
            ("TARGET_ARN", schedule.target.arn.clone()),
        ]);
        self.give_up(schedule, body, attributes).await.map(|()| Disposition::Delete)
    }
}

impl Consumer for Deliverer {
    fn handle(&self, message: Message) -> BoxFuture<'_, Disposition> {
        Box::pin(async move { consume(&message, |occurrence| self.deliver(occurrence, message.receives)).await })
    }
}
