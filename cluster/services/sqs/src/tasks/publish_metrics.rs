//! Measures the length of each queue for CloudWatch.

use crate::context::Context;
use crate::record::{QUEUES, Queue};
use breakwater_metrics::Unit;
use breakwater_resources::{Pass, Task, TaskError, Versioned};
use std::sync::Arc;
use std::time::Duration;

pub struct PublishMetrics(pub Arc<Context>);

impl Task for PublishMetrics {
    const NAME: &'static str = "sqs.publish_metrics";
    /// Alarms expect one value in each minute, so passes are more frequent than that.
    const INTERVAL: Duration = Duration::from_secs(5);
    const RECORDS: &'static [&'static [u8]] = &[QUEUES.as_bytes()];
    /// The last minute that has values.
    type State = i64;

    async fn run_once(&self, pass: &Pass, last_minute: &mut i64) -> Result<(), TaskError> {
        let ctx = &self.0;
        let now_ms = ctx.clock.unix_ms();
        if std::mem::replace(last_minute, now_ms / 60_000) == now_ms / 60_000 {
            return Ok(());
        }
        for Versioned { record: queue, .. } in pass.decode_all::<Queue>(&ctx.mirror.scan_prefix(QUEUES.as_bytes())) {
            let counts = ctx.machine().counts(queue.id, now_ms);
            let age_s = counts.oldest_sent_ms.map_or(0, |sent_ms| (now_ms - sent_ms).max(0) / 1_000);
            for (name, unit, value) in [
                ("ApproximateNumberOfMessagesVisible", Unit::COUNT, counts.visible),
                ("ApproximateNumberOfMessagesNotVisible", Unit::COUNT, counts.in_flight),
                ("ApproximateNumberOfMessagesDelayed", Unit::COUNT, counts.delayed),
                ("ApproximateAgeOfOldestMessage", Unit::SECONDS, age_s.unsigned_abs()),
            ] {
                ctx.measure(&queue, name, unit, value as usize);
            }
        }
        Ok(())
    }
}
