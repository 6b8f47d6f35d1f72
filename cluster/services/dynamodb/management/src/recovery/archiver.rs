//! Maintains one archive: decides on its next step, writes its bases, and deletes what has expired.

use super::record::{Archive, ArchiveId, Base};
use super::schedule::Schedule;
use crate::backups::files::{self, Codec, DumpFile};
use crate::backups::loader::with_cause;
use crate::backups::record::{STORE_TIMEOUT, Source, read_record, restores_in_progress, write_if_unchanged};
use breakwater_blobs::Blobs;
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::encryption::{data_key, is_inaccessible};
use breakwater_dynamodb::tables::{TableRecord, TableStatus};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Entry, Op};
use breakwater_types::Scope;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::Instant;

/// Bases are at least this many archive intervals apart, which bounds their number: six hours by default.
const BASE_GAP_INTERVALS: u32 = 360;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Pull,
    WriteBase,
    /// Removes the oldest base from the record.
    Expire,
    DeleteExpired,
}

/// Why a step ended early.
pub(super) enum Interrupted {
    /// A record was modified concurrently. The next step starts from what is stored.
    Conflict,
    Failed(String),
}

impl From<String> for Interrupted {
    fn from(error: String) -> Self {
        Interrupted::Failed(error)
    }
}

pub(super) fn needs_base(ctx: &Context, archive: &Archive, table: &TableRecord) -> bool {
    let gap = ctx.settings.scaling.archive_interval.saturating_mul(BASE_GAP_INTERVALS);
    let gap_ms = i64::try_from(gap.as_millis()).unwrap_or(i64::MAX);
    table.status == TableStatus::Active && archive.needs_base(period_days(table), gap_ms, ctx.settings.clock.unix_ms())
}

fn period_days(table: &TableRecord) -> u32 {
    table.recovery.as_ref().map_or(0, |recovery| recovery.period_days)
}

fn next_step(ctx: &Context, archive: &Archive, table: &TableRecord, schedule: &Schedule) -> Option<Step> {
    let is_readable = !is_inaccessible(table);
    if table.status != TableStatus::Active {
        return (is_readable && archive.is_behind()).then_some(Step::Pull);
    }
    let (interval, size) = (ctx.settings.scaling.archive_interval, ctx.stats.of(&table.partitions));
    let needs_pull = archive.is_behind()
        || table.retired.iter().any(|retired| !retired.is_archived)
        || needs_base(ctx, archive, table)
        || schedule.is_pull_due(Instant::now(), interval, size);
    let steps = [
        (is_readable && needs_pull, Step::Pull),
        (is_readable && archive.next_base.is_some(), Step::WriteBase),
        (archive.has_expired_files, Step::DeleteExpired),
        (archive.has_expired_base(period_days(table), ctx.settings.clock.unix_ms()), Step::Expire),
    ];
    steps.into_iter().find_map(|(is_needed, step)| is_needed.then_some(step))
}

/// Whether [`step`] has something to do, according to the mirror.
pub fn is_due(ctx: &Context, scope: &Scope, archive: &Archive, schedule: &Schedule) -> bool {
    let table = ctx.known_table(scope, &archive.table_name).filter(|table| ArchiveId::of(table) == Some(archive.id));
    !schedule.is_paused(Instant::now()) && table.is_none_or(|table| next_step(ctx, archive, &table, schedule).is_some())
}

/// Does the next step, and returns whether another one can follow at once.
pub async fn step(
    ctx: &Context,
    blobs: &Blobs,
    scope: &Scope,
    key: &[u8],
    schedule: &Mutex<Schedule>,
) -> Result<bool, String> {
    let outcome = match try_step(ctx, blobs, scope, key, schedule).await {
        Ok(None) => return Ok(false),
        Ok(Some(true)) | Err(Interrupted::Conflict) => return Ok(true),
        Ok(Some(false)) => Ok(false),
        Err(Interrupted::Failed(error)) => Err(error),
    };
    schedule.lock().pause(Instant::now());
    outcome
}

/// Returns `None` if there is nothing to do, and otherwise whether the step could be completed.
async fn try_step(
    ctx: &Context,
    blobs: &Blobs,
    scope: &Scope,
    key: &[u8],
    schedule: &Mutex<Schedule>,
) -> Result<Option<bool>, Interrupted> {
    let Some(entry) = read_record(ctx, key).await? else { return Ok(None) };
    let archive: Archive = from_stored(&entry.value)?;
    let Some((table, table_revision)) = table_of(ctx, scope, &archive).await? else {
        return Ok(Some(delete(ctx, blobs, scope, &entry, &archive).await?));
    };
    let Some(step) = next_step(ctx, &archive, &table, &schedule.lock()) else { return Ok(None) };
    let mut archiver = Archiver { ctx, blobs, entry, archive, table, table_revision, codec: None };
    Ok(Some(match step {
        Step::Pull => archiver.pull(schedule).await?,
        Step::WriteBase => archiver.write_base().await.map(|()| true)?,
        Step::Expire => archiver.expire().await?,
        Step::DeleteExpired => archiver.delete_expired().await.map(|()| true)?,
    }))
}

/// Reads the table, unless it is gone or no longer has this archive.
async fn table_of(ctx: &Context, scope: &Scope, archive: &Archive) -> Result<Option<(Arc<TableRecord>, u64)>, String> {
    let found = ctx.table_now(scope, &archive.table_name).await.map_err(|e| e.to_string())?;
    Ok(found.filter(|(table, _)| ArchiveId::of(table) == Some(archive.id)))
}

