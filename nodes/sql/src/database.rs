//! One database's server on this host. What it does follows from the database's record, step by step; each step may fail or be
//! interrupted, and is taken again.
//!
//! Invariants:
//! - A primary with a standby acknowledges a commit only when the standby has it. It stops waiting only when the record says that
//!   there is no standby, and makes one only once the standby has everything.
//! - What was the primary of an earlier generation is ended at once, and becomes a replica by `pg_rewind` or by a new copy.

mod copying;
mod following;
mod leading;
mod roles;
mod starting;

use crate::backoff::Backoff;
use crate::backup::remove_scratch;
use crate::ballast;
use crate::diagnosis::RunLog;
use crate::files::{Primary, Wanted};
use crate::keeping::Keeping;
use crate::node::Host;
use crate::server::{Server, clean};
use crate::session::Session;
use breakwater_sql_contract::{DatabaseRecord, Report};
use breakwater_supervisor::Programs;
use breakwater_types::NodeName;
use following::BOUNDS;
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::process::Child;
use tokio::sync::watch;
use tokio::time::Instant;

const STATE: &str = "state.json";
const EVERY: Duration = Duration::from_millis(200);
/// Of a server's log; as much is kept of what was before.
const LOG_BYTES_MAX: u64 = 16 << 20;
/// After a step that failed.
const PAUSE: Duration = Duration::from_secs(1);
const QUERY: Duration = Duration::from_secs(3);
/// The SQLSTATE `cannot_connect_now`: the server is replaying its log.
const STARTS: &str = "57P03";
const TOOL: Duration = Duration::from_secs(60);
const CHECKPOINT: Duration = Duration::from_secs(60);
/// A standby whose disk is full too, as where hosts share one, has said so by then, and doesn't take over.
const STANDBY_LOOKS: Duration = Duration::from_secs(1);
/// Starts of a replica that fail one after another before its files are given up; questions to a primary before it is ended.
const FAILURES_MAX: u32 = 3;

/// What this host's files are: kept beside them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct State {
    #[serde(default)]
    leads: bool,
    /// Zero: there are no files yet.
    generation: u64,
    /// They may have what no primary has.
    is_apart: bool,
    /// They are those of a former primary as it ended: only such can be rewound.
    #[serde(default)]
    can_rewind: bool,
    /// Of a replica: the highest [`BOUNDS`] that its primaries have had.
    #[serde(default)]
    bounds: [u32; BOUNDS.len()],
}

impl State {
    fn read(folder: &Path) -> Result<State, String> {
        match fs::read(folder.join(STATE)) {
            Ok(text) => serde_json::from_slice(&text).map_err(|e| e.to_string()),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(State::default()),
            Err(e) => Err(e.to_string()),
        }
    }
}

struct Database {
    host: Arc<Host>,
    id: String,
    folder: PathBuf,
    files: PathBuf,
    state: State,
    server: Option<Server>,
    session: Option<Session>,
    wanted: Option<Wanted>,
    born: Instant,
    /// When the server was found to have ended.
    ended: Option<Instant>,
    failures: u32,
    /// Since when a replica hears nothing.
    silent: Option<Instant>,
    /// The timeline on which it received last, and up to where.
    received: (Option<u32>, u64),
    /// The timeline of the former primary. A replica that is ahead of the new one on it reconnects all the time, and receives nothing.
    former: Option<u32>,
    /// The password that its master user has.
    verifier: String,
    /// Whether the outcome of a change of the record is unknown.
    is_uncertain: bool,
    /// What a primary's host does so that it can be restored.
    keeping: Option<Keeping>,
    /// Of a replica that is_running: the [`BOUNDS`] that it was started with.
    started: [u32; BOUNDS.len()],
    /// Since when the disk has no room for what is written. A primary takes no writes then, and a replica isn't the standby.
    full: Option<Instant>,
    run_log: RunLog,
    /// Of copies and restores. It is reset when a replica streams steadily.
    backoff: Backoff,
    /// The `psql` whose temporary slot makes the source retain WAL until a new copy has caught up.
    wal_hold: Option<Child>,
    /// A replica's WAL receiver process, and since when it streams.
    receiver: Option<(String, Instant)>,
    /// The position that a replica has replayed.
    replayed: Option<u64>,
    /// Of a replica that takes no queries: the segment that it replays, and since when.
    stall: Option<(Option<String>, Instant)>,
}

