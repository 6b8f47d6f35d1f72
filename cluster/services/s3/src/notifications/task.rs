//! Publishes queued events. Each pair of a bucket and a destination has a queue and a worker of its own.

use super::configuration::Destination;
use super::event::QueuedEvent;
use super::{QUEUES, REGION_EVENTS_MAX, SERVICE_PRINCIPAL};
use crate::prelude::*;
use breakwater_meta::{Entry, MetaError, Mirror, Txn};
use breakwater_resources::functions::{Invocation, InvocationType, Invoker};
use breakwater_resources::queues::{Source, is_transient, trace_attributes};
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_sns::{Publisher, Rejection, ServiceMessage};
use breakwater_types::{AccountId, Scope};
use futures::future::join_all;
use std::time::Duration;
use tokio::time::Instant;

const SUBJECT: &str = "Amazon S3 Notification";
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The events that one worker handles. It then ends, and the next one checks the topic again.
const WORKER_EVENTS_MAX: usize = 2_000;
/// A transaction is committed once it has so many operations or bytes. One event can exceed that alone.
const BATCH_OPS: usize = 400;
const BATCH_BYTES: usize = 512 << 10;
/// A queue's batch.
const BATCH_MESSAGES: usize = 10;
/// While a topic rejects events, only the newest are kept, so that a deleted topic never blocks uploads.
const REJECTED_EVENTS_MAX: usize = 1_000;
const REJECTED_AGE_MS_MAX: i64 = 3_600_000;

type Queue = Vec<Versioned<QueuedEvent>>;

pub struct PublishEvents(pub Arc<Context>);

/// The key without the event's id.
fn queue_of(entry: &Entry) -> &[u8] {
    &entry.key[..entry.key.iter().rposition(|byte| *byte == b'/').unwrap_or_default()]
}

