//! Stores the contents of an upload or a copy as they arrive, before any record refers to them.
//!
//! Contents that fit into one blob stay in memory, and are stored by the transaction that writes their record. Larger
//! ones are split. Their blobs belong to a lease, a [`PendingDeletion`] that the upload keeps postponing, until the
//! transaction that writes the record deletes it. So an upload that fails, or whose node dies, leaves nothing behind.

use crate::checksums::{Digests, Verifier, needs_upgrade};
use crate::encryption::ObjectKey;
use crate::errors::{from_blobs, from_store};
use crate::memory::{Permit, Transfers, Uploader, counted};
use crate::piece::{Piece, SPLIT_BYTES};
use crate::prelude::*;
use crate::record::{Garbage, PendingDeletion, pending_key};
use crate::versions::Plan;
use breakwater_aws::content::{Channel, RequestBody};
use breakwater_blobs::{Also, BlobError};
use breakwater_build::boxed;
use breakwater_meta::{MetaError, Txn};
use breakwater_types::AccountId;
use bytes::Bytes;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

/// The most that one request can upload or copy.
pub const REQUEST_BYTES_MAX: u64 = 5 << 30;
/// The same while the region has nodes that can't read split pieces.
const UNSPLIT_BYTES_MAX: u64 = 64 << 20;
/// How much of a body of unknown length is read before memory is reserved for it.
const PREFETCH_BYTES: usize = 64 << 10;
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a blob is retried, so that a long upload outlasts a failover.
const STORE_TIMEOUT: Duration = Duration::from_secs(45);
const RETRY_DELAY: Duration = Duration::from_millis(200);
const LEASE_MS: i64 = 60_000;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the contents that the client is sending.
pub fn request_body(call: &Call) -> RequestBody {
    call.content.as_ref().and_then(|content| content.take_body()).unwrap_or_else(|| Bytes::new().into())
}

fn uploader(call: &Call) -> Uploader {
    match call.content.as_ref().and_then(|content| content.authentication.as_ref()) {
        Some(client) if client.is_presigned || client.is_anonymous || client.channel == Channel::Form => {
            Uploader::Delegated
        }
        _ => Uploader::Direct,
    }
}

fn too_large(bytes: u64, bytes_max: u64) -> AwsError {
    AwsError::client("EntityTooLarge", "Your proposed upload exceeds the maximum allowed size")
        .with_extra("ProposedSize", json!(bytes))
        .with_extra("MaxSizeAllowed", json!(bytes_max))
}

/// Keeps garbage collection away from the blobs of a split piece. Dropping it hands them over, unless they were committed.
struct Lease {
    key: Vec<u8>,
    /// Stops the renewals. A value means that the lease's record has been deleted.
    committed: Option<oneshot::Sender<()>>,
}

impl Lease {
    /// `piece` has the largest size that it can reach.
    async fn acquire(ctx: &Arc<Context>, account: &AccountId, piece: Piece) -> Result<Lease, AwsError> {
        let key = pending_key(account, &hex::encode(piece.id));
        let record = |not_before_unix_ms| PendingDeletion { not_before_unix_ms, garbage: Garbage::Staged(piece) };
        let success = vec![put(key.clone(), &record(ctx.clock.unix_ms() + LEASE_MS))?];
        let created = ctx.meta.txn(Txn { success, ..Txn::default() }, Instant::now() + STEP_TIMEOUT).await;
        created.map_err(|e| from_store(&e))?;
        let (committed, stopped) = oneshot::channel();
        tokio::spawn(Lease::renew(ctx.clone(), key.clone(), piece, stopped));
        Ok(Lease { key, committed: Some(committed) })
    }

    async fn renew(ctx: Arc<Context>, key: Vec<u8>, piece: Piece, mut stopped: oneshot::Receiver<()>) {
        loop {
            let (not_before_unix_ms, is_last) = match timeout(RENEWAL_INTERVAL, &mut stopped).await {
                Ok(Ok(())) => return,
                Ok(Err(_)) => (0, true),
                Err(_) => (ctx.clock.unix_ms() + LEASE_MS, false),
            };
            let record = PendingDeletion { not_before_unix_ms, garbage: Garbage::Staged(piece) };
            let Ok(write) = put(key.clone(), &record) else { return };
            // The record is never created again: a commit whose outcome is unknown may have deleted it.
            let txn = Txn { compares: vec![Compare::Exists(key.clone())], success: vec![write], failure: vec![] };
            let written: Result<_, MetaError> = ctx.meta.txn(txn, Instant::now() + STEP_TIMEOUT).await;
            if let Err(e) = written {
                tracing::warn!(error = %e, "failed to update the lease of an upload, which expires unless it is renewed");
            }
            if is_last {
                return;
            }
        }
    }
}

