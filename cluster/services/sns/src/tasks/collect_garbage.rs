//! Deletes messages that have no deliveries left, and deduplication records that have expired.

use crate::fifo::{DEDUPLICATION_MS, RecentMessage};
use crate::prelude::*;
use crate::record::{DEDUPLICATION, DELIVERIES, MESSAGES, Message};
use breakwater_resources::{Pass, Task, TaskError};
use std::time::Duration;

const MESSAGE_AGE_MS_MIN: i64 = 5_000;
const BATCH_MAX: usize = 1_000;

pub struct CollectGarbage(pub Arc<Context>);

impl Task for CollectGarbage {
    const NAME: &'static str = "sns.collect_garbage";
    const INTERVAL: Duration = Duration::from_secs(5);
    type State = ();

    async fn run_once(&self, pass: &Pass, _state: &mut ()) -> Result<(), TaskError> {
        let (pending, now) = (&self.0.pending, self.0.clock.unix_ms());
        let mut messages = pending.scan_prefix(MESSAGES);
        messages.retain(|entry| {
            let id = entry.key.get(MESSAGES.len()..).unwrap_or_default();
            pending.count_prefix(&[DELIVERIES, id, b"/"].concat()) == 0
        });
        let messages = messages.iter().filter_map(|entry| pass.decode::<Message>(entry));
        let delivered = messages.filter(|message| now - message.record.unix_ms > MESSAGE_AGE_MS_MIN);
        let recent = pass.decode_all::<RecentMessage>(&pending.scan_prefix(DEDUPLICATION));
        let expired = recent.iter().filter(|recent| now - recent.record.unix_ms > DEDUPLICATION_MS);
        let success: Vec<Op> =
            delivered.map(|message| message.delete()).chain(expired.map(Versioned::delete)).take(BATCH_MAX).collect();
        if !success.is_empty() {
            pass.write(vec![], success).await?;
        }
        Ok(())
    }
}
