//! The stored records of backups and restores.

use crate::tables::TableRecord;
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaClient, MetaError, RangeRequest};
use breakwater_types::Scope;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use uuid::Uuid;

/// These key prefixes are relative to an account and region.
pub const BACKUPS: &str = "dynamodb/backup/";
pub const RESTORES: &str = "dynamodb/restore/";
const PAGE: usize = 500;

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
    /// The number of blobs. Each is compressed, has one item per line in DynamoDB's JSON, and is catalogued in the same
    /// transaction as this record.
    pub files: u32,
    /// The table position at which the next file starts.
    pub cursor: Option<Vec<u8>>,
    pub items: u64,
    pub bytes: u64,
}

impl Backup {
    pub fn source(&self) -> Result<TableRecord, String> {
        TableRecord::from_stored(&self.table)
    }

    pub fn file(&self, scope: &Scope, number: u32) -> String {
        format!("{}{number:06}", folder(scope, &self.id))
    }
}

/// The stored record of a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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

/// Whether a backup of the table is in progress. The table can't be deleted until it ends.
pub async fn is_backed_up(meta: &MetaClient, table: &TableRecord, deadline: Instant) -> Result<bool, MetaError> {
    let all: Vec<Backup> = all(meta, &backups(&table.scope), deadline).await?;
    let is_its = |backup: &Backup| backup.source().is_ok_and(|source| source.id == table.id);
    Ok(all.iter().any(|backup| backup.state == State::Creating && is_its(backup)))
}
