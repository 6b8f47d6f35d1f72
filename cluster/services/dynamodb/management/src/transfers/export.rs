//! Writes a table's items as of a point in time to S3. They are read from a hidden copy ([`crate::recovery::copy`]).
//!
//! The copy never changes, and files end at the same items on any leader. So a file that a deposed leader writes
//! late has the bytes that the manifest describes.

use super::bucket::Encryption;
use super::manifests;
use super::record::{Failure, Job, Transfer};
use super::worker::{Node, Stop, Worker};
use crate::backups::dump::dump_page;
use crate::backups::files::Codec;
use crate::recovery::copy::{self, CopyState};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::encryption::{data_key, must_be_accessible};
use breakwater_dynamodb::tables::TableRecord;
use breakwater_items::json::WireItemRef;
use breakwater_items::size::item_size;
use breakwater_meta::Op;
use breakwater_types::Scope;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};
use std::io::Write;
use std::sync::Arc;

/// The size of a data file before compression. The last item may exceed it.
const FILE_BYTES: usize = 16 << 20;
/// The record lists all files, and must fit into the control store.
const FILES_MAX: usize = 45_000;

#[derive(Default, Serialize, Deserialize)]
pub struct Export {
    pub at_unix_ms: i64,
    /// The name of the hidden copy.
    copy: String,
    /// Whether `_started` is written.
    is_started: bool,
    pub files: Vec<DataFile>,
    /// Where in the copy the next file starts ([`Codec::seal_cursor`]).
    cursor: Option<Vec<u8>>,
    /// The size of the exported items, as DynamoDB counts it.
    pub item_bytes: u64,
    /// When the last data file was written. It is the export's end time, so that the manifests never differ either.
    completed_unix_ms: Option<i64>,
    pub encryption: Encryption,
}

#[derive(Serialize, Deserialize)]
pub struct DataFile {
    pub items: u32,
    pub md5: [u8; 16],
}

impl Job for Export {
    const KIND: &'static str = "export";
    const NAME: &'static str = "Export";
    const RUNNING_MAX: usize = 300;
}

impl Export {
    pub fn new(at_unix_ms: i64, copy: String, encryption: Encryption) -> Export {
        Export { at_unix_ms, copy, encryption, ..Export::default() }
    }

    pub fn item_count(&self) -> u64 {
        self.files.iter().map(|file| u64::from(file.items)).sum()
    }
}

impl Worker<Export> {
    async fn write(&self, key: &str, content_type: &str, contents: Vec<u8>) -> Result<(), Stop> {
        self.bucket.write(key, content_type, contents, &self.transfer.job.encryption).await
    }
}

/// Returns the key that holds an export's copy: the copy is deleted when this key is, by the export's end or with its
/// account.
pub fn holder_key(scope: &Scope, id: &str) -> Vec<u8> {
    format!("{}/dynamodb/export/{id}", scope.key_prefix()).into_bytes()
}

/// Advances an export until it ends or has to wait.
pub async fn run(node: &Node, mut worker: Worker<Export>) -> Result<(), Stop> {
    let ended_unix_ms = match write_all(node, &mut worker).await {
        Ok(completed_unix_ms) => completed_unix_ms,
        Err(Stop::Failed(failure)) => {
            worker.transfer.failure = Some(failure);
            node.context.settings.clock.unix_ms()
        }
        Err(stop) => return Err(stop),
    };
    // The cursor is an item's key, which shouldn't outlive the table.
    worker.transfer.job.cursor = None;
    let release = Op::Delete { key: holder_key(&worker.transfer.scope, &worker.transfer.id) };
    worker.end(node, ended_unix_ms, vec![release]).await
}

/// Returns the export's end time.
async fn write_all(node: &Node, worker: &mut Worker<Export>) -> Result<i64, Stop> {
    let ctx = &*node.context;
    if !worker.transfer.job.is_started {
        worker.write(&manifests::key(&worker.transfer, "_started"), "text/plain", Vec::new()).await?;
        worker.transfer.job.is_started = true;
        worker.save(node, vec![], vec![]).await?;
    }
    let completed_unix_ms = loop {
        if let Some(unix_ms) = worker.transfer.job.completed_unix_ms {
            break unix_ms;
        }
        let table = ready_copy(ctx, &worker.transfer).await?;
        let _turn = node.turns.take().await;
        write_file(ctx, worker, &table).await?;
        worker.save(node, vec![], vec![]).await?;
    };
    for (key, content_type, contents) in manifests::all(&worker.transfer, completed_unix_ms) {
        worker.write(&key, content_type, contents.into_bytes()).await?;
    }
    Ok(completed_unix_ms)
}

