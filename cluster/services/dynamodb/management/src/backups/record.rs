//! The stored records of backups and restores.

use crate::recovery::record::{Archive, ArchiveId, DAY_MS, Replay};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::encryption::is_inaccessible;
use breakwater_dynamodb::operations::global_indexes::follows;
use breakwater_dynamodb::tables::limits::ThroughputLimits;
use breakwater_dynamodb::tables::{Billing, GlobalIndexRecord, TableRecord, TableStatus};
use breakwater_items::schema::GlobalIndex;
use breakwater_meta::records::{from_stored, growing, to_stored};
use breakwater_meta::{Compare, Entry, MetaClient, MetaError, Op, RangeRequest, Txn};
use breakwater_types::{Scope, formats};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

/// These key prefixes are relative to an account and region.
pub const BACKUPS: &str = "dynamodb/backup/";
pub const RESTORES: &str = "dynamodb/restore/";
const PAGE: usize = 500;
const SYSTEM_BACKUP_DAYS: i64 = 35;
pub const STORE_TIMEOUT: Duration = Duration::from_secs(10);
/// A new table starts with at most this many partitions.
const PARTITIONS_MAX: u64 = 256;

pub fn backups(scope: &Scope) -> Vec<u8> {
    format!("{}/{BACKUPS}", scope.key_prefix()).into_bytes()
}

pub fn backup_key(scope: &Scope, id: &str) -> Vec<u8> {
    [backups(scope), id.as_bytes().to_vec()].concat()
}

/// The key is by table name, so the record may belong to an earlier table with the same name.
pub fn restore_key(scope: &Scope, table: &str) -> Vec<u8> {
    format!("{}/{RESTORES}{table}", scope.key_prefix()).into_bytes()
}

/// Returns the table name in a restore's key.
pub fn table_of(restore_key: &[u8]) -> String {
    String::from_utf8_lossy(restore_key).rsplit('/').next().unwrap_or_default().to_owned()
}

/// Returns the prefix of a backup's blobs.
pub fn folder(scope: &Scope, id: &str) -> String {
    format!("backups/{}/{}/{id}/", scope.account, scope.region)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    Creating,
    Available,
    /// The backup's files are being deleted.
    Deleted,
}

/// The stored record of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// The creation time and a random part, for example `01489602797149-73d8d5bc`.
    pub id: String,
    pub name: String,
    /// The table's record at the time of the backup.
    pub table: Vec<u8>,
    pub created_unix_ms: i64,
    pub state: State,
    /// The number of blobs. Each is catalogued in the same transaction as this record.
    pub files: u32,
    /// The table position at which the next file starts.
    pub cursor: Option<Vec<u8>>,
    pub items: u64,
    pub bytes: u64,
    /// Whether its files are those of `files`, rather than of `json_files`. It is set from the format `SPLITS` on.
    pub has_frames: bool,
    /// Present for the system backup of a deleted table.
    pub expires_unix_ms: Option<i64>,
}

impl Backup {
    pub fn new(ctx: &Context, table: &TableRecord, name: String) -> Result<Self, String> {
        let now = ctx.settings.clock.unix_ms();
        Ok(Backup {
            id: format!("{now:014}-{:08x}", rand::random::<u32>()),
            name,
            // All files of the backup are encrypted, even if some of the table's values aren't yet.
            table: TableRecord { is_encrypting: false, pending: Default::default(), ..table.clone() }.to_stored()?,
            created_unix_ms: now,
            state: State::Creating,
            files: 0,
            cursor: None,
            items: 0,
            bytes: 0,
            has_frames: ctx.settings.formats.active() >= formats::SPLITS,
            expires_unix_ms: None,
        })
    }

    /// Returns the backup that is taken when a table with point-in-time recovery is deleted.
    pub fn of_deleted(ctx: &Context, table: &TableRecord) -> Result<Self, String> {
        let backup = Backup::new(ctx, table, format!("{}$DeletedTableBackup", table.name))?;
        Ok(Backup { expires_unix_ms: Some(backup.created_unix_ms + SYSTEM_BACKUP_DAYS * DAY_MS), ..backup })
    }

    pub fn is_expired(&self, now_unix_ms: i64) -> bool {
        self.expires_unix_ms.is_some_and(|expires| expires <= now_unix_ms)
    }

    pub fn source(&self) -> Result<TableRecord, String> {
        TableRecord::from_stored(&self.table)
    }

    pub fn file(&self, scope: &Scope, number: u32) -> String {
        format!("{}{number:06}", folder(scope, &self.id))
    }
}

/// Where the items of a new table come from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    #[default]
    Backup,
    PointInTime(Replay),
    /// An import, whose own task fills the table.
    Import,
}

/// A global index that is added once the table is filled. It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedIndex {
    pub definition: GlobalIndex,
    pub throughput: Option<(u64, u64)>,
    #[serde(with = "breakwater_dynamodb::tables::extensible")]
    pub limits: ThroughputLimits,
}

impl PlannedIndex {
    /// Returns the global indexes of a source, for a restored table with this billing.
    pub fn all_of(source: &TableRecord, billing: Billing) -> Vec<Self> {
        let plan = |index: &GlobalIndexRecord| PlannedIndex {
            definition: index.definition.clone(),
            throughput: follows(billing, index.throughput),
            limits: index.limits.restored(billing),
        };
        source.global_indexes.iter().filter(|index| index.status != TableStatus::Deleting).map(plan).collect()
    }
}

