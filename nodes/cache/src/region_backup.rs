//! Exports a Redis primary's RDB file for a backup of the region, and fetches it in a restore.

use crate::error::CacheError;
use crate::node::Host;
use crate::redis::Session;
use anyhow::{Context, Result, bail, ensure};
use breakwater_backup_contract::{Export, Item, Request};
use breakwater_cache_contract::shards::format_ranges;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use tokio::runtime::Handle;

const PIECE_BYTES: usize = 1 << 20;

pub fn serve(host: Arc<Host>, run_dir: &Path) -> Result<()> {
    breakwater_backup_contract::serve(run_dir, move || {
        let host = host.clone();
        Box::new(move |request, output| {
            let Request::Read(Item::Cache(id)) = request else { bail!("unsupported request") };
            Ok(serde_json::to_value(Handle::current().block_on(export(&host, &id, output))?)?)
        })
    })
}

async fn export(host: &Host, id: &str, output: &mut dyn Write) -> Result<Export> {
    host.caches.read(id).await?;
    let Some((_, record)) = host.caches.get(id)? else { return Ok(Export::Deleted) };
    let primary = host.primaries.lock().get(&(id.to_owned(), record.group.primary)).cloned();
    let primary = primary.filter(|primary| primary.generation == record.group.generation);
    let folder = primary.context("its primary isn't running on this host")?.folder;
    // Shards are copied one after another, so keys that move between them could be missed.
    ensure!(record.desired_slots.is_none(), "it is being resharded");
    let mut copy = Session::open(&folder, &record.secret).await?.copy().await?;
    loop {
        let piece = copy.piece(PIECE_BYTES).await?;
        if piece.is_empty() {
            return Ok(Export::sent(&record.shard.map_or(String::new(), |shard| format_ranges(&shard.slots))));
        }
        output.write_all(&piece)?;
    }
}

/// Whether a restore of the region has data for this host's member of the cache.
pub fn is_pending(host: &Host, id: &str) -> io::Result<bool> {
    Ok(host.restore.get(&Item::Cache(id.to_owned()))?.is_some())
}

pub async fn fetch(host: &Host, id: &str, mut file: File) -> Result<(), CacheError> {
    let mut input = host.restore.open(&Item::Cache(id.to_owned()))?;
    tokio::task::spawn_blocking(move || io::copy(&mut input, &mut file)).await.map_err(io::Error::other)??;
    Ok(())
}

/// Call this once the server has loaded its data.
pub fn complete(host: &Host, id: &str) -> io::Result<()> {
    if is_pending(host, id)? { host.restore.complete(&Item::Cache(id.to_owned())) } else { Ok(()) }
}
