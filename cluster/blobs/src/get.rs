//! Reading a blob.

use crate::blobs::Blobs;
use crate::chunks::{Read, sha256};
use crate::error::BlobError;
use crate::in_use::{InUse, Pin};
use crate::model::{Blob, BlobInfo, ChunkRef, catalogue_key, check_key};
use crate::peers::Fetched;
use breakwater_build::boxed;
use bytes::{Bytes, BytesMut};
use futures::{StreamExt, TryStreamExt};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Chunks that are read at the same time.
const TOGETHER: usize = 4;
/// After this time a chunk is fetched from another holder.
const LOCAL_READ_TIMEOUT: Duration = Duration::from_secs(3);

/// Names the chunks of a blob, and keeps them readable for up to an hour if the blob is deleted.
pub struct OpenBlob {
    /// In the catalogue.
    key: Bytes,
    chunks: Vec<ChunkRef>,
    _pin: Pin,
}

impl OpenBlob {
    fn new(key: Bytes, chunks: Vec<ChunkRef>, in_use: &Arc<InUse>) -> Self {
        OpenBlob { _pin: in_use.pin(&chunks), key, chunks }
    }

    fn first(&self, range: &Range<u64>) -> Option<(ChunkRef, Range<usize>)> {
        let mut begins = 0;
        for chunk in &self.chunks {
            let ends = begins + u64::from(chunk.bytes);
            if range.start < ends.min(range.end) {
                let within = |at: u64| (at.min(ends) - begins) as usize;
                return Some((*chunk, within(range.start)..within(range.end)));
            }
            begins = ends;
        }
        None
    }
}

impl Blobs {
    /// None where there is no such blob. What it returns has the checksums that it was put with; a copy that is found to
    /// be bad is passed over, and its holder repairs it.
    #[boxed]
    pub async fn get(&self, key: &str, deadline: Instant) -> Result<Option<(BlobInfo, Bytes)>, BlobError> {
        check_key(key)?;
        let found = self.meta.get(&catalogue_key(key), deadline).await;
        let Some(entry) = found.map_err(|e| BlobError::NotApplied(e.to_string()))? else { return Ok(None) };
        let blob = Blob::from_stored(&entry.value)
            .map_err(|why| BlobError::NotApplied(format!("the blob's entry can't be read: {why}")))?;
        let _pin = self.in_use.pin(&blob.chunks);
        let reads = blob.chunks.clone().into_iter().map(|chunk| self.read_chunk(&entry.key, chunk, deadline));
        let chunks: Vec<Bytes> = futures::stream::iter(reads).buffered(TOGETHER).try_collect().await?;
        let joined = tokio::task::spawn_blocking(move || {
            let mut content = BytesMut::with_capacity(chunks.iter().map(Bytes::len).sum());
            chunks.iter().for_each(|chunk| content.extend_from_slice(chunk));
            (sha256(&content), content.freeze())
        });
        let (digest, content) = joined.await.map_err(|e| BlobError::NotApplied(e.to_string()))?;
        if digest != blob.sha256 {
            return Err(BlobError::Damaged("its chunks are whole, and aren't the blob's".to_owned()));
        }
        Ok(Some((blob.info(key), content)))
    }

    /// For reading parts of a blob. What is deleted meanwhile can still be read.
    #[boxed]
    pub async fn open(&self, key: &str, deadline: Instant) -> Result<Option<OpenBlob>, BlobError> {
        check_key(key)?;
        let found = self.meta.get(&catalogue_key(key), deadline).await;
        let Some(entry) = found.map_err(|e| BlobError::NotApplied(e.to_string()))? else { return Ok(None) };
        let blob = Blob::from_stored(&entry.value)
            .map_err(|why| BlobError::NotApplied(format!("the blob's entry can't be read: {why}")))?;
        Ok(Some(OpenBlob::new(entry.key, blob.chunks, &self.in_use)))
    }

