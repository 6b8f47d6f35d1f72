//! Runs PostgreSQL servers. A standby is synchronous, a previous primary rejoins through `pg_rewind`, and read replicas
//! stream from the primary.

mod apply_delay;
pub mod archiver;
mod backup;
mod config;
mod copying;
mod creation;
mod credentials;
mod diagnosis;
mod external;
pub mod external_lag;
pub mod iam_auth;
mod lags;
pub mod limits;
pub mod metrics;
mod parameters;
mod privileges;
mod promotion;
pub mod rdsutils;
pub mod received_wal;
mod replay;
mod replica;
mod requests;
mod resources;
mod restore;
mod roles;
mod server;
pub mod session;
pub mod slots;
mod starting;
pub mod trial;
pub mod version;
pub mod wal;

pub use backup::BaseBackup;

use crate::database::region_backup::RestoreReader;
use crate::database::{Database, Engine, POLL_INTERVAL, QUERY_TIMEOUT, SYNC_TIMEOUT, Shutdown, is_streaming};
use crate::error::SqlError;
use archiver::{Archiver, ArchiverTasks};
use breakwater_sql_contract::{DatabaseRecord, Restore, StorageKey};
use breakwater_supervisor::{Programs, Timeout};
use breakwater_types::NodeName;
use config::{Primary, ServerConfig};
use external::ReplicationRoles;
use limits::Limits;
use replay::Replay;
use resources::fit_to_host;
use server::{Server, clean_up_stale_server};
use session::{Session, position};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::process::Child;
use tokio::time::Instant;

const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(60);
const CHECKSUMS_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct Postgres {
    server: Option<Server>,
    session: Option<Session>,
    config: Option<ServerConfig>,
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
    /// A primary's tasks for WAL archiving and backups.
    archiver: Option<ArchiverTasks>,
    /// The limits that the server was started with.
    started_limits: Limits,
    /// The limits in a replica's control file, when it last started or paused.
    recorded_limits: Limits,
    is_replay_paused: bool,
    /// How often `initdb` has timed out.
    creation_timeouts: u32,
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
    slots: slots::Mirroring,
    checksums_checked_at: Option<Instant>,
}

/// A replica's `application_name`. It includes the generation, so that the replica can't acknowledge a previous
/// primary's commits.
fn replica_name(generation: u64, node: &NodeName) -> String {
    format!("g{generation}_{node}")
}

impl Database<Postgres> {
    async fn query(&mut self, sql: &str, timeout: Duration) -> Result<Vec<Vec<Option<String>>>, SqlError> {
        if self.engine.session.as_ref().is_none_or(Session::is_closed) {
            let port = self.engine.config.as_ref().map_or(0, |config| config.port);
            self.engine.session = Some(Session::open(&self.files, port, "postgres").await?);
        }
        let Some(session) = &self.engine.session else { return Err(SqlError::NotRunning) };
        let response = session.query(sql, timeout).await;
        if response.is_err() {
            self.engine.session = None;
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
        let replication_roles = self.engine.replication_roles.applied.iter().map(|replica| replica.role).collect();
        ServerConfig {
            address,
            port,
            standby,
            primary,
            recovery: None,
            settings,
            tokens,
            certificate_names: credentials::accepted_names(&self.host, &self.id),
            is_encrypted,
            replication_roles,
        }
    }
}

impl Engine for Database<Postgres> {
    type Programs = Programs;

    fn installed_programs(&self, record: &DatabaseRecord) -> Result<Programs, SqlError> {
        self.host.programs(&record.version)
    }

    fn in_storage(&self, programs: Programs) -> Programs {
        self.storage.programs(programs)
    }

    fn server_pid(&self) -> Option<u32> {
        self.engine.server.as_ref().map(|server| server.pid)
    }

    fn reap_server(&mut self) -> bool {
        let has_exited = self.engine.server.as_mut().is_some_and(|server| !server.is_running());
        if has_exited {
            (self.engine.server, self.engine.session) = (None, None);
        }
        has_exited
    }

    async fn shut_down(&mut self, how: Shutdown) {
        (self.engine.session, self.engine.archiver) = (None, None);
        self.engine.slots = slots::Mirroring::default();
        // A replica that only restarts still needs its source's WAL.
        if how == Shutdown::Kill || self.engine.server.is_none() {
            self.engine.wal_hold = None;
        }
        match self.engine.server.take() {
            Some(server) if how == Shutdown::Kill => server.kill().await,
            Some(server) => server.stop().await,
            None => {}
        }
    }

    async fn restart_server(&mut self, programs: &Programs, _: &DatabaseRecord) -> Result<(), SqlError> {
        let config = self.engine.config.clone().ok_or(SqlError::NotRunning)?;
        self.stop().await;
        self.ensure_running(programs, config).await
    }

    fn reset_configuration(&mut self) {
        self.engine.config = None;
    }

    fn kill_stale_server(files: &Path) {
        clean_up_stale_server(files, 0);
    }

    fn remove_scratch(storage_root: &Path) {
        backup::remove_scratch(storage_root);
    }

