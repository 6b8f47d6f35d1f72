//! Supervises one database's server on this host by repeatedly reconciling it with the database's record. Any step may
//! fail or be interrupted, and is then retried.
//!
//! Invariants:
//! - A primary with a standby acknowledges a commit only when the standby has it. It stops waiting only when the record
//!   has no standby, and records a standby only once that is in sync.
//! - The primary of an earlier generation is killed immediately, and becomes a replica by a rewind or a new copy.
//! - A replica is promoted only when it has replayed every complete transaction that it received.
//!
//! What depends on the server's programs is behind [`Engine`].

mod copies;
mod damage;
mod encryption;
mod engine;
mod lags;
mod primary;
pub mod region_backup;
mod replica_standby;
mod resizing;

pub use copies::STAGING;
pub use damage::HAS_DAMAGED_FILES;
pub use engine::{Engine, Shutdown};
pub use lags::Lags;
pub use primary::{ACCEPT_LOSS, SYNC_TIMEOUT, is_streaming};

use crate::backoff::Backoff;
use crate::ballast;
use crate::certificate::Renewal;
use crate::error::SqlError;
use crate::files::remove_tree;
use crate::mount::{self, Mount};
use crate::node::Host;
use crate::postgres::limits::StoredLimits;
use crate::run_log::RunLog;
use crate::server_log;
use crate::storage::Storage;
use breakwater_sql_contract::{DatabaseRecord, Report, StorageKey};
use breakwater_supervisor::Retry;
use breakwater_types::NodeName;
use resizing::Sizing;
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

const STATE: &str = "state.json";
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);
const RETRY_DELAY: Duration = Duration::from_secs(1);
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
pub const SLOW_OPERATION_TIMEOUT: Duration = Duration::from_secs(60);
/// If the standby's disk is full too, as when hosts share one, it has reported that after this delay, and isn't
/// promoted.
const FULL_DISK_FAILOVER_DELAY: Duration = Duration::from_secs(1);
/// After this many consecutive failures, a replica that doesn't start is copied again, and a primary that doesn't
/// respond is killed.
pub const FAILURES_MAX: u32 = 3;

/// The state of this host's data files, stored next to them as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    #[serde(default, rename = "leads")]
    pub is_primary: bool,
    /// Zero means that there are no files yet.
    pub generation: u64,
    /// The files may contain writes that the current primary doesn't have.
    #[serde(rename = "is_apart")]
    pub may_have_diverged: bool,
    /// The files are unchanged since their server was the primary. Only such files can be rewound.
    #[serde(default)]
    pub can_rewind: bool,
    /// For a PostgreSQL replica, the highest limits that its primaries have had.
    #[serde(default, rename = "bounds")]
    pub limits: StoredLimits,
}

impl State {
    fn read(folder: &Path) -> Result<State, SqlError> {
        breakwater_identity::repair_file(&folder.join(STATE));
        match fs::read(folder.join(STATE)) {
            Ok(text) => serde_json::from_slice(&text).map_err(|e| SqlError::codec(e.to_string())),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(State::default()),
            Err(e) => Err(e.into()),
        }
    }
}

pub struct Database<E> {
    pub host: Arc<Host>,
    pub id: String,
    /// Holds the state file and the ballast, which are never encrypted.
    pub folder: PathBuf,
    pub storage: Storage,
    /// The server's folder in `storage`.
    pub files: PathBuf,
    pub mount: Option<Mount>,
    key: Option<Arc<StorageKey>>,
    certificate: Renewal,
    pub state: State,
    created_at: Instant,
    /// When the server's exit was detected.
    pub exited_at: Option<Instant>,
    pub failures: u32,
    /// The record must be read from the control store, for example because the outcome of a write is unknown.
    needs_refresh: bool,
    pub sizing: Sizing,
    /// Since when the disk has been full. A primary then rejects writes, and a replica can't be the standby.
    pub full_since: Option<Instant>,
    /// The server has read a damaged page, and its files haven't been replaced since.
    pub is_damaged: bool,
    /// No step has reached the server since this node started.
    is_first_step: bool,
    pub run_log: RunLog,
    /// The backoff of copies and restores. It is reset when a replica streams steadily.
    pub backoff: Backoff,
    /// The server, and what only its engine tracks.
    pub engine: E,
}