/// The stored record of a table that is filled by a restore or an import. It is deleted with the table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    pub table: Uuid,
    pub backup: String,
    pub backup_arn: String,
    pub source_arn: String,
    pub begun_unix_ms: i64,
    /// The number of files whose items have all been written.
    pub files_done: u32,
    /// Whether all items are written. From then on only the global indexes are being built.
    pub is_filled: bool,
    /// The process that owns the restore, and when it took ownership, by its own clock.
    pub owner: u64,
    pub owned_since_unix_ms: i64,
    /// This and the following fields are set only from the format `SPLITS` on.
    pub source: Source,
    #[serde(with = "growing")]
    pub indexes: Vec<PlannedIndex>,
    /// Whether `indexes` is the complete list. Otherwise the table gets the indexes of the backup.
    pub has_planned_indexes: bool,
    /// For a hidden copy, the key of the record without which it is deleted.
    pub holder: Option<Vec<u8>>,
    /// Whether it waits for its source's KMS key, which may never be usable again. The table can then be deleted.
    pub is_blocked: bool,
}

impl Restore {
    pub fn new(table: &TableRecord, source: Source, now_unix_ms: i64) -> Self {
        Restore { table: table.id, begun_unix_ms: now_unix_ms, source, ..Restore::default() }
    }

    pub fn put(&self, table: &TableRecord) -> Result<Op, String> {
        Ok(Op::put(restore_key(&table.scope, &table.name), to_stored(self)?))
    }
}

/// Returns the record of a table that is restored from `source`, without partitions yet.
pub fn restored_table(source: &TableRecord, name: &str, now_unix_ms: i64) -> TableRecord {
    TableRecord {
        name: name.to_owned(),
        id: Uuid::new_v4(),
        salt: rand::random(),
        partitions: Vec::new(),
        status: TableStatus::Creating,
        created_unix_ms: now_unix_ms,
        increased_unix_ms: None,
        decreased_unix_ms: None,
        billing_changed_unix_ms: None,
        // As at AWS, deletion protection, tags, streams, the time to live and recovery aren't restored.
        deletion_protection: false,
        tags: Default::default(),
        streams: Vec::new(),
        time_to_live: None,
        recovery: None,
        // Global indexes are added after the items are restored.
        global_indexes: Vec::new(),
        feeds: 0,
        last_number: 0,
        encryption: None,
        is_encrypting: false,
        pending: Default::default(),
        splits: Vec::new(),
        retired: Vec::new(),
        moves: Vec::new(),
        limits: Default::default(),
        ..source.clone()
    }
}

/// Returns the number of partitions that items of this size fill to half of the size at which they split.
pub fn partitions_for(ctx: &Context, bytes: u64) -> u32 {
    bytes.div_ceil((ctx.settings.scaling.split_bytes / 2).max(1)).clamp(1, PARTITIONS_MAX) as u32
}

/// Reads a record from the control store, because the mirror may lag.
pub async fn read_record(ctx: &Context, key: &[u8]) -> Result<Option<Entry>, String> {
    ctx.meta.get(key, Instant::now() + STORE_TIMEOUT).await.map_err(|e| e.to_string())
}

/// Applies the operations unless the record has changed, and returns whether it did.
pub async fn write_if_unchanged(ctx: &Context, entry: &Entry, success: Vec<Op>) -> Result<bool, String> {
    let compares = vec![Compare::ModRevision(entry.key.to_vec(), entry.mod_revision)];
    let written = ctx.meta.txn(Txn { compares, success, failure: vec![] }, Instant::now() + STORE_TIMEOUT).await;
    written.map(|outcome| outcome.succeeded).map_err(|e| e.to_string())
}

/// Reads all records under a prefix from the control store.
pub async fn all<T: serde::de::DeserializeOwned>(
    meta: &MetaClient,
    prefix: &[u8],
    deadline: Instant,
) -> Result<Vec<T>, MetaError> {
    let (mut range, mut all) = (RangeRequest::prefix(prefix, PAGE), Vec::new());
    loop {
        let page = meta.range(range.clone(), deadline).await?;
        for entry in &page.entries {
            all.push(from_stored(&entry.value).map_err(MetaError::Invalid)?);
        }
        let (true, Some(end)) = (page.more, page.entries.last()) else { return Ok(all) };
        range.start = [&end.key[..], &[0]].concat();
    }
}

/// Returns the restores and imports of an account whose tables aren't filled yet.
pub async fn restores_in_progress(
    meta: &MetaClient,
    scope: &Scope,
    deadline: Instant,
) -> Result<Vec<Restore>, MetaError> {
    let mut restores: Vec<Restore> = all(meta, &restore_key(scope, ""), deadline).await?;
    restores.retain(|restore| !restore.is_filled);
    Ok(restores)
}

/// Whether a backup of the table is in progress, so that the table can't be deleted. A backup that waits for the table's
/// KMS key doesn't count, because the key may never be usable again.
pub async fn is_backed_up(meta: &MetaClient, table: &TableRecord, deadline: Instant) -> Result<bool, MetaError> {
    let all: Vec<Backup> = all(meta, &backups(&table.scope), deadline).await?;
    let is_its = |backup: &Backup| backup.source().is_ok_and(|source| source.id == table.id);
    Ok(!is_inaccessible(table) && all.iter().any(|backup| backup.state == State::Creating && is_its(backup)))
}

/// Whether a table that is being deleted has to stay for a backup, or for a restore that needs its last changes.
pub async fn is_being_read(meta: &MetaClient, table: &TableRecord, deadline: Instant) -> Result<bool, MetaError> {
    if let Some(id) = ArchiveId::of(table).filter(|_| !is_inaccessible(table))
        && let Some(entry) = meta.get(&id.key(&table.scope), deadline).await?
        && from_stored::<Archive>(&entry.value).map_err(MetaError::Invalid)?.is_behind()
    {
        return Ok(true);
    }
    is_backed_up(meta, table, deadline).await
}
