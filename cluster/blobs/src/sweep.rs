//! Compares this node's files with the whole catalogue, to find what its changes don't show: at start, after changes were
//! missed or damage was found, and a few times a day.
//!
//! The catalogue is read page by page, not at one revision. That misses no blob that exists throughout, because a chunk
//! is only ever named under one key.

use crate::blobs::Blobs;
use crate::chunks::shard_of;
use crate::collect::{barrier, remove_unnamed};
use crate::handover::HANDOVERS_MAX;
use crate::model::{Blob, CATALOGUE, ChunkId, ChunkRef};
use crate::placement::Layout;
use crate::upkeep::Repair;
use breakwater_meta::RangeRequest;
use breakwater_storage::Folder;
use bytes::Bytes;
use std::ops::RangeInclusive;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

const PAGE_ENTRIES: usize = 1_000;
/// The ids of about so many files are in memory at once. A node with more scans the catalogue several times.
const PASS_CHUNKS: usize = 2_000_000;
/// Sweeps take at most a fifth of the time, unless they take minutes.
const REST_FACTOR: u32 = 4;
const REST_MAX: Duration = Duration::from_secs(600);
const BACKPRESSURE_POLL: Duration = Duration::from_millis(100);

pub(crate) async fn run(blobs: Weak<Blobs>) {
    let mut last: Option<(Instant, Layout)> = None;
    // The two kinds of scan rest separately, so that what a sweep has found is removed soon.
    let (mut sweep_after, mut collect_after) = (Instant::now(), Instant::now());
    let rested = |began: Instant| Instant::now() + (began.elapsed() * REST_FACTOR).min(REST_MAX);
    loop {
        let Some(blobs) = blobs.upgrade() else { return };
        let (began, layout) = (Instant::now(), blobs.layout());
        let is_recent =
            last.as_ref().is_some_and(|(at, of)| *of == layout && at.elapsed() < blobs.settings.sweep_every);
        if began >= sweep_after && (std::mem::take(&mut blobs.backlog.lock().needs_sweep) || !is_recent) {
            match sweep(&blobs, &layout).await {
                Ok(()) => {
                    *blobs.swept.lock() = Some(layout.clone());
                    (last, sweep_after) = (Some((began, layout)), rested(began));
                    blobs.chunks.counts.sweeps.fetch_add(1, Ordering::Relaxed);
                }
                Err(error) => {
                    tracing::warn!(error, "failed to compare chunks with the catalogue, will retry");
                    last = None;
                }
            }
        }
        let began = Instant::now();
        if began >= collect_after {
            match collect_orphans(&blobs).await {
                Ok(()) => collect_after = rested(began),
                Err(error) => tracing::warn!(error, "failed to remove unreferenced chunks, will retry"),
            }
        }
        let every = blobs.settings.look_every;
        drop(blobs);
        tokio::time::sleep(every).await;
    }
}

async fn sweep(blobs: &Blobs, layout: &Layout) -> Result<(), String> {
    // A replica that is still catching up would make most files look unreferenced.
    barrier(blobs).await?;
    blobs.backlog.lock().dropped_repairs = 0;
    let mut unsharded = blobs.chunks.list_packed().await?;
    unsharded.extend(blobs.chunks.list(Folder::Main).await?);
    let (mut held, mut first) = (Vec::new(), 0);
    for shard in 0..=u8::MAX {
        held.extend(blobs.chunks.list(Folder::Shard(shard)).await?);
        if held.len() >= PASS_CHUNKS || shard == u8::MAX {
            let shards = first..=shard;
            held.extend(unsharded.iter().filter(|id| shards.contains(&shard_of(**id))));
            compare(blobs, layout, shards, std::mem::take(&mut held)).await?;
            first = shard.saturating_add(1);
        }
    }
    blobs.chunks.forget_vanished_damage().await
}

