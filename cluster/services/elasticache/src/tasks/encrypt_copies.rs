//! Creates the data of snapshots that were copied with another KMS key, by encrypting their source's pieces anew.

use super::{read, write};
use crate::archive::{BLOB_TIMEOUT, PREFIX};
use crate::encryption::is_refusal;
use crate::events::{cache_event, owner_of};
use crate::prelude::*;
use crate::snapshot_record::SnapshotRecord;
use breakwater_blobs::{Also, BlobError};
use breakwater_cache_contract::copies::{COPIES, CompleteCopy, CopyRecord, CopyState};
use breakwater_meta::Mirror;
use breakwater_resources::{Pass, Task, TaskError};
use std::time::Duration;
use tokio::time::Instant;

const RETRY_DELAY: Duration = Duration::from_secs(2);

pub struct EncryptCopies {
    pub context: Arc<Context>,
    pub copies: Arc<Mirror>,
}

impl Task for EncryptCopies {
    const NAME: &'static str = "elasticache.encrypt_copies";
    const INTERVAL: Duration = Duration::from_secs(3_600);
    const FIRST_DELAY: Duration = Duration::ZERO;
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.copies)
    }

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        for copy in pass.decode_all::<CopyRecord>(&self.copies.scan_prefix(COPIES)) {
            if copy.record.source.is_some() {
                let (ctx, key) = (self.context.clone(), copy.key.clone());
                pass.spawn_worker("task.cache_copy_encryption", copy.id(), async move { encrypt(&ctx, &key).await });
                pass.run_again_in(RETRY_DELAY);
            }
        }
        Ok(())
    }
}

/// Marks a copy as failed because KMS refuses a key, with an event of the cache that its snapshot is of.
pub async fn fail_copy(ctx: &Context, mut copy: Versioned<CopyRecord>, reason: &str) -> Result<(), TaskError> {
    if copy.record.state != CopyState::Requested {
        return Ok(());
    }
    (copy.record.state, copy.record.source) = (CopyState::Failed(reason.to_owned()), None);
    let mut ops = vec![copy.put()?];
    for owner in &copy.record.owners {
        if let (Some((scope, ..)), Some(snapshot)) = (owner_of(owner), read::<SnapshotRecord>(ctx, owner).await?) {
            let SnapshotRecord { name, source, is_of_group, .. } = snapshot.record;
            let message = format!("Snapshot {name} failed: the KMS key can't be used: {reason}");
            ops.push(cache_event(ctx, (&scope, if is_of_group { GROUP } else { CLUSTER }, &source), &message)?);
        }
    }
    write(ctx, vec![copy.unchanged()], ops).await.map(drop)
}

async fn encrypt(ctx: &Context, record_key: &[u8]) -> Result<(), TaskError> {
    let Some(mut copy) = read::<CopyRecord>(ctx, record_key).await? else { return Ok(()) };
    let (Some((source, source_key)), Some(key)) = (copy.record.source.clone(), copy.record.data_key.clone()) else {
        return Ok(());
    };
    let deadline = || Instant::now() + BLOB_TIMEOUT;
    let keys = async {
        let source_key = match &source_key {
            Some(key) => Some(ctx.snapshot_key(key, deadline()).await?),
            None => None,
        };
        Ok::<_, AwsError>((source_key, ctx.snapshot_key(&key, deadline()).await?))
    };
    let (source_key, key) = match keys.await {
        Err(error) if is_refusal(&error) => return fail_copy(ctx, copy, &error.message).await,
        keys => keys?,
    };
    let target = CompleteCopy { pieces: format!("{}/", copy.record.id), ..source.clone() };
    copy.record.state = CopyState::Complete(target.clone());
    for (from, to) in (0..source.count).map(|number| (source.piece(number), target.piece(number))) {
        let found = ctx.blobs.get(&format!("{PREFIX}{from}"), deadline()).await.map_err(TaskError::other)?;
        let Some((_, data)) = found else {
            copy.record.state = CopyState::Failed(format!("piece {from} of the source is missing"));
            break;
        };
        let plain = source_key.as_ref().map_or_else(|| Ok(data.to_vec()), |key| key.open(from.as_bytes(), &data))?;
        let sealed = key.seal(to.as_bytes(), &plain)?;
        match ctx.blobs.put(&format!("{PREFIX}{to}"), sealed.into(), BTreeMap::new(), Also::default(), deadline()).await
        {
            // An earlier attempt has stored the same plaintext.
            Ok(_) | Err(BlobError::Exists) => {}
            Err(error) => return Err(TaskError::other(error)),
        }
    }
    copy.record.source = None;
    write(ctx, vec![copy.unchanged()], vec![copy.put()?]).await.map(drop)
}
