//! Sends new events to the functions of their log group's subscription filters.
//!
//! The cursor is in the group's state. It advances once Lambda has stored the calls, so a crash repeats them.
//!
//! A function never gets its own output. Each call has the trace header of its events, so Lambda ends a loop through several
//! functions. All new blocks of a stream share a call, which slows such a loop until then.

use super::apply_filters::{CLOCK_SKEW_MS, KEY_WAIT_MS_MAX};
use super::{Slots, deadline, groups_where};
use crate::context::{Context, EVALUATOR};
use crate::events::{Event, Position, trace_header_of};
use crate::metric_filters::parse_pattern;
use crate::record::{LogGroup, SUBSCRIPTIONS};
use crate::subscription_filters::{SubscriptionFilter, Subscriptions, invoke};
use breakwater_aws::AwsError;
use breakwater_logs_language::FilterPattern;
use breakwater_logs_store::{Action, Block, View};
use breakwater_meta::records::from_stored;
use breakwater_metrics::{MetricName, Unit};
use breakwater_resources::functions::FunctionArn;
use breakwater_resources::queues::is_transient;
use breakwater_resources::{Blob, Budget, Exceeded, Pass, Task, TaskError, evaluate};
use breakwater_types::AccountId;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap};
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

/// A batch ends after the block that reaches either limit.
const BATCH_BLOCKS: u64 = 256;
const BATCH_BYTES: usize = 1 << 20;
/// What an event takes besides its message.
const EVENT_BYTES: usize = 100;
/// The limit of an asynchronous call.
const PAYLOAD_BYTES_MAX: usize = 1 << 20;
/// How long after their arrival events wait for Lambda, as at AWS. They can't be packed meanwhile.
const RETRY_MS_MAX: i64 = 24 * 3_600_000;
const ACCOUNT_CONCURRENCY_MAX: usize = 4;

/// The new events of one stream. There is at least one.
#[derive(Default)]
struct StreamBatch {
    events: Vec<Event>,
    trace_header: Option<String>,
}

struct Payload {
    json: Bytes,
    events: usize,
}

fn select(pattern: &FilterPattern, since_ms: i64, events: &[Event], budget: &Budget) -> Result<Vec<Value>, Exceeded> {
    let mut selected = Vec::new();
    for Event { position, message, .. } in events.iter().filter(|event| event.ingested_ms >= since_ms) {
        let Some(fields) = pattern.extract(message, budget)? else { continue };
        let mut event = json!({"id": position.to_string(), "timestamp": position.timestamp, "message": message});
        for (name, value) in fields.values() {
            event["extractedFields"][name.trim_start_matches('$')] = value.into();
        }
        selected.push(event);
    }
    Ok(selected)
}

/// Halves the events until each part fits a call. `header` has the other members of a message.
fn encode(header: &Value, events: &[Value]) -> std::io::Result<Vec<Payload>> {
    if events.is_empty() {
        return Ok(Vec::new());
    }
    let mut message = header.clone();
    message["logEvents"] = events.into();
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(message.to_string().as_bytes())?;
    let json = json!({"awslogs": {"data": Blob::text(&encoder.finish()?)}}).to_string();
    if json.len() <= PAYLOAD_BYTES_MAX || events.len() == 1 {
        return Ok(vec![Payload { json: json.into(), events: events.len() }]);
    }
    let (first, second) = events.split_at(events.len() / 2);
    Ok(encode(header, first)?.into_iter().chain(encode(header, second)?).collect())
}

/// In a log group that functions share, a stream is named `YYYY/MM/DD/FUNCTION[VERSION]ID`.
fn is_output_of(function_arn: &str, stream: &str) -> bool {
    let writer = stream.splitn(4, '/').nth(3).and_then(|rest| rest.split_once('['));
    writer.zip(FunctionArn::parse(function_arn)).is_some_and(|((name, _), function)| name == function.name)
}

