//! Fills one table from a backup or an archive.

use super::files::{self, Codec};
use super::json_files;
use super::loader::{Claim, TableLoader, with_cause};
use super::record::{Backup, PlannedIndex, Restore, Source, backup_key, read_record, table_of, write_if_unchanged};
use crate::recovery::replay;
use breakwater_blobs::Blobs;
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::encryption::data_key;
use breakwater_dynamodb::tables::EncryptionRecord;
use breakwater_meta::Op;
use breakwater_meta::records::from_stored;
use breakwater_types::Scope;

/// Restores the next file, and returns whether another step can follow at once.
pub async fn step(ctx: &Context, blobs: &Blobs, scope: &Scope, key: &[u8]) -> Result<bool, String> {
    let Some(entry) = read_record(ctx, key).await? else { return Ok(false) };
    let restore: Restore = from_stored(&entry.value)?;
    let mut loader = match TableLoader::claim(ctx, scope, &table_of(key), restore.table).await? {
        Claim::Ready(loader) => loader,
        Claim::Waiting | Claim::Filled => return Ok(false),
        Claim::Gone => {
            return write_if_unchanged(ctx, &entry, vec![Op::Delete { key: key.to_vec() }]).await.map(|_| false);
        }
    };
    match restore.source {
        Source::Backup => from_backup(ctx, blobs, &mut loader).await,
        Source::PointInTime(_) => replay::step(ctx, blobs, &mut loader).await,
        Source::Import => Ok(false),
    }
}

/// Returns the codec for the files of a source table. If KMS refuses, the restore is recorded as blocked.
pub async fn source_codec(
    ctx: &Context,
    loader: &mut TableLoader<'_>,
    (scope, table): (&Scope, &str),
    encryption: Option<&EncryptionRecord>,
) -> Result<Codec, String> {
    let opened = data_key(ctx, scope, table, encryption).await;
    let was_blocked = std::mem::replace(&mut loader.restore.is_blocked, opened.as_ref().is_err_and(|e| e.status < 500));
    if loader.restore.is_blocked && !was_blocked {
        loader.save().await?;
    }
    opened.map(Codec).map_err(|e| format!("failed to decrypt the source's data key: {}", with_cause(&e)))
}

async fn from_backup(ctx: &Context, blobs: &Blobs, loader: &mut TableLoader<'_>) -> Result<bool, String> {
    let found = read_record(ctx, &backup_key(&loader.table.scope, &loader.restore.backup)).await?;
    let backup: Backup = from_stored(&found.ok_or("the backup no longer exists")?.value)?;
    let source = backup.source()?;
    if loader.restore.files_done < backup.files {
        let name = backup.file(&source.scope, loader.restore.files_done);
        if backup.has_frames {
            let codec = source_codec(ctx, loader, (&source.scope, &source.name), source.encryption.as_ref()).await?;
            codec.load(loader, files::read(blobs, &name).await?.1, i64::MAX).await?;
        } else {
            json_files::load(loader, &files::read(blobs, &name).await?.1).await?;
        }
        loader.restore.files_done += 1;
        return loader.save().await;
    }
    if !loader.restore.has_planned_indexes {
        loader.restore.indexes = PlannedIndex::all_of(&source, loader.table.billing);
    }
    if loader.finish().await? {
        tracing::info!(
            table = loader.table.name,
            backup = backup.id,
            items = backup.items,
            "restored table items from backup"
        );
    }
    Ok(true)
}
