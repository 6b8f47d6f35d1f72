//! Reads a completed snapshot.

use super::blocking;
use super::image::Image;
use super::remote::Remote;
use anyhow::{Context, Result, anyhow};
use breakwater_compute_contract::snapshots::{ChunkRef, Manifest};
use breakwater_meta::records::from_stored;
use breakwater_snapshot_chunks::{CHUNK_BYTES, Codec, SEGMENT_BYTES, Segment};

/// Bounds the plaintext of one read, since chunks may be highly compressed.
const RUN_CHUNKS_MAX: usize = 32;

/// Chunks that are adjacent in one pack, with their indexes in the segment. One request reads them.
pub type Run = Vec<(u32, ChunkRef)>;

/// Orders a segment's chunks by their location, and groups them into runs.
pub fn runs(segment: Segment) -> Vec<Run> {
    let mut chunks: Run = segment.into_iter().collect();
    chunks.sort_by(|(_, a), (_, b)| (&a.pack, a.offset).cmp(&(&b.pack, b.offset)));
    let adjacent = chunks.chunk_by(|(_, a), (_, b)| a.pack == b.pack && b.offset <= a.offset.saturating_add(a.length));
    adjacent.flat_map(|run| run.chunks(RUN_CHUNKS_MAX)).map(<[_]>::to_vec).collect()
}

pub struct Reader<R> {
    pub remote: R,
    pub codec: Codec,
    pub manifest: Manifest,
}

impl<R: Remote> Reader<R> {
    /// A segment that the manifest lacks is empty.
    pub async fn segment(&self, number: u32) -> Result<Segment> {
        let Some(location) = self.manifest.segments.get(&number) else { return Ok(Segment::new()) };
        let stored = self.remote.read(&location.pack, location.offset, location.length).await?;
        from_stored(&self.codec.decode(&stored, &location.hash)?).map_err(|error| anyhow!("invalid segment: {error}"))
    }

    /// Returns the verified plaintext of each chunk, with its index.
    pub async fn read(&self, run: Run) -> Result<Vec<(u32, Vec<u8>)>> {
        let (Some((_, first)), Some((_, last))) = (run.first(), run.last()) else { return Ok(Vec::new()) };
        let start = first.offset;
        let stored = self.remote.read(&first.pack, start, (last.offset - start).saturating_add(last.length)).await?;
        let codec = self.codec.clone();
        blocking(move || {
            let decode = |(index, chunk): (u32, ChunkRef)| {
                let offset = (chunk.offset - start) as usize;
                let bytes = stored.get(offset..offset + chunk.length as usize).context("a pack is truncated")?;
                Ok((index, codec.decode(bytes, &chunk.hash)?))
            };
            run.into_iter().map(decode).collect()
        })
        .await
    }

    pub async fn restore(&self, image: &Image) -> Result<()> {
        for &number in self.manifest.segments.keys() {
            let offset = move |index: u32| u64::from(number) * SEGMENT_BYTES + u64::from(index) * CHUNK_BYTES as u64;
            for run in runs(self.segment(number).await?) {
                let (chunks, image) = (self.read(run).await?, image.clone());
                blocking(move || chunks.iter().try_for_each(|(index, chunk)| image.write_chunk(offset(*index), chunk)))
                    .await?;
            }
        }
        Ok(())
    }
}