/// Whether a host should hold a copy of the database.
fn is_assigned_to(record: &DatabaseRecord, host: &NodeName) -> bool {
    !record.is_deleted && record.nodes.contains(host)
}

impl<E: Default> Database<E> {
    pub fn new(host: Arc<Host>, id: &str, engine: breakwater_sql_contract::Engine) -> Self {
        let (folder, storage) = (host.folder(id), host.unencrypted_storage(id, engine));
        Database {
            id: id.to_owned(),
            files: storage.files(),
            storage,
            mount: None,
            key: None,
            certificate: Renewal::default(),
            // If the state is unreadable, a replica is copied again, and a primary isn't started.
            state: State::read(&folder).unwrap_or_else(|error| {
                tracing::error!(database = id, %error, "failed to read database state, treating its files as missing");
                State::default()
            }),
            folder,
            created_at: Instant::now(),
            exited_at: None,
            failures: 0,
            // The mirror may be stale at first.
            needs_refresh: true,
            sizing: Sizing::default(),
            full_since: None,
            is_damaged: false,
            is_first_step: true,
            run_log: RunLog::default(),
            backoff: Backoff::default(),
            engine: E::default(),
            host,
        }
    }
}

impl<E> Database<E>
where
    Self: Engine,
{
    /// Reconciles the database until it is deleted or this node stops.
    pub async fn supervise(mut self, mut stopping: watch::Receiver<bool>) {
        // An earlier sql-node may have left processes that hold the key.
        if let Err(error) = mount::close(&self.folder).await {
            tracing::warn!(database = self.id, %error, "failed to lock encrypted storage, will retry");
        }
        self.remove_staging();
        Self::remove_scratch(&self.folder);
        tokio::select! {
            () = self.reconcile_until_removed() => return,
            _ = stopping.wait_for(|stopping| *stopping) => {}
        }
        let is_tracked = self.is_started();
        // A stop can take seconds. While a primary counts as running, its standby would be dropped instead of promoted.
        self.report(|report| report.is_running = false);
        self.stop().await;
        if !is_tracked {
            // A server that is running a restore isn't tracked.
            self.kill_untracked().await;
        }
        if let Err(error) = self.lock().await {
            tracing::warn!(database = self.id, %error, "failed to lock encrypted storage, it closes when this node exits");
        }
    }

    async fn reconcile_until_removed(&mut self) {
        let mut last_problem = String::new();
        let mut last_step = Instant::now();
        loop {
            self.begin_step(std::mem::replace(&mut last_step, Instant::now()).elapsed());
            let revision = self.host.region.databases.revision(&self.id);
            let error = match self.reconcile().await {
                Ok(true) => {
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
            let was_started = self.is_started();
            let retry_at = Instant::now() + RETRY_DELAY;
            while Instant::now() < retry_at {
                tokio::time::sleep(POLL_INTERVAL).await;
                // If the step failed because a primary died, a late report would get its standby dropped, not promoted.
                self.detect_exit().await;
            }
            // A running server still needs prompt supervision, so that a crash or a full disk leads to a failover.
            if !is_transient && !was_started {
                self.host.region.databases.wait_for_change(&self.id, revision).await;
            }
        }
    }

    pub fn report(&self, change: impl FnOnce(&mut Report)) {
        let mut reports = self.host.reports.lock();
        let report =
            reports.entry(self.id.clone()).or_insert_with(|| Report { id: self.id.clone(), ..Report::default() });
        change(report);
    }

    pub fn save_state(&mut self, state: State) -> Result<(), SqlError> {
        let text = serde_json::to_vec(&state).map_err(|e| SqlError::codec(e.to_string()))?;
        breakwater_identity::write_secret(&self.folder.join(STATE), &text).map_err(std::io::Error::other)?;
        self.is_damaged &= !state.may_have_diverged;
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
        if !self.is_started() {
            self.import(&record).await?;
        }
        let programs = self.installed_programs(&record)?;
        let is_primary = record.source.is_none() && record.group.primary == me;
        self.detect_exit().await;
        // This comes first, because the later steps may need the space that it frees.
        self.check_disk_space()?;
        if !is_primary && self.state.is_primary {
            // Another host is the primary or about to be, so this server is fenced immediately.
            self.kill().await;
            self.reset_primary_state();
            self.detect_damage().await;
            self.save_state(State {
                is_primary: false,
                may_have_diverged: true,
                can_rewind: !self.is_damaged,
                ..self.state.clone()
            })?;
        }
        server_log::rotate(&self.log());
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
        if let Err(error) = self.certificate.step(&self.host, &record, self.state.generation != 0).await {
            // A new database's certificate is the first file that doesn't fit on a full disk.
            return self.require_room().and(Err(error));
        }
        let programs = self.in_storage(programs);
        self.sizing.desired.clone_from(&record.size);
        if std::mem::take(&mut self.is_first_step) && is_primary {
            self.defer_to_running_standby(&record).await;
        }
        let result = match is_primary {
            true => self.reconcile_primary(&programs, revision, &record).await,
            false if record.source.is_some() => self.reconcile_read_replica(&programs, revision, &record).await,
            false => self.reconcile_replica(&programs, revision, &record).await,
        };
        if record.group.primary == me {
            self.record_disk_state(revision, &record).await;
        }
        result?;
        if self.is_started() {
            self.finish_step().await;
            self.detect_damage().await;
            self.reconcile_size(revision, &record).await?;
        }
        Ok(true)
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

    /// Records whether the primary's disk is full, and requests a failover if it is, or if its files are damaged.
    async fn record_disk_state(&self, revision: u64, record: &DatabaseRecord) {
        let failover_requested = match self.full_since {
            Some(since) => record.group.standby.is_some() && since.elapsed() > FULL_DISK_FAILOVER_DELAY,
            None if self.is_damaged && record.source.is_none() && record.group.standby.is_some() => true,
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

    pub fn log(&self) -> PathBuf {
        server_log::path(&self.storage, &self.id)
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
        self.kill_untracked().await;
        Self::remove_scratch(&self.folder);
        if self.folder.exists() {
            remove_tree(&self.folder)?;
        }
        self.host.cpu.release(&self.id);
        self.host.reports.lock().remove(&self.id);
        tracing::info!(database = self.id, "removed the files of a deleted database");
        Ok(false)
    }

    pub fn is_started(&self) -> bool {
        self.server_pid().is_some()
    }

    pub async fn kill(&mut self) {
        self.shut_down(Shutdown::Kill).await;
        self.report(|report| report.is_running = false);
    }

    async fn kill_untracked(&mut self) {
        let files = self.files.clone();
        let clean_up: fn(&Path) = Self::kill_stale_server;
        let _ = tokio::task::spawn_blocking(move || clean_up(&files)).await;
    }

    pub async fn stop(&mut self) {
        self.shut_down(Shutdown::Graceful).await;
    }

    /// Detects that the server has exited by itself, or has lost its encrypted storage.
    pub async fn detect_exit(&mut self) {
        if self.is_started() && self.mount.as_ref().is_some_and(Mount::has_exited) {
            tracing::warn!(database = self.id, "encrypted-fs exited unexpectedly, will restart it and the server");
            self.kill().await;
            self.exited_at = Some(Instant::now());
        }
        if !self.reap_server() {
            return;
        }
        self.exited_at = Some(Instant::now());
        let mut was_running = false;
        self.report(|report| was_running = std::mem::take(&mut report.is_running));
        // A failed start is reported separately.
        if was_running {
            tracing::warn!(database = self.id, "server exited unexpectedly, will restart it");
        }
    }

    /// Updates the record by compare-and-set. Returns false if it was modified concurrently.
    pub async fn write_record(&mut self, revision: u64, record: &DatabaseRecord) -> Result<bool, SqlError> {
        match self.host.region.databases.write(&self.id, revision, record).await {
            Ok(result) => Ok(result),
            Err(e) => {
                self.needs_refresh = true;
                Err(SqlError::context("failed to update the database's record", e))
            }
        }
    }

    /// Performs a requested restart. `is_new` means that the server has just been started anyway.
    pub async fn restart(
        &mut self,
        programs: &<Self as Engine>::Programs,
        revision: u64,
        record: &DatabaseRecord,
        is_new: bool,
    ) -> Result<(), SqlError> {
        if !is_new {
            self.restart_server(programs, record).await?;
        }
        // A user may have dropped the damaged table.
        self.is_damaged &= !self.state.is_primary || record.group.standby.is_some();
        // The report precedes the record's update, because a primary that is reported as stopped would fail over.
        self.report_primary(record.group.generation, None);
        self.write_record(revision, &DatabaseRecord { restarted: record.restarts, ..record.clone() }).await.map(|_| ())
    }
}