/// Looks after a database until it is gone, or this node stops.
pub async fn tend(host: Arc<Host>, id: &str, mut stopping: watch::Receiver<bool>) {
    let folder = host.folder(id);
    let mut database = Database {
        id: id.to_owned(),
        files: folder.join("pg"),
        // If it can't be read, a replica is copied again, and a primary isn't started.
        state: State::read(&folder).unwrap_or_else(|why| {
            tracing::error!(database = id, why, "what a database's files are can't be read");
            State::default()
        }),
        folder,
        server: None,
        session: None,
        wanted: None,
        born: Instant::now(),
        ended: None,
        failures: 0,
        silent: None,
        received: (None, 0),
        former: None,
        verifier: String::new(),
        // What the mirror shows first may be old.
        is_uncertain: true,
        keeping: None,
        started: Default::default(),
        full: None,
        run_log: RunLog::default(),
        backoff: Backoff::default(),
        wal_hold: None,
        receiver: None,
        replayed: None,
        stall: None,
        host,
    };
    database.remove_staging();
    remove_scratch(&database.folder);
    let mut told = String::new();
    loop {
        let pause = tokio::select! {
            done = database.step() => match done {
                Ok(true) => EVERY,
                Ok(false) => return,
                Err(why) => {
                    if why != told {
                        tracing::warn!(database = id, why, "a database isn't what it is to be yet");
                        told.clone_from(&why);
                    }
                    database.report(|report| report.problem = Some(why));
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
    (database.session, database.keeping) = (None, None);
    match database.server.take() {
        Some(server) => server.stop().await,
        // One that restores a database isn't known here.
        None => drop(tokio::task::spawn_blocking(move || clean(&database.files, 0)).await),
    }
}

/// Whether a host is to have a copy.
fn is_here(record: &DatabaseRecord, host: &NodeName) -> bool {
    !record.is_deleted && record.nodes.contains(host)
}

/// What a replica is called at its primary. The generation is part of it: a primary of before waits for another name.
fn replica_name(generation: u64, node: &NodeName) -> String {
    format!("g{generation}_{node}")
}

impl Database {
    fn report(&self, change: impl FnOnce(&mut Report)) {
        let mut reports = self.host.reports.lock();
        let report =
            reports.entry(self.id.clone()).or_insert_with(|| Report { id: self.id.clone(), ..Report::default() });
        change(report);
    }

    fn keep(&mut self, state: State) -> Result<(), String> {
        let text = serde_json::to_vec(&state).map_err(|e| e.to_string())?;
        breakwater_identity::write_secret(&self.folder.join(STATE), &text).map_err(|e| e.to_string())?;
        self.state = state;
        Ok(())
    }

    /// False when the database is gone.
    async fn step(&mut self) -> Result<bool, String> {
        if self.is_uncertain {
            self.host.region.databases.read(&self.id).await?;
            self.is_uncertain = false;
        }
        let known = self.host.region.databases.get(&self.id)?;
        let me = self.host.region.me.clone();
        let Some((revision, record)) = known.filter(|(_, record)| is_here(record, &me)) else {
            return self.remove().await;
        };
        let programs = self.host.programs(&record.version);
        let programs = programs.ok_or_else(|| format!("PostgreSQL {} isn't installed on this host", record.version))?;
        let leads = record.source.is_none() && record.group.primary == me;
        if leads || record.is_stopped {
            self.wal_hold = None;
        }
        self.note_end().await;
        // First of all: what follows may need the room that this makes.
        self.look_for_room()?;
        if !leads && self.state.leads {
            // At once: somebody else leads, or is about to.
            self.end().await;
            self.verifier.clear();
            self.keep(State { leads: false, is_apart: true, can_rewind: true, ..self.state.clone() })?;
        }
        self.shorten_log();
        if record.restore_failed {
            return Ok(true);
        }
        if record.is_stopped {
            self.stop().await;
            self.report(|report| *report = Report { id: report.id.clone(), ..Report::default() });
            return Ok(true);
        }
        let done = match leads {
            true => self.lead(&programs, revision, &record).await,
            false => self.follow(&programs, revision, &record).await,
        };
        if record.group.primary == me {
            self.tell_of_room(revision, &record).await;
        }
        done.map(|()| true)
    }

    fn look_for_room(&mut self) -> Result<(), String> {
        if self.state.generation == 0 {
            return Ok(());
        }
        let is_full = ballast::is_full(&self.folder).map_err(|e| format!("its disk can't be looked at: {e}"))?;
        match (self.full, is_full) {
            (None, true) => {
                tracing::error!(database = self.id, "the disk is full: the database takes no writes here");
                self.full = Some(Instant::now());
            }
            (Some(_), false) => {
                tracing::info!(database = self.id, "the disk has room again");
                self.full = None;
            }
            _ => {}
        }
        Ok(())
    }

    /// Notes in the record that the primary's disk is full, and lets the standby take over.
    async fn tell_of_room(&self, revision: u64, record: &DatabaseRecord) {
        let failover_requested = match self.full {
            Some(since) => record.group.standby.is_some() && since.elapsed() > STANDBY_LOOKS,
            // It was wanted because of that.
            None => record.failover_requested && !record.is_full,
        };
        let is_full = self.full.is_some();
        if (record.is_full, record.failover_requested) == (is_full, failover_requested) {
            return;
        }
        let told = DatabaseRecord { is_full, failover_requested, ..record.clone() };
        // Nothing here depends on whether it is written: the next step sees, and tries again.
        if let Err(e) = self.host.region.databases.write(&self.id, revision, &told).await {
            tracing::warn!(database = self.id, error = %e, "failed to report whether the disk is full, will retry");
        }
    }

    fn log(&self) -> PathBuf {
        self.host.log.join(format!("{}.log", self.id))
    }

    /// The server goes on writing to the same file, at its end.
    fn shorten_log(&self) {
        let log = self.log();
        if fs::metadata(&log).is_ok_and(|found| found.len() > LOG_BYTES_MAX) {
            let done =
                fs::copy(&log, log.with_extension("log.1")).and_then(|_| fs::File::options().write(true).open(&log));
            if let Err(e) = done.and_then(|file| file.set_len(0)) {
                tracing::warn!(database = self.id, error = %e, "the server's log can't be shortened");
            }
        }
    }

    async fn remove(&mut self) -> Result<bool, String> {
        // A mirror may lag: what is removed is gone for good.
        self.host.region.databases.read(&self.id).await?;
        if self.host.region.databases.get(&self.id)?.is_some_and(|(_, record)| is_here(&record, &self.host.region.me)) {
            return Ok(true);
        }
        self.end().await;
        clean(&self.files, 0);
        remove_scratch(&self.folder);
        if self.folder.exists() {
            fs::remove_dir_all(&self.folder).map_err(|e| e.to_string())?;
        }
        self.host.reports.lock().remove(&self.id);
        tracing::info!(database = self.id, "a deleted database is removed");
        Ok(false)
    }

    async fn end(&mut self) {
        (self.session, self.keeping, self.wal_hold) = (None, None, None);
        if let Some(server) = self.server.take() {
            server.kill().await;
        }
        self.report(|report| report.is_running = false);
    }

    async fn stop(&mut self) {
        (self.session, self.keeping) = (None, None);
        if let Some(server) = self.server.take() {
            server.stop().await;
        }
    }

    /// Notices a server that has ended by itself.
    async fn note_end(&mut self) {
        let Some(server) = &mut self.server else { return };
        if server.runs() {
            return;
        }
        (self.server, self.session) = (None, None);
        self.ended = Some(Instant::now());
        let mut ran = false;
        self.report(|report| ran = std::mem::take(&mut report.is_running));
        // One that doesn't start is reported as that.
        if ran {
            tracing::warn!(database = self.id, "a server has ended");
        }
    }

    async fn ask(&mut self, sql: &str, limit: Duration) -> Result<Vec<Vec<Option<String>>>, String> {
        if self.session.as_ref().is_none_or(Session::is_closed) {
            let port = self.wanted.as_ref().map_or(0, |wanted| wanted.port);
            self.session = Some(Session::open(&self.files, port, "postgres").await?);
        }
        let Some(session) = &self.session else { return Err("no session".to_owned()) };
        let answer = session.ask(sql, limit).await;
        if answer.is_err() {
            self.session = None;
        }
        answer
    }

    async fn value(&mut self, sql: &str, limit: Duration) -> Result<String, String> {
        let rows = self.ask(sql, limit).await?;
        let value = rows.into_iter().next().and_then(|row| row.into_iter().next().flatten());
        value.ok_or_else(|| "the server answers nothing".to_owned())
    }

    fn wanted(&self, record: &DatabaseRecord, standby: Option<String>, primary: Option<Primary>) -> Wanted {
        let (address, port, mut settings) = (self.host.address, record.port(), record.settings.clone());
        if self.full.is_some() {
            // A session may still set it to off, to make room.
            settings.push(("default_transaction_read_only".to_owned(), "on".to_owned()));
        }
        let tokens = record.iam_auth_enabled.then(|| record.id.clone());
        Wanted { address, port, standby, primary, recovery: None, settings, tokens }
    }

    /// Changes the record by compare-and-set. False where somebody else was faster.
    async fn write(&mut self, revision: u64, record: &DatabaseRecord) -> Result<bool, String> {
        match self.host.region.databases.write(&self.id, revision, record).await {
            Ok(done) => Ok(done),
            Err(e) => {
                self.is_uncertain = true;
                Err(format!("its record can't be written: {e}"))
            }
        }
    }

    /// As somebody has asked for. `is_new`: it has just been started.
    async fn restart(
        &mut self,
        programs: &Programs,
        revision: u64,
        record: &DatabaseRecord,
        is_new: bool,
    ) -> Result<(), String> {
        if !is_new {
            let wanted = self.wanted.clone().ok_or("a server that doesn't run can't be restarted")?;
            self.stop().await;
            self.run(programs, wanted).await?;
        }
        // Before it counts as started: a standby takes over from a primary that doesn't run.
        self.report_primary(record.group.generation, None);
        self.write(revision, &DatabaseRecord { restarted: record.restarts, ..record.clone() }).await.map(|_| ())
    }
}
