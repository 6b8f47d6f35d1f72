//! Supervises one database's server on this host by repeatedly reconciling it with the database's record. Any step may
//! fail or be interrupted, and is then retried.
//!
//! Invariants:
//! - A primary with a standby acknowledges a commit only when the standby has it. It stops waiting only when the record
//!   has no standby, and records a standby only once that is in sync.
//! - The primary of an earlier generation is killed immediately, and becomes a replica through `pg_rewind` or a new
//!   copy.
//! - A replica is promoted only when it has replayed every complete record that it received ([`promotion`]).

mod apply_delay;
mod copying;
mod creation;
mod encryption;
mod external;
mod lags;
mod primary;
mod privileges;
mod promotion;
mod replay;
mod replica;
mod replica_standby;
mod resizing;
mod roles;
mod starting;

pub use lags::Lags;

use crate::archiver::ArchiverTasks;
use crate::backoff::Backoff;
use crate::backup::remove_scratch;
use crate::ballast;
use crate::config::{Primary, ServerConfig};
use crate::diagnosis::RunLog;
use crate::error::SqlError;
use crate::files::remove_tree;
use crate::limits::{Limits, StoredLimits};
use crate::mount::{self, Mount};
use crate::node::Host;
use crate::server::{Server, clean_up_stale_server};
use crate::session::Session;
use crate::storage::Storage;
use breakwater_sql_contract::{DatabaseRecord, Report, StorageKey};
use breakwater_supervisor::{Programs, Retry};
use breakwater_types::NodeName;
use external::ReplicationRoles;
use replay::Replay;
use resizing::{Sizing, fit_to_host};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::process::Child;
use tokio::sync::watch;
use tokio::time::Instant;

const STATE: &str = "state.json";
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The server's log is rotated at this size. One previous file is retained.
const LOG_BYTES_MAX: u64 = 16 << 20;
const RETRY_DELAY: Duration = Duration::from_secs(1);
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
const SLOW_OPERATION_TIMEOUT: Duration = Duration::from_secs(60);
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(60);
/// If the standby's disk is full too, as when hosts share one, it has reported that after this delay, and isn't
/// promoted.
const FULL_DISK_FAILOVER_DELAY: Duration = Duration::from_secs(1);
/// After this many consecutive failures, a replica that doesn't start is copied again, and a primary that doesn't
/// respond is killed.
const FAILURES_MAX: u32 = 3;

/// The state of this host's data files, stored next to them as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct State {
    #[serde(default, rename = "leads")]
    is_primary: bool,
    /// Zero means that there are no files yet.
    generation: u64,
    /// The files may contain writes that the current primary doesn't have.
    #[serde(rename = "is_apart")]
    may_have_diverged: bool,
    /// The files are unchanged since their server was the primary. Only such files can be rewound.
    #[serde(default)]
    can_rewind: bool,
    /// For a replica, the highest [`Limits`] that its primaries have had.
    #[serde(default, rename = "bounds")]
    limits: StoredLimits,
}

impl State {
    fn read(folder: &Path) -> Result<State, SqlError> {
        match fs::read(folder.join(STATE)) {
            Ok(text) => serde_json::from_slice(&text).map_err(|e| SqlError::codec(e.to_string())),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(State::default()),
            Err(e) => Err(e.into()),
        }
    }
}

