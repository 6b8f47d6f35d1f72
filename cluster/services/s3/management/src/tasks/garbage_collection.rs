//! Deletes what nothing refers to any more: the parts of finished uploads, and the blobs of large objects and of uploads
//! that failed.

use super::{STORE_TIMEOUT, next_page};
use breakwater_blobs::deletion;
use breakwater_meta::{RangeRequest, Txn};
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_s3::piece::Piece;
use breakwater_s3::prelude::*;
use breakwater_s3::record::{Garbage, PENDING, PendingDeletion, Upload, UploadedPart, parts, pending_key, random_id};
use breakwater_types::AccountId;
use std::time::Duration;
use tokio::time::Instant;

/// The most records or blobs that one transaction deletes.
const BATCH_MAX: usize = 200;

pub struct CollectGarbage(pub Arc<Context>);

impl Task for CollectGarbage {
    const NAME: &'static str = "s3.garbage_collection";
    const INTERVAL: Duration = Duration::from_secs(10);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let mut range = RangeRequest::prefix(PENDING.as_bytes(), BATCH_MAX);
        while let Some(entries) = next_page(&self.0.meta, &mut range).await? {
            for entry in &entries {
                let Some(pending) = pass.decode::<PendingDeletion>(entry) else { continue };
                if pending.record.not_before_unix_ms <= self.0.clock.unix_ms() {
                    pass.process("task.object_garbage", (&pending.key, pending.revision), self.collect(pass, &pending))
                        .await;
                }
            }
        }
        Ok(())
    }
}

impl CollectGarbage {
    async fn write(&self, ops: Vec<Op>) -> Result<(), TaskError> {
        if !ops.is_empty() {
            self.0.meta.txn(Txn { success: ops, ..Txn::default() }, Instant::now() + STORE_TIMEOUT).await?;
        }
        Ok(())
    }

    /// If a part or an upload is unreadable, the pending deletion remains, so that its blobs aren't leaked.
    async fn collect(&self, pass: &Pass, pending: &Versioned<PendingDeletion>) -> Result<(), TaskError> {
        let rest = std::str::from_utf8(&pending.key[PENDING.len()..]).ok();
        let account = rest.and_then(|rest| rest.split('/').next()?.parse().ok());
        let account: AccountId = account.ok_or_else(|| TaskError::other("the record's key has no account"))?;
        let is_complete = match &pending.record.garbage {
            Garbage::Blobs(pieces) => {
                self.delete_blobs(&account, pieces).await?;
                true
            }
            Garbage::Staged(piece) => return self.revoke_lease(pending, &account, *piece).await,
            Garbage::Parts { upload, used, .. } => self.delete_parts(pass, &account, upload, used).await?,
            Garbage::Uploads { bucket } => self.abort_uploads(pass, &account, bucket).await?,
        };
        if is_complete { self.write(vec![pending.delete()]).await } else { Ok(()) }
    }

    async fn delete_blobs(&self, account: &AccountId, pieces: &[Piece]) -> Result<(), TaskError> {
        let mut ops = Vec::new();
        for piece in pieces {
            for name in piece.blobs(account) {
                ops.push(deletion(&name));
                if ops.len() == BATCH_MAX {
                    self.write(std::mem::take(&mut ops)).await?;
                }
            }
        }
        self.write(ops).await
    }

    /// Moves the blobs of an upload to an ordinary deletion, which the next pass carries out. An upload that is still
    /// running can then neither add blobs nor commit. Nothing happens if it has renewed its lease or committed.
    async fn revoke_lease(
        &self,
        lease: &Versioned<PendingDeletion>,
        account: &AccountId,
        piece: Piece,
    ) -> Result<(), TaskError> {
        let pending = PendingDeletion { not_before_unix_ms: 0, garbage: Garbage::Blobs(vec![piece]) };
        let success = vec![lease.delete(), put(pending_key(account, &random_id()), &pending)?];
        let txn = Txn { compares: vec![lease.unchanged()], success, failure: vec![] };
        self.0.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await?;
        Ok(())
    }

    /// Deletes the records of an upload's parts, and the blobs of the parts that aren't in `used`.
    async fn delete_parts(
        &self,
        pass: &Pass,
        account: &AccountId,
        upload: &str,
        used: &[u16],
    ) -> Result<bool, TaskError> {
        let (mut range, mut is_complete) = (RangeRequest::prefix(&parts(account, upload), BATCH_MAX), true);
        while let Some(entries) = next_page(&self.0.meta, &mut range).await? {
            let (mut unused, mut ops) = (Vec::new(), Vec::new());
            for entry in &entries {
                let Some(part) = pass.decode::<UploadedPart>(entry) else {
                    is_complete = false;
                    continue;
                };
                if used.binary_search(&part.record.number).is_err() {
                    unused.push(part.record.piece);
                }
                ops.push(part.delete());
            }
            self.delete_blobs(account, &unused).await?;
            self.write(ops).await?;
        }
        Ok(is_complete)
    }

    /// Replaces each upload to a deleted bucket by a pending deletion of its parts.
    async fn abort_uploads(&self, pass: &Pass, account: &AccountId, bucket_id: &str) -> Result<bool, TaskError> {
        let prefix = format!("s3/{account}/upload/{bucket_id}/");
        let (mut range, mut is_complete) = (RangeRequest::prefix(prefix.as_bytes(), BATCH_MAX), true);
        while let Some(entries) = next_page(&self.0.meta, &mut range).await? {
            for entry in &entries {
                let Some(upload) = pass.decode::<Upload>(entry) else {
                    is_complete = false;
                    continue;
                };
                let id = &upload.record.id;
                let garbage = Garbage::Parts { upload: id.clone(), used: Vec::new(), response: String::new() };
                let pending = put(pending_key(account, id), &PendingDeletion { not_before_unix_ms: 0, garbage })?;
                self.write(vec![pending, upload.delete()]).await?;
            }
        }
        Ok(is_complete)
    }
}