/// Cuts a body into buffers of one blob each.
struct Buffers<'a> {
    transfers: &'a Transfers,
    body: RequestBody,
    blob_bytes: u64,
    bytes_max: u64,
    is_encrypted: bool,
    uploader: Uploader,
    /// Received, but not yet in a buffer.
    pending: Bytes,
    /// The sum of the buffers so far.
    bytes: u64,
    /// Whether the body has ended and passed its checks.
    has_ended: bool,
}

/// Plaintext, and the memory that is reserved for it and its ciphertext.
struct Buffer(Bytes, Permit);

impl Buffers<'_> {
    /// Reads the start of a body of unknown length, as a form's file is, so that a short one needs only a small buffer.
    async fn prefetch(&mut self) -> Result<(), AwsError> {
        let mut start = Vec::new();
        while self.body.length.is_none() && start.len() < PREFETCH_BYTES {
            match self.body.source.next().await? {
                Some(data) => start.extend_from_slice(&data),
                None => (self.body.length, self.has_ended) = (Some(start.len() as u64), true),
            }
        }
        self.pending = start.into();
        Ok(())
    }

    /// Whether all of the body is in buffers.
    fn is_finished(&self) -> bool {
        self.has_ended && self.pending.is_empty()
    }

    async fn next(&mut self) -> Result<Option<Buffer>, AwsError> {
        if self.is_finished() { Ok(None) } else { self.fill().await.map(Some) }
    }

    async fn fill(&mut self) -> Result<Buffer, AwsError> {
        let remaining = self.body.length.map_or(u64::MAX, |length| length.saturating_sub(self.bytes));
        let capacity = remaining.min(self.blob_bytes) as usize;
        let permit = self.transfers.upload_buffer(capacity as u64, self.is_encrypted, self.uploader).await?;
        let mut buffer = Vec::with_capacity(capacity);
        loop {
            buffer.extend_from_slice(&self.pending.split_to(self.pending.len().min(capacity - buffer.len())));
            if !self.pending.is_empty() || self.has_ended {
                break;
            }
            match self.body.source.next().await? {
                Some(data) => self.pending = data,
                None => self.has_ended = true,
            }
        }
        self.bytes += buffer.len() as u64;
        let received = self.bytes + self.pending.len() as u64;
        if received > self.bytes_max {
            return Err(too_large(received, self.bytes_max));
        }
        Ok(Buffer(counted(buffer.into(), permit.clone()), permit))
    }
}

impl Buffer {
    /// Returns what the blob is to hold.
    async fn seal(self, blob: &str, key: Option<&ObjectKey>) -> Result<Bytes, AwsError> {
        let Buffer(plain, permit) = self;
        match key {
            Some(key) => Ok(counted(key.seal_contents(blob, plain).await?, permit)),
            None => Ok(plain),
        }
    }
}

/// Contents that are ready to be committed with a record.
pub struct Staged {
    pub piece: Piece,
    /// The blob of a piece that isn't split.
    blob: Bytes,
    lease: Option<Lease>,
}

/// Returns the call with a new deadline, for the steps that follow a transfer.
pub fn renewed(call: &Call) -> Call {
    Call { deadline: call.deadline.max(Instant::now() + STEP_TIMEOUT), ..call.clone() }
}

