//! Supervises one member of a cache on this host by repeatedly reconciling it with the cache's record. Any step may
//! fail or be interrupted, and is then retried.
//!
//! Invariants for Redis:
//! - Only the primary in the record accepts writes. If it has a standby, it needs a lease from it ([`crate::lease`]).
//! - A primary that has lost its data never restarts while another member has a complete copy. That member is promoted
//!   instead.

mod configuring;
mod lag;
mod persistence;
mod primary;
mod rehearsal;
mod replica;
mod resharding;
mod sharding;

pub use rehearsal::step_down;

use crate::error::CacheError;
use crate::introductions::Introductions;
use crate::lease::PrimaryLease;
use crate::memcached;
use crate::node::Host;
use crate::proxy::{Fence, LeaseFile, Proxy};
use crate::redis::{self, Session};
use crate::sealed_dump::DumpCipher;
use crate::server::{LEASE_FILE, Server};
use breakwater_cache_contract::servers::{CacheRecord, Engine, Report, User, problem};
use breakwater_net::Listener;
use breakwater_supervisor::{Retry, Timeout};
use configuring::Certificate;
use lag::Lagging;
use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(150);
const RETRY_DELAY: Duration = Duration::from_millis(300);
/// The number of consecutive failed requests after which a server may be restarted.
const FAILURES_MAX: u32 = 3;

/// A cache's id, and the member's number.
pub type Key = (String, u8);

enum Role {
    /// There is no server.
    Unassigned,
    Primary {
        generation: u64,
        fence: Arc<Fence>,
    },
    Replica {
        generation: u64,
        primary: u8,
        /// The initial synchronization has completed.
        is_synced: bool,
    },
}

/// The parameters, memory limit and users that were applied to the running server.
type AppliedConfig = (Vec<(String, String)>, u64, Vec<User>);

struct Member {
    host: Arc<Host>,
    key: Key,
    folder: PathBuf,
    role: Role,
    server: Option<Server>,
    session: Option<Session>,
    lease: Option<PrimaryLease>,
    applied: Option<AppliedConfig>,
    /// The parameters in `applied` that the server rejected, each with its error.
    rejected: BTreeMap<String, String>,
    certificate: Certificate,
    /// The record's count of requested restarts at the last reconciliation.
    restarts: Option<u32>,
    failures: u32,
    proxy: Option<(Arc<Proxy>, JoinHandle<()>)>,
    /// The wait of a primary without data for an unreachable standby.
    standby_wait: Option<Timeout>,
    created_at: Instant,
    /// When the last lease that this member granted as a replica expires.
    granted_until_ms: u64,
    /// The record must be read from the control store, for example because the outcome of a write is unknown.
    needs_refresh: bool,
    /// In cluster mode, when the server's list of nodes was last checked.
    last_cluster_check: Option<Instant>,
    introductions: Introductions,
    /// The cache's data key. It is fetched before the server starts, because KMS may be gone when the region stops.
    cipher: Option<DumpCipher>,
    /// With encryption at rest, the file in memory that is the server's standard input.
    memory_dump: Option<fs::File>,
    lagging: Lagging,
    /// Since when a power interruption has waited for the endpoint to go silent.
    without_power_since: Option<Instant>,
}

impl Drop for Member {
    fn drop(&mut self) {
        if let Some((_, task)) = &self.proxy {
            task.abort();
        }
    }
}

/// Reconciles a member until it is removed or this node stops.
pub async fn supervise(host: Arc<Host>, key: Key, mut stopping: watch::Receiver<bool>) {
    let mut member = Member {
        folder: host.folder(&key),
        role: Role::Unassigned,
        server: None,
        session: None,
        lease: None,
        applied: None,
        rejected: BTreeMap::new(),
        certificate: Certificate::default(),
        restarts: None,
        failures: 0,
        proxy: None,
        standby_wait: None,
        created_at: Instant::now(),
        granted_until_ms: 0,
        // The mirror may be stale at first.
        needs_refresh: true,
        last_cluster_check: None,
        introductions: Introductions::default(),
        cipher: None,
        memory_dump: None,
        lagging: Lagging::default(),
        without_power_since: None,
        host,
        key,
    };
    tokio::select! {
        () = member.reconcile_until_removed() => return,
        _ = stopping.wait_for(|stopping| *stopping) => {}
    }
    member.stop().await;
}