struct Database {
    host: Arc<Host>,
    id: String,
    /// Holds the state file and the ballast, which are never encrypted.
    folder: PathBuf,
    storage: Storage,
    /// The server's data directory in `storage`.
    files: PathBuf,
    mount: Option<Mount>,
    key: Option<Arc<StorageKey>>,
    state: State,
    server: Option<Server>,
    session: Option<Session>,
    config: Option<ServerConfig>,
    created_at: Instant,
    /// When the server's exit was detected.
    exited_at: Option<Instant>,
    failures: u32,
    /// Since when a replica has received no WAL.
    idle_since: Option<Instant>,
    /// The last timeline and position that a replica has received.
    received: (Option<u32>, u64),
    /// The previous primary's timeline. A replica that is ahead of the new primary on it keeps reconnecting, and
    /// receives nothing.
    previous_timeline: Option<u32>,
    /// The master user's password verifier, as last applied.
    verifier: String,
    /// The master user's privileges have been checked since the server started.
    has_checked_privileges: bool,
    /// The record must be read from the control store, for example because the outcome of a write is unknown.
    needs_refresh: bool,
    /// A primary's tasks for WAL archiving and backups.
    archiver: Option<ArchiverTasks>,
    /// The limits that the server was started with.
    started_limits: Limits,
    /// The limits in a replica's control file, when it last started or paused.
    recorded_limits: Limits,
    is_replay_paused: bool,
    sizing: Sizing,
    /// Since when the disk has been full. A primary then rejects writes, and a replica can't be the standby.
    full_since: Option<Instant>,
    run_log: RunLog,
    /// How often `initdb` has timed out.
    creation_timeouts: u32,
    /// The backoff of copies and restores. It is reset when a replica streams steadily.
    backoff: Backoff,
    /// The `psql` whose temporary slot makes the source retain WAL until a new copy has caught up.
    wal_hold: Option<Child>,
    /// A replica's WAL receiver process, and since when it streams.
    receiver: Option<(String, Instant)>,
    /// The position that a replica has replayed.
    replayed: Option<u64>,
    replay: Replay,
    /// For a replica that accepts no queries, the segment that it is replaying, and since when.
    stall: Option<(Option<String>, Instant)>,
    replication_roles: ReplicationRoles,
}

/// Reconciles a database until it is deleted or this node stops.
pub async fn supervise(host: Arc<Host>, id: &str, mut stopping: watch::Receiver<bool>) {
    let (folder, storage) = (host.folder(id), host.unencrypted_storage(id));
    // An earlier sql-node may have left processes that hold the key.
    if let Err(error) = mount::close(&folder).await {
        tracing::warn!(database = id, %error, "failed to lock encrypted storage, will retry");
    }
    let mut database = Database {
        id: id.to_owned(),
        files: storage.files(),
        storage,
        mount: None,
        key: None,
        // If the state is unreadable, a replica is copied again, and a primary isn't started.
        state: State::read(&folder).unwrap_or_else(|error| {
            tracing::error!(database = id, %error, "failed to read database state, treating its files as missing");
            State::default()
        }),
        folder,
        server: None,
        session: None,
        config: None,
        created_at: Instant::now(),
        exited_at: None,
        failures: 0,
        idle_since: None,
        received: (None, 0),
        previous_timeline: None,
        verifier: String::new(),
        has_checked_privileges: false,
        // The mirror may be stale at first.
        needs_refresh: true,
        archiver: None,
        started_limits: Limits::default(),
        recorded_limits: Limits::default(),
        is_replay_paused: false,
        sizing: Sizing::default(),
        full_since: None,
        run_log: RunLog::default(),
        creation_timeouts: 0,
        backoff: Backoff::default(),
        wal_hold: None,
        receiver: None,
        replayed: None,
        replay: Replay::default(),
        stall: None,
        replication_roles: ReplicationRoles::default(),
        host,
    };
    database.remove_staging();
    remove_scratch(&database.folder);
    tokio::select! {
        () = database.reconcile_until_removed() => return,
        _ = stopping.wait_for(|stopping| *stopping) => {}
    }
    (database.session, database.archiver) = (None, None);
    match database.server.take() {
        Some(server) => server.stop().await,
        // A server that is running a restore isn't tracked in `server`.
        None => {
            let files = database.files.clone();
            let _ = tokio::task::spawn_blocking(move || clean_up_stale_server(&files, 0)).await;
        }
    }
    if let Err(error) = database.lock().await {
        tracing::warn!(database = id, %error, "failed to lock encrypted storage, it closes when this node exits");
    }
}

