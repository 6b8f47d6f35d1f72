//! Snapshots as the control node that leads looks after them: a new one in each window, none for longer than its cache keeps them, and
//! nothing kept of what is deleted.

use crate::context::Context;
use crate::prelude::*;
use crate::snapshots::{AUTOMATED, SnapshotRecord, snapshot, writes};
use breakwater_blobs::{Also, BlobError, Blobs};
use breakwater_build::boxed;
use breakwater_cache_contract::copies::{ArchiveRequest, ArchiveResponse, COPIES, CopyRecord, CopyState};
use breakwater_cache_contract::servers::CACHES;
use breakwater_meta::records::{from_message, from_stored, to_stored};
use breakwater_meta::{Entry, MetaError, RangeRequest, Txn, prefix_end};
use breakwater_resources::Scan;
use breakwater_resources::{name_with_time, window_began};
use breakwater_transport::{Handler, Inbound, Refusal};
use breakwater_types::Scope;
use bytes::Bytes;
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

const PREFIX: &str = "caches/";
const EVERY: Duration = Duration::from_secs(60);
const LIMIT: Duration = Duration::from_secs(25);
const PAGE: usize = 500;
const DAY_MS: i64 = 86_400_000;

/// Keeps for cache-nodes what they bring.
pub struct KeepHandler(pub Arc<Blobs>);

impl KeepHandler {
    async fn answer(&self, question: ArchiveRequest) -> Result<ArchiveResponse, BlobError> {
        let (blobs, deadline) = (&self.0, Instant::now() + LIMIT);
        Ok(match question {
            ArchiveRequest::Put { name, data } => {
                blobs.put(&format!("{PREFIX}{name}"), data, BTreeMap::new(), Also::default(), deadline).await?;
                ArchiveResponse::Done
            }
            ArchiveRequest::Get { name } => match blobs.get(&format!("{PREFIX}{name}"), deadline).await? {
                Some((_, data)) => ArchiveResponse::Data(data),
                None => ArchiveResponse::Missing,
            },
        })
    }
}

impl Handler for KeepHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let question = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            drop(call.payload);
            let answer = self.answer(question).await.unwrap_or_else(|e| ArchiveResponse::Failed(e.to_string()));
            to_stored(&answer).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}

/// Runs on every control node; the one that leads acts.
#[boxed]
pub async fn keep_snapshots(ctx: Arc<Context>, leads: Arc<dyn Fn() -> bool + Send + Sync>) {
    loop {
        tokio::time::sleep(EVERY).await;
        if leads()
            && let Err(why) = ctx.look_after_snapshots().await
        {
            tracing::warn!(why, "snapshots of caches could not be looked after; it is tried again");
        }
    }
}

/// A record with its account, and as it is stored.
type Its<T> = (Scope, Entry, T);

fn read<T: DeserializeOwned>(entry: &Entry) -> Result<T, MetaError> {
    from_stored(&entry.value).map_err(MetaError::Invalid)
}

/// Whether an automated snapshot is older than its cache keeps it. `days`: None where the cache is gone.
fn expired(created_unix_ms: i64, days: Option<u32>, now_unix_ms: i64) -> bool {
    days.is_none_or(|days| now_unix_ms - created_unix_ms >= i64::from(days) * DAY_MS)
}

impl Context {
    async fn entries(&self, prefix: &[u8]) -> Result<Vec<Entry>, MetaError> {
        let (mut start, end, mut all) = (prefix.to_vec(), prefix_end(prefix), Vec::new());
        loop {
            let range = RangeRequest { start: start.clone(), end: end.clone(), limit: PAGE };
            let page = self.meta.range(range, Instant::now() + LIMIT).await?;
            let last = page.entries.last().map(|last| [&last.key[..], &[0]].concat());
            all.extend(page.entries);
            match last {
                Some(next) if page.more => start = next,
                _ => return Ok(all),
            }
        }
    }

    async fn everywhere<T: DeserializeOwned>(&self, kind: &'static str) -> Result<Vec<Its<T>>, MetaError> {
        let (mut scan, mut all) = (Scan::new(&self.meta, kind), Vec::new());
        while let Some((scope, entries)) = scan.next().await? {
            for entry in entries {
                let record = read(&entry)?;
                all.push((scope.clone(), entry, record));
            }
        }
        Ok(all)
    }

    async fn apply(&self, entry: &Entry, success: Vec<Op>) -> Result<(), MetaError> {
        let compares = vec![Compare::ModRevision(entry.key.to_vec(), entry.mod_revision)];
        self.meta.txn(Txn { compares, success, failure: vec![] }, Instant::now() + LIMIT).await.map(|_| ())
    }

