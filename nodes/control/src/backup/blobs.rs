//! Exports and imports the chunks of all blobs. Backups store each as `id (16) | SHA-256 (32) | length (4) | data`.

use super::inventory::records;
use anyhow::{Context, Error, Result};
use breakwater_backup_contract::{Export, Item, Restore};
use breakwater_blobs::backup::{CATALOGUE, CatalogueEntry, Chunk, ChunkFolder};
use breakwater_blobs::{BlobError, Blobs};
use breakwater_consensus::Image;
use breakwater_meta::image::scan;
use breakwater_meta::records::from_stored;
use breakwater_s3::record::{BUCKETS, Bucket, Object};
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeSet;
use std::io::{BufRead, Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::Instant;

const READ_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(200);
const IMPORTS_MAX: usize = 8;

fn catalogue(image: &Image) -> Result<impl Iterator<Item = Result<CatalogueEntry>>> {
    Ok(scan(image, CATALOGUE)?.map(|entry| CatalogueEntry::decode(&entry?).map_err(Error::msg)))
}

/// Returns None if no holder has the chunk.
fn read_chunk(blobs: &Blobs, entry: &CatalogueEntry, number: usize) -> Result<Option<Chunk>> {
    let deadline = Instant::now() + READ_TIMEOUT;
    loop {
        match Handle::current().block_on(blobs.export(entry, number, deadline)) {
            Ok(chunk) => return Ok(Some(chunk)),
            Err(BlobError::Damaged(_)) => return Ok(None),
            Err(_) if Instant::now() < deadline => std::thread::sleep(RETRY_DELAY),
            Err(error) => return Err(error).with_context(|| format!("failed to read the blob {}", entry.name())),
        }
    }
}

pub fn export(blobs: &Blobs, image: &Image, output: &mut dyn Write) -> Result<Export> {
    let mut lost = BTreeSet::new();
    for entry in catalogue(image)? {
        let entry = entry?;
        for number in 0..entry.chunk_count() {
            let Some(chunk) = read_chunk(blobs, &entry, number)? else {
                lost.insert(entry.name());
                continue;
            };
            let length = u32::try_from(chunk.data.len())?.to_be_bytes();
            output.write_all(&[&chunk.id.to_be_bytes()[..], &chunk.sha256, &length].concat())?;
            output.write_all(&chunk.data)?;
        }
    }
    Ok(Export::Sent { detail: String::new(), lost: describe(image, lost)? })
}

fn read_array<const N: usize>(input: &mut impl Read) -> Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn next_chunk(input: &mut impl BufRead) -> Result<Option<Chunk>> {
    if input.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let id = u128::from_be_bytes(read_array(input)?);
    let sha256 = read_array(input)?;
    let mut data = vec![0; u32::from_be_bytes(read_array(input)?) as usize];
    input.read_exact(&mut data)?;
    Ok(Some(Chunk { id, sha256, data: data.into() }))
}

/// Blob-nodes start only once the control store has been restored.
async fn import_chunk(blobs: &Blobs, chunk: Chunk) -> Result<()> {
    let deadline = Instant::now() + READ_TIMEOUT;
    loop {
        match blobs.import(Chunk { data: chunk.data.clone(), ..chunk }).await {
            Err(_) if Instant::now() < deadline && blobs.problems().is_empty() => tokio::time::sleep(RETRY_DELAY).await,
            result => return result.map_err(Error::msg),
        }
    }
}

/// Does nothing unless a restore has ordered it.
pub async fn import(blobs: Arc<Blobs>, restore: Restore) -> Result<()> {
    if restore.get(&Item::Blobs)?.is_none() {
        return Ok(());
    }
    let import = move || {
        let mut input = restore.open(&Item::Blobs)?;
        let chunks = stream::iter(std::iter::from_fn(|| next_chunk(&mut input).transpose()));
        let imports = chunks.map(async |chunk| import_chunk(&blobs, chunk?).await);
        Handle::current().block_on(imports.buffer_unordered(IMPORTS_MAX).try_collect::<()>())?;
        anyhow::Ok(restore.complete(&Item::Blobs)?)
    };
    tokio::task::spawn_blocking(import).await?.context("failed to restore objects and snapshots")
}

pub fn missing(image: &Image, chunks_dir: &Path, before_unix_ms: i64) -> Result<Vec<String>> {
    let chunks = ChunkFolder::read(chunks_dir).context("failed to list the packs of chunks")?;
    let mut names = BTreeSet::new();
    for entry in catalogue(image)? {
        let entry = entry?;
        if entry.created_unix_ms() < before_unix_ms && !chunks.has(&entry) {
            names.insert(entry.name());
        }
    }
    describe(image, names)
}

/// The names of objects' blobs are random, so they are replaced by the objects'.
fn describe(image: &Image, blobs: BTreeSet<String>) -> Result<Vec<String>> {
    if blobs.is_empty() {
        return Ok(Vec::new());
    }
    let mut objects = Vec::new();
    let mut others = blobs.clone();
    for bucket in records::<Bucket>(image, BUCKETS.as_bytes())? {
        for prefix in [bucket.objects(), bucket.all_versions()] {
            for entry in scan(image, &prefix)? {
                let entry = entry?;
                let object: Object = from_stored(&entry.value).map_err(Error::msg)?;
                if object.blobs(&bucket.account).any(|name| blobs.contains(&name)) {
                    object.blobs(&bucket.account).for_each(|name| drop(others.take(&name)));
                    let key = String::from_utf8_lossy(&entry.key[prefix.len()..]).replace('\0', ", version ");
                    objects.push(format!("object s3://{}/{}", bucket.name, key.escape_debug()));
                }
            }
        }
    }
    Ok(objects.into_iter().chain(others.iter().map(|name| format!("blob {name}"))).collect())
}
