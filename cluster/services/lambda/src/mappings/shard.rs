//! Reads one shard of a stream.
//!
//! The reader writes a lease into the shard's checkpoint before each call. So a former leader can start no call once its
//! successor has written, and the successor waits for a call that may still be running.

use super::batch::{self, Item};
use super::lanes::{self, Batch, Change, Lane};
use super::poller::Poller;
use super::record::{SHARDS, StreamSettings};
use super::stream::{iterator, load_checkpoint, save_checkpoint};
use crate::asynchronous::destinations::{Report, ReportKind};
use crate::asynchronous::response_context;
use crate::functions::TIMEOUT_S_MAX;
use crate::invoke::Resolved;
use crate::record::new_uuid;
use breakwater_aws::AwsError;
use breakwater_lambda_contract::START_TIMEOUT;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_metrics::Unit;
use breakwater_resources::internal_queues::{BATCH_BYTES_MAX, Checkpoint};
use breakwater_types::{rfc3339, rfc3339_ms};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const PAGE_SIZE_MAX: usize = 1_000;
/// It doubles with each failure of a batch.
const RETRY_DELAY: Duration = Duration::from_millis(100);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);
/// For a call's way to its host.
const LEASE_MARGIN_MS: i64 = 2_000;
/// Escapes can double the records in a report, which must fit into an internal queue.
const REPORT_RECORD_BYTES_MAX: usize = BATCH_BYTES_MAX / 10 * 4;

/// A host ends a call within this time, even if its caller is gone.
pub fn lease_ms(timeout_s: u32) -> i64 {
    i64::from(timeout_s) * 1_000 + START_TIMEOUT.as_millis() as i64 + LEASE_MARGIN_MS
}

/// Divides records among as many reports as they need.
fn report_parts<T>(items: &[Item<T>]) -> Vec<&[Item<T>]> {
    if items.len() < 2 || items.iter().map(|item| item.json.len()).sum::<usize>() <= REPORT_RECORD_BYTES_MAX {
        return vec![items];
    }
    let (first, second) = items.split_at(items.len() / 2);
    [report_parts(first), report_parts(second)].concat()
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub enum Position {
    /// The mapping's starting position.
    #[default]
    Start,
    At(String),
    After(String),
    End,
}

/// The value of a shard's checkpoint.
#[derive(Default, Serialize, Deserialize)]
pub struct Progress {
    pub position: Position,
    leased_until_unix_ms: i64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    records: Vec<Value>,
    next_shard_iterator: Option<String>,
}

struct Reader<'r> {
    poller: &'r Poller<'r>,
    settings: &'r StreamSettings,
    shard: &'r str,
    checkpoint: Checkpoint,
    /// How far the shard has been read, which is ahead of the checkpoint while batches are pending.
    position: Position,
    iterator: Option<String>,
    /// Older records precede the starting position.
    skips_before_unix_s: i64,
}

/// Returns the shard's id when it has ended or the poller has stopped. After an error it continues from the checkpoint.
pub async fn read(poller: &Poller<'_>, settings: &StreamSettings, shard: String) -> String {
    while !poller.is_stopping() {
        let run = async { Reader::open(poller, settings, &shard).await?.run().await };
        let Err(error) = Box::pin(run).await else { break };
        poller.back_off(&error).await;
        // The next listing shows whether the shard has expired.
        if error.code == "ResourceNotFoundException" {
            break;
        }
    }
    shard
}

