//! Delivers a snapshot at the frequency of each channel, while the account's recorder is running.

use crate::delivery;
use crate::prelude::*;
use crate::record::{CHANNEL_KEY, Channel, Recorder};
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::Scope;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The number of accounts whose snapshots are delivered at once.
const CONCURRENCY_MAX: usize = 4;

pub struct DeliverSnapshots {
    ctx: Arc<Context>,
    permits: Arc<Semaphore>,
}

impl DeliverSnapshots {
    pub fn new(ctx: Arc<Context>) -> DeliverSnapshots {
        DeliverSnapshots { ctx, permits: Arc::new(Semaphore::new(CONCURRENCY_MAX)) }
    }
}

impl Task for DeliverSnapshots {
    const NAME: &'static str = "config.deliver_snapshots";
    const INTERVAL: Duration = Duration::from_secs(30);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let mut channels = pass.scan::<Channel>(CHANNEL_KEY);
        while let Some((scope, channel)) = channels.next().await? {
            let definition: Value = serde_json::from_str(&channel.record.definition).unwrap_or_default();
            let is_due = |last: i64| self.ctx.clock.unix_ms() >= last + delivery::interval_ms(&definition);
            if channel.record.delivered_unix_ms.is_none_or(is_due) {
                let (ctx, permits, (key, revision)) = (self.ctx.clone(), self.permits.clone(), channel.id());
                pass.spawn_worker("task.delivery", (key, revision), async move {
                    // The semaphore is never closed.
                    let _permit = permits.acquire().await;
                    deliver(&ctx, &scope, revision).await
                });
            }
        }
        Ok(())
    }
}

/// `revision` is that of the channel when its snapshot was found to be due.
async fn deliver(ctx: &Context, scope: &Scope, revision: u64) -> Result<(), TaskError> {
    let channel = ctx.read::<Channel>(Keys(scope).channel()).await?.filter(|channel| channel.revision == revision);
    let recorder = ctx.read::<Recorder>(Keys(scope).recorder()).await?.filter(|recorder| recorder.record.is_recording);
    let (Some(mut channel), Some(recorder)) = (channel, recorder) else { return Ok(()) };
    if channel.record.delivered_unix_ms.is_some() {
        return delivery::deliver(ctx, scope, &recorder.record, &delivery::new_id()).await;
    }
    // The first snapshot is due one interval from now.
    channel.record.delivered_unix_ms = Some(ctx.clock.unix_ms());
    Ok(ctx.write(vec![channel.unchanged()], vec![channel.put()?]).await?)
}