/// One subscription filter at work.
struct Forwarder<'f> {
    ctx: &'f Context,
    group: &'f LogGroup,
    name: &'f str,
    filter: &'f SubscriptionFilter,
    pattern: Arc<FilterPattern>,
}

impl Forwarder<'_> {
    fn count(&self, metric: &str, unit: Unit, value: usize) {
        let dimensions = [("DestinationType", "Lambda"), ("FilterName", self.name), ("LogGroupName", &self.group.name)];
        self.ctx.metrics.add(
            MetricName::new(&self.group.scope.account, "AWS/Logs", metric, &dimensions),
            unit,
            value as f64,
        );
    }

    async fn payloads(&self, batch: Arc<StreamBatch>) -> Result<Vec<Payload>, AwsError> {
        let header = json!({
            "messageType": "DATA_MESSAGE",
            "owner": self.group.scope.account,
            "logGroup": self.group.name,
            "logStream": &*batch.events[0].stream,
            "subscriptionFilters": [self.name],
        });
        let pattern = self.pattern.clone();
        let since_ms = self.filter.created_ms - CLOCK_SKEW_MS;
        let build = move |budget: &Budget| {
            let selected =
                select(&pattern, since_ms, &batch.events, budget).map_err(crate::metric_filters::too_complex)?;
            encode(&header, &selected).map_err(AwsError::internal)
        };
        evaluate(&EVALUATOR, &self.group.scope, build).await?
    }

    /// Fails if the events are worth a retry. Otherwise they are dropped, as at AWS.
    fn on_error(&self, error: AwsError, batch: &StreamBatch, events: usize) -> Result<(), TaskError> {
        if is_transient(&error) && self.ctx.clock.unix_ms() - batch.events[0].ingested_ms < RETRY_MS_MAX {
            return Err(error.into());
        }
        tracing::info!(group = self.group.name, filter = self.name, %error, "failed to forward log events, dropping them");
        self.count("DeliveryErrors", Unit::NONE, events);
        Ok(())
    }

    async fn forward(&self, batch: &Arc<StreamBatch>) -> Result<(), TaskError> {
        if is_output_of(&self.filter.function_arn, &batch.events[0].stream) {
            return Ok(());
        }
        let payloads = match self.payloads(batch.clone()).await {
            Ok(payloads) => payloads,
            Err(error) => return self.on_error(error, batch, batch.events.len()),
        };
        for Payload { json, events } in payloads {
            let bytes = json.len();
            let trace_header = batch.trace_header.as_deref();
            match invoke(self.ctx, self.group, &self.filter.function_arn, Some(json), trace_header, deadline()).await {
                Ok(()) => {
                    self.count("ForwardedLogEvents", Unit::NONE, events);
                    self.count("ForwardedBytes", Unit::BYTES, bytes);
                }
                Err(error) => self.on_error(error, batch, events)?,
            }
        }
        Ok(())
    }
}

/// Reads some of the blocks. Returns their events, and the number of the first block that it has left.
async fn read(
    ctx: &Context,
    group: &LogGroup,
    view: &View,
    blocks: Vec<Block>,
) -> Result<(Vec<Arc<StreamBatch>>, Option<u64>), TaskError> {
    let mut streams = BTreeMap::<u64, StreamBatch>::new();
    let mut blocks = blocks.into_iter();
    let mut bytes = 0;
    while bytes < BATCH_BYTES
        && let Some(block) = blocks.next()
    {
        let Some(stream) = ctx.machine().stream_name(group.id, block.stream) else { continue };
        let data = view.data(&block).map_err(TaskError::other)?;
        let is_overdue = block.ingested_ms + KEY_WAIT_MS_MAX < ctx.clock.unix_ms();
        let events = match ctx.decode_block(group, &data, deadline()).await {
            Err(error) if error.code == "AccessDeniedException" && is_overdue => {
                tracing::warn!(group = group.name, "subscription filters lack the KMS key, skipping events");
                continue;
            }
            result => result?,
        };
        let batch = streams.entry(block.stream).or_default();
        batch.trace_header = trace_header_of(&data).or(batch.trace_header.take());
        for (index, (timestamp, message)) in (0..).zip(events) {
            bytes += message.len() + EVENT_BYTES;
            let position = Position { timestamp, arrival: block.arrival, index };
            batch.events.push(Event { position, ingested_ms: block.ingested_ms, stream: stream.clone(), message });
        }
    }
    let batches = streams.into_values().filter(|batch| !batch.events.is_empty()).map(Arc::new);
    Ok((batches.collect(), blocks.next().map(|block| block.arrival)))
}

