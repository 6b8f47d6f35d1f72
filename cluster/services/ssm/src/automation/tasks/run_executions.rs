//! Gives each active execution a worker, as far as its account's quota allows.

use crate::automation::record::{ACTIVE_PREFIX, Active, Keys};
use crate::automation::run::work;
use crate::context::Context;
use breakwater_meta::Mirror;
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::AccountId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// AWS's quota of an account's running executions. Further ones stay `Pending`.
const RUNNING_MAX: usize = 100;
/// A worker that has exited early is replaced within this time.
const RESTART_INTERVAL: Duration = Duration::from_secs(1);

pub struct RunExecutions(pub Arc<Context>);

impl Task for RunExecutions {
    const NAME: &'static str = "ssm.run_executions";
    const INTERVAL: Duration = Duration::from_secs(60);
    const FIRST_DELAY: Duration = Duration::ZERO;
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.automation.active)
    }

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let entries = self.0.automation.active.scan_prefix(ACTIVE_PREFIX.as_bytes());
        let mut running: BTreeMap<AccountId, usize> = BTreeMap::new();
        // The oldest execution has the last key.
        for marker in pass.decode_all::<Active>(&entries).into_iter().rev() {
            let Active { account, id, skips_queue } = &marker.record;
            let count = running.entry(account.clone()).or_default();
            *count += usize::from(!skips_queue);
            if *skips_queue || *count <= RUNNING_MAX {
                let keys = Keys::new(&self.0.scope(account), id);
                pass.spawn_worker("task.automation", marker.id(), work(self.0.clone(), keys));
                pass.run_again_in(RESTART_INTERVAL);
            }
        }
        Ok(())
    }
}
