//! Works off the backlog of replication. Each source bucket has a worker of its own.

use super::next_page;
use breakwater_aws::AwsError;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Entry, RangeRequest, prefix_end};
use breakwater_resources::{Leadership, Pass, Task, TaskError, Versioned};
use breakwater_s3::Context;
use breakwater_s3::notifications::EventType;
use breakwater_s3::record::{Bucket, Object, ReplicationStatus, VersionRef};
use breakwater_s3::replication::{BACKLOG, Configuration, Failure, Replicator};
use breakwater_types::rfc3339_ms;
use futures::StreamExt;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

const PAGE_MAX: usize = 100;
/// How many versions are copied at a time, of one bucket and of all. Copies share their buffers with clients' uploads.
const BUCKET_CONCURRENCY_MAX: usize = 4;
const CONCURRENCY_MAX: usize = 8;
const RETRY_DELAY: Duration = Duration::from_secs(2);

pub struct ReplicateObjects {
    ctx: Arc<Context>,
    copies: Arc<Semaphore>,
}

impl ReplicateObjects {
    pub fn new(ctx: Arc<Context>) -> ReplicateObjects {
        ReplicateObjects { ctx, copies: Arc::new(Semaphore::new(CONCURRENCY_MAX)) }
    }
}

impl Task for ReplicateObjects {
    const NAME: &'static str = "s3.replication";
    const INTERVAL: Duration = Duration::from_secs(2);
    const RECORDS: &'static [&'static [u8]] = &[BACKLOG.as_bytes()];
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let mut range = RangeRequest::prefix(BACKLOG.as_bytes(), 1);
        while let Some(first) = next_page(&self.ctx.meta, &mut range).await?.and_then(|mut entries| entries.pop()) {
            let end = first.key.iter().rposition(|byte| *byte == b'/').unwrap_or_default();
            let prefix = first.key[..=end].to_vec();
            range.start = prefix_end(&prefix);
            let worker =
                Worker { ctx: self.ctx.clone(), copies: self.copies.clone(), leadership: pass.leadership().clone() };
            pass.spawn_worker("task.object_replication", (&prefix, first.mod_revision), worker.run(prefix.clone()));
        }
        Ok(())
    }
}

struct Worker {
    ctx: Arc<Context>,
    copies: Arc<Semaphore>,
    leadership: Leadership,
}

/// A destination that has refused a version.
struct Refusal {
    /// The details of the event, if the rule has metrics enabled.
    event: Option<Value>,
}

impl Worker {
    /// Tries each entry once, so that one that fails doesn't hold up the others.
    async fn run(self, prefix: Vec<u8>) -> Result<(), TaskError> {
        let mut range = RangeRequest::prefix(&prefix, PAGE_MAX);
        let mut first_error = None;
        while self.leadership.is_leader()
            && let Some(entries) = next_page(&self.ctx.meta, &mut range).await?
        {
            let mut work: Vec<BoxFuture<'_, Result<(), TaskError>>> = Vec::new();
            for entry in entries {
                work.push(Box::pin(self.process(entry)));
            }
            let results: Vec<_> = futures::stream::iter(work).buffer_unordered(BUCKET_CONCURRENCY_MAX).collect().await;
            first_error = first_error.or(results.into_iter().find_map(Result::err));
        }
        let Some(error) = first_error else { return Ok(()) };
        tokio::time::sleep(RETRY_DELAY).await;
        Err(error)
    }

    async fn process(&self, entry: Entry) -> Result<(), TaskError> {
        let _permit = self.copies.acquire().await.map_err(TaskError::other)?;
        let record: VersionRef = from_stored(&entry.value).map_err(TaskError::other)?;
        let entry = Versioned { key: entry.key.to_vec(), revision: entry.mod_revision, record };
        let (ctx, version) = (&self.ctx, &entry.record);
        let mut refusals = Vec::new();
        if let Some((bucket, found)) = ctx.find_referenced(&ctx.internal_call(&version.account), version).await? {
            refusals = self.replicate(&bucket, &version.key, &found.record).await?;
        }
        // A change of the version rewrites its entry, which then remains for the next worker.
        let call = ctx.internal_call(&version.account);
        let mut compares = vec![entry.unchanged()];
        let mut ops = vec![entry.delete()];
        if let Some((bucket, mut found)) = ctx.find_referenced(&call, version).await? {
            if found.record.replication == Some(ReplicationStatus::Pending) {
                let status = if refusals.is_empty() { ReplicationStatus::Completed } else { ReplicationStatus::Failed };
                found.record.replication = Some(status);
                compares.push(found.unchanged());
                ops.push(found.put()?);
            }
            for details in refusals.iter().filter_map(|refusal| refusal.event.as_ref()) {
                let event = (EventType::ReplicationFailed, Some(details));
                ops.extend(ctx.notifier.notify_with(&call, &bucket, (&version.key, &found.record), event)?);
            }
        }
        ctx.write(&call, compares, ops).await?;
        Ok(())
    }

    /// Replicates a version to each of its destinations.
    async fn replicate(&self, bucket: &Bucket, key: &str, object: &Object) -> Result<Vec<Refusal>, AwsError> {
        let configuration = Configuration::of(bucket)?;
        let rules = configuration.as_ref().map(|configuration| configuration.matching(key, object)).unwrap_or_default();
        let Some(configuration) = configuration.as_ref().filter(|_| !rules.is_empty()) else {
            // The rule was removed while the version was waiting.
            return Ok(vec![Refusal { event: None }]);
        };
        let mut refusals = Vec::new();
        for rule in rules {
            let result = match Replicator::new(&self.ctx, &configuration.role, bucket, (key, object)).await {
                Ok(replicator) => replicator.replicate(&rule.destination).await,
                Err(failure) => Err(failure),
            };
            let reason = match result {
                Ok(()) => continue,
                Err(Failure::Transient(error)) => return Err(error),
                Err(Failure::Permanent(reason)) => reason,
            };
            let destination = rule.destination.bucket_name();
            tracing::info!(
                bucket = bucket.name,
                destination,
                reason,
                "failed to replicate object, marking it as failed"
            );
            let details = json!({"replicationEventData": {
                "replicationRuleId": rule.id,
                "destinationBucket": format!("arn:aws:s3:::{destination}"),
                "s3Operation": if object.is_marker { "OBJECT_DELETE" } else { "OBJECT_PUT" },
                "requestTime": rfc3339_ms(object.written_unix_ms),
                "failureReason": reason,
            }});
            refusals.push(Refusal { event: rule.destination.has_metrics().then_some(details) });
        }
        Ok(refusals)
    }
}
