//! Creates the requested copies of a primary's data, and fetches the seed and the data key of a cache.

use crate::error::CacheError;
use crate::node::{ActivePrimary, Host};
use crate::redis::Session;
use crate::sealed_dump::DumpCipher;
use breakwater_cache_contract::copies::{
    ArchiveRequest, ArchiveResponse, CompleteCopy, CopyRecord, CopyState, PIECE_BYTES,
};
use breakwater_cache_contract::servers::CacheRecord;
use breakwater_supervisor::Retry;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fs::File;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;

const POLL_INTERVAL: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const ATTEMPTS_MAX: u32 = 5;

/// Creates the requested copies, one at a time.
pub async fn run(host: Arc<Host>) {
    let (mut changed, mut attempts) = (host.copies.mirror.changed(), BTreeMap::<String, u32>::new());
    loop {
        for copy in host.copies.all().into_iter().filter(|copy| copy.state == CopyState::Requested) {
            let primary =
                host.primaries.lock().iter().find(|((id, _), _)| *id == copy.cache).map(|(_, primary)| primary.clone());
            let Some(primary) = primary else { continue };
            let attempts = attempts.entry(copy.id.clone()).or_default();
            if let Err(error) = reconcile(&host, &primary, attempts, &copy).await {
                tracing::warn!(cache = copy.cache, copy = copy.id, %error, "failed to copy cache, will retry");
            }
        }
        let _ = tokio::time::timeout(POLL_INTERVAL, changed.changed()).await;
    }
}

async fn reconcile(
    host: &Host,
    primary: &ActivePrimary,
    attempts: &mut u32,
    copy: &CopyRecord,
) -> Result<(), CacheError> {
    // The mirror may be stale: the copy may have been completed or deleted since.
    let Some((revision, current)) = host.copies.get(&copy.id)? else { return Ok(()) };
    if current.state != CopyState::Requested {
        return Ok(());
    }
    let state = match upload(host, primary, copy).await {
        Ok(complete) => {
            tracing::info!(cache = copy.cache, copy = copy.id, bytes = complete.bytes, "copied cache");
            CopyState::Complete(complete)
        }
        Err(error) => {
            *attempts += 1;
            if error.retry() == Retry::Soon && *attempts < ATTEMPTS_MAX {
                return Err(error);
            }
            tracing::error!(cache = copy.cache, copy = copy.id, %error, "failed to copy cache, giving up");
            CopyState::Failed(error.to_string())
        }
    };
    host.copies.write(&copy.id, revision, &CopyRecord { state, ..current }).await?;
    Ok(())
}

async fn upload(host: &Host, primary: &ActivePrimary, copy: &CopyRecord) -> Result<CompleteCopy, CacheError> {
    let (_, record) = host.caches.get(&copy.cache)?.ok_or(CacheError::CacheNotFound)?;
    let mut stream = Session::open(&primary.folder, &record.secret).await?.copy().await?;
    // An earlier attempt may have left pieces with other contents.
    let pieces = format!("{}/{:08x}-", copy.id, rand::random::<u32>());
    let mut complete = CompleteCopy { pieces, count: 0, bytes: 0 };
    loop {
        let piece = stream.piece(PIECE_BYTES).await?;
        if piece.is_empty() {
            return Ok(complete);
        }
        complete.bytes += piece.len() as u64;
        match call_archive(
            host,
            &ArchiveRequest::Put { name: complete.piece(complete.count), data: Bytes::from(piece) },
        )
        .await?
        {
            ArchiveResponse::Done => complete.count += 1,
            _ => return Err(CacheError::UnexpectedResponse("a response to the request that was sent")),
        }
    }
}

/// Writes a cache's seed, `copy`, to a file.
pub async fn fetch(
    host: &Host,
    record: &CacheRecord,
    copy: &CompleteCopy,
    to: std::io::Result<File>,
) -> Result<(), CacheError> {
    let failed = |e: std::io::Error| CacheError::context("failed to write the snapshot to disk", e);
    let mut file = tokio::fs::File::from_std(to.map_err(failed)?);
    for number in 0..copy.count {
        let name = copy.piece(number);
        let request = match record.seed_key {
            Some(_) => ArchiveRequest::GetSeed { cache: record.id.clone(), number },
            None => ArchiveRequest::Get { name: name.clone() },
        };
        match call_archive(host, &request).await? {
            ArchiveResponse::Data(data) => file.write_all(&data).await.map_err(failed)?,
            _ => return Err(CacheError::MissingPiece(name)),
        }
    }
    file.flush().await.map_err(failed)
}

pub async fn fetch_key(host: &Host, cache: &str) -> Result<DumpCipher, CacheError> {
    let cipher = match call_archive(host, &ArchiveRequest::DataKey { cache: cache.to_owned() }).await? {
        ArchiveResponse::DataKey(key) => DumpCipher::new(&key.0),
        _ => None,
    };
    cipher.ok_or(CacheError::UnexpectedResponse("a data key"))
}

async fn call_archive(host: &Host, request: &ArchiveRequest) -> Result<ArchiveResponse, CacheError> {
    let failure = |response: &ArchiveResponse| match response {
        ArchiveResponse::Failed(error) => Some(error.clone()),
        _ => None,
    };
    match host.peers.call_any(&host.control, request, CALL_TIMEOUT, failure).await? {
        ArchiveResponse::KeyUnusable(reason) => Err(CacheError::KeyUnusable(reason)),
        response => Ok(response),
    }
}
