//! The host of a primary makes copies of all that its cache has; a new cache may begin with one.

use crate::node::{Host, Leading};
use crate::redis::Session;
use breakwater_cache_contract::copies::{
    ArchiveRequest, ArchiveResponse, CompleteCopy, CopyRecord, CopyState, PIECE_BYTES,
};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;

const EVERY: Duration = Duration::from_secs(5);
const PATIENCE: Duration = Duration::from_secs(30);
const ATTEMPTS_MAX: u32 = 5;

/// Makes the copies that are wanted, one after another.
pub async fn run(host: Arc<Host>) {
    let (mut changed, mut attempts) = (host.copies.mirror.changed(), BTreeMap::<String, u32>::new());
    loop {
        for copy in host.copies.all().into_iter().filter(|copy| copy.state == CopyState::Requested) {
            let leading = host.leading.lock().iter().find(|((id, _), _)| *id == copy.cache).map(|(_, one)| one.clone());
            let Some(leading) = leading else { continue };
            let attempts = attempts.entry(copy.id.clone()).or_default();
            if let Err(why) = make(&host, &leading, attempts, &copy).await {
                tracing::warn!(cache = copy.cache, copy = copy.id, why, "a cache isn't copied yet");
            }
        }
        let _ = tokio::time::timeout(EVERY, changed.changed()).await;
    }
}

async fn make(host: &Host, leading: &Leading, attempts: &mut u32, copy: &CopyRecord) -> Result<(), String> {
    // As it is now: it may be whole since, or deleted.
    let Some((revision, known)) = host.copies.get(&copy.id)? else { return Ok(()) };
    if known.state != CopyState::Requested {
        return Ok(());
    }
    let state = match copy_out(host, leading, copy).await {
        Ok(whole) => {
            tracing::info!(cache = copy.cache, copy = copy.id, bytes = whole.bytes, "a cache was copied");
            CopyState::Complete(whole)
        }
        Err(why) => {
            *attempts += 1;
            if *attempts < ATTEMPTS_MAX {
                return Err(why);
            }
            tracing::error!(cache = copy.cache, copy = copy.id, why, "a cache can't be copied");
            CopyState::Failed(why)
        }
    };
    host.copies.write(&copy.id, revision, &CopyRecord { state, ..known }).await.map(|_| ()).map_err(|e| e.to_string())
}

async fn copy_out(host: &Host, leading: &Leading, copy: &CopyRecord) -> Result<CompleteCopy, String> {
    let (_, record) = host.caches.get(&copy.cache)?.ok_or("the cache is gone")?;
    let mut stream = Session::open(&leading.folder, &record.secret).await?.copy().await?;
    // Those of an attempt before may be others.
    let pieces = format!("{}/{:08x}-", copy.id, rand::random::<u32>());
    let mut whole = CompleteCopy { pieces, count: 0, bytes: 0 };
    loop {
        let piece = stream.piece(PIECE_BYTES).await?;
        if piece.is_empty() {
            return Ok(whole);
        }
        whole.bytes += piece.len() as u64;
        match keep(host, &ArchiveRequest::Put { name: whole.piece(whole.count), data: Bytes::from(piece) }).await? {
            ArchiveResponse::Done => whole.count += 1,
            _ => return Err("an answer to another question".to_owned()),
        }
    }
}

/// Writes a copy to a file.
pub async fn fetch(host: &Host, copy: &CompleteCopy, to: &Path) -> Result<(), String> {
    let failed = |e: std::io::Error| format!("a copy can't be written: {e}");
    let mut file = tokio::fs::File::create(to).await.map_err(failed)?;
    for number in 0..copy.count {
        let name = copy.piece(number);
        match keep(host, &ArchiveRequest::Get { name: name.clone() }).await? {
            ArchiveResponse::Data(data) => file.write_all(&data).await.map_err(failed)?,
            _ => return Err(format!("{name} isn't kept any more")),
        }
    }
    file.flush().await.map_err(failed)
}

async fn keep(host: &Host, question: &ArchiveRequest) -> Result<ArchiveResponse, String> {
    let failure = |answer: &ArchiveResponse| match answer {
        ArchiveResponse::Failed(why) => Some(why.clone()),
        _ => None,
    };
    host.peers.call_any(&host.control, question, PATIENCE, failure).await
}
