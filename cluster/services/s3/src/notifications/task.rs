//! Publishes queued events. Each pair of a bucket and a destination is a lane.

use super::configuration::Destination;
use super::event::QueuedEvent;
use super::{QUEUES, REGION_EVENTS_MAX, SERVICE_PRINCIPAL};
use crate::prelude::*;
use breakwater_meta::{MetaError, Txn};
use breakwater_resources::functions::{Invocation, InvocationType, Invoker};
use breakwater_resources::queues::{Source, trace_attributes};
use breakwater_resources::{Delivered, Delivery, Envelope, Outbox, Platform};
use breakwater_sns::{Publisher, Rejection, ServiceMessage};
use breakwater_types::{AccountId, Scope};
use futures::future::join_all;
use std::time::Duration;
use tokio::time::Instant;

const SUBJECT: &str = "Amazon S3 Notification";
const TIMEOUT: Duration = Duration::from_secs(10);
/// The limits of a topic's transaction. One event can exceed them alone.
const BATCH_OPS: usize = 400;
const BATCH_BYTES: usize = 512 << 10;
const TOPIC_BATCH_EVENTS: usize = 128;
/// A queue's batch.
const BATCH_MESSAGES: usize = 10;
/// While a destination rejects events, only the newest are retained, so that a deleted topic never blocks uploads.
const REJECTED_EVENTS_MAX: usize = 1_000;
const REJECTED_AGE_MS_MAX: i64 = 3_600_000;

pub struct PublishEvents(Arc<Context>);

impl PublishEvents {
    pub fn task(platform: &Platform, ctx: &Arc<Context>) -> Outbox<PublishEvents> {
        Outbox::new(platform, ctx.notifier.queued.clone(), PublishEvents(ctx.clone()))
    }
}

impl Delivery for PublishEvents {
    const TASK: &'static str = "s3.publish_events";
    const FAULT_POINT: &'static str = "task.object_events";
    const SERVICE: &'static str = "s3";
    const PREFIX: &'static [u8] = QUEUES.as_bytes();
    type Record = QueuedEvent;

    fn envelope(&self, Versioned { record, .. }: &Versioned<QueuedEvent>) -> Option<Envelope> {
        let lane = format!("{}/{}", record.bucket, record.topic_arn);
        Some(Envelope { account: record.account.clone(), lane, created_unix_ms: record.unix_ms })
    }

    fn batch_max(&self, first: &QueuedEvent) -> usize {
        if matches!(Destination::of(&first.topic_arn), Destination::Topic) {
            TOPIC_BATCH_EVENTS
        } else {
            BATCH_MESSAGES
        }
    }

    async fn deliver(&self, batch: &[Versioned<QueuedEvent>]) -> Result<Delivered, AwsError> {
        let (ctx, first) = (&*self.0, &batch[0].record);
        let source = (&first.account, &*first.bucket);
        let deadline = Instant::now() + TIMEOUT;
        match Destination::of(&first.topic_arn) {
            Destination::Topic => return publish(ctx, batch, deadline).await,
            Destination::Function => return invoke_batch(ctx, batch, deadline).await,
            Destination::EventBus => {
                let events = batch.iter().filter_map(|event| event.record.for_bus(event.revision)).collect();
                ctx.notifier.bus.put(events, deadline).await?;
            }
            _ => {
                let message = |Versioned { record, revision, .. }: &Versioned<QueuedEvent>| {
                    json!({
                        "MessageBody": record.message(&ctx.region, *revision).to_string(),
                        "MessageSystemAttributes": trace_attributes(record.trace_header.as_deref()),
                    })
                };
                send_messages(ctx, source, &first.topic_arn, batch.iter().map(message).collect(), deadline).await?;
            }
        }
        Ok(Delivered::first(batch.len()))
    }

    fn refused_count(&self, batch: &[Versioned<QueuedEvent>], waiting: usize) -> usize {
        let is_crowded = self.0.notifier.queued.count_prefix(Self::PREFIX) > REGION_EVENTS_MAX / 2;
        let excess = waiting.saturating_sub(if is_crowded { 0 } else { REJECTED_EVENTS_MAX });
        let oldest_unix_ms = self.0.clock.unix_ms() - REJECTED_AGE_MS_MAX;
        let expired = batch.iter().take_while(|event| event.record.unix_ms < oldest_unix_ms).count();
        expired.max(excess).min(batch.len())
    }
}

pub(super) async fn publisher(
    ctx: &Context,
    (account, bucket): (&AccountId, &str),
    topic_arn: &str,
    deadline: Instant,
) -> Result<Result<Publisher, Rejection>, MetaError> {
    let message = ServiceMessage {
        service: SERVICE_PRINCIPAL,
        source_arn: &format!("arn:aws:s3:::{bucket}"),
        scope: &Scope::new(account.clone(), ctx.region.clone()),
        topic_arn,
        subject: String::new(),
        text: String::new(),
    };
    message.publisher(&ctx.notifier.sns, None, deadline).await
}

