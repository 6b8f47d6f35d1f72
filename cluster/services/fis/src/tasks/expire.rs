//! Deletes experiments that ended long ago. Their receipts stay until then, because a former leader may still repeat a call.

use crate::experiment::Experiment;
use crate::prelude::*;
use crate::store;
use breakwater_resources::{Pass, Task, TaskError};
use std::time::Duration;

const RETENTION_MS: i64 = 120 * 86_400_000;

pub struct ExpireExperiments(pub Arc<Context>);

impl Task for ExpireExperiments {
    const NAME: &'static str = "fis.expire_experiments";
    const INTERVAL: Duration = Duration::from_secs(3_600);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let mut experiments = pass.scan::<Experiment>("fis/experiment/");
        while let Some((scope, stored)) = experiments.next().await? {
            let Experiment { id, progress, .. } = &stored.record;
            if progress.state.has_ended() && progress.changed_unix_ms + RETENTION_MS < self.0.now_ms() {
                let ops = vec![stored.delete(), store::delete_prefix(store::receipts(&scope, id))];
                pass.process("task.experiment", stored.id(), pass.write_if_unchanged(&stored, ops)).await;
            }
        }
        Ok(())
    }
}
