//! Deleting a cache, at once or after a final snapshot.

use crate::context::check_not_deleting;
use crate::events::cache_event;
use crate::prelude::*;
use crate::snapshots::snapshot_ops;
use crate::tasks::delete_servers;

impl Context {
    /// Returns the comparisons and writes that delete a cache. With a final snapshot they only mark it, and
    /// [`crate::tasks::Reconcile`] deletes it when the snapshot is complete. A second request without a snapshot
    /// deletes it without waiting.
    pub async fn delete_cache(
        &self,
        call: &Call,
        (kind, config, shards): (ResourceKind, &Versioned<CacheConfig>, &[Versioned<CacheRecord>]),
        final_snapshot: Option<&str>,
    ) -> Result<(Vec<Compare>, Vec<Op>), AwsError> {
        let mut compares: Vec<Compare> = shards.iter().map(Versioned::unchanged).chain([config.unchanged()]).collect();
        let Some(name) = final_snapshot else {
            let mut ops =
                vec![config.delete(), cache_event(self, (&call.scope, kind, &config.record.name), "Deleted")?];
            ops.extend(shards.iter().flat_map(delete_servers));
            return Ok((compares, ops));
        };
        let [servers] = shards else {
            return Err(not_in_cluster_mode("A final snapshot"));
        };
        check_not_deleting(&servers.record)?;
        let (source, primary) = ((kind, &config.record, &servers.record), servers.record.group.primary);
        let (snapshot, copy) = self.manual_snapshot(call, ("FinalSnapshotIdentifier", name), source, primary).await?;
        compares.push(Compare::Absent(SNAPSHOT.key(&call.scope, &snapshot.name)));
        let mut ops = snapshot_ops(&call.scope, &snapshot, &copy)?;
        ops.push(put(servers.key.clone(), &CacheRecord { final_copy: Some(copy.id), ..servers.record.clone() })?);
        Ok((compares, ops))
    }
}
