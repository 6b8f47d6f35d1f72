//! Runs a worker for each stack that has an operation in progress.

use crate::context::Context;
use crate::execution::Execution;
use crate::record::{PREFIX, Stack};
use breakwater_meta::Mirror;
use breakwater_resources::{Pass, Task, TaskError};
use std::sync::Arc;
use std::time::Duration;

pub struct ExecuteStacks(pub Arc<Context>);

impl Task for ExecuteStacks {
    const NAME: &'static str = "cloudformation.execute_stacks";
    /// A worker that stopped early is restarted within this time.
    const INTERVAL: Duration = Duration::from_millis(500);
    const RECORDS: &'static [&'static [u8]] = &[PREFIX];
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.mirror)
    }

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        for stack in pass.decode_all::<Stack>(&self.0.mirror.scan_prefix(PREFIX)) {
            if stack.record.has_work() {
                let work = Execution::run(self.0.clone(), pass.leadership().clone(), stack.key.clone());
                pass.spawn_worker("task.stack", stack.id(), work);
            }
        }
        Ok(())
    }
}
