//! Garbage collection of snapshot data: copies that no snapshot owns, and pieces that belong to no copy.

use super::{STORE_TIMEOUT, read, write};
use crate::archive::{BLOB_TIMEOUT, PREFIX, copy_id};
use crate::prelude::*;
use crate::snapshot_record::SnapshotRecord;
use breakwater_cache_contract::copies::{COPIES, CopyRecord, CopyState};
use breakwater_cache_contract::servers::{self, CACHES};
use breakwater_meta::{Entry, RangeRequest};
use breakwater_resources::{Pass, Task, TaskError};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

const PAGE_SIZE: usize = 500;

pub struct CollectCopies(pub Arc<Context>);

impl Task for CollectCopies {
    const NAME: &'static str = "elasticache.collect_copies";
    const INTERVAL: Duration = Duration::from_secs(60);
    type State = ();

    /// The order of the reads matters. A piece is written after the record of its copy, and a cache is seeded from a
    /// copy while that exists, so whatever needs a listed piece is found by a later read.
    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let ctx = &*self.0;
        let pieces = list_pieces(ctx).await?;
        let mut needed = BTreeSet::new();
        for entry in read_entries(ctx, COPIES).await? {
            let mut is_deleted = false;
            if let Some(copy) = pass.decode::<CopyRecord>(&entry) {
                needed.extend(copy.record.source.as_ref().map(|(source, _)| copy_id(&source.pieces).to_owned()));
                let work = async { collect(ctx, copy).await.map(|deleted| is_deleted = deleted) };
                pass.process("task.cache_copy", (&entry.key, entry.mod_revision), work).await;
            }
            if !is_deleted {
                needed.insert(String::from_utf8_lossy(&entry.key[COPIES.len()..]).into_owned());
            }
        }
        for entry in read_entries(ctx, CACHES).await? {
            // An unreadable cache may be loading any of the pieces.
            let Some(cache) = pass.decode::<CacheRecord>(&entry) else { return Ok(()) };
            let CacheRecord { group, seed, .. } = cache.record;
            let seed = seed.filter(|_| group.generation == 1 && group.is_promoting);
            needed.extend(seed.map(|seed| copy_id(&seed.pieces).to_owned()));
        }
        for piece in pieces.iter().filter(|piece| !needed.contains(copy_id(&piece[PREFIX.len()..]))) {
            ctx.blobs.delete(piece, Instant::now() + BLOB_TIMEOUT).await.map_err(TaskError::other)?;
        }
        Ok(())
    }
}

/// Deletes a copy that no snapshot owns, and returns whether it did. A pending copy of a deleted cache is marked as
/// failed, because no host will create it.
async fn collect(ctx: &Context, mut copy: Versioned<CopyRecord>) -> Result<bool, TaskError> {
    let mut is_owned = false;
    for owner in &copy.record.owners {
        let owner = read::<SnapshotRecord>(ctx, owner).await?;
        is_owned |= owner.is_some_and(|owner| owner.record.copy_ids().contains(&copy.record.id.as_str()));
    }
    if !is_owned {
        return write(ctx, vec![copy.unchanged()], vec![copy.delete()]).await;
    }
    if copy.record.state == CopyState::Requested
        && copy.record.source.is_none()
        && read::<CacheRecord>(ctx, &servers::key(&copy.record.cache)).await?.is_none()
    {
        copy.record.state = CopyState::Failed("the cache was deleted".to_owned());
        write(ctx, vec![copy.unchanged()], vec![copy.put()?]).await?;
    }
    Ok(false)
}

async fn read_entries(ctx: &Context, prefix: &[u8]) -> Result<Vec<Entry>, TaskError> {
    let (mut range, mut entries) = (RangeRequest::prefix(prefix, PAGE_SIZE), Vec::new());
    loop {
        let page = ctx.meta.range(range.clone(), Instant::now() + STORE_TIMEOUT).await?;
        entries.extend(page.entries);
        let Some(last) = entries.last().filter(|_| page.more) else { return Ok(entries) };
        range.start = [&last.key[..], &[0]].concat();
    }
}

async fn list_pieces(ctx: &Context) -> Result<Vec<String>, TaskError> {
    let mut pieces: Vec<String> = Vec::new();
    loop {
        let after = pieces.last().map(String::as_str);
        let page =
            ctx.blobs.list(PREFIX, after, PAGE_SIZE, Instant::now() + BLOB_TIMEOUT).await.map_err(TaskError::other)?;
        pieces.extend(page.iter().map(|info| info.key.clone()));
        if page.len() < PAGE_SIZE {
            return Ok(pieces);
        }
    }
}