    async fn create(&mut self, programs: &Programs, record: &DatabaseRecord) -> Result<(), SqlError> {
        self.run_initdb(programs, record).await
    }

    async fn restore_files(
        &self,
        programs: &Programs,
        record: &DatabaseRecord,
        restore: &Restore,
        key: Option<Arc<StorageKey>>,
    ) -> Result<(), SqlError> {
        let (files, log) = (&self.files, &self.log());
        restore::Job { host: &self.host, programs, files, log, record, restore, key }.run().await
    }

    async fn import_files(
        &self,
        programs: &Programs,
        _: &DatabaseRecord,
        copy: &mut RestoreReader,
    ) -> Result<(), SqlError> {
        restore::extract(programs, &self.files, copy).await
    }

    async fn promote(&mut self, programs: &Programs, record: &DatabaseRecord) -> Result<(), SqlError> {
        self.engine.wal_hold = None;
        self.promote_server(programs, record).await
    }

    async fn run_primary(&mut self, programs: &Programs, record: &DatabaseRecord) -> Result<(), SqlError> {
        let standby = record.group.standby.as_ref().map(|node| replica_name(record.group.generation, node));
        self.ensure_running(programs, self.desired_config(record, standby, None)).await
    }

    async fn probe(&mut self) -> Result<u32, SqlError> {
        let timeline = self.query_value("SELECT timeline_id FROM pg_control_checkpoint()", QUERY_TIMEOUT).await?;
        timeline.parse().map_err(|_| SqlError::UnexpectedResponse("a timeline"))
    }

    async fn has_read_damaged_page(&mut self) -> bool {
        let is_due = self.engine.checksums_checked_at.is_none_or(|at| at.elapsed() > CHECKSUMS_INTERVAL);
        if !is_due || !self.is_started() {
            return false;
        }
        self.engine.checksums_checked_at = Some(Instant::now());
        // The log isn't evidence, because a user can raise any error.
        let query = "SELECT count(*) FROM pg_stat_database WHERE checksum_last_failure > pg_postmaster_start_time()";
        self.query_value(query, QUERY_TIMEOUT).await.is_ok_and(|count| count != "0")
    }

    async fn serve(&mut self, programs: &Programs, _: u64, record: &DatabaseRecord) -> Result<(), SqlError> {
        if self.engine.verifier != record.master.verifier {
            self.ensure_master_user(record).await?;
            self.engine.verifier.clone_from(&record.master.verifier);
        }
        self.grant_master_privileges(record).await?;
        self.update_replication_roles(record).await;
        if self.engine.archiver.is_none() {
            let (host, files, programs) = (self.host.clone(), self.files.clone(), programs.clone());
            let (id, storage) = (self.id.clone(), self.storage.clone());
            self.engine.archiver = Some(Archiver { host, id, storage, files, programs, port: record.port() }.start());
        }
        Ok(())
    }

    async fn synchronize(
        &mut self,
        programs: &Programs,
        record: &DatabaseRecord,
        node: &NodeName,
        timeline: u32,
    ) -> Result<bool, SqlError> {
        let generation = record.group.generation;
        let synchronous = self.desired_config(record, Some(replica_name(generation, node)), None);
        self.ensure_running(programs, synchronous).await?;
        // The new settings apply to all sessions only once the checkpointer has loaded them.
        self.query("CHECKPOINT", CHECKPOINT_TIMEOUT).await?;
        let flushed = self.query_value("SELECT pg_current_wal_flush_lsn()", QUERY_TIMEOUT).await?;
        let flushed = position(&flushed).ok_or(SqlError::UnexpectedResponse("a WAL position"))?;
        let mut timeout = Timeout::for_response(SYNC_TIMEOUT, None);
        loop {
            let report = self.host.region.report_of(node, &self.id).await;
            if report.is_ok_and(|report| is_streaming(&report, generation, timeline) && report.flushed >= flushed) {
                return Ok(true);
            }
            if timeout.has_expired() {
                return Ok(false);
            }
            tokio::time::sleep(POLL_INTERVAL / 4).await;
        }
    }

    fn reset_primary_state(&mut self) {
        self.engine.verifier.clear();
        self.engine.replication_roles = ReplicationRoles::default();
    }

    async fn reconcile_replica(
        &mut self,
        programs: &Programs,
        revision: u64,
        record: &DatabaseRecord,
    ) -> Result<(), SqlError> {
        self.replicate(programs, revision, record).await
    }

    fn has_caught_up(&self) -> bool {
        self.is_streaming_steadily() && self.engine.idle_since.is_none() && self.engine.wal_hold.is_none()
    }

    fn begin_step(&mut self, previous: Duration) {
        self.discount_delay(previous);
    }

    async fn finish_step(&mut self) {
        self.exempt_system_processes().await;
        self.measure_lags().await;
    }

    /// A promoted standby still has the higher limits that it needed to follow a primary of a larger class.
    fn has_outdated_limits(&self, record: &DatabaseRecord) -> bool {
        self.state.is_primary && self.engine.started_limits != Limits::of(&record.settings)
    }
}
