//! Reads the catalogue from this node's replica of the control store, and follows its changes.

use crate::blobs::Blobs;
use crate::model::{Blob, CATALOGUE, ChunkId};
use crate::upkeep::Backlog;
use breakwater_meta::{Entry, RangeRequest, Replica};
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// Changes are read in batches, often enough that the control store's history still has them.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(100);
/// More entries than these are read off the runtime's threads.
const INLINE_READS_MAX: usize = 8;

pub(crate) struct Catalogue {
    pub(crate) replica: Replica,
    backlog: Arc<Mutex<Backlog>>,
    /// The backlog has the changes up to this revision.
    followed: Mutex<u64>,
}

impl Catalogue {
    pub(crate) fn new(replica: Replica, backlog: Arc<Mutex<Backlog>>) -> Self {
        Catalogue { followed: Mutex::new(replica.revision()), replica, backlog }
    }

    /// Gives the backlog the changes that the replica has applied. Returns their last revision.
    pub(crate) fn catch_up(&self) -> u64 {
        let mut followed = self.followed.lock();
        let changes = self.replica.changes(CATALOGUE, *followed);
        let (mut backlog, now) = (self.backlog.lock(), Instant::now());
        match changes {
            Some((revision, changes)) => {
                changes.into_iter().for_each(|change| backlog.apply(change, now));
                *followed = revision;
            }
            None => {
                backlog.missed_changes(now);
                *followed = self.replica.revision();
            }
        }
        *followed
    }

    /// The entries of these catalogue keys, possibly stale.
    pub(crate) async fn entries(&self, keys: Vec<Bytes>) -> Result<Vec<Option<Entry>>, String> {
        let (replica, is_inline) = (self.replica.clone(), keys.len() <= INLINE_READS_MAX);
        let read = move || keys.iter().map(|key| replica.get(key).map_err(|e| e.to_string())).collect::<Result<_, _>>();
        if is_inline { read() } else { tokio::task::spawn_blocking(read).await.map_err(|e| e.to_string())? }
    }

    /// Reads the next page and advances the range. Returns None at its end.
    pub(crate) async fn next_page(&self, range: &mut RangeRequest) -> Result<Option<Vec<Entry>>, String> {
        if range.start >= range.end {
            return Ok(None);
        }
        let page = self.replica.range(range.clone()).await.map_err(|e| e.to_string())?;
        range.start = match page.entries.last() {
            Some(last) if page.more => [&last.key[..], &[0]].concat(),
            _ => range.end.clone(),
        };
        Ok(Some(page.entries))
    }
}

/// An entry that can't be decoded may name any chunk.
pub(crate) fn may_name(entry: Option<&Entry>, id: ChunkId) -> bool {
    entry.is_some_and(|entry| match Blob::from_stored(&entry.value) {
        Ok(blob) => blob.chunks.iter().any(|chunk| chunk.id == id),
        Err(_) => true,
    })
}

pub(crate) async fn follow(blobs: Weak<Blobs>) {
    loop {
        let Some(blobs) = blobs.upgrade() else { return };
        let (followed, replica) = (blobs.catalogue.catch_up(), blobs.catalogue.replica.clone());
        let interval = blobs.settings.look_every;
        drop(blobs);
        tokio::time::sleep(FOLLOW_INTERVAL.min(interval)).await;
        replica.wait_for(followed + 1, Instant::now() + interval).await;
    }
}
