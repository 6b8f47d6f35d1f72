//! Polls the hosts on every control node, for the edge's routes and the health of nodes.

use crate::prelude::*;
use breakwater_dax_contract::CLUSTERS;
use breakwater_resources::{Pass, Task, TaskError};
use std::time::Duration;

pub struct PollHosts(pub Arc<Context>);

impl Task for PollHosts {
    const NAME: &'static str = "dax.poll_hosts";
    const INTERVAL: Duration = Duration::from_millis(500);
    const RECORDS: &'static [&'static [u8]] = &[CLUSTERS];
    const LEADER_ONLY: bool = false;
    type State = ();

    async fn run_once(&self, _pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let hosts = &self.0.hosts;
        if hosts.clusters.count_prefix(CLUSTERS) > 0 {
            let running = hosts.poll().await;
            *hosts.running.lock() = running;
        }
        Ok(())
    }
}