/// Returns the number of the oldest base that a restore in progress reads. A restore that starts later changes the
/// archive's record.
async fn oldest_base_in_use(ctx: &Context, scope: &Scope, id: ArchiveId) -> Result<Option<u32>, String> {
    let mut restores = Vec::new();
    for scope in [scope, &super::copy::scope(ctx)?] {
        let found = restores_in_progress(&ctx.meta, scope, Instant::now() + STORE_TIMEOUT).await;
        restores.extend(found.map_err(|e| e.to_string())?);
    }
    let bases = restores.into_iter().filter_map(|restore| match restore.source {
        Source::PointInTime(replay) if replay.archive == id => Some(replay.base),
        _ => None,
    });
    Ok(bases.min())
}

/// Deletes an archive that its table no longer has. Returns false while a restore reads it.
async fn delete(ctx: &Context, blobs: &Blobs, scope: &Scope, entry: &Entry, archive: &Archive) -> Result<bool, String> {
    if oldest_base_in_use(ctx, scope, archive.id).await?.is_some() {
        return Ok(false);
    }
    // Rewriting the record first stops a deposed leader from adding a file after the others are deleted.
    if !write_if_unchanged(ctx, entry, vec![archive.put(scope)?]).await? {
        return Ok(true);
    }
    files::delete(blobs, &archive.id.folder(scope), None).await?;
    let success = vec![Op::Delete { key: entry.key.to_vec() }];
    let txn = breakwater_meta::Txn { success, ..Default::default() };
    ctx.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map_err(|e| e.to_string())?;
    tracing::info!(table = archive.table_name, "deleted archive of table");
    Ok(true)
}

/// An archive and its table during one step.
pub(super) struct Archiver<'a> {
    pub ctx: &'a Context,
    pub blobs: &'a Blobs,
    entry: Entry,
    pub archive: Archive,
    /// It is read after the archive, so it has every partition that the archive knows and that still exists.
    pub table: Arc<TableRecord>,
    pub table_revision: u64,
    codec: Option<Codec>,
}

impl Archiver<'_> {
    pub async fn codec(&mut self) -> Result<Codec, String> {
        // The table may have got a key since the previous file.
        if let Some(codec) = self.codec.as_ref().filter(|codec| codec.0.is_some()) {
            return Ok(codec.clone());
        }
        // A restore that was requested before the table had a key needs that key for the next file.
        self.archive.encryption.clone_from(&self.table.encryption);
        let cipher = data_key(self.ctx, &self.table.scope, &self.table.name, self.table.encryption.as_ref()).await;
        Ok(self.codec.insert(Codec(cipher.map_err(|e| with_cause(&e))?)).clone())
    }

    pub async fn reload_table(&mut self) -> Result<(), Interrupted> {
        let found = table_of(self.ctx, &self.table.scope, &self.archive).await?;
        (self.table, self.table_revision) = found.ok_or(Interrupted::Conflict)?;
        Ok(())
    }

    /// Stores the archive's record, in one transaction with a file if there is one, and reads it back.
    pub async fn commit(&mut self, file: Option<(&str, Vec<u8>, BTreeMap<String, String>)>) -> Result<(), Interrupted> {
        let is_stored = match file {
            Some(file) => files::store(self.blobs, file, (&self.entry, to_stored(&self.archive)?)).await?,
            None => write_if_unchanged(self.ctx, &self.entry, vec![self.archive.put(&self.table.scope)?]).await?,
        };
        if !is_stored {
            return Err(Interrupted::Conflict);
        }
        self.entry = read_record(self.ctx, &self.entry.key).await?.ok_or(Interrupted::Conflict)?;
        self.archive = from_stored(&self.entry.value)?;
        self.reload_table().await
    }

    async fn write_base(&mut self) -> Result<(), Interrupted> {
        let Some(mut base) = self.archive.next_base.take() else { return Ok(()) };
        let codec = self.codec().await?;
        let file = DumpFile::read(self.ctx, &self.table, &codec, base.cursor.take()).await?;
        let name = self.archive.id.base_file(&self.table.scope, base.number, base.files);
        base.files += 1;
        base.bytes += file.bytes;
        // Some clients send whole seconds, so the earliest restorable time is one.
        let newest_unix_ms = file.newest_unix_ms.max(self.ctx.settings.clock.unix_ms());
        base.ended_unix_ms = base.ended_unix_ms.max((newest_unix_ms / 1_000 + 1) * 1_000);
        match file.next {
            Some(cursor) => self.archive.next_base = Some(Base { cursor: Some(cursor), ..base }),
            None => self.archive.bases.push(base),
        }
        self.commit(Some((&name, file.contents, BTreeMap::new()))).await
    }

    /// Returns false while a restore reads the oldest base.
    async fn expire(&mut self) -> Result<bool, Interrupted> {
        let in_use = oldest_base_in_use(self.ctx, &self.table.scope, self.archive.id).await?;
        if self.archive.bases.first().is_none_or(|oldest| Some(oldest.number) == in_use) {
            return Ok(false);
        }
        self.archive.bases.remove(0);
        self.archive.has_expired_files = true;
        self.commit(None).await.map(|()| true)
    }

    async fn delete_expired(&mut self) -> Result<(), Interrupted> {
        let (id, scope) = (self.archive.id, &self.table.scope);
        if let Some(oldest) = self.archive.bases.first() {
            files::delete(self.blobs, &id.bases(scope), Some(&id.base_file(scope, oldest.number, 0))).await?;
            files::delete(self.blobs, &id.segments(scope), Some(&id.segment(scope, oldest.first_segment))).await?;
        }
        self.archive.has_expired_files = false;
        self.commit(None).await
    }
}
