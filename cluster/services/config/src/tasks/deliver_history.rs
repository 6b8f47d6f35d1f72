//! Delivers each account's configuration history files, at the interval that the control nodes are set to.

use crate::delivery::Destination;
use crate::delivery::history::{self, HistoryStatus};
use crate::prelude::*;
use crate::record::{CHANNEL_KEY, Channel, Recorder};
use crate::writer::Term;
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::Scope;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The number of accounts whose files are written at once.
const CONCURRENCY_MAX: usize = 4;

pub struct DeliverHistory {
    ctx: Arc<Context>,
    permits: Arc<Semaphore>,
}

impl DeliverHistory {
    pub fn new(ctx: Arc<Context>) -> DeliverHistory {
        DeliverHistory { ctx, permits: Arc::new(Semaphore::new(CONCURRENCY_MAX)) }
    }
}

impl Task for DeliverHistory {
    const NAME: &'static str = "config.deliver_history";
    const INTERVAL: Duration = Duration::from_secs(60);
    const FIRST_DELAY: Duration = Duration::from_secs(1);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        pass.run_again_in(self.ctx.history_interval.min(Self::INTERVAL));
        let mut channels = pass.scan::<Channel>(CHANNEL_KEY);
        while let Some((scope, channel)) = channels.next().await? {
            let (ctx, permits, term) = (self.ctx.clone(), self.permits.clone(), Term::current(pass.leadership()));
            let record = channel.record.clone();
            pass.spawn_worker("task.history", channel.id(), async move {
                // The semaphore is never closed.
                let _permit = permits.acquire().await;
                deliver_if_due(&ctx, &scope, &record, &term).await
            });
        }
        Ok(())
    }
}

/// What a recorder has recorded is also delivered after it was stopped.
async fn deliver_if_due(ctx: &Context, scope: &Scope, channel: &Channel, term: &Term) -> Result<(), TaskError> {
    let Some(Versioned { record: recorder, .. }) = ctx.read::<Recorder>(Keys(scope).recorder()).await? else {
        return Ok(());
    };
    let status = ctx.read::<HistoryStatus>(history::status_key(scope)).await?;
    let status = status.map(|status| status.record).unwrap_or_default();
    let last_unix_ms = status.attempted_unix_ms.or(recorder.started_unix_ms);
    if last_unix_ms.is_none_or(|last| ctx.clock.unix_ms() < history::next_unix_ms(ctx, last)) {
        return Ok(());
    }
    history::deliver(&Destination::of(ctx, scope, &recorder.role, channel), status, term).await
}
