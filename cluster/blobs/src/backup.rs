//! The chunks of blobs, for backups of the region and for plans of its recovery.

use crate::chunks::shard_of;
use crate::model::{self, Blob, ChunkId, ChunkRef};
use crate::{BlobError, Blobs, Digest};
use breakwater_build::boxed;
use breakwater_meta::Entry;
use breakwater_storage::{OsDisk, Packs, SealedFiles};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use tokio::time::Instant;

/// The prefix of the control store's entries that [`CatalogueEntry::decode`] takes.
pub const CATALOGUE: &[u8] = model::CATALOGUE;

pub struct CatalogueEntry {
    key: Bytes,
    blob: Blob,
}

pub struct Chunk {
    pub id: u128,
    pub sha256: Digest,
    pub data: Bytes,
}

/// The node removes no chunk until this is dropped.
pub struct CollectionHold {
    _count: Arc<()>,
}

impl CatalogueEntry {
    pub fn decode(entry: &Entry) -> Result<CatalogueEntry, String> {
        Ok(CatalogueEntry { key: entry.key.clone(), blob: Blob::from_stored(&entry.value)? })
    }

    pub fn name(&self) -> String {
        String::from_utf8_lossy(self.key.strip_prefix(CATALOGUE).unwrap_or(&self.key)).into_owned()
    }

    pub fn created_unix_ms(&self) -> i64 {
        self.blob.created_unix_ms
    }

    pub fn chunk_count(&self) -> usize {
        self.blob.chunks.len()
    }
}

/// A node's folder of chunks. It needn't be open, which would take a quorum.
pub struct ChunkFolder<'p> {
    dir: &'p Path,
    packed: BTreeSet<u128>,
}

impl<'p> ChunkFolder<'p> {
    pub fn read(dir: &'p Path) -> std::io::Result<Self> {
        Ok(ChunkFolder { dir, packed: Packs::stored_ids(&OsDisk, dir)? })
    }

    /// Whether it has all of the blob's chunks.
    pub fn has(&self, entry: &CatalogueEntry) -> bool {
        let mut ids = entry.blob.chunks.iter().map(|chunk| chunk.id);
        ids.all(|id| self.packed.contains(&id.0) || SealedFiles::exists(self.dir, shard_of(id), &id.to_string()))
    }
}

impl Blobs {
    pub fn hold_collection(&self) -> CollectionHold {
        CollectionHold { _count: self.holds.clone() }
    }

    pub(crate) fn is_collection_held(&self) -> bool {
        Arc::strong_count(&self.holds) > 1
    }

    /// Reads a chunk from any holder, also if its blob has been deleted during a [`CollectionHold`].
    #[boxed]
    pub async fn export(&self, entry: &CatalogueEntry, number: usize, deadline: Instant) -> Result<Chunk, BlobError> {
        let chunk: ChunkRef = *entry.blob.chunks.get(number).ok_or(BlobError::Invalid("no such chunk".to_owned()))?;
        Ok(Chunk { id: chunk.id.0, sha256: chunk.sha256, data: self.read_chunk(&entry.key, chunk, deadline).await? })
    }

    /// Durably stores a chunk on this node, or on all of its blob-nodes.
    #[boxed]
    pub async fn import(&self, chunk: Chunk) -> Result<(), String> {
        if self.settings.uses_blob_nodes {
            let reference = ChunkRef { id: ChunkId(chunk.id), bytes: chunk.data.len() as u32, sha256: chunk.sha256 };
            return self.store_on_blob_nodes(reference, chunk.data).await;
        }
        self.chunks.store(ChunkId(chunk.id), chunk.sha256, chunk.data, None).await.map_err(|error| error.to_string())
    }
}