impl<'r> Reader<'r> {
    async fn open(
        poller: &'r Poller<'r>,
        settings: &'r StreamSettings,
        shard: &'r str,
    ) -> Result<Reader<'r>, AwsError> {
        let checkpoint = load_checkpoint(poller, format!("{SHARDS}{}/{shard}", poller.mapping.id)).await?;
        let Progress { position, leased_until_unix_ms } = match checkpoint.version {
            0 => Progress::default(),
            _ => from_stored(&checkpoint.value).map_err(AwsError::internal)?,
        };
        let leased_ms = (leased_until_unix_ms - poller.ctx.clock.unix_ms()).clamp(0, lease_ms(TIMEOUT_S_MAX));
        poller.pause(Duration::from_millis(leased_ms.unsigned_abs())).await;
        let (position, iterator) = match (position, settings.latest.as_ref().and_then(|latest| latest.get(shard))) {
            (Position::Start, Some(None)) => (Position::End, None),
            (Position::Start, Some(end)) => (Position::Start, end.clone()),
            (position, _) => (position, None),
        };
        Ok(Reader { poller, settings, shard, checkpoint, position, iterator, skips_before_unix_s: 0 })
    }

    async fn run(mut self) -> Result<(), AwsError> {
        let poller = self.poller;
        while let Some(items) = poller.unless_stopped(self.gather()).await {
            let mut lanes = lanes::divide(items?, self.settings.parallelization, poller.mapping.batch_size);
            while let Some(first) = lanes::first_pending(&lanes) {
                if poller.is_stopping() {
                    return Ok(());
                }
                self.run_round(&mut lanes, first).await?;
            }
            self.save(self.position.clone(), 0).await?;
            if self.position == Position::End {
                break;
            }
        }
        Ok(())
    }

    async fn save(&mut self, position: Position, leased_until_unix_ms: i64) -> Result<(), AwsError> {
        let value = to_stored(&Progress { position, leased_until_unix_ms }).map_err(AwsError::internal)?;
        save_checkpoint(self.poller, &mut self.checkpoint, value).await
    }

    /// Reads until the batches are full, their window has ended or the shard has. The filter may leave no record.
    async fn gather(&mut self) -> Result<Vec<Item<Change>>, AwsError> {
        let mapping = self.poller.mapping;
        let size_max = mapping.batch_size * self.settings.parallelization;
        let mut items = Vec::new();
        let mut window_end = None;
        while self.position != Position::End && !batch::is_full(&items, size_max) {
            let page = self.next_page(PAGE_SIZE_MAX.min(size_max - items.len())).await?;
            let is_idle = page.records.is_empty();
            for record in page.records {
                if self.position == Position::Start && time_of(&record) < self.skips_before_unix_s {
                    continue;
                }
                self.position = Position::After(sequence_of(&record)?);
                items.extend(self.accept(record).await?);
                window_end.get_or_insert_with(|| Instant::now() + mapping.window());
            }
            self.iterator = page.next_shard_iterator;
            if self.iterator.is_none() {
                self.position = Position::End;
            } else if window_end.is_some_and(|end| end <= Instant::now()) {
                break;
            } else if is_idle {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(items)
    }

    async fn next_page(&mut self, limit: usize) -> Result<Page, AwsError> {
        let iterator = match self.iterator.take() {
            Some(iterator) => iterator,
            None => self.seek().await?,
        };
        let request = json!({"ShardIterator": iterator, "Limit": limit});
        match self.poller.role().await?.call("dynamodb", "GetRecords", request).await {
            Err(error) if matches!(&*error.code, "ExpiredIteratorException" | "TrimmedDataAccessException") => {
                Ok(Page { records: Vec::new(), next_shard_iterator: Some(self.seek().await?) })
            }
            page => page,
        }
    }

    /// Returns an iterator at the reader's position, or at the oldest record if that position has expired.
    async fn seek(&mut self) -> Result<String, AwsError> {
        let mapping = self.poller.mapping;
        let role = self.poller.role().await?;
        let (kind, sequence) = match &self.position {
            Position::At(sequence) => ("AT_SEQUENCE_NUMBER", Some(sequence.as_str())),
            Position::After(sequence) => ("AFTER_SEQUENCE_NUMBER", Some(sequence.as_str())),
            Position::Start | Position::End => ("TRIM_HORIZON", None),
        };
        if sequence.is_none() && self.settings.latest.as_ref().is_some_and(|latest| latest.contains_key(self.shard)) {
            // The iterator for LATEST has expired, so the records' times decide. A second allows for the clocks.
            self.skips_before_unix_s = mapping.created_unix_ms / 1_000 - 1;
        }
        match iterator(&role, &mapping.source_arn, self.shard, kind, sequence).await {
            Err(error) if matches!(&*error.code, "TrimmedDataAccessException" | "ValidationException") => {
                iterator(&role, &mapping.source_arn, self.shard, "TRIM_HORIZON", None).await
            }
            result => result,
        }
    }

    /// Gives a record the form of Lambda's events, and applies the filter.
    async fn accept(&self, mut record: Value) -> Result<Option<Item<Change>>, AwsError> {
        record["eventSourceARN"] = self.poller.mapping.source_arn.as_str().into();
        if let Some(identity) = record.get_mut("userIdentity") {
            *identity = json!({"type": identity["Type"], "principalId": identity["PrincipalId"]});
        }
        if !self.poller.accepts(&record).await? {
            return Ok(None);
        }
        let key_hash = xxh3_64(record["dynamodb"]["Keys"].to_string().as_bytes());
        let details = Change { key_hash, unix_s: time_of(&record) };
        Ok(Some(Item { id: sequence_of(&record)?, json: record.to_string(), details }))
    }

    /// Runs the current batch of each lane under one lease. `first` is the lowest of their sequence numbers.
    async fn run_round(&mut self, lanes: &mut [Lane], first: String) -> Result<(), AwsError> {
        let poller = self.poller;
        let target = poller.target().await?;
        self.save(Position::At(first), poller.ctx.clock.unix_ms() + lease_ms(target.version.timeout_s)).await?;
        let results = join_all(lanes.iter_mut().map(|lane| self.run_batch(&target, lane))).await;
        let errors = Vec::from_iter(results.into_iter().filter_map(Result::err));
        if let Some(unknown) = errors.iter().find(|error| error.status == 500) {
            // The handler may still be running, so the lease stays.
            return Err(unknown.clone());
        }
        let Some(pending) = lanes::first_pending(lanes) else { return Ok(()) };
        self.save(Position::At(pending), 0).await?;
        let attempts = lanes.iter().filter_map(|lane| Some(lane.current()?.attempts)).min().unwrap_or(0);
        match errors.first() {
            Some(error) => poller.back_off(error).await,
            None if attempts > 0 => poller.pause(RETRY_DELAY_MAX.min(RETRY_DELAY * (1 << attempts.min(16)))).await,
            None => {}
        }
        Ok(())
    }

    async fn run_batch(&self, target: &Resolved, lane: &mut Lane) -> Result<(), AwsError> {
        let ctx = self.poller.ctx;
        let condition = lane.discard_condition(self.settings, ctx.clock.unix_s());
        let Some(batch) = lane.current() else { return Ok(()) };
        if let Some(condition) = condition {
            let has_payload = self.settings.on_failure.as_ref().is_some_and(|arn| arn.starts_with("arn:aws:s3:"));
            let parts = if has_payload { report_parts(&batch.items) } else { vec![&batch.items[..]] };
            for items in parts {
                self.report(target, batch, items, condition).await?;
            }
            lane.discard_current();
            return Ok(());
        }
        if let Some(last) = batch.items.last() {
            let age = ctx.time_since(last.details.unix_s * 1_000);
            ctx.measure(&target.address, "IteratorAge", Unit::MILLISECONDS, age.as_millis() as f64);
        }
        let (response, failures) = self.poller.invoke(target, &batch.items, None).await?;
        lane.settle(self.settings, &failures, (response.request_id.clone(), response_context(&Ok(response))));
        Ok(())
    }

    /// Queues the record of a discarded batch for the mapping's destination.
    async fn report(
        &self,
        target: &Resolved,
        batch: &Batch,
        items: &[Item<Change>],
        condition: &str,
    ) -> Result<(), AwsError> {
        let Poller { ctx, mapping, .. } = self.poller;
        let (Some(arn), Some(first), Some(last)) = (&self.settings.on_failure, items.first(), items.last()) else {
            self.poller.count("DroppedEventCount", items.len());
            return Ok(());
        };
        let (request_id, response) = batch.last_call.clone().unwrap_or_else(|| (new_uuid(), Value::Null));
        let mut record = json!({
            "version": "1.0",
            "timestamp": rfc3339_ms(ctx.clock.unix_ms()),
            "requestContext": {
                "requestId": request_id,
                "functionArn": mapping.function_arn,
                "condition": condition,
                "approximateInvokeCount": batch.attempts,
            },
            "responseContext": response,
            "DDBStreamBatchInfo": {
                "shardId": self.shard,
                "startSequenceNumber": first.id,
                "endSequenceNumber": last.id,
                "approximateArrivalOfFirstRecord": rfc3339(first.details.unix_s),
                "approximateArrivalOfLastRecord": rfc3339(last.details.unix_s),
                "batchSize": items.len(),
                "streamArn": mapping.source_arn,
            },
        });
        let mut body = record.to_string();
        if arn.starts_with("arn:aws:s3:") {
            record["payload"] = batch::payload(items).into();
            // A report that is too large for the queue would block the shard.
            body = Some(record.to_string()).filter(|full| full.len() < BATCH_BYTES_MAX / 10 * 9).unwrap_or(body);
        }
        let kind = ReportKind::DiscardedBatch { mapping: mapping.id.clone(), shard: self.shard.to_owned() };
        Report::new(target, arn.clone(), kind, body).enqueue(ctx, &mapping.scope.account).await?;
        self.poller.count("OnFailureDestinationDeliveredEventCount", items.len());
        Ok(())
    }
}

fn sequence_of(record: &Value) -> Result<String, AwsError> {
    String::deserialize(&record["dynamodb"]["SequenceNumber"]).map_err(AwsError::internal)
}

fn time_of(record: &Value) -> i64 {
    record["dynamodb"]["ApproximateCreationDateTime"].as_i64().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_outlasts_the_slowest_start_and_call() {
        assert!(lease_ms(3) > 63_000 && lease_ms(900) > 960_000);
    }

    #[test]
    fn a_large_batch_is_reported_in_parts() {
        let items =
            Vec::from_iter((0..6).map(|id| Item { id: format!("{id}"), json: "x".repeat(1 << 20), details: () }));
        assert_eq!(Vec::from_iter(report_parts(&items).iter().map(|part| part.len())), [3, 3]);
        assert_eq!(report_parts(&items[..2]).len(), 1);
    }
}
