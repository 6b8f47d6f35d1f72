//! Deleting a cache, at once or after a final snapshot.

use crate::context::check_not_deleting;
use crate::events::cache_event;
use crate::prelude::*;
use crate::snapshot_record::Source;
use crate::tasks::delete_servers;

impl Context {
    /// Returns the comparisons and writes that delete a cache. With a final snapshot they only mark it, and
    /// [`crate::tasks::Reconcile`] deletes it when the snapshot is complete. A second request without a snapshot
    /// deletes it without waiting.
    pub async fn delete_cache(
        &self,
        call: &Call,
        (kind, config, shards): Source<'_>,
        final_snapshot: Option<&str>,
    ) -> Result<(Vec<Compare>, Vec<Op>), AwsError> {
        let mut compares: Vec<Compare> = shards.iter().map(Versioned::unchanged).chain([config.unchanged()]).collect();
        let Some(name) = final_snapshot else {
            let mut ops =
                vec![config.delete(), cache_event(self, (&call.scope, kind, &config.record.name), "Deleted")?];
            ops.extend(shards.iter().flat_map(delete_servers));
            return Ok((compares, ops));
        };
        shards.iter().try_for_each(|shard| check_not_deleting(&shard.record))?;
        let source = (kind, config, shards);
        let snapshot = self.manual_snapshot(call, ("FinalSnapshotIdentifier", name), source, None).await?;
        compares.push(Compare::Absent(SNAPSHOT.key(&call.scope, &snapshot.record.name)));
        let mut ops = snapshot.ops(&call.scope)?;
        for (shard, copy) in shards.iter().zip(snapshot.copies) {
            ops.push(put(shard.key.clone(), &CacheRecord { final_copy: Some(copy.id), ..shard.record.clone() })?);
        }
        Ok((compares, ops))
    }
}
