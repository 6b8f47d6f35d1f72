//! Creates backups and restores tables, one file at a time. Each file is recorded in the same transaction that stores
//! it, so a new leader continues after it and a deposed leader can't add files.

use super::record::{BACKUPS, Backup, RESTORES, Restore, Source, State, backup_key, folder};
use crate::node::Context;
use crate::operations::global_indexes::{self, follows};
use crate::operations::new_partitions::NewPartitions;
use crate::operations::read::scan_page;
use crate::operations::write::{Options, new_write, send};
use crate::rpc::{ScanRead, Select, StartKey, WriteAction};
use crate::tables::{self, TableRecord, TableStatus};
use breakwater_aws::{AwsError, Call, Identity, Principal, RequestId};
use breakwater_blobs::{Also, BlobError, Blobs};
use breakwater_items::json::{WireItem, WireItemRef};
use breakwater_items::key::PrimaryKey;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, Entry, MetaError, Mirror, Op, Txn};
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::Scope;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use futures::FutureExt;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::time::Instant;

const SCAN_INTERVAL_MIN: Duration = Duration::from_millis(100);
const STORE_TIMEOUT: Duration = Duration::from_secs(10);
const BLOB_TIMEOUT: Duration = Duration::from_secs(60);
/// The size of the items in one file, before compression.
const FILE_BYTES: usize = 4 << 20;
/// The number of items that a restore writes concurrently.
const CONCURRENCY_MAX: usize = 64;
const PAGE_BYTES: u32 = 1 << 20;
/// How often a process that restores a table checks that it still owns the restore.
const OWNERSHIP_CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// After this time, no write that a previous owner of a restore started can still arrive.
const TAKEOVER_DELAY_MS: i64 = 20_000;
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Identifies this process as the owner of a restore.
static PROCESS_ID: LazyLock<u64> = LazyLock::new(rand::random);

/// Creates a call for work that a control node does on its own behalf.
fn internal_call(ctx: &Context, scope: &Scope) -> Call {
    let principal = Principal {
        access_key_id: String::new(),
        account: scope.account.clone(),
        arn: "dynamodb.amazonaws.com".to_owned(),
        identity: Identity::Anonymous,
        session: None,
    };
    Call {
        request_id: RequestId::random(),
        scope: Arc::new(scope.clone()),
        principal: Arc::new(principal),
        deadline: Instant::now() + STORE_TIMEOUT,
        source: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        secure: true,
        user_agent: None,
        provenance: Default::default(),
        received_unix_ms: ctx.settings.clock.unix_ms(),
        clock: ctx.settings.clock.clone(),
        span: tracing::Span::current(),
        audit: None,
        content: None,
    }
}

/// Returns the account and region of a key, if it is of this kind.
fn scope_of(key: &[u8], kind: &str) -> Option<Scope> {
    let rest = std::str::from_utf8(key).ok()?.strip_prefix("aws/")?;
    let mut parts = rest.splitn(3, '/');
    let scope = Scope::new(parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    parts.next()?.starts_with(kind).then_some(scope)
}

fn with_cause(e: &AwsError) -> String {
    format!("{e}: {}", e.cause.as_deref().unwrap_or_default())
}

/// Each pass advances every unfinished backup and restore by one file.
pub struct BackupTask {
    pub context: Arc<Context>,
    pub blobs: Arc<Blobs>,
}

impl Task for BackupTask {
    const NAME: &'static str = "dynamodb.backups";
    const INTERVAL: Duration = Duration::from_secs(1);
    /// A pass can be long when many tables are being restored. Each of its calls has a timeout of its own.
    const TIMEOUT: Duration = Duration::from_secs(3_600);
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.context.tables)
    }

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let (ctx, blobs, mut has_more) = (&self.context, &*self.blobs, false);
        for entry in ctx.tables.scan_prefix(tables::ALL) {
            let key = &entry.key[..];
            let step = if let Some(scope) = scope_of(key, BACKUPS)
                && pass.decode::<Backup>(&entry).is_some_and(|backup| backup.record.state != State::Available)
            {
                async move { back_up(ctx, blobs, &scope, key).await }.boxed()
            } else if let Some(scope) = scope_of(key, RESTORES)
                && pass
                    .decode::<Restore>(&entry)
                    .is_some_and(|restore| !restore.record.is_filled && restore.record.source == Source::Backup)
            {
                async move { restore(ctx, blobs, &scope, key).await }.boxed()
            } else {
                continue;
            };
            let work = async {
                has_more |= step.await.map_err(TaskError::Other)?;
                Ok(())
            };
            pass.process("task.table_backup", (key, entry.mod_revision), work).await;
        }
        match has_more {
            true => pass.run_again_in(Duration::ZERO),
            // Any service's write changes the mirror and starts a pass, so this limits the rate of scans.
            false => tokio::time::sleep(SCAN_INTERVAL_MIN).await,
        }
        Ok(())
    }
}

