//! Records an event when a node goes down, and another when it has recovered.

use super::STORE_TIMEOUT;
use crate::context::node_id;
use crate::events::cluster_event;
use crate::health::{NodeKey, down_clause};
use crate::prelude::*;
use breakwater_dax_contract::CLUSTERS;
use breakwater_meta::Txn;
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::Scope;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

pub struct ReportFaults(pub Arc<Context>);

impl Task for ReportFaults {
    const NAME: &'static str = "dax.report_faults";
    const INTERVAL: Duration = Duration::from_secs(1);
    const RECORDS: &'static [&'static [u8]] = &[CLUSTERS];
    /// The nodes that have been reported as down.
    type State = BTreeSet<NodeKey>;

    async fn run_once(&self, pass: &Pass, reported: &mut BTreeSet<NodeKey>) -> Result<(), TaskError> {
        let (ctx, previous) = (&*self.0, std::mem::take(reported));
        for stored in pass.decode_all::<ClusterRecord>(&ctx.hosts.clusters.scan_prefix(CLUSTERS)) {
            let cluster = &stored.record;
            for (n, host) in cluster.nodes.iter().enumerate() {
                let key = (cluster.id.clone(), host.clone());
                let (was_down, mut is_down) = (previous.contains(&key), ctx.hosts.health.lock().is_down(cluster, host));
                if is_down != was_down {
                    let message = match is_down {
                        true => format!("Node {}. It recovers when that is corrected.", down_clause(cluster, n, host)),
                        false => format!("Node {} recovered.", node_id(&cluster.name, n)),
                    };
                    if !pass.process("task.dax_event", stored.id(), record_event(ctx, cluster, message)).await {
                        is_down = was_down;
                    }
                }
                reported.extend(is_down.then_some(key));
            }
        }
        Ok(())
    }
}

async fn record_event(ctx: &Context, cluster: &ClusterRecord, message: String) -> Result<(), TaskError> {
    let scope = Scope::new(cluster.account.clone(), ctx.hosts.region.clone());
    let txn = Txn { success: vec![cluster_event(ctx, &scope, &cluster.name, message)?], ..Txn::default() };
    ctx.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await?;
    Ok(())
}
