//! One member of a cache on this host. What it does follows from the cache's record, step by step; each step may fail or be
//! interrupted, and is taken again.
//!
//! Invariants, of Redis:
//! - Only what the record calls primary takes writes. With a standby it needs that one's leave ([`crate::leave`]).
//! - A primary that has lost its data never starts again as long as another member has a whole copy: that one takes over.

mod configuring;
mod following;
mod leading;
mod resharding;
mod sharding;

use crate::copies;
use crate::door::{Door, Gate, Leased};
use crate::leave::Leave;
use crate::memcached;
use crate::node::Host;
use crate::redis::{self, Session};
use crate::server::{LEASE, Server};
use breakwater_cache_contract::servers::{CacheRecord, Engine, Report, User, problem};
use breakwater_net::Listener;
use configuring::Certificate;
use serde::{Deserialize, Serialize};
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

const STATE: &str = "state.json";
const EVERY: Duration = Duration::from_millis(150);
/// After a step that failed.
const PAUSE: Duration = Duration::from_millis(300);
/// Questions to a server one after another that it doesn't answer.
const FAILURES_MAX: u32 = 3;

/// A cache's id, and the member's number.
pub type Key = (String, u8);

/// What it has saved, beside that.
#[derive(Serialize, Deserialize)]
struct Saved {
    generation: u64,
}

enum Role {
    /// There is no server.
    Unassigned,
    Leads {
        generation: u64,
        gate: Arc<Gate>,
    },
    Follows {
        generation: u64,
        primary: u8,
        /// It has had everything.
        is_synced: bool,
    },
}

/// What a running server was told.
type Told = (Vec<(String, String)>, u64, Vec<User>);

struct Member {
    host: Arc<Host>,
    key: Key,
    folder: PathBuf,
    role: Role,
    server: Option<Server>,
    session: Option<Session>,
    leave: Option<Leave>,
    told: Option<Told>,
    /// The parameters in `told` that the server rejected, each with its error.
    rejected: BTreeMap<String, String>,
    certificate: Certificate,
    restarts: u32,
    failures: u32,
    door: Option<(Arc<Door>, JoinHandle<()>)>,
    /// Since when a primary without data waits for a standby that doesn't answer.
    waits: Option<Instant>,
    born: Instant,
    /// When the last leave that it gave as a replica ends.
    leave_ends_ms: u64,
    /// Whether the outcome of a change of the record is unknown.
    is_uncertain: bool,
    /// In cluster mode: when the other servers were last looked for.
    met: Option<Instant>,
}

impl Drop for Member {
    fn drop(&mut self) {
        if let Some((_, serving)) = &self.door {
            serving.abort();
        }
    }
}

/// Looks after a member until it is gone, or this node stops.
pub async fn tend(host: Arc<Host>, key: Key, mut stopping: watch::Receiver<bool>) {
    let mut member = Member {
        folder: host.folder(&key),
        role: Role::Unassigned,
        server: None,
        session: None,
        leave: None,
        told: None,
        rejected: BTreeMap::new(),
        certificate: Certificate::default(),
        restarts: 0,
        failures: 0,
        door: None,
        waits: None,
        born: Instant::now(),
        leave_ends_ms: 0,
        // What the mirror shows first may be old.
        is_uncertain: true,
        met: None,
        host,
        key,
    };
    let mut told = String::new();
    loop {
        let pause = tokio::select! {
            done = member.step() => match done {
                Ok(true) => EVERY,
                Ok(false) => return,
                Err(why) => {
                    if why != told {
                        tracing::warn!(cache = member.key.0, member = member.key.1, why, "a cache's member isn't ready yet");
                        told.clone_from(&why);
                    }
                    member.report(|report| report.problem = Some(why));
                    PAUSE
                }
            },
            _ = stopping.wait_for(|stopping| *stopping) => break,
        };
        let _ = tokio::time::timeout(pause, stopping.wait_for(|stopping| *stopping)).await;
        if *stopping.borrow() {
            break;
        }
    }
    member.stop().await;
}

impl Member {
    fn report(&self, change: impl FnOnce(&mut Report)) {
        let mut reports = self.host.reports.lock();
        let new = || Report { id: self.key.0.clone(), n: self.key.1, ..Report::default() };
        change(reports.entry(self.key.clone()).or_insert_with(new));
    }

    fn known(&self) -> Result<Option<(u64, CacheRecord)>, String> {
        let is_here = |record: &CacheRecord| record.member(self.key.1).is_some_and(|m| m.host == self.host.me);
        Ok(self.host.caches.get(&self.key.0)?.filter(|(_, record)| is_here(record)))
    }

