//! Writes the access logs that this node has buffered to their target buckets.

use breakwater_aws::AwsError;
use breakwater_resources::queues::is_transient;
use breakwater_resources::{Drops, Pass, Task, TaskError};
use breakwater_s3::Context;
use breakwater_s3::logging::{Batch, BatchKey, LogTarget};
use bytes::Bytes;
use futures::StreamExt;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The delay between a bucket's log objects doubles up to the maximum, so that steady traffic creates few objects.
const DELAY_MIN: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(60);
const CONCURRENCY_MAX: usize = 8;

#[derive(Clone)]
pub struct DeliverAccessLogs {
    ctx: Arc<Context>,
    drops: Arc<Drops>,
    /// It is held while batches are out of the buffer, so that a flush waits for them too.
    delivering: Arc<Mutex<()>>,
}

pub struct LastDelivery {
    at: Instant,
    delay: Duration,
}

impl Task for DeliverAccessLogs {
    const NAME: &'static str = "s3.access_logs";
    const INTERVAL: Duration = Duration::from_secs(2);
    const LEADER_ONLY: bool = false;
    type State = BTreeMap<BatchKey, LastDelivery>;

    async fn run_once(&self, _pass: &Pass, deliveries: &mut Self::State) -> Result<(), TaskError> {
        deliveries.retain(|_, last| last.at.elapsed() < 2 * DELAY_MAX);
        let _delivering = self.delivering.lock().await;
        let due =
            self.ctx.access_logs.take(|key| deliveries.get(key).is_none_or(|last| last.at.elapsed() >= last.delay));
        let mut work = Vec::new();
        for (key, batch) in due {
            let delay = deliveries.get(&key).map_or(DELAY_MIN, |last| (last.delay * 2).min(DELAY_MAX));
            deliveries.insert(key.clone(), LastDelivery { at: Instant::now(), delay });
            work.push(self.deliver(key, batch));
        }
        futures::stream::iter(work).buffer_unordered(CONCURRENCY_MAX).collect::<()>().await;
        Ok(())
    }
}

impl DeliverAccessLogs {
    pub fn new(ctx: Arc<Context>, drops: Arc<Drops>) -> DeliverAccessLogs {
        DeliverAccessLogs { ctx, drops, delivering: Arc::default() }
    }

    /// Delivers all batches, whether they are due or not, and retries those that fail once.
    pub async fn flush(self) {
        let _delivering = self.delivering.lock().await;
        for _ in 0..2 {
            let mut work = Vec::new();
            for (key, batch) in self.ctx.access_logs.take(|_| true) {
                work.push(self.deliver(key, batch));
            }
            futures::stream::iter(work).buffer_unordered(CONCURRENCY_MAX).collect::<()>().await;
        }
    }

    async fn deliver(&self, key: BatchKey, Batch { lines, dropped_lines }: Batch) {
        let bucket = &*key.bucket;
        if dropped_lines > 0 {
            self.drops.record(&key.account, "s3", bucket, dropped_lines as usize, &"the buffer of access logs is full");
        }
        if lines.is_empty() {
            return;
        }
        match self.write(&key, &lines).await {
            Ok(()) => {}
            Err(error) if is_transient(&error) => {
                tracing::warn!(bucket, %error, "failed to deliver access log, will retry");
                self.ctx.access_logs.add(key, &lines);
            }
            Err(error) => self.drops.record(&key.account, "s3", bucket, lines.lines().count(), &error),
        }
    }

    async fn write(&self, key: &BatchKey, lines: &str) -> Result<(), AwsError> {
        let target: LogTarget = serde_json::from_str(&key.setting).map_err(AwsError::internal)?;
        self.ctx.put_access_log(key, &target, Bytes::copy_from_slice(lines.as_bytes())).await
    }
}
