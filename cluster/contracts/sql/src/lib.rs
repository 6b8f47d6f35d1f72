//! The contract between control nodes and sql-nodes: the desired state of each database, and the reports of its
//! servers.
//!
//! This crate must not: know AWS's API, or how a server is run.

mod archive;
mod encryption;
mod engine;
mod external;
mod fault;
pub mod passwords;
mod size;

pub use archive::{
    ARCHIVES, AUTOMATED, ArchiveRecord, ArchiveRequest, ArchiveResponse, BACKUPS, BackupRecord, BackupState,
    CompleteBackup, NAMES_MAX, PIECE_BYTES_MAX, archive_key, backup_key, backup_pieces, log_pieces,
};
pub use encryption::{Encryption, KeyState, StorageKey};
pub use engine::{Engine, EngineVersion, Origin};
pub use external::{
    ExternalReplica, ExternalSource, REPLICATION_ROLE_PREFIX, REPLICATION_ROLES, Secret, replication_role,
};
pub use fault::{DAMAGED, DOWNLOADING, Fault, FaultKind, INCOMPATIBLE_PARAMETERS, NO_POWER, REPLAY_BEHIND};
pub use size::{SHARED_BUFFERS_BY_FORMULA, Size};

use breakwater_failover::Group;
use breakwater_server_logs::{Batch, Position};
use breakwater_types::NodeName;
use serde::{Deserialize, Serialize};

/// `engines/sql/ID` in the control store.
pub const PREFIX: &[u8] = b"engines/sql/";
/// A server listens on this port plus its database's number.
pub const PORT: u16 = 25_432;
/// The maximum number of databases in a region. Each has its own number.
pub const DATABASES_MAX: u16 = 200;

/// The key that reserves a number for a database.
pub fn number_key(number: u16) -> Vec<u8> {
    format!("engines/sql-numbers/{number:05}").into_bytes()
}

pub fn key(id: &str) -> Vec<u8> {
    [PREFIX, id.as_bytes()].concat()
}

/// The desired state of a database. New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseRecord {
    /// The id is never reused.
    pub id: String,
    /// The number determines the endpoint's port, and never changes.
    pub number: u16,
    /// The engine's version, such as `15.18`.
    pub version: String,
    pub group: Group<NodeName>,
    /// The hosts that hold a copy of the database.
    pub nodes: Vec<NodeName>,
    /// For a read replica, the id of its source database.
    pub source: Option<String>,
    pub master: Master,
    /// The name of the initial SQL database.
    pub database: Option<String>,
    /// The parameters to apply in addition to the sql-node's own.
    pub settings: Vec<(String, String)>,
    pub is_stopped: bool,
    /// The database was deleted, so its hosts remove its files.
    pub is_deleted: bool,
    /// Counts the requested restarts. `restarted` is set to this value when the restart is done.
    pub restarts: u32,
    pub restarted: u32,
    /// The standby should be promoted, even though the primary is running.
    pub failover_requested: bool,
    /// The key of the resource that owns the database. The database is deleted when that key is gone.
    pub owner: Vec<u8>,
    /// The WAL is archived for point-in-time restores.
    pub is_archived: bool,
    /// The backup to start from. Without it the database starts empty.
    pub restore: Option<Restore>,
    /// The restore has failed permanently.
    pub restore_failed: bool,
    /// The id of the final backup. The database is deleted once that backup is complete.
    pub final_backup: Option<String>,
    /// Users may log in with IAM tokens as passwords.
    pub iam_auth_enabled: bool,
    /// The ARN of the secret that holds the master password, if RDS manages it.
    pub secret: Option<String>,
    /// The primary's disk is full, so writes are rejected.
    pub is_full: bool,
    /// Set from format 8 on.
    pub fault: Option<Fault>,
    /// The data key of its files, backups and archived WAL. Set from format 8 on.
    pub encryption: Option<Encryption>,
    pub key_state: KeyState,
    /// The data key of the backup and WAL in `restore`, wrapped with the database's own.
    pub restore_key: Option<Vec<u8>>,
    /// Set, along with `source`, for a read replica of another account's or region's database. From format 8 on.
    pub external_source: Option<ExternalSource>,
    /// Its read replicas in other accounts and regions. Set from format 8 on.
    pub external_replicas: Vec<ExternalReplica>,
    /// None if its class has no effect. Set from format 8 on.
    pub size: Option<Size>,
    /// The generation in which `size` was changed, until the primary runs with it.
    pub resize: Option<u64>,
    /// The port that a user has chosen, on the database's own address. Set from format 8 on.
    pub endpoint_port: Option<u16>,
    /// Engines other than PostgreSQL need format 9.
    pub engine: Engine,
    /// The passwords of the internal accounts of MariaDB and MySQL are derived from this. Each database has its own.
    pub internal_secret: Option<Secret>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// The backup's id.
    pub backup: String,
    /// The WAL to replay after the backup. Without it the result is the backup's own state.
    pub log: Option<RestoreLog>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreLog {
    pub database: String,
    pub until_unix_ms: i64,
    /// The WAL must be complete up to this position, or the restore fails.
    pub end: u64,
}

