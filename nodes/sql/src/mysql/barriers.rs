//! Proves that the standby has everything that a primary has committed so far.

use super::home::{self, BARRIERS, RUN};
use super::running::Running;
use super::session::Session;
use super::{Mysql, events};
use crate::database::{Database, POLL_INTERVAL, QUERY_TIMEOUT};
use crate::error::SqlError;
use breakwater_sql_contract::DatabaseRecord;
use breakwater_supervisor::Timeout;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// A barrier waits until the standby acknowledges it, or is dropped.
pub const BARRIER_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);
/// A session whose response waits for a barrier may hold a lock that blocks the barrier.
const RESPONSE_DELAY_MAX: Duration = Duration::from_secs(10);
/// The files in [`BARRIERS`] for which the preloaded library's responses wait.
const REQUESTED: &str = "requested";
const STARTED: &str = "started";
const HAS_TABLE: &str =
    "SELECT count(*) FROM information_schema.tables WHERE table_schema = 'mysql' AND table_name = 'rds_heartbeat2'";
const CREATE_TABLE: &str =
    "CREATE TABLE IF NOT EXISTS mysql.rds_heartbeat2 (id INT PRIMARY KEY, value BIGINT NOT NULL) ENGINE = InnoDB";
/// A row that doesn't change wouldn't be logged.
const COMMIT: &str = "INSERT INTO mysql.rds_heartbeat2 VALUES (1, UNIX_TIMESTAMP() * 1000)
    ON DUPLICATE KEY UPDATE value = GREATEST(value + 1, UNIX_TIMESTAMP() * 1000)";

/// A commit of this node. The standby receives transactions in order, so its acknowledgement covers all earlier ones,
/// including those that began before commits had to wait.
pub struct Barrier(JoinHandle<Result<(), SqlError>>);

impl Drop for Barrier {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Barrier {
    async fn commit(home: PathBuf, record: DatabaseRecord) -> Result<(), SqlError> {
        let mut session = Session::open(&home, &record).await?;
        if session.value(HAS_TABLE, QUERY_TIMEOUT).await? == "0" {
            session.replicated(CREATE_TABLE, BARRIER_TIMEOUT).await?;
        }
        let name = session.dialect.choose("Rpl_semi_sync_master_no_tx", "Rpl_semi_sync_source_no_tx");
        let unacknowledged = format!("SHOW GLOBAL STATUS LIKE '{name}'");
        loop {
            let before = session.query(&unacknowledged, BARRIER_TIMEOUT).await?;
            session.replicated(COMMIT, BARRIER_TIMEOUT).await?;
            // Only now are all changes of events visible that were logged before the barrier.
            events::record(&mut session).await?;
            // In MariaDB, a client that cancels its own wait also ends those of the commits in its group.
            if session.query(&unacknowledged, BARRIER_TIMEOUT).await? == before {
                return Ok(());
            }
        }
    }
}

/// Sets whether the server's responses wait for barriers. Turning that off releases those that are waiting.
pub fn delay_responses(home: &Path, waits: bool) -> io::Result<()> {
    let folder = home.join(BARRIERS);
    if !waits {
        return home::remove(&folder);
    }
    fs::create_dir_all(&folder)?;
    let owner = fs::metadata(home.join(RUN))?;
    chown(&folder, Some(owner.uid()), Some(owner.gid()))
}

/// Requests a barrier as the preloaded library does, while commits wait for a standby.
pub fn request(home: &Path) -> io::Result<()> {
    match fs::File::create_new(home.join(BARRIERS).join(REQUESTED)) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    }
}

impl Running {
    /// Starts a barrier unless one is pending, and returns whether it completes within the timeout.
    pub async fn pass_barrier(&mut self, timeout: Duration) -> Result<bool, SqlError> {
        let start = || Barrier(tokio::spawn(Barrier::commit(self.home.clone(), self.record.clone())));
        let barrier = self.barrier.get_or_insert_with(start);
        let Some(result) = Timeout::for_response(timeout, None).run(&mut barrier.0).await else { return Ok(false) };
        self.barrier = None;
        result?.map(|()| true)
    }
}

impl Database<Mysql> {
    /// Runs the barrier that the preloaded library has requested. Returns true if it has tried to drop the standby instead.
    pub(super) async fn release_responses(&mut self, revision: u64, record: &DatabaseRecord) -> Result<bool, SqlError> {
        let running = self.running()?;
        let [requested, started] = [REQUESTED, STARTED].map(|name| running.home.join(BARRIERS).join(name));
        if !started.exists() {
            running.delays_responses_since = None;
            if !requested.exists() {
                return Ok(false);
            }
            fs::rename(requested, &started)?;
            // A pending barrier may precede what the responses wait for.
            running.barrier = None;
        }
        if running.delays_responses_since.get_or_insert_with(Instant::now).elapsed() > RESPONSE_DELAY_MAX {
            tracing::warn!(database = self.id, "responses have waited too long for the standby, adding it again");
            let alone = DatabaseRecord { group: record.group.without_standby(), ..record.clone() };
            return self.write_record(revision, &alone).await.map(|_| true);
        }
        if running.pass_barrier(POLL_INTERVAL).await? {
            home::remove(&started)?;
        }
        Ok(false)
    }
}
