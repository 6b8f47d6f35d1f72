//! Deletes commands after 30 days. It reads only those that have expired, and one key of each account.

use super::records::{self, COMMANDS, Command, INVOCATIONS, OUTPUTS};
use super::store;
use crate::prelude::*;
use breakwater_meta::{Op, RangeRequest, prefix_end};
use breakwater_resources::{Pass, Task, TaskError};
use std::time::Duration;

const RETENTION_MS: i64 = 30 * 86_400_000;
const PAGE_SIZE: usize = 100;

pub struct ExpireCommands(pub Arc<Context>);

impl ExpireCommands {
    /// `prefix` is that of an account's commands.
    async fn expire(&self, pass: &Pass, prefix: &[u8]) -> Result<(), TaskError> {
        let ctx = &*self.0;
        let newest_expired = records::command_id(ctx.clock.unix_ms() - RETENTION_MS, [0; 16]);
        let start = [prefix, newest_expired.as_bytes()].concat();
        let mut range = RangeRequest { start, end: prefix_end(prefix), limit: PAGE_SIZE };
        loop {
            let page = ctx.meta.range(range.clone(), store::deadline()).await?;
            let mut ops = Vec::new();
            let commands = page.entries.iter().filter_map(|entry| pass.decode::<Command>(entry));
            for stored in commands.filter(|stored| stored.record.final_tally.is_some()) {
                ops.push(stored.delete());
                for kind in [INVOCATIONS, OUTPUTS] {
                    let start = records::key(kind, &stored.record.account, &stored.record.id);
                    ops.push(Op::DeleteRange { end: prefix_end(&start), start });
                }
            }
            if !ops.is_empty() {
                store::write(ctx, Vec::new(), ops).await?;
            }
            let Some(last) = page.entries.last().filter(|_| page.more) else { return Ok(()) };
            range.start = [&last.key[..], &[0]].concat();
        }
    }
}

impl Task for ExpireCommands {
    const NAME: &'static str = "ssm.expire_commands";
    const INTERVAL: Duration = Duration::from_secs(3_600);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let mut range = RangeRequest::prefix(COMMANDS.as_bytes(), 1);
        while let Some(first) = self.0.meta.range(range.clone(), store::deadline()).await?.entries.pop() {
            let prefix = &first.key[..=first.key.iter().rposition(|byte| *byte == b'/').unwrap_or_default()];
            self.expire(pass, prefix).await?;
            range.start = prefix_end(prefix);
        }
        Ok(())
    }
}