/// `held` are the files of these shards.
async fn compare(blobs: &Blobs, layout: &Layout, shards: RangeInclusive<u8>, held: Vec<ChunkId>) -> Result<(), String> {
    let (mut marks, damaged) = (Marks::new(held), blobs.chunks.damaged());
    let mut misplaced = Vec::new();
    let mut visit = |blob: &Bytes, chunk: ChunkRef| {
        if !shards.contains(&shard_of(chunk.id)) {
            return;
        }
        let is_held = marks.mark(chunk.id);
        if is_held
            && blobs.settings.uses_blob_nodes
            && misplaced.len() < HANDOVERS_MAX
            && !layout.is_holder(chunk.id, blobs.me())
        {
            misplaced.push((blob.clone(), chunk));
        }
        if damaged.contains(&chunk.id) || (!is_held && layout.is_holder(chunk.id, blobs.me())) {
            let repair =
                Repair { blob: blob.clone(), chunk, since: Instant::now(), is_unexpected: false, is_from_sweep: true };
            blobs.backlog.lock().add_repair(repair);
        }
    };
    let is_readable = scan(blobs, &mut visit).await?;
    blobs.hand_over(misplaced).await;
    let (mut backlog, now) = (blobs.backlog.lock(), Instant::now());
    for (id, _) in marks.into_iter().filter(|(_, is_named)| is_readable && !is_named) {
        backlog.orphaned(id, now);
        // A put may be about to name it, and then it has to move.
        backlog.needs_sweep |= blobs.settings.uses_blob_nodes && !layout.is_holder(id, blobs.me());
    }
    Ok(())
}

/// Removes the due chunks whose blob isn't known, unless a second scan finds them named.
async fn collect_orphans(blobs: &Blobs) -> Result<(), String> {
    let due: Vec<ChunkId> = blobs.backlog.lock().due().filter(|(_, blob)| blob.is_none()).map(|(id, _)| id).collect();
    if due.is_empty() {
        return Ok(());
    }
    barrier(blobs).await?;
    let mut marks = Marks::new(due);
    let mut visit = |_: &Bytes, chunk: ChunkRef| {
        marks.mark(chunk.id);
    };
    let is_readable = scan(blobs, &mut visit).await?;
    let checked = marks.into_iter().map(|(id, is_named)| (id, is_named || !is_readable)).collect();
    remove_unnamed(blobs, checked).await
}

/// Visits every chunk of the catalogue. Returns false if an entry can't be decoded: it may name any chunk.
async fn scan(blobs: &Blobs, visit: &mut (dyn FnMut(&Bytes, ChunkRef) + Send)) -> Result<bool, String> {
    let mut range = RangeRequest::prefix(CATALOGUE, PAGE_ENTRIES);
    let (mut count, mut is_readable) = (0, true);
    while let Some(entries) = blobs.catalogue.next_page(&mut range).await? {
        count += entries.len();
        for entry in entries {
            match Blob::from_stored(&entry.value) {
                Ok(blob) => blob.chunks.into_iter().for_each(|chunk| visit(&entry.key, chunk)),
                Err(error) => {
                    tracing::error!(error, key = %String::from_utf8_lossy(&entry.key), "failed to decode a blob's entry");
                    is_readable = false;
                }
            }
        }
        // Waiting for repairs that can't succeed would keep a full disk from being freed.
        while !blobs.backlog.lock().has_room_for_repairs() && !blobs.is_repair_stalled.load(Ordering::Relaxed) {
            tokio::time::sleep(BACKPRESSURE_POLL).await;
        }
    }
    blobs.backlog.lock().blobs = count;
    Ok(is_readable)
}

/// A set of ids that takes 17 bytes for each.
struct Marks {
    ids: Vec<ChunkId>,
    is_marked: Vec<bool>,
}

impl Marks {
    fn new(mut ids: Vec<ChunkId>) -> Self {
        ids.sort_unstable();
        ids.dedup();
        Marks { is_marked: vec![false; ids.len()], ids }
    }

    /// Returns whether the set has the id.
    fn mark(&mut self, id: ChunkId) -> bool {
        self.ids.binary_search(&id).map(|at| self.is_marked[at] = true).is_ok()
    }

    fn into_iter(self) -> impl Iterator<Item = (ChunkId, bool)> {
        self.ids.into_iter().zip(self.is_marked)
    }
}