async fn ready_copy(ctx: &Context, export: &Transfer<Export>) -> Result<Arc<TableRecord>, Stop> {
    let check_key = |table: &TableRecord| {
        must_be_accessible(table).map_err(|error| Stop::Failed(Failure::new("KMSAccessDenied", error.message)))
    };
    match copy::state(ctx, &export.job.copy).await? {
        CopyState::Ready(table) => check_key(&table).map(|()| table),
        CopyState::Filling(table) => {
            // The source may be deleted, or have another key by now.
            check_key(&table)?;
            let source = ctx.known_table(&export.scope, &export.table_name);
            source.filter(|source| source.id == export.table_id).map_or(Ok(()), |source| check_key(&source))?;
            Err(Stop::Paused)
        }
        CopyState::Gone => {
            let message = "The table's items as of the export time are no longer available";
            Err(Stop::Failed(Failure::new("PointInTimeRecoveryUnavailable", message)))
        }
    }
}

async fn write_file(ctx: &Context, worker: &mut Worker<Export>, table: &TableRecord) -> Result<(), Stop> {
    let number = worker.transfer.job.files.len();
    if number == FILES_MAX {
        let message = format!("An export can have at most {FILES_MAX} files of {} MiB", FILE_BYTES >> 20);
        return Err(Stop::Failed(Failure::new("LimitExceeded", message)));
    }
    let export = &worker.transfer;
    let codec = Codec(data_key(ctx, &export.scope, &export.table_name, table.encryption.as_ref()).await?);
    let mut cursor = export.job.cursor.clone().map(|cursor| Bytes::from(codec.open_cursor(cursor)));
    let mut file = FileWriter::new();
    loop {
        let page = dump_page(ctx, table, cursor).await?;
        let added = tokio::task::spawn_blocking(move || file.add(page.items).map(|left_over| (file, left_over)));
        let (filled, left_over) = added.await.map_err(Stop::retry)??;
        let is_full = left_over.is_some();
        (file, cursor) = (filled, left_over.or(page.next));
        if is_full || cursor.is_none() {
            break;
        }
    }
    let contents = file.encoder.finish().map_err(Stop::retry)?;
    let md5 = Md5::digest(&contents).into();
    worker.write(&manifests::data_key(&worker.transfer, number), "application/x-gzip", contents).await?;
    let job = &mut worker.transfer.job;
    job.files.push(DataFile { items: file.items, md5 });
    job.item_bytes += file.item_bytes;
    job.completed_unix_ms = cursor.is_none().then(|| ctx.settings.clock.unix_ms());
    job.cursor = cursor.map(|cursor| codec.seal_cursor(cursor.into()));
    Ok(())
}

struct FileWriter {
    encoder: GzEncoder<Vec<u8>>,
    text_bytes: usize,
    item_bytes: u64,
    items: u32,
}

impl FileWriter {
    fn new() -> FileWriter {
        FileWriter { encoder: GzEncoder::new(Vec::new(), Compression::fast()), text_bytes: 0, item_bytes: 0, items: 0 }
    }

    /// Adds pairs of a key and a stored item. If the file is full, it returns the key of the first item left over.
    fn add(&mut self, items: Vec<(Bytes, Bytes)>) -> Result<Option<Bytes>, String> {
        for (key, stored) in items {
            if self.text_bytes >= FILE_BYTES {
                return Ok(Some(key));
            }
            let item = breakwater_items::stored::decode(&stored).map_err(|e| e.to_string())?.item;
            let mut line = br#"{"Item":"#.to_vec();
            serde_json::to_writer(&mut line, &WireItemRef(&item)).map_err(|e| e.to_string())?;
            line.extend_from_slice(b"}\n");
            self.encoder.write_all(&line).map_err(|e| e.to_string())?;
            self.text_bytes += line.len();
            self.item_bytes += item_size(&item) as u64;
            self.items += 1;
        }
        Ok(None)
    }
}