    /// False when it is gone.
    async fn step(&mut self) -> Result<bool, String> {
        if self.is_uncertain {
            self.host.caches.read(&self.key.0).await?;
            self.is_uncertain = false;
        }
        let Some((revision, record)) = self.known()? else { return self.remove().await };
        let Some(member) = record.member(self.key.1) else { return Ok(true) };
        self.open_door(&record).await?;
        self.note_end();
        if self.server.is_some() && member.restarts != self.restarts {
            tracing::info!(cache = self.key.0, member = self.key.1, "a server is restarted as asked");
            self.end().await;
        }
        self.restarts = member.restarts;
        self.keep_session(&record).await?;
        match record.engine {
            Engine::Memcached => self.run_memcached(&record).await?,
            Engine::Redis if record.group.primary == self.key.1 => self.lead(revision, &record).await?,
            Engine::Redis => self.follow(&record).await?,
        }
        Ok(true)
    }

    /// Where clients come in, from the member's first step to its last.
    async fn open_door(&mut self, record: &CacheRecord) -> Result<(), String> {
        if self.door.is_some() {
            return Ok(());
        }
        let made = fs::create_dir_all(&self.folder).and_then(|()| {
            // Whoever reaches the socket needs no password of its own.
            fs::set_permissions(&self.folder, fs::Permissions::from_mode(0o700))
        });
        made.map_err(|e| e.to_string())?;
        let port = record.client_port(self.key.1);
        let listener = Listener::bind(SocketAddr::new(self.host.address, port)).await;
        let listener = listener.map_err(|e| format!("port {port}: {e}"))?;
        let is_redis = record.engine == Engine::Redis;
        let leased =
            is_redis.then(|| Leased::create(&self.folder.join(LEASE))).transpose().map_err(|e| e.to_string())?;
        let door = Arc::new(Door {
            gate: watch::Sender::new(None),
            leased,
            folder: self.folder.clone(),
            socket: if is_redis { redis::SOCKET } else { memcached::SOCKET },
            tls: record.uses_tls.then(|| self.host.certificate.clone()),
        });
        let serving = match record.engine {
            Engine::Redis => tokio::spawn(door.clone().serve(listener, self.host.connections_max)),
            Engine::Memcached => {
                let (host, id) = (self.host.clone(), self.key.0.clone());
                tokio::spawn(memcached::serve(door.clone(), listener, host, id))
            }
        };
        self.door = Some((door, serving));
        Ok(())
    }

    fn let_in(&self, gate: Option<Arc<Gate>>) {
        if let Some((door, _)) = &self.door {
            door.change(gate);
        }
    }

    /// Notices a server that has ended by itself.
    fn note_end(&mut self) {
        let Some(server) = &mut self.server else { return };
        if !server.runs() {
            tracing::warn!(cache = self.key.0, member = self.key.1, "a server has ended");
            self.forget();
        }
    }

    /// A server that runs and doesn't answer is ended if another member has a copy. The only copy is kept: its server may just be
    /// busy, or paused by a client.
    async fn keep_session(&mut self, record: &CacheRecord) -> Result<(), String> {
        match &self.session {
            Some(session) if session.is_lost().await => {}
            _ => return Ok(()),
        }
        match Session::open(&self.folder, &record.secret).await {
            Ok(session) => (self.session, self.failures) = (Some(session), 0),
            Err(why) => {
                self.failures += 1;
                if self.failures >= FAILURES_MAX && self.has_copy_elsewhere(record).await {
                    self.end().await;
                }
                return Err(format!("{}{why}", problem::UNRESPONSIVE));
            }
        }
        Ok(())
    }

    fn forget(&mut self) {
        self.let_in(None);
        self.host.leading.lock().remove(&self.key);
        self.host.given.end(&self.key);
        (self.server, self.session, self.leave, self.told) = (None, None, None, None);
        self.rejected.clear();
        self.failures = 0;
        self.role = Role::Unassigned;
        self.clear_report();
    }

    fn clear_report(&self) {
        self.report(|report| *report = Report { id: report.id.clone(), n: report.n, ..Report::default() });
    }

    async fn end(&mut self) {
        let server = self.server.take();
        self.forget();
        if let Some(server) = server {
            server.kill().await;
        }
    }

    async fn remove(&mut self) -> Result<bool, String> {
        // A mirror may lag: what is removed is gone for good.
        self.host.caches.read(&self.key.0).await?;
        if self.known()?.is_some() {
            return Ok(true);
        }
        self.end().await;
        if self.folder.exists() {
            fs::remove_dir_all(&self.folder).map_err(|e| e.to_string())?;
        }
        self.host.reports.lock().remove(&self.key);
        tracing::info!(cache = self.key.0, member = self.key.1, "a cache's member is removed");
        Ok(false)
    }