/// Whether a host should hold a copy of the database.
fn is_assigned_to(record: &DatabaseRecord, host: &NodeName) -> bool {
    !record.is_deleted && record.nodes.contains(host)
}

/// A replica's `application_name`. It includes the generation, so that the replica can't acknowledge a previous
/// primary's commits.
fn replica_name(generation: u64, node: &NodeName) -> String {
    format!("g{generation}_{node}")
}

impl Database {
    async fn reconcile_until_removed(&mut self) {
        let mut last_problem = String::new();
        let mut last_step = Instant::now();
        loop {
            self.discount_delay(std::mem::replace(&mut last_step, Instant::now()).elapsed());
            let revision = self.host.region.databases.revision(&self.id);
            let error = match self.reconcile().await {
                Ok(true) => {
                    self.measure_lags().await;
                    tokio::time::sleep(POLL_INTERVAL).await;
                    continue;
                }
                Ok(false) => return,
                Err(error) => error,
            };
            let (problem, is_transient) = (error.to_string(), error.retry() == Retry::Soon);
            if problem != last_problem {
                match is_transient {
                    true => tracing::warn!(database = self.id, %error, "failed to reconcile database, will retry"),
                    false => {
                        tracing::error!(database = self.id, %error, "failed to reconcile database, needs attention")
                    }
                }
                last_problem.clone_from(&problem);
            }
            self.report(|report| report.problem = Some(problem));
            tokio::time::sleep(RETRY_DELAY).await;
            // A running server still needs prompt supervision, so that a crash or a full disk leads to a failover.
            if !is_transient && self.server.is_none() {
                self.host.region.databases.wait_for_change(&self.id, revision).await;
            }
        }
    }

    fn report(&self, change: impl FnOnce(&mut Report)) {
        let mut reports = self.host.reports.lock();
        let report =
            reports.entry(self.id.clone()).or_insert_with(|| Report { id: self.id.clone(), ..Report::default() });
        change(report);
    }

    fn save_state(&mut self, state: State) -> Result<(), SqlError> {
        let text = serde_json::to_vec(&state).map_err(|e| SqlError::codec(e.to_string()))?;
        breakwater_identity::write_secret(&self.folder.join(STATE), &text).map_err(std::io::Error::other)?;
        self.state = state;
        Ok(())
    }

    /// Runs one reconciliation step. Returns false when the database has been removed.
    async fn reconcile(&mut self) -> Result<bool, SqlError> {
        if self.needs_refresh {
            self.host.region.databases.read(&self.id).await?;
            self.needs_refresh = false;
        }
        let current = self.host.region.databases.get(&self.id)?;
        let me = self.host.region.me.clone();
        let Some((revision, record)) = current.filter(|(_, record)| is_assigned_to(record, &me)) else {
            return self.remove().await;
        };
        let programs = self.host.programs(&record.version);
        let programs = programs.ok_or_else(|| SqlError::NotInstalled(record.version.clone()))?;
        let is_primary = record.source.is_none() && record.group.primary == me;
        if is_primary || record.is_halted() {
            self.wal_hold = None;
        }
        self.detect_exit().await;
        // This comes first, because the later steps may need the space that it frees.
        self.check_disk_space()?;
        if !is_primary && self.state.is_primary {
            // Another host is the primary or about to be, so this server is fenced immediately.
            self.kill().await;
            self.verifier.clear();
            self.replication_roles = ReplicationRoles::default();
            self.save_state(State {
                is_primary: false,
                may_have_diverged: true,
                can_rewind: true,
                ..self.state.clone()
            })?;
        }
        self.rotate_log();
        if record.is_halted() {
            self.stop().await;
            self.lock().await?;
            self.report(|report| *report = Report { id: report.id.clone(), ..Report::default() });
            return Ok(true);
        }
        if self.host.power.is_off(&self.host.region.rehearsals, &record) {
            self.kill().await;
            return Err(SqlError::NotReady(breakwater_sql_contract::NO_POWER.to_owned()));
        }
        self.unlock(&record).await?;
        if record.restore_failed {
            return Ok(true);
        }
        let programs = self.storage.programs(programs);
        self.sizing.desired.clone_from(&record.size);
        let result = match is_primary {
            true => self.reconcile_primary(&programs, revision, &record).await,
            false if record.source.is_some() => self.reconcile_read_replica(&programs, revision, &record).await,
            false => self.reconcile_replica(&programs, revision, &record).await,
        };
        if record.group.primary == me {
            self.record_disk_state(revision, &record).await;
        }
        result?;
        self.reconcile_size(revision, &record).await.map(|()| true)
    }

