//! Stores a snapshot, one segment after the other.
//!
//! A chunk is stored only if no base has it in the same segment. Comparing within a segment finds what stayed in place
//! or moved a little, and needs no index of the whole volume.

use super::blocking;
use super::image::Image;
use super::reader::{Reader, runs};
use super::remote::Remote;
use anyhow::{Result, anyhow};
use breakwater_compute_contract::snapshots::{ChunkRef, Manifest, PACK_BYTES_MAX, PackId};
use breakwater_meta::records::to_stored;
use breakwater_snapshot_chunks::{CHUNK_BYTES, Codec, Hash, SEGMENT_BYTES, Segment};
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

pub struct Uploaded {
    pub manifest: Manifest,
    /// The size of the new packs.
    pub stored_bytes: u64,
}

pub struct Writer<R> {
    remote: R,
    codec: Codec,
    bases: Vec<Reader<R>>,
    /// The stored chunks of the current segment, in the bases or in this snapshot.
    existing: HashMap<Hash, ChunkRef>,
    /// The pack that is being filled.
    pack_id: PackId,
    pack: Vec<u8>,
    uploaded: Uploaded,
    progress_reported: Instant,
}

impl<R: Remote> Writer<R> {
    pub fn new(remote: R, snapshot_id: &str, codec: Codec, bases: Vec<Reader<R>>) -> Self {
        Writer {
            remote,
            codec,
            bases,
            existing: HashMap::new(),
            pack_id: PackId { snapshot_id: snapshot_id.to_owned(), number: rand::random() },
            pack: Vec::new(),
            uploaded: Uploaded { manifest: Manifest::default(), stored_bytes: 0 },
            progress_reported: Instant::now(),
        }
    }

    pub async fn write_image(mut self, image: &Image) -> Result<Uploaded> {
        let next_chunk = |offset: u64| {
            let image = image.clone();
            blocking(move || image.next_chunk(offset))
        };
        let segment_of = |offset: u64| (offset / SEGMENT_BYTES) as u32;
        let mut next = next_chunk(0).await?;
        while let Some(number) = next.as_ref().map(|(offset, _)| segment_of(*offset)) {
            self.begin_segment(number).await?;
            let mut segment = Segment::new();
            while let Some((offset, chunk)) = next.take_if(|(offset, _)| segment_of(*offset) == number) {
                self.uploaded.manifest.data_bytes += chunk.len() as u64;
                segment.insert((offset % SEGMENT_BYTES / CHUNK_BYTES as u64) as u32, self.add(chunk).await?);
                self.report_progress(offset, image.length).await?;
                next = next_chunk(offset + CHUNK_BYTES as u64).await?;
            }
            self.end_segment(number, segment).await?;
        }
        self.finish().await
    }

    /// With the source as a base, which it is under the same key, no chunk is read or stored.
    pub async fn write_copy(mut self, source: &Reader<R>) -> Result<Uploaded> {
        let segments = &source.manifest.segments;
        for (done, &number) in segments.keys().enumerate() {
            self.begin_segment(number).await?;
            let (mut segment, mut missing) = (Segment::new(), Segment::new());
            for (index, chunk) in source.segment(number).await? {
                match self.existing.get(&chunk.hash) {
                    Some(existing) => segment.insert(index, existing.clone()),
                    None => missing.insert(index, chunk),
                };
            }
            for run in runs(missing) {
                for (index, chunk) in source.read(run).await? {
                    segment.insert(index, self.add(chunk).await?);
                }
            }
            self.end_segment(number, segment).await?;
            self.report_progress(done as u64 + 1, segments.len() as u64).await?;
        }
        self.uploaded.manifest.data_bytes = source.manifest.data_bytes;
        self.finish().await
    }

    async fn begin_segment(&mut self, number: u32) -> Result<()> {
        self.existing.clear();
        // The first base wins, so that an unchanged segment has the same encoding as there, and isn't stored again.
        for base in self.bases.iter().rev() {
            let chunks = base.segment(number).await?.into_values().chain(base.manifest.segments.get(&number).cloned());
            self.existing.extend(chunks.map(|chunk| (chunk.hash, chunk)));
        }
        Ok(())
    }

    async fn end_segment(&mut self, number: u32, segment: Segment) -> Result<()> {
        let location = self.add(to_stored(&segment).map_err(|error| anyhow!(error))?).await?;
        let manifest = &mut self.uploaded.manifest;
        manifest.packs.extend(segment.into_values().map(|chunk| chunk.pack).chain([location.pack.clone()]));
        manifest.segments.insert(number, location);
        Ok(())
    }

    async fn add(&mut self, plaintext: Vec<u8>) -> Result<ChunkRef> {
        let codec = self.codec.clone();
        let (hash, plaintext, codec) = blocking(move || Ok((codec.hash(&plaintext), plaintext, codec))).await?;
        if let Some(existing) = self.existing.get(&hash) {
            return Ok(existing.clone());
        }
        let stored = blocking(move || codec.encode(&plaintext)).await?;
        if self.pack.len() + stored.len() > PACK_BYTES_MAX {
            self.flush().await?;
        }
        let chunk =
            ChunkRef { hash, pack: self.pack_id.clone(), offset: self.pack.len() as u32, length: stored.len() as u32 };
        self.pack.extend(stored);
        self.existing.insert(hash, chunk.clone());
        Ok(chunk)
    }

    async fn flush(&mut self) -> Result<()> {
        if self.pack.is_empty() {
            return Ok(());
        }
        self.uploaded.stored_bytes += self.pack.len() as u64;
        let number = std::mem::replace(&mut self.pack_id.number, rand::random());
        self.remote.put_pack(number, std::mem::take(&mut self.pack).into()).await
    }

    /// It also ends the upload of a snapshot that was deleted.
    async fn report_progress(&mut self, done: u64, total: u64) -> Result<()> {
        if self.progress_reported.elapsed() >= PROGRESS_INTERVAL {
            self.remote.report_progress((done * 100 / total) as u8).await?;
            self.progress_reported = Instant::now();
        }
        Ok(())
    }

    async fn finish(mut self) -> Result<Uploaded> {
        self.flush().await?;
        Ok(self.uploaded)
    }
}