impl Context {
    /// Reads, verifies and encrypts contents. The call's deadline doesn't apply: continue with [`renewed`].
    pub async fn stage(
        self: &Arc<Self>,
        call: &Call,
        account: &AccountId,
        body: RequestBody,
        mut verifier: Verifier,
        key: Option<&ObjectKey>,
    ) -> Result<(Staged, Digests), AwsError> {
        if needs_upgrade(verifier.stored_member()) {
            self.check_upgraded()?;
        }
        let (blob_bytes, bytes_max) = match self.is_upgraded() {
            true => (SPLIT_BYTES, REQUEST_BYTES_MAX),
            false => (UNSPLIT_BYTES_MAX, UNSPLIT_BYTES_MAX),
        };
        let bytes_max = match body.length {
            Some(length) if length > bytes_max => return Err(too_large(length, bytes_max)),
            length => length.unwrap_or(bytes_max),
        };
        if let Some(content) = &call.content {
            content.start_transfer();
        }
        let mut buffers = Buffers {
            transfers: &self.transfers,
            body,
            blob_bytes,
            bytes_max,
            is_encrypted: key.is_some(),
            uploader: uploader(call),
            pending: Bytes::new(),
            bytes: 0,
            has_ended: false,
        };
        buffers.prefetch().await?;
        let mut next = Some(buffers.fill().await?);
        if let Some(only) = next.take_if(|_| buffers.is_finished()) {
            let digests = verifier.update(only.0.clone()).await?.finish(buffers.body.source.trailers())?;
            let piece = Piece::new(buffers.bytes);
            let blob = only.seal(&piece.blob(account, 0), key).await?;
            return Ok((Staged { piece, blob, lease: None }, digests));
        }
        let piece = Piece { is_split: true, ..Piece::new(bytes_max) };
        let lease = Lease::acquire(self, account, piece).await?;
        let mut index = 0;
        while let Some(buffer) = next {
            let store = self.store_buffer(piece.blob(account, index), buffer, verifier, key, &lease);
            (verifier, next) = futures::try_join!(store, buffers.next())?;
            index += 1;
        }
        let digests = verifier.finish(buffers.body.source.trailers())?;
        Ok((Staged { piece: Piece { bytes: buffers.bytes, ..piece }, blob: Bytes::new(), lease: Some(lease) }, digests))
    }

    /// Hashes a buffer and stores it as a blob.
    async fn store_buffer(
        &self,
        name: String,
        buffer: Buffer,
        verifier: Verifier,
        key: Option<&ObjectKey>,
        lease: &Lease,
    ) -> Result<Verifier, AwsError> {
        let _permit = self.transfers.store().await?;
        let hash = verifier.update(buffer.0.clone());
        let store = async { self.store_blob(&name, buffer.seal(&name, key).await?, lease).await };
        Ok(futures::try_join!(hash, store)?.0)
    }

    async fn store_blob(&self, name: &str, contents: Bytes, lease: &Lease) -> Result<(), AwsError> {
        let deadline = Instant::now() + STORE_TIMEOUT;
        loop {
            let also = Also { compares: vec![Compare::Exists(lease.key.clone())], ops: Vec::new() };
            match self.blobs.put(name, contents.clone(), BTreeMap::new(), also, Instant::now() + STEP_TIMEOUT).await {
                Ok(_) => return Ok(()),
                Err(BlobError::CompareFailed) => return Err(AwsError::unavailable("the upload's lease has expired")),
                // Repeating a put with the same contents is safe.
                Err(BlobError::NotApplied(_) | BlobError::Unknown(_)) if Instant::now() < deadline => {
                    sleep(RETRY_DELAY).await;
                }
                Err(e) => return Err(from_blobs(&e)),
            }
        }
    }

    /// Commits a plan whose records refer to the staged contents. Returns false if a comparison failed.
    #[boxed]
    pub async fn commit_staged(
        &self,
        call: &Call,
        account: &AccountId,
        Plan { mut compares, mut ops }: Plan,
        staged: &mut Staged,
    ) -> Result<bool, AwsError> {
        if let Some(lease) = &mut staged.lease {
            compares.push(Compare::Exists(lease.key.clone()));
            ops.push(Op::Delete { key: lease.key.clone() });
            let is_committed = self.write(call, compares, ops).await?;
            if let Some(committed) = lease.committed.take_if(|_| is_committed) {
                // Sending fails if the renewals have stopped already.
                let _ = committed.send(());
            }
            return Ok(is_committed);
        }
        if staged.piece.bytes == 0 {
            return self.write(call, compares, ops).await;
        }
        let (name, also) = (staged.piece.blob(account, 0), Also { compares, ops });
        match self.blobs.put(&name, staged.blob.clone(), BTreeMap::new(), also, call.deadline).await {
            Ok(_) => Ok(true),
            Err(BlobError::CompareFailed) => Ok(false),
            Err(e) => Err(from_blobs(&e)),
        }
    }
}

impl Staged {
    /// Stages contents that another service has in memory, as one blob.
    pub async fn in_memory(account: &AccountId, contents: Bytes, key: Option<&ObjectKey>) -> Result<Staged, AwsError> {
        let piece = Piece::new(contents.len() as u64);
        let blob = match key {
            Some(key) => key.seal_contents(&piece.blob(account, 0), contents).await?,
            None => contents,
        };
        Ok(Staged { piece, blob, lease: None })
    }
}