    #[boxed]
    pub async fn look_after_snapshots(&self) -> Result<(), String> {
        // Pieces first: what was made since has a record, and the record is seen.
        let pieces = self.pieces().await.map_err(|e| e.to_string())?;
        let kept = self.schedule().await.map_err(|e| e.to_string())?;
        for piece in pieces {
            let id = piece.strip_prefix(PREFIX).and_then(|name| name.split('/').next()).unwrap_or_default();
            if !kept.contains(id) {
                self.blobs.delete(&piece, Instant::now() + LIMIT).await.map_err(|e| e.to_string())?;
            }
        }
        Ok(())
    }

    async fn pieces(&self) -> Result<Vec<String>, BlobError> {
        let (mut all, mut after) = (Vec::new(), None::<String>);
        loop {
            let found = self.blobs.list(PREFIX, after.as_deref(), PAGE, Instant::now() + LIMIT).await?;
            all.extend(found.iter().map(|info| info.key.clone()));
            after = match found.last() {
                Some(last) if found.len() == PAGE => Some(last.key.clone()),
                _ => return Ok(all),
            };
        }
    }

    /// Makes and removes automated snapshots, and answers with the ids of the copies that are needed.
    async fn schedule(&self) -> Result<BTreeSet<String>, MetaError> {
        let now = self.clock.unix_ms();
        let snapshots: Vec<Its<SnapshotRecord>> = self.everywhere("elasticache/snapshot/").await?;
        let mut caches: Vec<(Kind, Its<CacheSet>)> = Vec::new();
        for (kind, word) in [(GROUP, "elasticache/replicationgroup/"), (CLUSTER, "elasticache/cluster/")] {
            // A newtype is stored as what is in it.
            caches.extend(self.everywhere(word).await?.into_iter().map(|its| (kind, its)));
        }
        let servers = self.entries(CACHES).await?.iter().map(read).collect::<Result<Vec<CacheRecord>, _>>()?;
        for (scope, entry, one) in snapshots.iter().filter(|(_, _, one)| one.is_automated) {
            let cache = caches.iter().find(|(_, (_, _, set))| set.id == one.cache);
            if expired(one.created_unix_ms, cache.map(|(_, (_, _, set))| set.snapshot_days), now) {
                tracing::info!(snapshot = one.name, account = %scope.account, "an automated snapshot is removed");
                self.apply(entry, vec![Op::Delete { key: entry.key.to_vec() }]).await?;
            }
        }
        for (kind, (scope, entry, set)) in caches.iter().filter(|(_, (_, _, set))| set.snapshot_days > 0) {
            let its = snapshots.iter().filter(|(_, _, one)| one.is_automated && one.cache == set.id);
            let newest = its.map(|(_, _, one)| one.created_unix_ms).max();
            let servers = servers.iter().find(|servers| servers.id == set.id && !servers.group.is_promoting);
            let Some(servers) = servers else { continue };
            if newest.unwrap_or(set.created_unix_ms) >= window_began(&set.snapshot_window, now) {
                continue;
            }
            let name = name_with_time(&format!("{AUTOMATED}{}", set.name), now);
            let member = servers.member_name(servers.group.primary);
            let (one, copy) = snapshot(scope, name, now, (*kind, set, servers), member);
            let ops = writes(scope, &one, &copy).map_err(|e| MetaError::Invalid(e.to_string()))?;
            self.apply(entry, ops).await?;
        }
        self.forget_copies(&servers).await
    }

    async fn forget_copies(&self, servers: &[CacheRecord]) -> Result<BTreeSet<String>, MetaError> {
        let mut needed = BTreeSet::new();
        let begins = servers.iter().filter(|cache| cache.group.generation == 1 && cache.group.is_promoting);
        needed.extend(begins.filter_map(|cache| cache.seed.as_ref()?.pieces.split('/').next().map(str::to_owned)));
        for entry in self.entries(COPIES).await? {
            let copy: CopyRecord = read(&entry)?;
            let mut is_owned = false;
            for owner in &copy.owners {
                let found = self.meta.get(owner, Instant::now() + LIMIT).await?;
                let snapshot: Option<SnapshotRecord> = found.as_ref().map(read).transpose()?;
                is_owned |= snapshot.is_some_and(|snapshot| snapshot.copy == copy.id);
            }
            if !is_owned {
                self.apply(&entry, vec![Op::Delete { key: entry.key.to_vec() }]).await?;
                continue;
            }
            needed.insert(copy.id.clone());
            if copy.state == CopyState::Requested && !servers.iter().any(|cache| cache.id == copy.cache) {
                // Nobody will make it.
                let failed = CopyRecord { state: CopyState::Failed("its cache is gone".to_owned()), ..copy };
                let value = to_stored(&failed).map_err(MetaError::Invalid)?;
                self.apply(&entry, vec![Op::put(entry.key.to_vec(), value)]).await?;
            }
        }
        Ok(needed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn automated_snapshots_are_kept_as_long_as_their_cache_says() {
        assert!(!expired(0, Some(2), 2 * DAY_MS - 1) && expired(0, Some(2), 2 * DAY_MS));
        assert!(expired(5, Some(0), 5) && expired(5, None, 5));
    }
}