    /// Opens the blobs of a record that the caller has just read, mostly without requests to the control store. None if one of
    /// them is missing; one that was deleted a moment ago may still open.
    #[boxed]
    pub async fn open_all(&self, keys: &[&str], deadline: Instant) -> Result<Option<Vec<OpenBlob>>, BlobError> {
        let mut opened = Vec::with_capacity(keys.len());
        let entry_keys = keys.iter().map(|key| catalogue_key(key).into()).collect();
        let entries = self.catalogue.entries(entry_keys).await.map_err(BlobError::NotApplied)?;
        for (key, entry) in keys.iter().zip(entries) {
            match entry.and_then(|entry| Some((Blob::from_stored(&entry.value).ok()?, entry.key))) {
                Some((blob, entry_key)) => opened.push(OpenBlob::new(entry_key, blob.chunks, &self.in_use)),
                None => match self.open(key, deadline).await? {
                    Some(blob) => opened.push(blob),
                    None => return Ok(None),
                },
            }
        }
        Ok(Some(opened))
    }

    /// The bytes of a range that lie in the chunk where it begins. Empty at the blob's end.
    #[boxed]
    pub async fn read(&self, blob: &OpenBlob, range: Range<u64>, deadline: Instant) -> Result<Bytes, BlobError> {
        let Some((chunk, within)) = blob.first(&range) else { return Ok(Bytes::new()) };
        Ok(self.read_chunk(&blob.key, chunk, deadline).await?.slice(within))
    }

    pub(crate) async fn read_chunk(
        &self,
        blob: &Bytes,
        chunk: ChunkRef,
        deadline: Instant,
    ) -> Result<Bytes, BlobError> {
        if self.settings.uses_blob_nodes {
            return match self.peers.find(&self.blob_nodes_for(chunk.id), chunk, deadline).await {
                Fetched::Whole(data) => Ok(data),
                Fetched::Not(reason) => Err(BlobError::Damaged(format!("chunk {}: {reason}", chunk.id))),
                Fetched::Unreachable(reason) => Err(BlobError::NotApplied(format!("chunk {}: {reason}", chunk.id))),
            };
        }
        let local_deadline = deadline.min(Instant::now() + LOCAL_READ_TIMEOUT);
        let local = tokio::time::timeout_at(local_deadline, self.chunks.read(chunk)).await;
        let local_failure = match local.unwrap_or_else(|_| Read::Busy("the disk is slow".to_owned())) {
            Read::Whole(data) => return Ok(data),
            Read::Busy(why) => Some(why),
            Read::Missing | Read::Damaged => {
                self.request_repair(blob.clone(), chunk);
                None
            }
        };
        let mut nodes = self.layout().search(chunk.id, self.me());
        // A node whose record isn't known here may have it too.
        nodes.extend(self.unknown(&nodes));
        nodes.retain(|name| name != self.me());
        let fetched = match nodes.is_empty() {
            true => Fetched::Not("the only copy is missing or damaged".to_owned()),
            false => self.peers.find(&nodes, chunk, deadline).await,
        };
        match (fetched, local_failure) {
            (Fetched::Whole(data), _) => Ok(data),
            (Fetched::Not(why), None) => Err(BlobError::Damaged(format!("chunk {}: {why}", chunk.id))),
            (Fetched::Not(_), Some(why)) | (Fetched::Unreachable(why), _) => {
                Err(BlobError::NotApplied(format!("chunk {}: {why}", chunk.id)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ChunkId;

    #[test]
    fn a_range_is_read_chunk_by_chunk() {
        let chunks = [3, 4, 1].map(|bytes| ChunkRef { id: ChunkId(bytes.into()), bytes, sha256: [0; 32] });
        let blob = OpenBlob::new(Bytes::new(), chunks.into(), &Arc::default());
        let first = |range: Range<u64>| blob.first(&range).map(|(chunk, within)| (chunk.bytes, within));
        assert_eq!(first(0..8), Some((3, 0..3)));
        assert_eq!(first(1..2), Some((3, 1..2)));
        assert_eq!(first(3..8), Some((4, 0..4)));
        assert_eq!(first(7..100), Some((1, 0..1)));
        assert_eq!((first(8..9), first(2..2)), (None, None));
    }
}
