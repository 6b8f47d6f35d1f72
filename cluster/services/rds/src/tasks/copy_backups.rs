//! Writes the pieces of a snapshot's copy that has another key than its source, or whose source is in another region.
//!
//! A piece's encryption is deterministic, so a new leader repeats an interrupted copy under the same names.

use super::{BACKUP_POINT, deadline};
use crate::archive;
use crate::arns;
use crate::prelude::*;
use crate::snapshots::peer_copy::{self, Outage};
use breakwater_meta::Mirror;
use breakwater_resources::{Leadership, Pass, Task, TaskError};
use breakwater_sql_contract::{BACKUPS, BackupRecord, BackupState, CompleteBackup, backup_key, backup_pieces};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

/// Each copy holds a piece in memory. Further ones wait. The limit is per source region, so that copies from an
/// unreachable one hold up no others.
const CONCURRENCY_MAX: usize = 4;

pub struct CopyBackups {
    pub ctx: Arc<Context>,
    /// A mirror of [`BACKUPS`].
    pub backups: Arc<Mirror>,
}

#[derive(Default)]
pub struct CopyState {
    /// The number of backups and their highest revision, when none of them was a pending copy.
    idle_at: Option<(usize, u64)>,
    /// By the key of a pending copy.
    outages: BTreeMap<Vec<u8>, Arc<Mutex<Outage>>>,
}

impl Task for CopyBackups {
    const NAME: &'static str = "rds.copy_backups";
    const INTERVAL: Duration = Duration::from_secs(2);
    const RECORDS: &'static [&'static [u8]] = &[BACKUPS];
    type State = CopyState;

    async fn run_once(&self, pass: &Pass, state: &mut CopyState) -> Result<(), TaskError> {
        let entries = self.backups.scan_prefix(BACKUPS);
        let version = (entries.len(), entries.iter().map(|entry| entry.mod_revision).max().unwrap_or_default());
        if state.idle_at == Some(version) {
            return Ok(());
        }
        let mut pending = pass.decode_all::<BackupRecord>(&entries);
        pending.retain(|backup| backup.record.copy_of.is_some() && backup.record.state == BackupState::Requested);
        pending.sort_by_key(|backup| backup.revision);
        state.idle_at = pending.is_empty().then_some(version);
        state.outages.retain(|key, _| pending.iter().any(|backup| backup.key == *key));
        let mut counts = BTreeMap::<Option<String>, usize>::new();
        for backup in pending {
            let source = backup.record.peer_snapshot.as_deref().and_then(|arn| arns::parse(SNAPSHOT, arn));
            let count = counts.entry(source.map(|(owner, _)| owner.region.as_str().to_owned())).or_default();
            if *count == CONCURRENCY_MAX {
                continue;
            }
            *count += 1;
            let (key, revision) = (backup.key.clone(), backup.revision);
            let outage = state.outages.entry(key.clone()).or_default().clone();
            let work = run(self.ctx.clone(), pass.leadership().clone(), backup, outage);
            pass.spawn_worker(BACKUP_POINT, (&key, revision), work);
        }
        Ok(())
    }
}

async fn run(
    ctx: Arc<Context>,
    leadership: Leadership,
    mut backup: Versioned<BackupRecord>,
    outage: Arc<Mutex<Outage>>,
) -> Result<(), TaskError> {
    let mut outage = outage.lock().await;
    backup.record.state = match copy(&ctx, &leadership, &backup.record, &mut outage).await {
        Ok(complete) => BackupState::Complete(complete),
        // A key has become inaccessible, or the source is damaged.
        Err(TaskError::Service(error)) if error.status < 500 => {
            tracing::error!(backup = backup.record.id, %error, "failed to copy snapshot, giving up");
            BackupState::Failed(error.to_string())
        }
        Err(error) => return Err(error),
    };
    Ok(ctx.write(vec![backup.unchanged()], vec![backup.put()?]).await.map(drop)?)
}

async fn copy(
    ctx: &Context,
    leadership: &Leadership,
    backup: &BackupRecord,
    outage: &mut Outage,
) -> Result<CompleteBackup, TaskError> {
    if let Some(arn) = &backup.peer_snapshot {
        return peer_copy::fetch(ctx, leadership, backup, arn, outage).await;
    }
    let source = ctx.read::<BackupRecord>(&backup_key(backup.copy_of.as_deref().unwrap_or_default())).await?;
    let (Some(BackupRecord { state: BackupState::Complete(from), encryption, .. }), Some(new_encryption)) =
        (source, &backup.encryption)
    else {
        return Err(invalid_state("the source was deleted").into());
    };
    let old_key = match &encryption {
        Some(encryption) => Some(ctx.backup_key(encryption, deadline()).await?),
        None => None,
    };
    let keys = Arc::new((old_key, ctx.backup_key(new_encryption, deadline()).await?));
    let to = CompleteBackup { pieces: backup_pieces(&backup.id), ..from.clone() };
    for number in 0..from.count {
        if !leadership.is_leader() {
            return Err(TaskError::other("this node no longer leads"));
        }
        let (old_name, new_name, keys) = (from.piece_name(number), to.piece_name(number), keys.clone());
        let piece = archive::get(&ctx.blobs, &old_name).await.map_err(TaskError::other)?;
        let piece = piece.ok_or_else(|| invalid_state(format!("piece {old_name} is missing from the archive")))?;
        let encrypt = move || match &*keys {
            (Some(old_key), new_key) => new_key.seal(&new_name, old_key.open(&old_name, piece.to_vec())?),
            (None, new_key) => new_key.seal(&new_name, piece.to_vec()),
        };
        let sealed = spawn_blocking(encrypt).await.map_err(TaskError::other)?;
        let sealed = sealed.map_err(|error| invalid_state(error.to_string()))?;
        archive::put(&ctx.blobs, &to.piece_name(number), sealed.into()).await.map_err(TaskError::other)?;
    }
    Ok(to)
}
