//! Reads the catalogue from a replica of the control store, and follows its changes.

use crate::blobs::Blobs;
use crate::model::{Blob, CATALOGUE, ChunkId};
use crate::remote::RemoteCatalogue;
use crate::upkeep::Backlog;
use breakwater_meta::{Entry, KeyChange, RangeRequest, Replica};
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// Changes are read in batches, often enough that the control store's history still has them.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(100);
const REMOTE_INTERVAL: Duration = Duration::from_millis(500);
/// More entries than these are read off the runtime's threads.
const INLINE_READS_MAX: usize = 8;

pub(crate) enum Source {
    Local(Replica),
    /// A blob-node has no replica.
    Remote(RemoteCatalogue),
}

pub(crate) struct Catalogue {
    pub(crate) source: Source,
    backlog: Arc<Mutex<Backlog>>,
    /// The backlog has the changes up to this revision.
    followed: Mutex<u64>,
}

/// The revision that they reach, and the changes, unless the history no longer has all of them.
pub(crate) type Changes = (u64, Option<Vec<KeyChange>>);

pub(crate) fn read_changes(replica: &Replica, after: u64) -> Changes {
    replica
        .changes(CATALOGUE, after)
        .map_or_else(|| (replica.revision(), None), |(revision, all)| (revision, Some(all)))
}

impl Catalogue {
    pub(crate) fn new(source: Source, backlog: Arc<Mutex<Backlog>>) -> Self {
        let revision = if let Source::Local(replica) = &source { replica.revision() } else { 0 };
        Catalogue { followed: Mutex::new(revision), source, backlog }
    }

    pub(crate) fn replica(&self) -> Option<&Replica> {
        if let Source::Local(replica) = &self.source { Some(replica) } else { None }
    }

    fn apply(&self, followed: &mut u64, (revision, changes): Changes) {
        let (mut backlog, now) = (self.backlog.lock(), Instant::now());
        match changes {
            Some(changes) => changes.into_iter().for_each(|change| backlog.apply(change, now)),
            None => backlog.missed_changes(now),
        }
        *followed = revision;
    }

    /// Gives the backlog the changes that this node's replica has applied, if it has one. Returns their last revision.
    pub(crate) fn catch_up(&self) -> u64 {
        let mut followed = self.followed.lock();
        if let Some(replica) = self.replica() {
            let changes = read_changes(replica, *followed);
            self.apply(&mut followed, changes);
        }
        *followed
    }

    /// Like [`Catalogue::catch_up`], for either source.
    pub(crate) async fn fetch_changes(&self) -> Result<u64, String> {
        loop {
            let after = self.catch_up();
            let Source::Remote(remote) = &self.source else { return Ok(after) };
            let changes = remote.changes(after).await?;
            let mut followed = self.followed.lock();
            // Otherwise another task has applied some of them.
            if *followed == after {
                self.apply(&mut followed, changes);
                return Ok(*followed);
            }
        }
    }

    /// The entries of these catalogue keys, possibly stale.
    pub(crate) async fn entries(&self, keys: Vec<Bytes>) -> Result<Vec<Option<Entry>>, String> {
        let replica = match &self.source {
            Source::Local(replica) => replica.clone(),
            Source::Remote(remote) => return remote.entries(keys).await,
        };
        let is_inline = keys.len() <= INLINE_READS_MAX;
        let read = move || keys.iter().map(|key| replica.get(key).map_err(|e| e.to_string())).collect::<Result<_, _>>();
        if is_inline { read() } else { tokio::task::spawn_blocking(read).await.map_err(|e| e.to_string())? }
    }

    /// Reads the next page and advances the range. Returns None at its end.
    pub(crate) async fn next_page(&self, range: &mut RangeRequest) -> Result<Option<Vec<Entry>>, String> {
        if range.start >= range.end {
            return Ok(None);
        }
        let page = match &self.source {
            Source::Local(replica) => replica.range(range.clone()).await.map_err(|e| e.to_string())?,
            Source::Remote(remote) => remote.page(range).await?,
        };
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
        let followed = blobs.catalogue.fetch_changes().await;
        let replica = blobs.catalogue.replica().cloned();
        let interval = blobs.settings.look_every;
        drop(blobs);
        tokio::time::sleep(FOLLOW_INTERVAL.min(interval)).await;
        match (replica, followed) {
            (Some(replica), Ok(followed)) => _ = replica.wait_for(followed + 1, Instant::now() + interval).await,
            _ => tokio::time::sleep(REMOTE_INTERVAL.min(interval)).await,
        }
    }
}
