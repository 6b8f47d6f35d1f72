//! Expires the executions of windows and associations. A queue in the order of expiry names their keys, so a pass reads
//! only what is due.

use super::{deadline, delete_prefix, write};
use crate::prelude::*;
use breakwater_meta::{Op, RangeRequest};
use breakwater_resources::{Pass, Task, TaskError};
use std::time::Duration;

const QUEUE: &str = "ssm/execution-expiry/";
const RETENTION_S: i64 = 30 * 86_400;
const PAGE_SIZE: usize = 100;

/// The prefixes of one execution's keys.
#[derive(Serialize, Deserialize)]
struct Expiry {
    prefixes: Vec<Vec<u8>>,
}

/// Returns the write that has the keys under some prefixes deleted in 30 days.
pub fn expire_later(ctx: &Context, scope: &Scope, id: &str, prefixes: Vec<Vec<u8>>) -> Result<Op, AwsError> {
    let key = format!("{QUEUE}{:011}/{}/{id}", ctx.clock.unix_s() + RETENTION_S, scope.account);
    put(key.into_bytes(), &Expiry { prefixes })
}

/// Returns a name that sorts later times first.
pub fn newest_first(unix_ms: i64, id: &str) -> String {
    format!("{:019}-{id}", i64::MAX - unix_ms.max(0))
}

pub struct ExpireExecutions(pub Arc<Context>);

impl Task for ExpireExecutions {
    const NAME: &'static str = "ssm.expire_scheduled_executions";
    const INTERVAL: Duration = Duration::from_secs(3_600);
    type State = ();

    async fn run_once(&self, pass: &Pass, _state: &mut ()) -> Result<(), TaskError> {
        let ctx = &self.0;
        let end = format!("{QUEUE}{:011}", ctx.clock.unix_s()).into_bytes();
        let page = ctx.meta.range(RangeRequest { start: QUEUE.into(), end, limit: PAGE_SIZE }, deadline()).await?;
        let mut ops = Vec::new();
        for expiry in page.entries.iter().filter_map(|entry| pass.decode::<Expiry>(entry)) {
            ops.push(expiry.delete());
            ops.extend(expiry.record.prefixes.into_iter().map(delete_prefix));
        }
        if !ops.is_empty() && write(ctx, vec![], ops).await? && page.more {
            pass.run_again_in(Duration::ZERO);
        }
        Ok(())
    }
}
