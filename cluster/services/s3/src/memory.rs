//! Bounds the memory and the processors that a node's uploads, copies and downloads use together. Past a bound they wait.

use crate::errors::conflict;
use crate::piece::SPLIT_BYTES;
use breakwater_aws::AwsError;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

const LARGE_UPLOADS_KIB: usize = 80 << 10;
/// Small uploads have memory of their own, so that they don't wait behind large ones.
const SMALL_UPLOADS_KIB: usize = 32 << 10;
const SMALL_UPLOAD_BYTES_MAX: u64 = 1 << 20;
/// How much of each pool the uploads of [`Uploader::Delegated`] may hold together.
const DELEGATED_PERCENT: usize = 60;
const DOWNLOADS_KIB: usize = 192 << 10;
const COPIES_MAX: usize = 32;
const WAIT_TIMEOUT: Duration = Duration::from_secs(50);

#[derive(Clone)]
pub struct Permit {
    _permits: Arc<[OwnedSemaphorePermit]>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Uploader {
    /// Has credentials of its own.
    Direct,
    /// Uses a form, a presigned URL or a public bucket. It can be any visitor of a website, and may stall on purpose.
    Delegated,
}

struct UploadPool {
    all: Arc<Semaphore>,
    delegated: Arc<Semaphore>,
}

impl UploadPool {
    fn new(kib: usize) -> UploadPool {
        let delegated = Arc::new(Semaphore::new(kib * DELEGATED_PERCENT / 100));
        UploadPool { all: Arc::new(Semaphore::new(kib)), delegated }
    }
}

/// Bytes that count against a bound until their last slice is dropped.
struct Counted {
    bytes: Bytes,
    _permit: Permit,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

pub fn counted(bytes: Bytes, permit: Permit) -> Bytes {
    Bytes::from_owner(Counted { bytes, _permit: permit })
}

pub struct Transfers {
    large_uploads: UploadPool,
    small_uploads: UploadPool,
    downloads: Arc<Semaphore>,
    copies: Arc<Semaphore>,
    stores: Arc<Semaphore>,
}

impl Default for Transfers {
    fn default() -> Self {
        let semaphore = |permits| Arc::new(Semaphore::new(permits));
        Transfers {
            large_uploads: UploadPool::new(LARGE_UPLOADS_KIB),
            small_uploads: UploadPool::new(SMALL_UPLOADS_KIB),
            downloads: semaphore(DOWNLOADS_KIB),
            copies: semaphore(COPIES_MAX),
            stores: semaphore(std::thread::available_parallelism().map_or(2, usize::from).max(2)),
        }
    }
}

/// Takes the permits from each semaphore in turn.
async fn acquire(semaphores: &[&Arc<Semaphore>], permits: u64) -> Result<Permit, AwsError> {
    let permits = u32::try_from(permits).map_err(AwsError::internal)?;
    let (deadline, mut held) = (Instant::now() + WAIT_TIMEOUT, Vec::new());
    for semaphore in semaphores {
        let acquired = timeout_at(deadline, Arc::clone(semaphore).acquire_many_owned(permits)).await;
        held.push(acquired.map_err(|_| conflict())?.map_err(AwsError::internal)?);
    }
    Ok(Permit { _permits: held.into() })
}

impl Transfers {
    /// Reserves a buffer of an upload. Encryption needs a second one.
    pub async fn upload_buffer(&self, bytes: u64, is_encrypted: bool, uploader: Uploader) -> Result<Permit, AwsError> {
        let pool = if bytes <= SMALL_UPLOAD_BYTES_MAX { &self.small_uploads } else { &self.large_uploads };
        let kib = bytes.div_ceil(1_024) * if is_encrypted { 2 } else { 1 };
        match uploader {
            Uploader::Direct => acquire(&[&pool.all], kib).await,
            // While the region is being upgraded, one buffer can be larger than the share.
            Uploader::Delegated if bytes > SPLIT_BYTES => acquire(&[&pool.all], kib).await,
            Uploader::Delegated => acquire(&[&pool.delegated, &pool.all], kib).await,
        }
    }

    pub async fn download_buffer(&self, bytes: u64) -> Result<Permit, AwsError> {
        acquire(&[&self.downloads], bytes.div_ceil(1_024)).await
    }

    /// Reserves a buffer for reading ahead, unless other downloads may need it.
    pub fn spare_download_buffer(&self, bytes: u64) -> Option<Permit> {
        let kib = u32::try_from(bytes.div_ceil(1_024)).ok()?;
        let has_spare = self.downloads.available_permits() > DOWNLOADS_KIB * 7 / 8;
        let permit = has_spare.then(|| self.downloads.clone().try_acquire_many_owned(kib).ok())??;
        Some(Permit { _permits: Arc::new([permit]) })
    }

    /// A large copy holds a chunk of its source while it waits for a buffer.
    pub async fn copy(&self) -> Result<Permit, AwsError> {
        acquire(&[&self.copies], 1).await
    }

    /// Only one blob of large uploads for each processor is hashed and stored at a time.
    pub async fn store(&self) -> Result<Permit, AwsError> {
        acquire(&[&self.stores], 1).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test]
    async fn large_uploads_wait_for_memory_and_small_ones_pass_them() {
        let transfers = Transfers::default();
        let permit = transfers.upload_buffer(LARGE_UPLOADS_KIB as u64 * 1_024, false, Uploader::Direct).await.unwrap();
        let slice = counted(Bytes::from_static(b"abc"), permit).slice(1..);
        assert!(transfers.upload_buffer(4 << 20, false, Uploader::Direct).now_or_never().is_none());
        assert!(transfers.upload_buffer(10_000, true, Uploader::Direct).now_or_never().is_some());
        drop(slice);
        assert!(transfers.upload_buffer(4 << 20, false, Uploader::Direct).now_or_never().is_some());
    }

    #[tokio::test]
    async fn stalled_forms_leave_memory_for_other_uploads() {
        let transfers = Transfers::default();
        for bytes in [SMALL_UPLOAD_BYTES_MAX, SPLIT_BYTES] {
            let reserve = |uploader| transfers.upload_buffer(bytes, true, uploader).now_or_never();
            let stalled: Vec<_> = std::iter::from_fn(|| reserve(Uploader::Delegated)).collect();
            assert!(stalled.len() >= 6);
            assert!(reserve(Uploader::Direct).is_some());
        }
    }
}
