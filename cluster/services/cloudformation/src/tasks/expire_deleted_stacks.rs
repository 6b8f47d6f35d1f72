//! Removes deleted stacks and their events after the retention period.

use crate::context::{Context, STORE_TIMEOUT};
use crate::record::{DELETED, Stack, events_prefix};
use breakwater_meta::{Op, Txn, prefix_end};
use breakwater_resources::{Pass, Task, TaskError};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const RETENTION_MS: i64 = 90 * 86_400_000;

pub struct ExpireDeletedStacks(pub Arc<Context>);

impl Task for ExpireDeletedStacks {
    const NAME: &'static str = "cloudformation.expire_deleted_stacks";
    const INTERVAL: Duration = Duration::from_secs(3_600);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let oldest_unix_ms = self.0.clock.unix_ms() - RETENTION_MS;
        let mut stacks = pass.scan::<Stack>(DELETED);
        while let Some((scope, stack)) = stacks.next().await? {
            if stack.record.deleted_unix_ms < oldest_unix_ms {
                let events = events_prefix(&scope, &stack.record.id);
                let success = vec![stack.delete(), Op::DeleteRange { end: prefix_end(&events), start: events }];
                self.0.meta.txn(Txn { success, ..Txn::default() }, Instant::now() + STORE_TIMEOUT).await?;
            }
        }
        Ok(())
    }
}