/// The user that administers a database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Master {
    pub name: String,
    /// The engine's hash of the password ([`passwords`]). The password itself is never stored.
    pub verifier: String,
}

impl DatabaseRecord {
    /// MariaDB and MySQL also need an internal secret.
    pub fn new(id: &str, primary: NodeName, engine: Engine, version: String, master: Master) -> DatabaseRecord {
        DatabaseRecord {
            id: id.to_owned(),
            number: 0,
            version,
            group: Group::new(primary.clone()),
            nodes: vec![primary],
            source: None,
            master,
            database: None,
            settings: vec![],
            is_stopped: false,
            is_deleted: false,
            restarts: 0,
            restarted: 0,
            failover_requested: false,
            owner: vec![],
            is_archived: false,
            restore: None,
            restore_failed: false,
            final_backup: None,
            iam_auth_enabled: false,
            secret: None,
            is_full: false,
            fault: None,
            encryption: None,
            key_state: KeyState::Accessible,
            restore_key: None,
            size: None,
            resize: None,
            endpoint_port: None,
            engine,
            internal_secret: None,
            external_source: None,
            external_replicas: vec![],
        }
    }

    pub fn port(&self) -> u16 {
        PORT + self.number
    }

    /// Whether its servers are to be stopped, at a user's request or because its key is inaccessible.
    pub fn is_halted(&self) -> bool {
        self.is_stopped || !self.key_state.is_accessible()
    }
}