    fn check_disk_space(&mut self) -> Result<(), SqlError> {
        if self.state.generation == 0 {
            return Ok(());
        }
        let is_full =
            ballast::is_full(&self.folder).map_err(|e| SqlError::context("failed to read the disk's free space", e))?;
        match (self.full_since, is_full) {
            (None, true) => {
                tracing::error!(database = self.id, "the disk is full, writes are rejected until space is freed");
                self.full_since = Some(Instant::now());
            }
            (Some(_), false) => {
                tracing::info!(database = self.id, "the disk has free space again");
                self.full_since = None;
            }
            _ => {}
        }
        Ok(())
    }

    /// Records whether the primary's disk is full, and requests a failover if it is.
    async fn record_disk_state(&self, revision: u64, record: &DatabaseRecord) {
        let failover_requested = match self.full_since {
            Some(since) => record.group.standby.is_some() && since.elapsed() > FULL_DISK_FAILOVER_DELAY,
            // Withdraws a failover that was requested because of the full disk.
            None => record.failover_requested && !record.is_full,
        };
        let is_full = self.full_since.is_some();
        if (record.is_full, record.failover_requested) == (is_full, failover_requested) {
            return;
        }
        let updated = DatabaseRecord { is_full, failover_requested, ..record.clone() };
        // Nothing here depends on this write, and the next step repeats it if necessary.
        if let Err(e) = self.host.region.databases.write(&self.id, revision, &updated).await {
            tracing::warn!(database = self.id, error = %e, "failed to report whether the disk is full, will retry");
        }
    }

    fn log(&self) -> PathBuf {
        self.storage.log_folder.join(format!("{}.log", self.id))
    }

    /// Copies and truncates the log, because the server keeps appending to the same file.
    fn rotate_log(&self) {
        let log = self.log();
        if fs::metadata(&log).is_ok_and(|metadata| metadata.len() > LOG_BYTES_MAX) {
            let result =
                fs::copy(&log, log.with_extension("log.1")).and_then(|_| fs::File::options().write(true).open(&log));
            if let Err(e) = result.and_then(|file| file.set_len(0)) {
                tracing::warn!(database = self.id, error = %e, "failed to rotate server log, will retry");
            }
        }
    }

    async fn remove(&mut self) -> Result<bool, SqlError> {
        // The mirror may be stale, and the removal can't be undone.
        self.host.region.databases.read(&self.id).await?;
        if self
            .host
            .region
            .databases
            .get(&self.id)?
            .is_some_and(|(_, record)| is_assigned_to(&record, &self.host.region.me))
        {
            return Ok(true);
        }
        self.unmount().await?;
        clean_up_stale_server(&self.files, 0);
        remove_scratch(&self.folder);
        if self.folder.exists() {
            remove_tree(&self.folder)?;
        }
        self.host.cpu.release(&self.id);
        self.host.reports.lock().remove(&self.id);
        tracing::info!(database = self.id, "removed the files of a deleted database");
        Ok(false)
    }

    async fn kill(&mut self) {
        (self.session, self.archiver, self.wal_hold) = (None, None, None);
        if let Some(server) = self.server.take() {
            server.kill().await;
        }
        self.report(|report| report.is_running = false);
    }

