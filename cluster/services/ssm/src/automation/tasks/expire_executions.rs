//! Deletes executions 30 days after their end, with their steps, receipts and client tokens.

use crate::automation::record::{EXPIRY_PREFIX, Expiry, Keys, deadline, expiry_prefix};
use crate::context::Context;
use breakwater_meta::{Op, RangeRequest, prefix_end};
use breakwater_resources::{Pass, Task, TaskError};
use std::sync::Arc;
use std::time::Duration;

const RETENTION_MS: i64 = 30 * 86_400_000;
const BATCH: usize = 200;

pub struct ExpireExecutions(pub Arc<Context>);

impl Task for ExpireExecutions {
    const NAME: &'static str = "ssm.expire_executions";
    const INTERVAL: Duration = Duration::from_secs(600);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let ctx = &self.0;
        let end = expiry_prefix((ctx.clock.unix_ms() - RETENTION_MS).max(0)).into_bytes();
        let mut range = RangeRequest { start: EXPIRY_PREFIX.into(), end, limit: BATCH };
        loop {
            let page = ctx.meta.range(range.clone(), deadline()).await?;
            for expiry in page.entries.iter().filter_map(|entry| pass.decode::<Expiry>(entry)) {
                let delete = async {
                    let keys = Keys::new(&ctx.scope(&expiry.record.account), &expiry.record.id);
                    let data = Op::DeleteRange { start: keys.data(""), end: prefix_end(&keys.data("")) };
                    let mut ops = vec![expiry.delete(), Op::Delete { key: keys.execution() }, data];
                    let token = ctx.meta.get(&keys.token(), deadline()).await?;
                    ops.extend(token.map(|entry| Op::Delete { key: entry.value.to_vec() }));
                    pass.write_if_unchanged(&expiry, ops).await
                };
                pass.process("task.automation", expiry.id(), delete).await;
            }
            let Some(last) = page.entries.last().filter(|_| page.more) else { return Ok(()) };
            range.start = [&last.key[..], &[0]].concat();
        }
    }
}
