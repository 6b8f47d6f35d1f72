//! Deletes the history of alarms after its retention.

use crate::alarms::history::{Item, RETENTION_MS};
use crate::alarms::record::HISTORY;
use crate::prelude::*;
use breakwater_meta::{Op, RangeRequest, Txn};
use breakwater_resources::{Pass, Task, TaskError};
use std::time::Duration;
use tokio::time::Instant;

const BATCH_MAX: usize = 500;
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

pub struct ExpireHistory(pub Arc<Context>);

impl Task for ExpireHistory {
    const NAME: &'static str = "cloudwatch.expire_history";
    const INTERVAL: Duration = Duration::from_secs(600);
    type State = ();

    async fn run_once(&self, pass: &Pass, _state: &mut ()) -> Result<(), TaskError> {
        let (meta, oldest) = (&self.0.meta, self.0.clock.unix_ms() - RETENTION_MS);
        let mut range = RangeRequest::prefix(HISTORY, BATCH_MAX);
        loop {
            let batch = meta.range(range.clone(), Instant::now() + STORE_TIMEOUT).await?;
            let items = batch.entries.iter().filter_map(|entry| pass.decode::<Item>(entry));
            let success: Vec<Op> =
                items.filter(|item| item.record.unix_ms < oldest).map(|item| item.delete()).collect();
            if !success.is_empty() {
                meta.txn(Txn { success, ..Txn::default() }, Instant::now() + STORE_TIMEOUT).await?;
            }
            let Some(last) = batch.entries.last().filter(|_| batch.more) else { return Ok(()) };
            range.start = [&last.key[..], &[0]].concat();
        }
    }
}