/// Without messages, it only checks that the queue accepts the bucket's.
pub(super) async fn send_messages(
    ctx: &Context,
    (account, bucket): (&AccountId, &str),
    queue_arn: &str,
    messages: Vec<Value>,
    deadline: Instant,
) -> Result<(), AwsError> {
    let source = Source { service: SERVICE_PRINCIPAL, arn: &format!("arn:aws:s3:::{bucket}"), account };
    ctx.notifier.sqs.sender()?.send(source, queue_arn, messages, deadline).await
}

/// Without an event, it only checks that the function accepts the bucket's.
pub(super) async fn invoke(
    ctx: &Context,
    (account, bucket): (&AccountId, &str),
    function_arn: &str,
    event: Option<&Versioned<QueuedEvent>>,
    deadline: Instant,
) -> Result<(), AwsError> {
    let source = Source { service: SERVICE_PRINCIPAL, arn: &format!("arn:aws:s3:::{bucket}"), account };
    let mut invocation = Invocation::new(Invoker::Service(source), function_arn, InvocationType::DryRun, "{}");
    if let Some(Versioned { record, revision, .. }) = event {
        invocation.kind = InvocationType::Event;
        invocation.payload = record.message(&ctx.region, *revision).to_string().into();
        invocation.trace_header = record.trace_header.as_deref();
    }
    match ctx.notifier.functions.invoke(invocation, deadline).await {
        // This concerns one event, which must not hold up the others.
        Err(error) if error.code == "RecursiveInvocationException" => Ok(()),
        result => result.map(drop),
    }
}

/// The calls are concurrent. The outbox deletes only the events before the first failure, so this deletes the accepted
/// ones after it.
async fn invoke_batch(
    ctx: &Context,
    batch: &[Versioned<QueuedEvent>],
    deadline: Instant,
) -> Result<Delivered, AwsError> {
    let (queued, first) = (&ctx.notifier.queued, &batch[0].record);
    // The outbox's worker may still list events that were deleted here. It stops when it reaches one.
    let length = 1 + batch[1..].iter().take_while(|event| queued.get(&event.key).is_some()).count();
    let source = (&first.account, &*first.bucket);
    let calls = Vec::from_iter(
        batch[..length].iter().map(|event| invoke(ctx, source, &first.topic_arn, Some(event), deadline)),
    );
    let results = join_all(calls).await;
    let count = results.iter().take_while(|result| result.is_ok()).count();
    let success =
        Vec::from_iter((count..length).filter(|index| results[*index].is_ok()).map(|index| batch[index].delete()));
    if !success.is_empty() {
        let deadline = Instant::now() + TIMEOUT;
        match ctx.meta.txn(Txn { success, ..Txn::default() }, deadline).await {
            Ok(outcome) => {
                queued.wait_for(outcome.revision, deadline).await;
            }
            Err(error) => {
                tracing::warn!(bucket = first.bucket, %error, "failed to delete delivered events, they will be repeated");
            }
        }
    }
    results[0].clone().map(|()| Delivered::first(count))
}

/// Each event is deleted in the transaction that stores its message, so a deposed leader doesn't publish it again.
async fn publish(ctx: &Context, batch: &[Versioned<QueuedEvent>], deadline: Instant) -> Result<Delivered, AwsError> {
    let first = &batch[0].record;
    let refused = |reason| AwsError::client("InvalidArgument", reason);
    let publisher = publisher(ctx, (&first.account, &first.bucket), &first.topic_arn, deadline).await;
    let publisher = publisher.map_err(AwsError::unavailable)?.map_err(|Rejection { reason, is_temporary }| {
        if is_temporary { AwsError::unavailable(reason) } else { refused(reason) }
    })?;
    let (mut delivered, mut bytes) = (Delivered::first(0), 0);
    for event in batch {
        let text = event.record.message(&ctx.region, event.revision).to_string();
        let trace_header = event.record.trace_header.as_deref();
        let ops = match publisher.ops(SUBJECT, text, ctx.clock.unix_ms(), trace_header).await {
            Ok(ops) => ops,
            Err(reason) if delivered.count == 0 => return Err(refused(reason)),
            Err(_) => break,
        };
        bytes += ops.iter().map(|op| if let Op::Put { value, .. } = op { value.len() } else { 0 }).sum::<usize>();
        if delivered.count > 0 && (delivered.ops.len() + ops.len() > BATCH_OPS || bytes > BATCH_BYTES) {
            break;
        }
        delivered.count += 1;
        delivered.ops.extend(ops);
    }
    Ok(delivered)
}
