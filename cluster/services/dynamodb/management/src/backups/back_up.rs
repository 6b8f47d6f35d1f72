//! Writes, expires and deletes the files of one backup.

use super::files::{self, Codec, DumpFile};
use super::json_files;
use super::loader::with_cause;
use super::record::{Backup, STORE_TIMEOUT, State, folder, read_record, restores_in_progress, write_if_unchanged};
use breakwater_blobs::Blobs;
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::encryption::{data_key, is_inaccessible};
use breakwater_dynamodb::tables::{TableRecord, TableStatus};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Entry, Op};
use breakwater_types::Scope;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// Does the next step, and returns whether another one can follow at once.
pub async fn step(ctx: &Context, blobs: &Blobs, scope: &Scope, key: &[u8]) -> Result<bool, String> {
    let Some(entry) = read_record(ctx, key).await? else { return Ok(false) };
    let backup: Backup = from_stored(&entry.value)?;
    match backup.state {
        State::Creating => write_file(ctx, blobs, &entry, backup).await,
        State::Available if backup.is_expired(ctx.settings.clock.unix_ms()) => {
            let restores = restores_in_progress(&ctx.meta, scope, Instant::now() + STORE_TIMEOUT).await;
            match restores.map_err(|e| e.to_string())?.iter().any(|restore| restore.backup == backup.id) {
                true => Ok(false),
                false => mark_deleted(ctx, &entry, backup).await,
            }
        }
        State::Available => Ok(false),
        State::Deleted => {
            files::delete(blobs, &folder(scope, &backup.id), None).await?;
            write_if_unchanged(ctx, &entry, vec![Op::Delete { key: key.to_vec() }]).await.map(|_| false)
        }
    }
}

async fn mark_deleted(ctx: &Context, entry: &Entry, backup: Backup) -> Result<bool, String> {
    let deleted = to_stored(&Backup { state: State::Deleted, ..backup })?;
    write_if_unchanged(ctx, entry, vec![Op::put(entry.key.to_vec(), deleted)]).await
}

async fn write_file(ctx: &Context, blobs: &Blobs, entry: &Entry, mut backup: Backup) -> Result<bool, String> {
    let saved = backup.source()?;
    let live = ctx.table_now(&saved.scope, &saved.name).await.map_err(|e| e.to_string())?;
    // Only a table with recovery keeps its replicas while it is being deleted.
    let is_readable = |table: &TableRecord| table.status != TableStatus::Deleting || table.recovery.is_some();
    let Some((table, _)) = live.filter(|(table, _)| table.id == saved.id && is_readable(table)) else {
        tracing::warn!(
            table = saved.name,
            backup = backup.id,
            "table was deleted during its backup, deleting the backup"
        );
        return mark_deleted(ctx, entry, backup).await;
    };
    let file = if !backup.has_frames {
        json_files::scan(ctx, &table, backup.cursor.as_deref()).await?
    } else if is_inaccessible(&table) {
        return Ok(false);
    } else {
        // A restore knows only the saved record, so a key that the table got since then isn't used.
        let encryption = table.encryption.as_ref().filter(|_| saved.encryption.is_some());
        let cipher = data_key(ctx, &table.scope, &table.name, encryption).await;
        DumpFile::read(ctx, &table, &Codec(cipher.map_err(|e| with_cause(&e))?), backup.cursor.take()).await?
    };
    let name = backup.file(&table.scope, backup.files);
    backup.files += 1;
    backup.items += file.items;
    backup.bytes += file.bytes;
    backup.cursor = file.next;
    if backup.cursor.is_none() {
        backup.state = State::Available;
    }
    let is_stored = files::store(blobs, (&name, file.contents, BTreeMap::new()), (entry, to_stored(&backup)?)).await?;
    if is_stored && backup.state == State::Available {
        tracing::info!(table = table.name, backup = backup.id, items = backup.items, "backed up table");
    }
    Ok(true)
}