/// Reads a record from the control store, because the mirror may lag.
async fn read_record(ctx: &Context, key: &[u8]) -> Result<Option<Entry>, String> {
    ctx.meta.get(key, Instant::now() + STORE_TIMEOUT).await.map_err(|e| e.to_string())
}

/// Applies the operations unless the record has changed, and returns whether it did.
async fn write(ctx: &Context, entry: &Entry, success: Vec<Op>) -> Result<bool, String> {
    let compares = vec![Compare::ModRevision(entry.key.to_vec(), entry.mod_revision)];
    let written = ctx.meta.txn(Txn { compares, success, failure: vec![] }, Instant::now() + STORE_TIMEOUT).await;
    written.map(|outcome| outcome.succeeded).map_err(|e: MetaError| e.to_string())
}

/// A compressed file with one item per line.
struct File {
    packed: GzEncoder<Vec<u8>>,
    bytes: usize,
}

impl File {
    fn new() -> Self {
        File { packed: GzEncoder::new(Vec::new(), Compression::fast()), bytes: 0 }
    }

    fn add(&mut self, item: &breakwater_items::Item) -> Result<(), String> {
        let mut line = serde_json::to_vec(&WireItemRef(item)).map_err(|e| e.to_string())?;
        line.push(b'\n');
        self.bytes += line.len();
        self.packed.write_all(&line).map_err(|e| e.to_string())
    }
}

/// Writes the next file of a backup, and returns whether more work remains.
async fn back_up(ctx: &Arc<Context>, blobs: &Blobs, scope: &Scope, key: &[u8]) -> Result<bool, String> {
    let Some(entry) = read_record(ctx, key).await? else { return Ok(false) };
    let mut backup: Backup = from_stored(&entry.value)?;
    match backup.state {
        State::Available => return Ok(false),
        State::Deleted => {
            remove_files(blobs, scope, &backup.id).await?;
            return write(ctx, &entry, vec![Op::Delete { key: key.to_vec() }]).await.map(|_| false);
        }
        State::Creating => {}
    }
    let table = backup.source()?;
    let mut start: Option<StartKey> = backup.cursor.as_deref().map(from_stored).transpose()?;
    let mut file = File::new();
    while file.bytes < FILE_BYTES {
        let scan = ScanRead {
            index: None,
            filter: None,
            projection: None,
            select: Select::All,
            limit: None,
            bytes_max: PAGE_BYTES,
            exclusive_start: start,
            hash_range: (0, u128::MAX),
            consistent: true,
        };
        let page = scan_page(ctx, &internal_call(ctx, scope), &table, scan).await.map_err(|e| with_cause(&e))?;
        page.items.iter().try_for_each(|item| file.add(item))?;
        backup.items += u64::from(page.count);
        backup.bytes += page.examined_bytes;
        start = page.last_evaluated;
        if start.is_none() {
            backup.state = State::Available;
            break;
        }
    }
    backup.cursor = start.as_ref().map(to_stored).transpose()?;
    let name = backup.file(scope, backup.files);
    backup.files += 1;
    let contents = file.packed.finish().map_err(|e| e.to_string())?;
    let also = Also {
        compares: vec![Compare::ModRevision(key.to_vec(), entry.mod_revision)],
        ops: vec![Op::put(key.to_vec(), to_stored(&backup)?)],
    };
    match blobs.put(&name, contents.into(), BTreeMap::new(), also, Instant::now() + BLOB_TIMEOUT).await {
        Ok(_) if backup.state == State::Available => {
            tracing::info!(table = table.name, backup = backup.id, items = backup.items, "backed up table");
            Ok(false)
        }
        // A failed compare or an existing file means that another leader is working on the backup.
        Ok(_) | Err(BlobError::CompareFailed | BlobError::Exists) => Ok(true),
        Err(e) => Err(e.to_string()),
    }
}