    /// Of this node, in order: what the cache has is kept by another member, or on the disk.
    async fn stop(&mut self) {
        let generation = match &self.role {
            Role::Unassigned => return self.end().await,
            Role::Leads { generation, gate } => {
                gate.close();
                *generation
            }
            Role::Follows { generation, .. } => {
                // Saving takes a while, during which it must not be chosen to take over.
                self.clear_report();
                *generation
            }
        };
        if matches!(self.role, Role::Leads { .. }) && self.hand_over().await {
            return self.end().await;
        }
        let record = self.known().ok().flatten().map(|(_, record)| record);
        if let Some(record) = &record {
            // The step that ended may have waited for an answer. Without a session the server isn't told to end, and saves nothing.
            if let Err(why) = self.keep_session(record).await {
                tracing::warn!(cache = self.key.0, why, "failed to reach a cache's server for shutdown");
            }
        }
        let (session, server) = (self.session.take(), self.server.take());
        let saved = serde_json::to_vec(&Saved { generation }).unwrap_or_default();
        let saves = record.is_some_and(|record| record.saves_on_shutdown);
        if let (Some(session), Some(server)) = (session, server) {
            let has_ended = if session.shut_down(saves).await {
                server.ended().await
            } else {
                server.kill().await;
                false
            };
            if saves && !has_ended {
                tracing::warn!(cache = self.key.0, "failed to save a cache, this member will start empty");
            } else if saves && let Err(e) = breakwater_identity::write_secret(&self.folder.join(STATE), &saved) {
                tracing::warn!(cache = self.key.0, error = %e, "what a cache has can't be kept");
            }
        }
        self.forget();
    }

    /// Whether what was saved is what the cache had last: nobody has written since.
    fn has_saved(&self, record: &CacheRecord) -> bool {
        let saved = fs::read(self.folder.join(STATE)).ok().and_then(|text| serde_json::from_slice::<Saved>(&text).ok());
        saved.is_some_and(|saved| {
            let since = record.group.generation.checked_sub(saved.generation);
            since == Some(0) || since == Some(1) && record.group.is_promoting
        })
    }

    /// Before the first write: what was saved isn't the last any more. Until then, another attempt to start needs it.
    fn forget_saved(&self) {
        let _ = fs::remove_file(self.folder.join(STATE));
    }

    /// Starts Redis, with what it had if that still counts.
    async fn start_redis(&mut self, record: &CacheRecord) -> Result<(), String> {
        let programs = self.host.engines.programs(Engine::Redis)?;
        // Of an attempt that failed after its start.
        if let Some(server) = self.server.take() {
            server.kill().await;
        }
        let failed = |e: std::io::Error| format!("its files can't be written: {e}");
        let dump = self.folder.join(redis::DUMP);
        if !self.has_saved(record) && dump.exists() {
            fs::remove_file(&dump).map_err(failed)?;
        }
        let is_new = record.group.generation == 1 && record.group.is_promoting && record.group.primary == self.key.1;
        let seed = record.seed.as_ref().filter(|_| is_new && !dump.exists());
        if let Some(copy) = seed {
            let part = dump.with_extension("part");
            // A partial copy would keep a full disk full.
            copies::fetch(&self.host, copy, &part).await.inspect_err(|_| drop(fs::remove_file(&part)))?;
            programs.own(&part).and_then(|()| fs::rename(&part, &dump)).map_err(failed)?;
        }
        programs.own(&self.folder).map_err(failed)?;
        programs.install_certificate(&self.folder, &self.host.identity).map_err(failed)?;
        self.write_cluster(&programs, record)?;
        let (server, applied) = self.launch_redis(&programs, record).await?;
        self.server = Some(server);
        let session = Session::open(&self.folder, &record.secret).await?;
        if seed.is_some() {
            while redis::number(&session.info("persistence").await?, "loading") > 0 {
                tokio::time::sleep(EVERY).await;
            }
            fs::remove_file(&dump).map_err(failed)?;
        }
        session.set_users(&record.users).await?;
        self.session = Some(session);
        self.told = Some(applied);
        self.rejected.clear();
        Ok(())
    }

    fn session(&self) -> Result<&Session, String> {
        self.session.as_ref().ok_or_else(|| "there is no server".to_owned())
    }
}

fn told(record: &CacheRecord) -> Told {
    (record.settings.clone(), record.memory_bytes, record.users.clone())
}