impl Member {
    async fn reconcile_until_removed(&mut self) {
        let (cache, member) = self.key.clone();
        let mut last_problem = String::new();
        loop {
            let revision = self.host.caches.revision(&cache);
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
                    true => tracing::warn!(cache, member, %error, "failed to reconcile cache member, will retry"),
                    false => {
                        tracing::error!(cache, member, %error, "failed to reconcile cache member, needs attention")
                    }
                }
                last_problem.clone_from(&problem);
            }
            self.report(|report| report.problem = Some(problem));
            tokio::time::sleep(RETRY_DELAY).await;
            // A running server still needs prompt supervision, so that a crash leads to a failover.
            if !is_transient && self.server.is_none() {
                self.host.caches.wait_for_change(&cache, revision).await;
            }
        }
    }

    fn report(&self, change: impl FnOnce(&mut Report)) {
        let mut reports = self.host.reports.lock();
        let new = || Report { id: self.key.0.clone(), n: self.key.1, ..Report::default() };
        change(reports.entry(self.key.clone()).or_insert_with(new));
    }

    fn record(&self) -> Result<Option<(u64, CacheRecord)>, CacheError> {
        let is_assigned = |record: &CacheRecord| record.member(self.key.1).is_some_and(|m| m.host == self.host.me);
        Ok(self.host.caches.get(&self.key.0)?.filter(|(_, record)| is_assigned(record)))
    }

    /// Runs one reconciliation step. Returns false when the member has been removed.
    async fn reconcile(&mut self) -> Result<bool, CacheError> {
        if self.needs_refresh {
            self.host.caches.read(&self.key.0).await?;
            self.needs_refresh = false;
        }
        let Some((revision, record)) = self.record()? else { return self.remove().await };
        let Some(member) = record.member(self.key.1) else { return Ok(true) };
        self.start_proxy(&record).await?;
        self.detect_exit();
        if self.host.has_outage(&record) {
            return self.power_off(revision, &record).await;
        }
        self.without_power_since = None;
        if self.restarts.replace(member.restarts).is_some_and(|previous| previous != member.restarts) {
            tracing::info!(cache = self.key.0, member = self.key.1, "restarting server on request");
            crate::logs::save_slow_log(&self.host, &self.key).await;
            self.kill().await;
            // A server that can't load its saved data starts without it.
            self.invalidate_saved_data();
        }
        self.ensure_session(&record).await?;
        match record.engine {
            Engine::Memcached => self.run_memcached(&record).await?,
            Engine::Redis if record.group.primary == self.key.1 => self.reconcile_primary(revision, &record).await?,
            Engine::Redis => self.reconcile_replica(&record).await?,
        }
        self.reconcile_relay(&record).await?;
        Ok(true)
    }

    /// Kills the server, which loses its data, and keeps it stopped.
    async fn power_off(&mut self, revision: u64, record: &CacheRecord) -> Result<bool, CacheError> {
        if self.awaits_silence(record) {
            return Err(CacheError::NotReady(problem::NO_POWER));
        }
        self.drop_relay();
        if self.server.is_some() {
            self.kill().await;
        }
        // Control nodes promote only a standby, and there may be none outside this zone.
        if record.group.primary == self.key.1 && self.has_copy_elsewhere(record).await {
            self.may_start(revision, record).await?;
        }
        Err(CacheError::NotReady(problem::NO_POWER))
    }

    /// Starts listening for clients. The proxy runs for the member's whole lifetime.
    async fn start_proxy(&mut self, record: &CacheRecord) -> Result<(), CacheError> {
        if self.proxy.is_some() {
            return Ok(());
        }
        let created = fs::create_dir_all(&self.folder).and_then(|()| {
            // A process that can reach the server's socket needs no password.
            fs::set_permissions(&self.folder, fs::Permissions::from_mode(0o700))
        });
        created?;
        let port = record.client_port(self.key.1);
        let listener = Listener::bind(SocketAddr::new(self.host.address, port)).await;
        let listener = listener.map_err(|source| CacheError::Listen { port, source })?;
        let is_redis = record.engine == Engine::Redis;
        let lease_file = is_redis.then(|| LeaseFile::create(&self.folder.join(LEASE_FILE))).transpose()?;
        let proxy = Arc::new(Proxy {
            fence: watch::Sender::new(None),
            lease_file,
            folder: self.folder.clone(),
            socket: if is_redis { redis::SOCKET } else { memcached::SOCKET },
            tls: record.uses_tls.then(|| self.host.certificate.clone()),
        });
        let task = match record.engine {
            Engine::Redis => tokio::spawn(proxy.clone().serve(listener, self.host.limits.for_server(Engine::Redis))),
            Engine::Memcached => {
                let (host, id) = (self.host.clone(), self.key.0.clone());
                tokio::spawn(memcached::serve(proxy.clone(), listener, host, id))
            }
        };
        self.proxy = Some((proxy, task));
        Ok(())
    }

    fn set_fence(&self, fence: Option<Arc<Fence>>) {
        if let Some((proxy, _)) = &self.proxy {
            proxy.set_fence(fence);
        }
    }

    /// Detects that the server has exited by itself.
    fn detect_exit(&mut self) {
        let Some(server) = &mut self.server else { return };
        if !server.is_running() {
            tracing::warn!(cache = self.key.0, member = self.key.1, "server exited unexpectedly, will restart it");
            self.reset();
        }
    }

    /// Reconnects if the session was lost. An unresponsive server is killed only if another member has a copy, because
    /// it may just be busy, or paused by a client.
    async fn ensure_session(&mut self, record: &CacheRecord) -> Result<(), CacheError> {
        match &self.session {
            Some(session) if session.is_lost().await => {}
            _ => return Ok(()),
        }
        match Session::open(&self.folder, &record.secret).await {
            Ok(session) => (self.session, self.failures) = (Some(session), 0),
            Err(error) => {
                self.failures += 1;
                if self.failures >= FAILURES_MAX && self.has_copy_elsewhere(record).await {
                    self.kill().await;
                }
                return Err(CacheError::Unresponsive(Box::new(error)));
            }
        }
        Ok(())
    }

    fn reset(&mut self) {
        self.set_fence(None);
        self.host.primaries.lock().remove(&self.key);
        self.host.granted_leases.revoke(&self.key);
        (self.server, self.session, self.lease, self.applied) = (None, None, None, None);
        self.memory_dump = None;
        self.lagging.reset();
        self.rejected.clear();
        self.failures = 0;
        self.role = Role::Unassigned;
        self.clear_report();
    }

    fn clear_report(&self) {
        self.report(|report| *report = Report { id: report.id.clone(), n: report.n, ..Report::default() });
    }

    async fn kill(&mut self) {
        self.flush_relay();
        let server = self.server.take();
        self.reset();
        if let Some(server) = server {
            server.kill().await;
        }
    }

    async fn remove(&mut self) -> Result<bool, CacheError> {
        // The mirror may be stale, and the removal can't be undone.
        self.host.caches.read(&self.key.0).await?;
        if self.record()?.is_some() {
            return Ok(true);
        }
        self.kill().await;
        if self.folder.exists() {
            fs::remove_dir_all(&self.folder)?;
        }
        self.host.reports.lock().remove(&self.key);
        tracing::info!(cache = self.key.0, member = self.key.1, "removed cache member");
        Ok(false)
    }

    /// Shuts the member down gracefully when this node stops. The data survives on another member, or on disk.
    async fn stop(&mut self) {
        crate::logs::save_slow_log(&self.host, &self.key).await;
        self.flush_relay();
        let generation = match &self.role {
            Role::Unassigned => return self.kill().await,
            Role::Primary { generation, fence } => {
                fence.close();
                *generation
            }
            Role::Replica { generation, .. } => {
                // Saving takes a while, during which this member must not be chosen for promotion.
                self.clear_report();
                *generation
            }
        };
        if matches!(self.role, Role::Primary { .. }) && self.fail_over_before_stop().await {
            return self.kill().await;
        }
        let record = self.record().ok().flatten().map(|(_, record)| record);
        if let Some(record) = &record {
            // The cancelled step may have lost the session while waiting for a reply. Without one, the server can't be
            // shut down, and saves nothing.
            if let Err(error) = self.ensure_session(record).await {
                tracing::warn!(cache = self.key.0, %error, "failed to reach a cache's server for shutdown");
            }
        }
        self.shut_down(record.is_some_and(|record| record.saves_on_shutdown), generation).await;
        self.reset();
    }

    /// Starts Redis, with its saved data if that is current.
    async fn start_redis(&mut self, record: &CacheRecord) -> Result<(), CacheError> {
        let programs = self.host.engines.programs(Engine::Redis)?;
        // An earlier attempt may have failed after starting its server.
        if let Some(server) = self.server.take() {
            server.kill().await;
        }
        let failed = |e: std::io::Error| CacheError::context("failed to write the server's files", e);
        let dump = self.prepare_dump(&programs, record).await?;
        programs.chown(&self.folder).map_err(failed)?;
        programs.install_certificate(&self.folder, &self.host.identity).map_err(failed)?;
        self.write_cluster(&programs, record)?;
        let launched = self.launch_redis(&programs, record, dump.memory.as_ref()).await;
        let (server, applied) = launched.map_err(|error| self.explain_failed_start(error))?;
        let session = Session::open(&self.folder, &record.secret).await;
        let session = session.map_err(|error| self.explain_failed_start(error))?;
        if dump.is_temporary {
            while redis::number(&session.info("persistence").await?, "loading") > 0 {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            fs::remove_file(self.folder.join(redis::DUMP)).map_err(failed)?;
            dump.memory.as_ref().map_or(Ok(()), |memory| memory.set_len(0)).map_err(failed)?;
        }
        session.set_users(&record.users).await?;
        (self.server, self.session, self.memory_dump) = (Some(server), Some(session), dump.memory);
        self.applied = Some(applied);
        self.rejected.clear();
        Ok(())
    }

    fn server_pid(&self) -> Option<u32> {
        self.server.as_ref().and_then(Server::pid)
    }

    fn session(&self) -> Result<&Session, CacheError> {
        self.session.as_ref().ok_or(CacheError::NotRunning)
    }
}

fn config_of(record: &CacheRecord) -> AppliedConfig {
    (record.settings.clone(), record.memory_bytes, record.users.clone())
}
