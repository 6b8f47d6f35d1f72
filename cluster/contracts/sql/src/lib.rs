//! Databases as control nodes and sql-nodes know them: what each is to be, and what its servers say.
//!
//! This crate must not: know AWS's API, or how a PostgreSQL server is run.

mod fault;
mod kept;

pub use fault::{Fault, FaultKind, INCOMPATIBLE_PARAMETERS};
pub use kept::{
    ARCHIVES, AUTOMATED, ArchiveRecord, ArchiveRequest, ArchiveResponse, BACKUPS, BackupRecord, BackupState,
    CompleteBackup, NAMES_MAX, PIECE_BYTES_MAX, archive_key, backup_key, backup_pieces, log_pieces,
};

use breakwater_failover::Group;
use breakwater_types::NodeName;
use serde::{Deserialize, Serialize};

/// `engines/sql/ID` in the control store.
pub const PREFIX: &[u8] = b"engines/sql/";
/// Where a server listens on its host: this, and the number of its database's endpoint.
pub const PORT: u16 = 25_432;
/// Databases of a region at most: each has a number.
pub const DATABASES_MAX: u16 = 200;

/// Taken while a database has this number.
pub fn number_key(number: u16) -> Vec<u8> {
    format!("engines/sql-numbers/{number:05}").into_bytes()
}

pub fn key(id: &str) -> Vec<u8> {
    [PREFIX, id.as_bytes()].concat()
}

/// A database that runs, or is to. It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseRecord {
    /// Unique for ever.
    pub id: String,
    /// Of its endpoint, for as long as it lives.
    pub number: u16,
    /// Of PostgreSQL, as `15.18`.
    pub version: String,
    pub group: Group<NodeName>,
    /// The hosts that have a copy of it.
    pub nodes: Vec<NodeName>,
    /// The database that it replicates, with the name that a server of it has.
    pub source: Option<String>,
    pub master: Master,
    /// Created with it.
    pub database: Option<String>,
    /// Beyond those that a sql-node sets itself.
    pub settings: Vec<(String, String)>,
    pub is_stopped: bool,
    /// Its files are to be removed.
    pub is_deleted: bool,
    /// Rises with each restart that somebody asks for; `restarted` follows when it is done.
    pub restarts: u32,
    pub restarted: u32,
    /// Somebody asks for another primary.
    pub failover_requested: bool,
    /// The key of what it belongs to: without that it is deleted.
    pub owner: Vec<u8>,
    /// What it writes is kept, so that it can be restored as it was at any time.
    pub is_archived: bool,
    /// What it begins with, where that isn't an empty database.
    pub restore: Option<Restore>,
    /// Its restore can't succeed.
    pub restore_failed: bool,
    /// It is deleted once this backup is whole.
    pub final_backup: Option<String>,
    /// Its users may have IAM tokens as passwords.
    pub iam_auth_enabled: bool,
    /// The ARN of the secret with its master user's password, where RDS keeps that.
    pub secret: Option<String>,
    /// The disk of its primary's host is: it takes no writes.
    pub is_full: bool,
    /// Set from format 8 on.
    pub fault: Option<Fault>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// The backup's id.
    pub backup: String,
    /// What that database wrote afterwards, and up to when: none, and it becomes what the backup is.
    pub log: Option<RestoreLog>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreLog {
    pub database: String,
    pub until_unix_ms: i64,
    /// Up to here the log has to be there: without a part of it the restore fails.
    pub end: u64,
}

/// The user that administers a database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Master {
    pub name: String,
    /// What PostgreSQL keeps of a password (SCRAM-SHA-256): the password itself is nowhere.
    pub verifier: String,
}

impl DatabaseRecord {
    pub fn port(&self) -> u16 {
        PORT + self.number
    }
}

/// What is asked of a sql-node.
#[derive(Debug, Serialize, Deserialize)]
pub enum NodeRequest {
    /// What its servers are.
    Reports,
    /// Everything that was written is on the disk, and in the control file. Of a primary.
    Checkpoint {
        id: String,
    },
    /// All that was written until now is kept by control nodes. Of a primary that is archived.
    Archive {
        id: String,
    },
    /// PostgreSQL's parameters in this version.
    Parameters {
        version: String,
    },
    /// Whether PostgreSQL takes these settings.
    Check {
        version: String,
        settings: Vec<(String, String)>,
    },
    /// The files of a server's own log.
    Logs {
        id: String,
    },
    /// What PostgreSQL keeps of a user's password. Of a primary.
    Verifier {
        id: String,
        user: String,
    },
    SetVerifier {
        id: String,
        user: String,
        verifier: String,
    },
    /// Lines of one of them from a place on, or its last ones.
    LogPortion {
        id: String,
        file: String,
        from: Option<u64>,
        lines_max: usize,
    },
    /// Commits an empty transaction on a primary, at which a restore to the returned time stops. From format 8 on.
    /// The response is [`NodeResponse::Done`] if the host has no room for such a restore.
    MarkTime {
        id: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogFile {
    pub name: String,
    pub bytes: u64,
    pub written_unix_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPortion {
    pub text: String,
    /// The place after it.
    pub end_offset: u64,
    pub has_more: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum NodeResponse {
    /// With the versions of PostgreSQL that the host has.
    Reports {
        reports: Vec<Report>,
        versions: Vec<String>,
    },
    Parameters(Vec<Parameter>),
    Archived(ArchiveRecord),
    Done,
    Failed(String),
    Logs(Vec<LogFile>),
    /// None where the user has no password, or isn't there.
    Verifier(Option<String>),
    /// None where there is no such file.
    LogPortion(Option<LogPortion>),
    /// Unix milliseconds, by the clock of the primary's host.
    Time(i64),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parameter {
    pub name: String,
    pub description: String,
    /// As `integer`.
    pub kind: String,
    /// As `1-100`.
    pub range: Option<String>,
    /// It counts from the server's next start on.
    pub is_static: bool,
    pub is_modifiable: bool,
}

/// What a host says of its server of a database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub id: String,
    #[serde(rename = "runs")]
    pub is_running: bool,
    pub role: Role,
    /// The generation that it leads or follows.
    pub generation: u64,
    /// Of a replica: the timeline on which it receives, if it does. Of a primary: the one that it writes, where that is known.
    #[serde(rename = "receives")]
    pub timeline: Option<u32>,
    /// Up to where it has the log on its disk.
    pub flushed: u64,
    /// Why it isn't what it is to be.
    pub problem: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    #[default]
    #[serde(rename = "Nothing")]
    Unassigned,
    Primary,
    Replica,
}
