//! Caches the tags of clusters on every control node. Policies for data actions depend on them, and a single control
//! node must be able to authorize clients while the control store has no quorum.

use crate::prelude::*;
use breakwater_dax_contract::CLUSTERS;
use breakwater_meta::records::from_stored;
use breakwater_resources::{Pass, Tags, Task, TaskError};
use std::time::Duration;
use tokio::time::Instant;

/// It is well below the time that a dax-node waits for a client's permissions.
const READ_TIMEOUT: Duration = Duration::from_millis(500);

pub struct CacheTags(pub Arc<Context>);

impl Task for CacheTags {
    const NAME: &'static str = "dax.cache_tags";
    const INTERVAL: Duration = Duration::from_secs(5);
    const RECORDS: &'static [&'static [u8]] = &[CLUSTERS];
    const LEADER_ONLY: bool = false;
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let ctx = &*self.0;
        let clusters = pass.decode_all::<ClusterRecord>(&ctx.hosts.clusters.scan_prefix(CLUSTERS));
        ctx.cached_tags.lock().retain(|id, _| clusters.iter().any(|cluster| cluster.record.id == *id));
        for cluster in &clusters {
            pass.process("task.dax_tags", cluster.id(), async { ctx.read_tags(&cluster.record).await.map(drop) }).await;
        }
        Ok(())
    }
}

impl Context {
    async fn read_tags(&self, cluster: &ClusterRecord) -> Result<Tags, TaskError> {
        let owner = self.meta.get(&cluster.owner, Instant::now() + READ_TIMEOUT).await?;
        let owner = owner.ok_or_else(|| TaskError::other("the cluster was deleted"))?;
        let config: ClusterConfig = from_stored(&owner.value).map_err(TaskError::Other)?;
        self.cached_tags.lock().insert(cluster.id.clone(), config.tags.clone());
        Ok(config.tags)
    }

    /// Returns a cluster's current tags, or the cached ones if they can't be read.
    pub async fn cluster_tags(&self, cluster: &ClusterRecord) -> Result<Tags, TaskError> {
        let current = self.read_tags(cluster).await;
        current.or_else(|error| self.cached_tags.lock().get(&cluster.id).cloned().ok_or(error))
    }
}