/// Deletes all files of a backup.
async fn remove_files(blobs: &Blobs, scope: &Scope, id: &str) -> Result<(), String> {
    loop {
        let found = blobs
            .list(&folder(scope, id), None, 100, Instant::now() + STORE_TIMEOUT)
            .await
            .map_err(|e| e.to_string())?;
        if found.is_empty() {
            return Ok(());
        }
        for file in found {
            blobs.delete(&file.key, Instant::now() + STORE_TIMEOUT).await.map_err(|e| e.to_string())?;
        }
    }
}

/// Restores the next file of a table, and returns whether more work remains.
async fn restore(ctx: &Arc<Context>, blobs: &Blobs, scope: &Scope, key: &[u8]) -> Result<bool, String> {
    let ownership_checked = Instant::now();
    let Some(entry) = read_record(ctx, key).await? else { return Ok(false) };
    let mut restore: Restore = from_stored(&entry.value)?;
    if restore.is_filled {
        return Ok(false);
    }
    let name = String::from_utf8_lossy(key).rsplit('/').next().unwrap_or_default().to_owned();
    let table = ctx.table_now(scope, &name).await.map_err(|e| e.to_string())?;
    let Some((table, revision)) =
        table.filter(|(table, _)| table.id == restore.table && table.status == TableStatus::Creating)
    else {
        return write(ctx, &entry, vec![Op::Delete { key: key.to_vec() }]).await.map(|_| false);
    };
    if !table.places().all(|(_, partition)| ctx.has_leader(partition.group)) {
        // The table's partitions are still starting.
        return Ok(false);
    }
    let now_unix_ms = ctx.settings.clock.unix_ms();
    if restore.owner != *PROCESS_ID {
        // Without an earlier process, no old write can still arrive.
        restore.owned_since_unix_ms = if restore.owner == 0 { 0 } else { now_unix_ms };
        restore.owner = *PROCESS_ID;
        return write(ctx, &entry, vec![Op::put(key.to_vec(), to_stored(&restore)?)]).await;
    }
    let found = read_record(ctx, &backup_key(scope, &restore.backup)).await?;
    let backup: Backup = from_stored(&found.ok_or("the backup no longer exists")?.value)?;
    if restore.files_done < backup.files {
        let file = backup.file(scope, restore.files_done);
        let read = blobs.get(&file, Instant::now() + BLOB_TIMEOUT).await.map_err(|e| e.to_string())?;
        let (_, contents) = read.ok_or_else(|| format!("{file} is missing"))?;
        TableLoader { ctx, scope, table: &table, entry: &entry, ownership_checked }.load(&contents).await?;
        restore.files_done += 1;
        return write(ctx, &entry, vec![Op::put(key.to_vec(), to_stored(&restore)?)]).await;
    }
    if now_unix_ms < restore.owned_since_unix_ms + TAKEOVER_DELAY_MS {
        return Ok(false);
    }
    restore.is_filled = true;
    tracing::info!(
        table = table.name,
        backup = restore.backup,
        items = backup.items,
        "restored table items from backup"
    );
    finish(ctx, &backup.source()?, (&table, revision), (&entry, &restore)).await
}

