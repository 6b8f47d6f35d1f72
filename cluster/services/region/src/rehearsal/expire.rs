//! Bounds the number of stored delays. Each resource has one for each behaviour, which outlasts the resource.

use breakwater_meta::Op;
use breakwater_rehearsal::DelayLog;
use breakwater_rehearsal::delays::PREFIX;
use breakwater_resources::{Pass, Task, TaskError};
use std::sync::Arc;
use std::time::Duration;

const DELAYS_MAX: usize = 10_000;
const BATCH_SIZE: usize = 100;

pub struct ExpireDelays(pub Arc<DelayLog>);

impl Task for ExpireDelays {
    const NAME: &'static str = "rehearsal.expire_delays";
    const INTERVAL: Duration = Duration::from_secs(60);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let mut entries = self.0.mirror.scan_prefix(PREFIX.as_bytes());
        entries.sort_by_key(|entry| entry.mod_revision);
        entries.truncate(entries.len().saturating_sub(DELAYS_MAX));
        for oldest in entries.chunks(BATCH_SIZE) {
            pass.write(Vec::new(), oldest.iter().map(|entry| Op::Delete { key: entry.key.to_vec() }).collect()).await?;
        }
        Ok(())
    }
}
