//! Copies, backups, the archive of binary logs, and restores.
//!
//! - A [`copy`] of a running server is a stream, which becomes a [`backup`] or, by a [`transfer`], a replica ([`unpack`]).
//! - A primary's [`archiver`] stores transactions from its [`logs`] as [`segment`]s, with their [`commit_times`].
//! - A [`restore`] applies segments to a backup. Every server must [`purge`] its logs.

mod archiver;
mod backup;
mod commit_times;
mod copy;
mod logs;
mod prepared;
mod purge;
mod restore;
mod segment;
mod transfer;
mod unpack;

pub use restore::RestoreJob;
pub use transfer::{fetch_copy, read_copy};
pub use unpack::Target;

use super::home;
use super::server::kill_stale;
use super::session::Session;
use super::tools::Tools;
use crate::backups::{Backups, SCRATCH};
use crate::error::SqlError;
use crate::node::Host;
use crate::piping::PieceSource;
use crate::storage::Storage;
use archiver::{Archiver, Flushed};
use breakwater_sql_contract::{ArchiveRecord, DatabaseRecord};
use breakwater_supervisor::Timeout;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(50);
const FLUSH_REQUESTS_MAX: usize = 64;

/// The servers on a host whose tasks are running, by database.
#[derive(Default)]
pub struct LiveServers(Mutex<BTreeMap<String, Weak<LiveServer>>>);

impl LiveServers {
    fn get(&self, id: &str) -> Result<Arc<LiveServer>, SqlError> {
        self.0.lock().get(id).and_then(Weak::upgrade).ok_or(SqlError::NotRunning)
    }
}

/// What the tasks of one running server share.
struct LiveServer {
    host: Arc<Host>,
    tools: Tools,
    storage: Storage,
    home: PathBuf,
    id: String,
    flush_requests: mpsc::Sender<oneshot::Sender<Flushed>>,
    transfers: transfer::Transfers,
    /// MySQL runs one clone at a time.
    clone_lock: tokio::sync::Mutex<()>,
}

impl LiveServer {
    fn record(&self) -> Result<DatabaseRecord, SqlError> {
        Ok(self.host.region.databases.get(&self.id)?.ok_or(SqlError::DatabaseNotFound)?.1)
    }

    async fn session(&self) -> Result<Session, SqlError> {
        Session::open(&self.home, &self.record()?).await
    }

    async fn flush(&self) -> Result<Flushed, SqlError> {
        let (request, response) = oneshot::channel();
        let flushed = async {
            self.flush_requests.send(request).await.ok()?;
            response.await.ok()
        };
        let flushed = Timeout::for_response(FLUSH_TIMEOUT, None).run(flushed).await;
        let flushed = flushed.ok_or(SqlError::Timeout("the binary log to be archived"))?;
        flushed.ok_or_else(|| SqlError::NotReady("the server isn't archiving its binary log".to_owned()))
    }
}

/// A server's background tasks, which are aborted on drop. Only a primary archives its log and creates backups.
pub struct Tasks {
    server: Arc<LiveServer>,
    running: JoinSet<()>,
}

impl Tasks {
    pub fn start(host: Arc<Host>, tools: Tools, storage: Storage, id: String, is_primary: bool) -> Tasks {
        let (flush_requests, requests) = mpsc::channel(FLUSH_REQUESTS_MAX);
        let server = Arc::new(LiveServer {
            home: storage.files(),
            transfers: Default::default(),
            clone_lock: Default::default(),
            host,
            tools,
            storage,
            id,
            flush_requests,
        });
        copy::remove_work_folders(&server.home);
        server.host.live_servers.0.lock().insert(server.id.clone(), Arc::downgrade(&server));
        let mut running = JoinSet::new();
        running.spawn(Archiver::new(server.clone(), is_primary).run(requests));
        running.spawn(transfer::expire(server.clone()));
        if is_primary {
            let server = server.clone();
            running.spawn(async move {
                Backups { region: &server.host.region, database: &server.id, creator: &server }.run().await;
            });
        }
        Tasks { server, running }
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.running.abort_all();
        self.server.host.live_servers.0.lock().remove(&self.server.id);
        self.server.transfers.close();
    }
}

pub fn start_copy(host: &Host, id: &str) -> Result<impl PieceSource + use<>, SqlError> {
    host.live_servers.get(id).map(copy::Copy::start)
}

/// Stops the server that builds a snapshot, if there is one, and removes its files.
pub fn remove_scratch(storage_root: &Path) {
    let scratch = storage_root.join(SCRATCH);
    if scratch.exists() {
        kill_stale(&scratch);
        let _ = home::remove(&scratch);
    }
}

/// Returns a time after all commits that were acknowledged before the call, and before all that begin after it.
async fn mark_time() -> i64 {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    tokio::time::sleep(Duration::from_millis(2)).await;
    i64::try_from(now.as_millis() + 1).unwrap_or(i64::MAX)
}

/// Returns when all that was committed before the call is archived.
pub async fn flush(host: &Host, record: &DatabaseRecord) -> Result<ArchiveRecord, SqlError> {
    Ok(host.live_servers.get(&record.id)?.flush().await?.archive)
}

/// Returns a time to which a restore yields the present state, or None if the disk has no room for such a restore.
pub async fn mark_snapshot_time(host: &Host, record: &DatabaseRecord) -> Result<Option<i64>, SqlError> {
    let unix_ms = mark_time().await;
    Ok(copy::has_room_for_copy(&host.storage(&record.id)?.files(), 0).await?.then_some(unix_ms))
}
