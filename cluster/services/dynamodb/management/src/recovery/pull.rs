//! Pulls the changes of a table's partitions into its archive's segments.
//!
//! A request for a page lets the partition delete the changes before it. So a pull goes in sweeps: each reads one page
//! of every partition that has more, and stores them before the next begins.

use super::archiver::{Archiver, Interrupted, needs_base};
use super::record::{Base, OLDEST_CHANGE};
use super::schedule::Schedule;
use crate::backups::files::{self, Change, FILE_BYTES};
use crate::backups::record::STORE_TIMEOUT;
use breakwater_dynamodb::rpc::{ArchivePage, PartitionRequest, PartitionResponse};
use breakwater_dynamodb::tables::{self, TableRecord};
use breakwater_meta::{Compare, Op, Txn};
use breakwater_types::GroupId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

const PAGE_TIMEOUT: Duration = Duration::from_secs(5);
/// A smaller segment is rewritten with the next changes, so a table with few writes has few files.
const SEGMENT_BYTES_MIN: usize = 256 << 10;

/// Pages that are read but not stored yet.
#[derive(Default)]
struct Batch {
    frames: Vec<u8>,
    bytes: u64,
    oldest_unix_ms: Option<i64>,
    positions: BTreeMap<GroupId, u64>,
}

/// The progress of one pull.
#[derive(Default)]
struct Progress {
    /// The partitions that have more changes. Children have higher numbers than their parents.
    remaining: BTreeSet<GroupId>,
    /// Each partition's end as of its first page, with its time. Without that bound, a busy one would be read forever.
    targets: BTreeMap<GroupId, (u64, i64)>,
    /// The partitions that couldn't be read, and their descendants.
    failed: BTreeSet<GroupId>,
    error: Option<String>,
    /// The partitions that were split, and were read to their end.
    closed: BTreeSet<GroupId>,
    /// Every change before this time is read from the partitions that are no longer remaining.
    complete_unix_ms: Option<i64>,
    has_changes: bool,
}

impl Progress {
    /// Whether a partition may be read now. A key's changes stay in order only if a child comes after its parent.
    fn is_ready(&mut self, table: &TableRecord, group: GroupId) -> bool {
        let Some(parent) = table.parent_of(group).map(|parent| parent.partition.group) else { return true };
        if self.failed.contains(&parent) {
            self.fail(group);
        }
        !self.failed.contains(&parent) && !self.remaining.contains(&parent)
    }

    fn fail(&mut self, group: GroupId) {
        self.remaining.remove(&group);
        self.failed.insert(group);
    }

    fn record(&mut self, group: GroupId, page: &ArchivePage) {
        self.has_changes |= page.upto > page.after;
        let (end, complete_unix_ms) = *self.targets.entry(group).or_insert((page.end, page.complete_unix_ms));
        if page.upto < end {
            return;
        }
        self.remaining.remove(&group);
        match page.children {
            Some(children) => {
                self.closed.insert(group);
                self.remaining.extend(children);
            }
            None => self.complete_unix_ms = earlier(self.complete_unix_ms, Some(complete_unix_ms)),
        }
    }
}

fn earlier(a: Option<i64>, b: Option<i64>) -> Option<i64> {
    a.into_iter().chain(b).min()
}