    async fn stop(&mut self) {
        (self.session, self.archiver) = (None, None);
        if let Some(server) = self.server.take() {
            server.stop().await;
        }
    }

    /// Detects that the server has exited by itself, or has lost its encrypted storage.
    async fn detect_exit(&mut self) {
        if self.server.is_some() && self.mount.as_ref().is_some_and(Mount::has_exited) {
            tracing::warn!(database = self.id, "encrypted-fs exited unexpectedly, will restart it and the server");
            self.kill().await;
            self.exited_at = Some(Instant::now());
        }
        let Some(server) = &mut self.server else { return };
        if server.is_running() {
            return;
        }
        (self.server, self.session) = (None, None);
        self.exited_at = Some(Instant::now());
        let mut was_running = false;
        self.report(|report| was_running = std::mem::take(&mut report.is_running));
        // A failed start is reported separately.
        if was_running {
            tracing::warn!(database = self.id, "server exited unexpectedly, will restart it");
        }
    }

    async fn query(&mut self, sql: &str, timeout: Duration) -> Result<Vec<Vec<Option<String>>>, SqlError> {
        if self.session.as_ref().is_none_or(Session::is_closed) {
            let port = self.config.as_ref().map_or(0, |config| config.port);
            self.session = Some(Session::open(&self.files, port, "postgres").await?);
        }
        let Some(session) = &self.session else { return Err(SqlError::NotRunning) };
        let response = session.query(sql, timeout).await;
        if response.is_err() {
            self.session = None;
        }
        response
    }

    async fn query_value(&mut self, sql: &str, timeout: Duration) -> Result<String, SqlError> {
        let rows = self.query(sql, timeout).await?;
        let value = rows.into_iter().next().and_then(|row| row.into_iter().next().flatten());
        value.ok_or(SqlError::UnexpectedResponse("a value"))
    }

    fn desired_config(
        &self,
        record: &DatabaseRecord,
        standby: Option<String>,
        primary: Option<Primary>,
    ) -> ServerConfig {
        let (address, port, mut settings) = (self.host.address, record.port(), record.settings.clone());
        fit_to_host(&mut settings);
        if self.full_since.is_some() {
            // A session may still set it to off, to make room.
            settings.push(("default_transaction_read_only".to_owned(), "on".to_owned()));
        }
        let tokens = record.iam_auth_enabled.then(|| record.id.clone());
        let is_encrypted = record.encryption.is_some();
        let replication_roles = self.replication_roles.applied.iter().map(|replica| replica.role).collect();
        ServerConfig {
            address,
            port,
            standby,
            primary,
            recovery: None,
            settings,
            tokens,
            is_encrypted,
            replication_roles,
        }
    }

    /// Updates the record by compare-and-set. Returns false if it was modified concurrently.
    async fn write_record(&mut self, revision: u64, record: &DatabaseRecord) -> Result<bool, SqlError> {
        match self.host.region.databases.write(&self.id, revision, record).await {
            Ok(result) => Ok(result),
            Err(e) => {
                self.needs_refresh = true;
                Err(SqlError::context("failed to update the database's record", e))
            }
        }
    }

    /// Performs a requested restart. `is_new` means that the server has just been started anyway.
    async fn restart(
        &mut self,
        programs: &Programs,
        revision: u64,
        record: &DatabaseRecord,
        is_new: bool,
    ) -> Result<(), SqlError> {
        if !is_new {
            let config = self.config.clone().ok_or(SqlError::NotRunning)?;
            self.stop().await;
            self.ensure_running(programs, config).await?;
        }
        // The report precedes the record's update, because a primary that is reported as stopped would fail over.
        self.report_primary(record.group.generation, None);
        self.write_record(revision, &DatabaseRecord { restarted: record.restarts, ..record.clone() }).await.map(|_| ())
    }
}
