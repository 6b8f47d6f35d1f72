//! Fills a table from an archive: first from a base, then from the segments after its start.

use super::record::{Archive, ArchiveId, OLDEST_CHANGE, Replay};
use crate::backups::files;
use crate::backups::loader::TableLoader;
use crate::backups::record::{STORE_TIMEOUT, Source, read_record};
use crate::backups::restore::source_codec;
use breakwater_blobs::Blobs;
use breakwater_dynamodb::node::Context;
use breakwater_meta::records::from_stored;
use tokio::time::Instant;

/// A segment has one version, and more only after crashes.
const VERSIONS_MAX: usize = 1_000;
/// One step skips at most this many segments that have only later changes.
const SKIPS_MAX: u64 = 200;

/// Restores the next file, and returns whether another step can follow at once.
pub async fn step(ctx: &Context, blobs: &Blobs, loader: &mut TableLoader<'_>) -> Result<bool, String> {
    let Source::PointInTime(mut replay) = loader.restore.source.clone() else { return Ok(false) };
    let (id, scope) = (replay.archive, replay.scope.clone());
    let Some(entry) = read_record(ctx, &id.key(&scope)).await? else { return abandon(loader).await };
    let mut archive: Archive = from_stored(&entry.value)?;
    let source = ctx.table_now(&scope, &archive.table_name).await.map_err(|e| e.to_string())?;
    let source = source.map(|(table, _)| table).filter(|table| table.id == id.table);
    if replay.end_segment.is_none() && source.as_deref().and_then(ArchiveId::of) != Some(id) {
        // The last pull may have ended between the two reads above.
        let Some(entry) = read_record(ctx, &id.key(&scope)).await? else { return abandon(loader).await };
        archive = from_stored(&entry.value)?;
        if archive.complete_unix_ms < replay.at_unix_ms {
            return abandon(loader).await;
        }
    }
    if replay.end_segment.is_none() && archive.complete_unix_ms >= replay.at_unix_ms {
        replay.end_segment = Some(archive.next_segment);
    }
    // The data key never changes, but the KMS key that wraps it may.
    let encryption = source.as_ref().map_or(&archive.encryption, |table| &table.encryption).as_ref();
    let codec = source_codec(ctx, loader, (&scope, &archive.table_name), encryption).await?;
    let file = match replay.end_segment {
        _ if loader.restore.files_done < replay.base_files => {
            loader.restore.files_done += 1;
            Some(id.base_file(&scope, replay.base, loader.restore.files_done - 1))
        }
        None => return Ok(false),
        Some(end) if replay.next_segment < end => next_segment(blobs, &mut replay, end).await?,
        Some(_) => {
            if loader.finish().await? {
                tracing::info!(
                    table = loader.table.name,
                    source = archive.table_name,
                    "restored table items to a point in time"
                );
            }
            return Ok(true);
        }
    };
    if let Some(file) = file {
        codec.load(loader, files::read(blobs, &file).await?.1, replay.at_unix_ms).await?;
    }
    loader.restore.source = Source::PointInTime(replay);
    loader.save().await
}

/// Advances to the next segment that has changes before the restore's time, and returns its file.
async fn next_segment(blobs: &Blobs, replay: &mut Replay, end: u64) -> Result<Option<String>, String> {
    for number in replay.next_segment..end.min(replay.next_segment + SKIPS_MAX) {
        let segment = replay.archive.segment(&replay.scope, number);
        let versions = blobs.list(&segment, None, VERSIONS_MAX, Instant::now() + STORE_TIMEOUT).await;
        let file = versions.map_err(|e| e.to_string())?.pop().ok_or_else(|| format!("{segment} is missing"))?;
        replay.next_segment = number + 1;
        let oldest_unix_ms = file.metadata.get(OLDEST_CHANGE).and_then(|ms| ms.parse::<i64>().ok());
        if oldest_unix_ms.is_none_or(|oldest| oldest < replay.at_unix_ms) {
            return Ok(Some(file.key));
        }
    }
    Ok(None)
}

/// This happens only if the source's account was deleted, or the source itself while its KMS key was unusable.
async fn abandon(loader: &TableLoader<'_>) -> Result<bool, String> {
    tracing::warn!(table = loader.table.name, "source of restore is gone before it was archived, deleting the table");
    loader.abandon().await.map(|is_done| !is_done)
}