impl Archiver<'_> {
    /// Archives all changes up to now, and starts a base if one is due. Returns false if a restore needs later changes.
    pub(super) async fn pull(&mut self, schedule: &Mutex<Schedule>) -> Result<bool, Interrupted> {
        let size = self.ctx.stats.of(&self.table.partitions);
        let mut progress = Progress::default();
        progress.remaining.extend(self.table.partitions.iter().map(|partition| partition.group));
        // The first base starts later, so it has the changes of all partitions that are retired by now.
        let has_base = !self.archive.bases.is_empty() || self.archive.next_base.is_some();
        for retired in self.table.retired.iter().filter(|retired| !retired.is_archived) {
            let is_needed = has_base && retired.index.is_none();
            (if is_needed { &mut progress.remaining } else { &mut progress.closed }).insert(retired.partition.group);
        }
        if !has_base {
            let confirmed = self.ctx.router.await_config(&self.table, Instant::now() + PAGE_TIMEOUT).await;
            confirmed.map_err(|error| format!("not all partitions retain their changes yet: {error}"))?;
        }
        while !progress.remaining.is_empty() {
            self.sweep(&mut progress).await?;
        }
        self.mark_archived(&progress.closed).await?;
        if let Some(error) = progress.error {
            return Err(Interrupted::Failed(error));
        }
        schedule.lock().record_pull(Instant::now(), size, progress.has_changes);
        self.conclude(progress.complete_unix_ms.unwrap_or_default()).await?;
        Ok(!self.archive.is_behind())
    }

    async fn sweep(&mut self, progress: &mut Progress) -> Result<(), Interrupted> {
        let mut batch = Batch::default();
        for group in progress.remaining.clone() {
            if self.table.find(group).is_none() {
                self.reload_table().await?;
            }
            if !progress.is_ready(&self.table, group) {
                continue;
            }
            match self.read_page(group).await {
                Ok(page) => {
                    progress.record(group, &page);
                    self.append(&mut batch, group, page).await?;
                }
                Err(error) => {
                    progress.fail(group);
                    progress.error.get_or_insert(format!("failed to read changes of partition {}: {error}", group.0));
                }
            }
            if batch.bytes >= FILE_BYTES {
                self.store(std::mem::take(&mut batch)).await?;
            }
        }
        self.store(batch).await
    }

    async fn read_page(&self, group: GroupId) -> Result<ArchivePage, String> {
        let (_, partition) = self.table.find(group).ok_or("it no longer exists")?;
        let after = self.archive.positions.get(&group).copied();
        let request = PartitionRequest::ReadArchive { number: self.archive.id.number, after };
        match self.ctx.router.leader_by_id(self.table.id, partition, request, Instant::now() + PAGE_TIMEOUT).await {
            Ok(PartitionResponse::Archive(page)) => Ok(page),
            Ok(_) => Err("unexpected response type".to_owned()),
            Err(e) => Err(e.to_string()),
        }
    }

    async fn append(&mut self, batch: &mut Batch, group: GroupId, page: ArchivePage) -> Result<(), String> {
        if page.upto > page.after {
            batch.positions.insert(group, page.upto);
        }
        let changes: Vec<_> = page.changes.into_iter().map(|c| Change::new(c.hlc, c.key, c.item)).collect();
        if !changes.is_empty() {
            batch.bytes += changes.iter().map(Change::bytes).sum::<u64>();
            batch.oldest_unix_ms = earlier(batch.oldest_unix_ms, changes.iter().map(|change| change.unix_ms).min());
            batch.frames.extend(self.codec().await?.frame(changes).await?);
        }
        Ok(())
    }

    /// Stores a batch as the next version of the open segment, in one transaction with its positions.
    async fn store(&mut self, batch: Batch) -> Result<(), Interrupted> {
        if batch.positions.is_empty() {
            return Ok(());
        }
        let (archive, table) = (&mut self.archive, &self.table);
        archive.positions.extend(batch.positions);
        archive.positions.retain(|group, _| table.find(*group).is_some());
        let Some(mut oldest_unix_ms) = batch.oldest_unix_ms else { return self.commit(None).await };
        let segment = archive.id.segment(&table.scope, archive.next_segment);
        let version = |number: u32| format!("{segment}{number:06}");
        let mut contents = batch.frames;
        if let Some(previous) = archive.open_versions.checked_sub(1) {
            let (metadata, frames) = files::read(self.blobs, &version(previous)).await?;
            oldest_unix_ms =
                oldest_unix_ms.min(metadata.get(OLDEST_CHANGE).and_then(|ms| ms.parse().ok()).unwrap_or(0));
            contents = [&frames[..], &contents].concat();
        }
        let (name, has_previous) = (version(archive.open_versions), archive.open_versions > 0);
        archive.open_versions += 1;
        archive.changed_bytes += batch.bytes;
        if contents.len() >= SEGMENT_BYTES_MIN {
            archive.close_segment();
        }
        let metadata = BTreeMap::from([(OLDEST_CHANGE.to_owned(), oldest_unix_ms.to_string())]);
        self.commit(Some((&name, contents, metadata))).await?;
        if has_previous {
            // A version that a crash leaves behind is ignored by restores, and expires with its segment.
            files::delete(self.blobs, &segment, Some(&name)).await?;
        }
        Ok(())
    }

    /// Records that retired partitions are no longer needed here.
    async fn mark_archived(&mut self, closed: &BTreeSet<GroupId>) -> Result<(), Interrupted> {
        let is_new =
            |retired: &tables::RetiredPartition| !retired.is_archived && closed.contains(&retired.partition.group);
        while self.table.retired.iter().any(is_new) {
            let mut table = (*self.table).clone();
            table.retired.iter_mut().for_each(|retired| retired.is_archived |= is_new(retired));
            let key = tables::key(&table.scope, &table.name);
            let compares = vec![Compare::ModRevision(key.clone(), self.table_revision)];
            let txn = Txn { compares, success: vec![Op::put(key, table.to_stored()?)], failure: vec![] };
            self.ctx.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map_err(|e| e.to_string())?;
            self.reload_table().await?;
        }
        Ok(())
    }

    /// Ends a pull that every partition has answered, which proves that all of them record their changes.
    async fn conclude(&mut self, complete_unix_ms: i64) -> Result<(), Interrupted> {
        let starts_base = needs_base(self.ctx, &self.archive, &self.table);
        let archive = &mut self.archive;
        let has_caught_up = archive.is_behind() && complete_unix_ms >= archive.requested_unix_ms;
        if !starts_base && !has_caught_up {
            return Ok(());
        }
        archive.close_segment();
        archive.complete_unix_ms = archive.complete_unix_ms.max(complete_unix_ms);
        if starts_base {
            let number = archive.bases.last().map_or(0, |base| base.number + 1);
            archive.next_base = Some(Base { number, first_segment: archive.next_segment, ..Base::default() });
            archive.changed_bytes = 0;
        }
        self.commit(None).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pull_ends_although_the_feed_grows_faster_than_it_is_read() {
        let (group, mut progress) = (GroupId(1_000), Progress::default());
        progress.remaining.insert(group);
        let page = |after, end, complete_unix_ms| ArchivePage {
            after,
            upto: after + 10,
            changes: Vec::new(),
            end,
            complete_unix_ms,
            children: None,
        };
        progress.record(group, &page(0, 15, 1));
        assert!(progress.remaining.contains(&group));
        progress.record(group, &page(10, 40, 2));
        assert_eq!((progress.remaining.len(), progress.complete_unix_ms), (0, Some(1)));
    }
}
