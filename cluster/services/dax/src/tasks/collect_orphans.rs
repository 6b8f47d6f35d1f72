//! Deletes the nodes of clusters that no longer exist, as after the deletion of an account.

use super::STORE_TIMEOUT;
use crate::clusters::delete_nodes;
use crate::prelude::*;
use breakwater_dax_contract::CLUSTERS;
use breakwater_meta::records::from_stored;
use breakwater_resources::{Pass, Task, TaskError};
use std::time::Duration;
use tokio::time::Instant;

pub struct CollectOrphans(pub Arc<Context>);

impl Task for CollectOrphans {
    const NAME: &'static str = "dax.collect_orphans";
    const INTERVAL: Duration = Duration::from_secs(60);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        for nodes in pass.decode_all(&self.0.hosts.clusters.scan_prefix(CLUSTERS)) {
            pass.process("task.dax_orphan", nodes.id(), collect(&self.0, pass, &nodes)).await;
        }
        Ok(())
    }
}

async fn collect(ctx: &Context, pass: &Pass, nodes: &Versioned<ClusterRecord>) -> Result<(), TaskError> {
    let owner = ctx.meta.get(&nodes.record.owner, Instant::now() + STORE_TIMEOUT).await?;
    let owner = owner.map(|entry| from_stored::<ClusterConfig>(&entry.value)).transpose().map_err(TaskError::Other)?;
    if owner.is_none_or(|owner| owner.id != nodes.record.id) {
        pass.write_if_unchanged(nodes, delete_nodes(nodes)).await?;
    }
    Ok(())
}
