//! Reads and writes a sparse raw image in chunks.

use super::blocking;
use anyhow::{Context, Result, ensure};
use breakwater_snapshot_chunks::CHUNK_BYTES;
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

/// Blocks of zeros of this size stay holes in a restored image.
const BLOCK_BYTES: usize = 4 << 10;

fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(BLOCK_BYTES).all(|block| *block == [0; BLOCK_BYTES][..block.len()])
}

#[derive(Clone)]
pub struct Image {
    file: Arc<File>,
    pub length: u64,
}

impl Image {
    pub async fn open(path: &Path) -> Result<Image> {
        Image::open_with(path, false).await
    }

    pub async fn open_for_writing(path: &Path) -> Result<Image> {
        Image::open_with(path, true).await
    }

    async fn open_with(path: &Path, writes: bool) -> Result<Image> {
        let path = path.to_owned();
        blocking(move || {
            let file = File::options().read(true).write(writes).open(path).context("failed to open the image")?;
            Ok(Image { length: file.metadata()?.len(), file: Arc::new(file) })
        })
        .await
    }

    /// Returns the first chunk at or after `offset` that isn't all zeros, with its offset. It blocks.
    pub fn next_chunk(&self, mut offset: u64) -> Result<Option<(u64, Vec<u8>)>> {
        let mut chunk = vec![0; CHUNK_BYTES];
        while offset < self.length {
            offset = match seek(&self.file, SeekFrom::Data(offset)) {
                Ok(data) => data - data % CHUNK_BYTES as u64,
                Err(Errno::NXIO) => break,
                Err(error) => return Err(error).context("failed to find the image's data"),
            };
            chunk.truncate(usize::try_from(self.length.saturating_sub(offset)).unwrap_or(CHUNK_BYTES));
            self.file.read_exact_at(&mut chunk, offset).context("failed to read the image")?;
            if !is_zero(&chunk) {
                return Ok(Some((offset, chunk)));
            }
            offset += CHUNK_BYTES as u64;
        }
        Ok(None)
    }

    /// Writes a chunk into a hole. It blocks.
    pub fn write_chunk(&self, mut offset: u64, chunk: &[u8]) -> Result<()> {
        ensure!(offset + chunk.len() as u64 <= self.length, "the snapshot is larger than the volume");
        let blocks: Vec<bool> = chunk.chunks(BLOCK_BYTES).map(is_zero).collect();
        let mut rest = chunk;
        for run in blocks.chunk_by(bool::eq) {
            let (bytes, after) = rest.split_at(rest.len().min(run.len() * BLOCK_BYTES));
            if run.first() == Some(&false) {
                self.file.write_all_at(bytes, offset).context("failed to write the image")?;
            }
            (offset, rest) = (offset + bytes.len() as u64, after);
        }
        Ok(())
    }
}