/// Forwards one batch. Returns whether it was full.
async fn advance(ctx: &Context, group: &LogGroup) -> Result<bool, TaskError> {
    let view = ctx.view(group.id, deadline()).await?;
    let Some(pending) = view.record.as_ref().and_then(|state| state.unforwarded.clone()) else { return Ok(false) };
    let mut until = pending.end;
    if let Some(entry) = ctx.meta.get(&group.key(SUBSCRIPTIONS), deadline()).await? {
        let filters: Subscriptions = from_stored(&entry.value).map_err(TaskError::other)?;
        until = until.min(pending.start + BATCH_BLOCKS);
        let blocks = view.blocks(pending.start, until).map_err(TaskError::other)?;
        let (batches, first_left) = read(ctx, group, &view, blocks).await?;
        until = first_left.unwrap_or(until);
        for (name, filter) in &filters {
            let pattern = parse_pattern(&group.scope, &filter.pattern).await?;
            let forwarder = Forwarder { ctx, group, name, filter, pattern };
            for batch in &batches {
                forwarder.forward(batch).await?;
            }
        }
    }
    ctx.change(group.reference(), Action::Forwarded { until }, deadline()).await?;
    Ok(until < pending.end)
}

pub struct ForwardEvents(pub Arc<Context>);

impl Task for ForwardEvents {
    const NAME: &'static str = "logs.forward_events";
    const INTERVAL: Duration = Duration::from_secs(1);
    const RECORDS: &'static [&'static [u8]] = &[super::GROUPS.as_bytes()];
    type State = HashMap<AccountId, Slots<ACCOUNT_CONCURRENCY_MAX>>;

    async fn run_once(&self, pass: &Pass, slots: &mut Self::State) -> Result<(), TaskError> {
        slots.retain(|_, slots| Arc::strong_count(&slots.0) > 1);
        for stored in groups_where(&self.0, pass, |state| state.unforwarded.is_some()) {
            let ctx = self.0.clone();
            let group = stored.record.clone();
            let leadership = pass.leadership().clone();
            let slots = slots.entry(group.scope.account.clone()).or_default().0.clone();
            pass.spawn_worker("task.forward_events", stored.id(), async move {
                loop {
                    let _slot = slots.acquire().await.map_err(TaskError::other)?;
                    if !advance(&ctx, &group).await? || !leadership.is_leader() {
                        return Ok(());
                    }
                }
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_functions_own_streams_are_recognized() {
        let arn = "arn:aws:lambda:us-east-1:111122223333:function:ship:live";
        let streams = ["2026/01/02/ship[3]0a", "2026/01/02/shipper[3]0a", "2026/01/02/[$LATEST]0a", "ship"];
        assert_eq!(streams.map(|stream| is_output_of(arn, stream)), [true, false, false, false]);
    }

    #[test]
    fn events_that_exceed_a_call_are_split() {
        let noise = || Value::from(Blob::text(&Vec::from_iter((0..300_000).map(|_| rand::random::<u8>()))));
        let payloads = encode(&json!({}), &[noise(), noise(), noise()]).unwrap();
        assert!(payloads.len() > 1 && payloads.iter().all(|payload| payload.json.len() <= PAYLOAD_BYTES_MAX));
        assert_eq!(payloads.iter().map(|payload| payload.events).sum::<usize>(), 3);
    }
}