impl Task for PublishEvents {
    const NAME: &'static str = "s3.publish_events";
    const INTERVAL: Duration = Duration::from_secs(1);
    const RECORDS: &'static [&'static [u8]] = &[QUEUES.as_bytes()];
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.notifier.queued)
    }

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let all = self.0.notifier.queued.scan_prefix(QUEUES.as_bytes());
        for entries in all.chunk_by(|a, b| queue_of(a) == queue_of(b)) {
            let (ctx, oldest) = (self.0.clone(), entries[..entries.len().min(WORKER_EVENTS_MAX)].to_vec());
            let rejected_max = if all.len() > REGION_EVENTS_MAX / 2 { 0 } else { REJECTED_EVENTS_MAX };
            let excess = entries.len().saturating_sub(rejected_max);
            pass.spawn_worker("task.object_events", (queue_of(&entries[0]), entries[0].mod_revision), async move {
                let published = publish(&ctx, &oldest, excess).await;
                // Any change of the control store starts the next pass.
                if published.is_err() && excess < WORKER_EVENTS_MAX {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                published
            });
        }
        Ok(())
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

/// Sends to a destination other than a topic. Returns a result for each event.
async fn send_batch(ctx: &Context, first: &QueuedEvent, batch: &[Versioned<QueuedEvent>]) -> Vec<Result<(), AwsError>> {
    let source = (&first.account, &*first.bucket);
    let deadline = Instant::now() + TIMEOUT;
    let result = match Destination::of(&first.topic_arn) {
        Destination::Function => {
            let calls =
                Vec::from_iter(batch.iter().map(|event| invoke(ctx, source, &first.topic_arn, Some(event), deadline)));
            return join_all(calls).await;
        }
        Destination::EventBus => {
            let events = batch.iter().filter_map(|event| event.record.for_bus(event.revision)).collect();
            ctx.notifier.bus.put(events, deadline).await
        }
        _ => {
            let message = |Versioned { record, revision, .. }: &Versioned<QueuedEvent>| {
                json!({
                    "MessageBody": record.message(&ctx.region, *revision).to_string(),
                    "MessageSystemAttributes": trace_attributes(record.trace_header.as_deref()),
                })
            };
            send_messages(ctx, source, &first.topic_arn, batch.iter().map(message).collect(), deadline).await
        }
    };
    vec![result; batch.len()]
}

/// Returns the reason if the destination rejects the events.
async fn send_then_delete(ctx: &Context, first: &QueuedEvent, queue: &Queue) -> Result<Option<String>, TaskError> {
    for batch in queue.chunks(BATCH_MESSAGES) {
        let results = send_batch(ctx, first, batch).await;
        let success = Vec::from_iter(
            batch.iter().zip(&results).filter(|(_, sent)| sent.is_ok()).map(|(event, _)| event.delete()),
        );
        if !success.is_empty() {
            commit(ctx, Txn { success, ..Txn::default() }).await?;
        }
        match results.into_iter().find_map(Result::err) {
            None => {}
            Some(error) if is_transient(&error) => return Err(error.into()),
            Some(error) => return Ok(Some(error.to_string())),
        }
    }
    Ok(None)
}

/// Returns the reason if the topic rejects the events.
async fn send_to_topic(ctx: &Context, first: &QueuedEvent, queue: &Queue) -> Result<Option<String>, TaskError> {
    match publisher(ctx, (&first.account, &first.bucket), &first.topic_arn, Instant::now() + TIMEOUT).await? {
        Ok(publisher) => match send(ctx, &publisher, queue).await {
            Ok(()) => Ok(None),
            Err(MetaError::Invalid(reason)) => Ok(Some(reason)),
            Err(error) => Err(error.into()),
        },
        Err(rejection) if rejection.is_temporary => Err(TaskError::other(rejection.reason)),
        Err(rejection) => Ok(Some(rejection.reason)),
    }
}

fn decode(entry: &Entry) -> Result<Versioned<QueuedEvent>, TaskError> {
    let record = breakwater_meta::records::from_stored(&entry.value).map_err(TaskError::other)?;
    Ok(Versioned { key: entry.key.to_vec(), revision: entry.mod_revision, record })
}

/// If the topic rejects the events, the first `excess` are dropped.
async fn publish(ctx: &Context, entries: &[Arc<Entry>], excess: usize) -> Result<(), TaskError> {
    let queue: Queue = entries.iter().filter_map(|entry| decode(entry).ok()).collect();
    let Some(Versioned { record: first, .. }) = queue.first() else { return decode(&entries[0]).map(drop) };
    let rejection = match Destination::of(&first.topic_arn) {
        Destination::Topic => send_to_topic(ctx, first, &queue).await?,
        _ => send_then_delete(ctx, first, &queue).await?,
    };
    let Some(reason) = rejection else { return Ok(()) };
    let oldest_unix_ms = ctx.clock.unix_ms() - REJECTED_AGE_MS_MAX;
    let expired = queue.iter().take_while(|event| event.record.unix_ms < oldest_unix_ms).count();
    let dropped = &queue[..expired.max(excess).min(queue.len())];
    for batch in dropped.chunks(BATCH_OPS) {
        commit(ctx, Txn { success: batch.iter().map(Versioned::delete).collect(), ..Txn::default() }).await?;
        let (bucket, topic, events) = (&first.bucket, &first.topic_arn, batch.len());
        tracing::warn!(bucket, topic, events, reason, "dropped event notifications that their topic rejects");
    }
    Err(TaskError::other(reason))
}

/// Each event is deleted in the transaction that stores its message, so a deposed leader doesn't publish it again.
async fn send(ctx: &Context, publisher: &Publisher, queue: &Queue) -> Result<(), MetaError> {
    let (mut txn, mut bytes) = (Txn::default(), 0);
    for event in queue {
        let text = event.record.message(&ctx.region, event.revision).to_string();
        let trace_header = event.record.trace_header.as_deref();
        let ops = publisher.ops(SUBJECT, text, ctx.clock.unix_ms(), trace_header).await.map_err(MetaError::Invalid)?;
        let size: usize = ops.iter().map(|op| if let Op::Put { value, .. } = op { value.len() } else { 0 }).sum();
        if !txn.success.is_empty() && (txn.success.len() + ops.len() > BATCH_OPS || bytes + size > BATCH_BYTES) {
            commit(ctx, std::mem::take(&mut txn)).await?;
            bytes = 0;
        }
        bytes += size;
        txn.compares.push(event.unchanged());
        txn.success.push(event.delete());
        txn.success.extend(ops);
    }
    commit(ctx, txn).await
}

/// Also waits for the mirror, so that the next worker doesn't start with the same events.
async fn commit(ctx: &Context, txn: Txn) -> Result<(), MetaError> {
    let deadline = Instant::now() + TIMEOUT;
    let outcome = ctx.meta.txn(txn, deadline).await?;
    ctx.notifier.queued.wait_for(outcome.revision, deadline).await;
    Ok(())
}
