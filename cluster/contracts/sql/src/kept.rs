//! What control nodes keep of databases: backups, and the logs that servers have written. Both come in pieces, which have names;
//! what a piece contains, only sql-nodes know.

use crate::Restore;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// `engines/sql-backups/ID` in the control store.
pub const BACKUPS: &[u8] = b"engines/sql-backups/";
/// `engines/sql-archives/ID`, with the database's id.
pub const ARCHIVES: &[u8] = b"engines/sql-archives/";
/// A piece fits into one message.
pub const PIECE_BYTES_MAX: usize = 8 << 20;
/// Of one answer.
pub const NAMES_MAX: usize = 1_000;
/// The prefix of an automated snapshot's name, which is the last part of its key.
pub const AUTOMATED: &str = "rds:";

pub fn backup_key(id: &str) -> Vec<u8> {
    [BACKUPS, id.as_bytes()].concat()
}

pub fn archive_key(database: &str) -> Vec<u8> {
    [ARCHIVES, database.as_bytes()].concat()
}

/// What the names of a backup's pieces begin with.
pub fn backup_pieces(id: &str) -> String {
    format!("backups/{id}/")
}

/// What the names of a database's log begin with.
pub fn log_pieces(database: &str) -> String {
    format!("log/{database}/")
}

/// All of a database, as it was when the backup ended. It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRecord {
    /// Unique for ever.
    pub id: String,
    pub database: String,
    pub state: BackupState,
    /// The keys of what it belongs to: without any of them it is deleted.
    pub owners: Vec<Vec<u8>>,
    /// The earlier backup and the time from which this one is built. Without it, the running server is copied. Set from format 8 on.
    pub as_of: Option<Restore>,
    /// The archived log has a gap after this backup, which can be rolled forward only this far. Set from format 8 on.
    pub wal_end: Option<ArchiveRecord>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupState {
    /// The host of the database's primary is to make it.
    Requested,
    Complete(CompleteBackup),
    Failed(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompleteBackup {
    /// The names of its pieces begin so; their numbers follow.
    pub pieces: String,
    pub count: u32,
    /// Of all files.
    pub bytes: u64,
    /// The file of the log from which on a server needs it to go further than the backup.
    pub wal_start: String,
    pub completed_unix_ms: i64,
}

impl BackupRecord {
    /// Whether it was created for an automated snapshot. Only those are rolled forward with the archived log.
    pub fn is_automated(&self) -> bool {
        let name = self.owners.first().and_then(|key| key.rsplit(|byte| *byte == b'/').next());
        name.is_some_and(|name| name.starts_with(AUTOMATED.as_bytes()))
    }

    /// Whether restores to the present can start from it, now or once it is complete.
    pub fn is_current_base(&self) -> bool {
        self.is_automated() && self.wal_end.is_none() && !matches!(self.state, BackupState::Failed(_))
    }

    pub fn completed(&self) -> Option<&CompleteBackup> {
        match &self.state {
            BackupState::Complete(whole) => Some(whole),
            _ => None,
        }
    }
}

/// How far the log of a database is kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveRecord {
    /// By the clock of the primary's host.
    pub until_unix_ms: i64,
    /// In the log.
    pub position: u64,
}

/// What is asked of a control node.
#[derive(Debug, Serialize, Deserialize)]
pub enum ArchiveRequest {
    /// For ever under this name. The same again is no error.
    Put {
        name: String,
        data: Bytes,
    },
    Get {
        name: String,
    },
    /// The names that begin so and come after another one, at most [`NAMES_MAX`].
    Names {
        prefix: String,
        after: Option<String>,
    },
    /// Whether an IAM token lets somebody in as this user of a database.
    Token {
        database: String,
        user: String,
        token: String,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub enum ArchiveResponse {
    Done,
    Data(Bytes),
    Missing,
    Names(Vec<String>),
    Refused(String),
    Failed(String),
}