/// Adds the source's global indexes, which are then backfilled as on any table with items.
async fn finish(
    ctx: &Context,
    source: &TableRecord,
    (table, revision): (&TableRecord, u64),
    (entry, restore): (&Entry, &Restore),
) -> Result<bool, String> {
    let deadline = Instant::now() + STORE_TIMEOUT;
    let mut places = NewPartitions::begin(ctx, deadline).await.map_err(|e| with_cause(&e))?;
    let (mut table, now) = (table.clone(), ctx.settings.clock.unix_ms());
    for index in source.global_indexes.iter().filter(|index| index.status != TableStatus::Deleting) {
        let units = follows(table.billing, index.throughput);
        global_indexes::add(&mut table, index.definition.clone(), units, &mut places, now)
            .map_err(|e| with_cause(&e))?;
    }
    let at = tables::key(&table.scope, &table.name);
    let compares = vec![
        Compare::ModRevision(at.clone(), revision),
        Compare::ModRevision(entry.key.to_vec(), entry.mod_revision),
        places.compare(),
    ];
    let success =
        vec![Op::put(at, table.to_stored()?), Op::put(entry.key.to_vec(), to_stored(restore)?), places.take()];
    let written = ctx.meta.txn(Txn { compares, success, failure: vec![] }, deadline).await;
    // If a compare failed, more work remains: the step is retried.
    written.map(|outcome| !outcome.succeeded).map_err(|e| e.to_string())
}

/// Writes the items of one file to the table that is being restored.
struct TableLoader<'a> {
    ctx: &'a Context,
    scope: &'a Scope,
    table: &'a TableRecord,
    /// The restore's record, which stays unchanged while this process owns the restore.
    entry: &'a Entry,
    ownership_checked: Instant,
}

impl TableLoader<'_> {
    async fn load(&mut self, contents: &[u8]) -> Result<(), String> {
        let mut lines = BufReader::new(GzDecoder::new(contents)).lines();
        loop {
            let batch: Vec<String> =
                lines.by_ref().take(CONCURRENCY_MAX).collect::<Result<_, _>>().map_err(|e| e.to_string())?;
            if batch.is_empty() {
                return Ok(());
            }
            if self.ownership_checked.elapsed() > OWNERSHIP_CHECK_INTERVAL {
                let ownership_checked = Instant::now();
                let entry = read_record(self.ctx, &self.entry.key).await?;
                if entry.is_none_or(|entry| entry.mod_revision != self.entry.mod_revision) {
                    return Err("another process has taken over the restore".to_owned());
                }
                self.ownership_checked = ownership_checked;
            }
            let puts = batch.iter().map(|line| self.put(line));
            futures::future::try_join_all(puts).await?;
        }
    }

    /// Writes one item, and retries for a limited time, because a partition may be overloaded.
    async fn put(&self, line: &str) -> Result<(), String> {
        let item: WireItem = serde_json::from_str(line).map_err(|e| e.to_string())?;
        let item = item.into_item().map_err(|e| e.to_string())?;
        let key = PrimaryKey::from_item(&self.table.schema.key, &item).map_err(|e| e.to_string())?;
        loop {
            let put = new_write(WriteAction::Put { item: item.clone() }, None, &Options::default());
            let mut call = internal_call(self.ctx, self.scope);
            call.deadline = Instant::now() + OWNERSHIP_CHECK_INTERVAL;
            match send(self.ctx, &call, self.table, &key, put).await {
                Ok(_) => return Ok(()),
                Err(_) if self.ownership_checked.elapsed() < 2 * OWNERSHIP_CHECK_INTERVAL => {
                    tokio::time::sleep(RETRY_DELAY).await
                }
                Err(e) => return Err(with_cause(&e)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_backup_and_restore_keys_have_a_scope() {
        let scope = Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap());
        let key = super::super::record::backup_key(&scope, "1-a");
        assert_eq!(scope_of(&key, BACKUPS), Some(scope.clone()));
        assert_eq!((scope_of(&key, RESTORES), scope_of(&crate::tables::key(&scope, "t"), BACKUPS)), (None, None));
    }
}