/// A request to a sql-node.
#[derive(Debug, Serialize, Deserialize)]
pub enum NodeRequest {
    /// Returns the state of all servers on the host.
    Reports,
    /// Runs a checkpoint on a primary, which flushes its data and updates its control file.
    Checkpoint {
        id: String,
    },
    /// Waits until the current WAL of a primary is archived. Archiving must be enabled.
    Archive {
        id: String,
    },
    /// Lists the parameters of a PostgreSQL version.
    Parameters {
        version: String,
    },
    /// Checks whether PostgreSQL accepts these settings.
    Check {
        version: String,
        settings: Vec<(String, String)>,
    },
    /// Lists a server's log files.
    Logs {
        id: String,
    },
    /// Returns a user's password verifier from a primary.
    Verifier {
        id: String,
        user: String,
    },
    SetVerifier {
        id: String,
        user: String,
        verifier: String,
    },
    /// Reads lines of a log file from an offset, or its last lines if `from` is None.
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
    /// Checks whether the host can mount encrypted storage. From format 8 on.
    CheckEncryption,
    /// Returns the lag of the replicas that stream from these databases on the host. The host measures it only while
    /// the request is repeated, so the first response is empty. From format 8 on.
    Lags {
        ids: Vec<String>,
    },
    /// Lists the versions of all engines that the host can run. From format 9 on, like the following requests.
    Versions,
    /// As [`NodeRequest::Parameters`], for any engine.
    EngineParameters {
        engine: Engine,
        version: String,
    },
    /// As [`NodeRequest::Check`], for any engine.
    EngineCheck {
        engine: Engine,
        version: String,
        settings: Vec<(String, String)>,
    },
    /// Reads the next piece of a copy of a running MariaDB or MySQL server. The caller chooses `copy` at random, and
    /// piece 0 starts it.
    ReadCopy {
        id: String,
        copy: u64,
        piece: u32,
    },
    /// Reads the entries of a log that follow a position.
    LogEntries {
        id: String,
        kind: LogKind,
        from: Position,
    },
    /// Lists a PostgreSQL server's logical slots, also if it has stopped. Earlier builds refuse this request and the next.
    Slots {
        id: String,
    },
    /// Reads a piece of one of [`Slots::files`].
    ReadSlotFile {
        id: String,
        path: String,
        offset: u64,
    },
    /// Runs the programs of a version, or of the system's versions. The response is [`NodeResponse::Failed`] with the
    /// remedy if one is missing or broken. Earlier builds refuse the request.
    CheckPrograms {
        engine: Engine,
        version: Option<String>,
    },
}

/// The logical slots of a PostgreSQL server, as they are on its disk.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Slots {
    /// Each slot's name and its state file.
    pub states: Vec<(String, bytes::Bytes)>,
    /// The paths and sizes of the other files that decoding needs.
    pub files: Vec<(String, u64)>,
}

/// It is stored, so new variants go at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LogKind {
    /// PostgreSQL's only log, or the error log of MariaDB and MySQL.
    Server,
    General,
    SlowQuery,
}

/// How far a replica is behind the server that it streams from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaLag {
    /// The database that the replica belongs to: its source's if it is a standby.
    pub id: String,
    pub host: NodeName,
    /// The time from a recent flush at the source to its replay. It is zero while nothing is written.
    pub micros: u64,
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
    /// The offset after the text.
    pub end_offset: u64,
    pub has_more: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum NodeResponse {
    /// Also lists the PostgreSQL versions that are installed on the host.
    Reports {
        reports: Vec<Report>,
        versions: Vec<String>,
    },
    Parameters(Vec<Parameter>),
    Archived(ArchiveRecord),
    Done,
    Failed(String),
    Logs(Vec<LogFile>),
    /// None if the user doesn't exist or has no password.
    Verifier(Option<String>),
    /// None if the file doesn't exist.
    LogPortion(Option<LogPortion>),
    /// Unix milliseconds, by the clock of the primary's host.
    Time(i64),
    Lags(Vec<ReplicaLag>),
    Versions(Vec<EngineVersion>),
    Piece(CopyPiece),
    LogEntries(Batch),
    Slots(Slots),
}

#[derive(Debug, Serialize, Deserialize)]
pub enum CopyPiece {
    Data(bytes::Bytes),
    /// The piece isn't ready yet. The caller requests it again.
    Pending,
    End,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parameter {
    pub name: String,
    pub description: String,
    /// The data type, such as `integer`.
    pub kind: String,
    /// The allowed values, such as `1-100`.
    pub range: Option<String>,
    /// A change takes effect only when the server restarts.
    pub is_static: bool,
    pub is_modifiable: bool,
}

/// The state of one database's server on a host. The serde names are keys of the sql-node's `/status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub id: String,
    #[serde(rename = "runs")]
    pub is_running: bool,
    pub role: Role,
    /// The generation in which the server is the primary or a replica.
    pub generation: u64,
    /// The timeline that a replica is streaming, if it is streaming, or that a primary writes, if known.
    #[serde(rename = "receives")]
    pub timeline: Option<u32>,
    /// The WAL position that the server has flushed to disk.
    pub flushed: u64,
    /// The reason why the server isn't in its desired state.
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
