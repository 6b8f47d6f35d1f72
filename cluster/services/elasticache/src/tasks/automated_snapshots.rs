//! Creates a snapshot in each snapshot window, and deletes those that are past their cache's retention limit.

use super::{read, read_shards, write};
use crate::prelude::*;
use crate::shards::is_resharding;
use crate::snapshot_record::{AUTOMATED_PREFIX, SnapshotRecord, new_snapshot};
use breakwater_resources::{Pass, Task, TaskError, name_with_time, window_began};
use breakwater_types::Scope;
use std::time::Duration;

const DAY_MS: i64 = 86_400_000;

pub struct AutomatedSnapshots(pub Arc<Context>);

impl Task for AutomatedSnapshots {
    const NAME: &'static str = "elasticache.automated_snapshots";
    const INTERVAL: Duration = Duration::from_secs(60);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let (ctx, now) = (&*self.0, self.0.clock.unix_ms());
        let mut newest_by_cache: BTreeMap<String, i64> = BTreeMap::new();
        let mut snapshots = pass.scan::<SnapshotRecord>("elasticache/snapshot/");
        while let Some((scope, snapshot)) = snapshots.next().await? {
            if snapshot.record.is_automated {
                let newest = newest_by_cache.entry(snapshot.record.cache.clone()).or_default();
                *newest = snapshot.record.created_unix_ms.max(*newest);
                pass.process("task.cache_snapshot", snapshot.id(), expire(ctx, &scope, &snapshot, now)).await;
            }
        }
        for (kind, prefix) in [(GROUP, "elasticache/replicationgroup/"), (CLUSTER, "elasticache/cluster/")] {
            let mut caches = pass.scan::<CacheConfig>(prefix);
            while let Some((scope, cache)) = caches.next().await? {
                let config = &cache.record;
                let newest = newest_by_cache.get(&config.id).copied().unwrap_or(config.created_unix_ms);
                if config.snapshot_days > 0 && newest < window_began(&config.snapshot_window, now) {
                    pass.process("task.cache_snapshot", cache.id(), create(ctx, &scope, kind, &cache, now)).await;
                }
            }
        }
        Ok(())
    }
}

/// `retention_days` is None if the cache no longer exists.
fn is_expired(created_unix_ms: i64, retention_days: Option<u32>, now_unix_ms: i64) -> bool {
    retention_days.is_none_or(|days| now_unix_ms - created_unix_ms >= i64::from(days) * DAY_MS)
}

async fn expire(
    ctx: &Context,
    scope: &Scope,
    stored: &Versioned<SnapshotRecord>,
    now_unix_ms: i64,
) -> Result<(), TaskError> {
    let snapshot = &stored.record;
    let kind = if snapshot.is_of_group { GROUP } else { CLUSTER };
    let cache = read::<CacheConfig>(ctx, &kind.key(scope, &snapshot.source)).await?;
    let days = cache.filter(|cache| cache.record.id == snapshot.cache).map(|cache| cache.record.snapshot_days);
    if is_expired(snapshot.created_unix_ms, days, now_unix_ms) {
        tracing::info!(snapshot = snapshot.name, account = %scope.account, "deleting expired cache snapshot");
        write(ctx, vec![stored.unchanged()], vec![stored.delete()]).await?;
    }
    Ok(())
}

async fn create(
    ctx: &Context,
    scope: &Scope,
    kind: ResourceKind,
    cache: &Versioned<CacheConfig>,
    now_unix_ms: i64,
) -> Result<(), TaskError> {
    let is_stable = |shard: &Versioned<CacheRecord>| !shard.record.group.is_promoting && !is_resharding(&shard.record);
    let shards = read_shards(ctx, &cache.record).await?;
    let Some(shards) = shards.filter(|shards| shards.iter().all(is_stable)) else { return Ok(()) };
    let name = name_with_time(&format!("{AUTOMATED_PREFIX}{}", cache.record.name), now_unix_ms);
    let mut ops = new_snapshot(ctx, (scope, name), (kind, cache, &shards), None)?.ops(scope)?;
    if cache.record.has_cluster_mode() {
        // This fails a concurrent resharding, which hasn't seen the new copies.
        ops.push(cache.put()?);
    }
    write(ctx, vec![cache.unchanged()], ops).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn automated_snapshots_expire_at_the_retention_limit() {
        assert!(!is_expired(0, Some(2), 2 * DAY_MS - 1) && is_expired(0, Some(2), 2 * DAY_MS));
        assert!(is_expired(5, Some(0), 5) && is_expired(5, None, 5));
    }
}
