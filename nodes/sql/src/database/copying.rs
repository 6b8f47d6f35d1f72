//! How a replica gets its files: rewound, or copied from its primary.

use super::{CHECKPOINT, Database, EVERY, State, TOOL, is_here};
use crate::ballast;
use crate::files::Primary;
use crate::node::Host;
use crate::server::clean;
use breakwater_sql_contract::{DatabaseRecord, NodeRequest};
use breakwater_supervisor::Programs;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

/// Enough for terabytes. A source that is gone is noticed sooner, by TCP keepalives or by its failover.
const COPY: Duration = Duration::from_secs(24 * 3_600);
/// Beside the server's folder. It holds the certificate, since the copy's own folder has to be empty.
const STAGING: &str = "copy";
const DATA: &str = "data";

/// The right to copy a database. The read replicas of one source take turns on each host: a copy costs the source a checkpoint,
/// a WAL segment and two of its WAL senders.
struct CopyPermit {
    host: Arc<Host>,
    /// None for a standby, which doesn't queue behind read replicas.
    source: Option<String>,
}

impl Drop for CopyPermit {
    fn drop(&mut self) {
        if let Some(source) = &self.source {
            self.host.copying.lock().remove(source);
        }
    }
}

impl Database {
    /// None while the copy has to wait: for its backoff, or for another replica's copy.
    fn copy_permit(&self, record: &DatabaseRecord) -> Option<CopyPermit> {
        let enters = |source: &String| self.host.copying.lock().insert(source.clone());
        let is_granted = self.backoff.is_due() && record.source.as_ref().is_none_or(enters);
        is_granted.then(|| CopyPermit { host: self.host.clone(), source: record.source.clone() })
    }

    /// Gives a replica without usable files a copy. False if that has to wait.
    pub(super) async fn seed(
        &mut self,
        programs: &Programs,
        record: &DatabaseRecord,
        (source, primary): (&DatabaseRecord, &Primary),
    ) -> Result<bool, String> {
        let Some(_permit) = self.copy_permit(record) else { return Ok(false) };
        if !self.files.exists() {
            self.require_room()?;
        }
        // It also shows that the source runs, before this host gives up any files.
        let request = NodeRequest::Checkpoint { id: source.id.clone() };
        self.host.region.ask(&source.group.primary, &request, CHECKPOINT).await?;
        if self.full.is_some() {
            self.make_room(record).await?;
        }
        self.report(|report| report.problem = None);
        let copied = self.copy(programs, record, (source, primary)).await;
        self.backoff.attempted();
        copied?;
        self.hold_wal(programs, primary);
        self.keep(State { generation: source.group.generation, ..State::default() })?;
        Ok(true)
    }

    /// Replaces the files of a running replica that can't follow its source.
    pub(super) async fn reseed(
        &mut self,
        programs: &Programs,
        record: &DatabaseRecord,
        (source, primary): (&DatabaseRecord, &Primary),
        reason: &str,
    ) -> Result<(), String> {
        if record.source.is_none() {
            return self.discard(record, reason).await;
        }
        self.report(|report| {
            (report.timeline, report.problem) = (None, Some(format!("it {reason}, and is being copied again")))
        });
        let Some(_permit) = self.copy_permit(record) else { return Ok(()) };
        if !self.has_room_for_copy().await? {
            return self.discard(record, reason).await;
        }
        tracing::warn!(database = self.id, "a read replica {reason}: fetching a new copy while it serves the old one");
        // If the source is lost meanwhile, the replica still has its data, and can be promoted.
        let fetched = self.fetch(programs, record, (source, primary)).await;
        self.backoff.attempted();
        fetched?;
        self.discard(record, reason).await?;
        self.install()?;
        self.hold_wal(programs, primary);
        self.keep(State { generation: source.group.generation, bounds: self.state.bounds, ..State::default() })
    }

    /// Stops the server, and marks its files as to be replaced with a copy.
    pub(super) async fn discard(&mut self, record: &DatabaseRecord, reason: &str) -> Result<(), String> {
        // Until the primary goes on alone, these files may be needed for a failover.
        if record.group.standby.as_ref() == Some(&self.host.region.me) {
            self.report(|report| report.timeline = None);
            return Err(format!("the standby {reason}"));
        }
        tracing::warn!(database = self.id, "a replica {reason}: replacing its files with a new copy");
        self.end().await;
        (self.silent, self.former, self.received, self.failures) = (None, None, (None, 0), 0);
        self.keep(State { is_apart: true, ..self.state.clone() })
    }

    /// A new copy replays what was written during the copy before it connects. By then a busy source would have removed the WAL
    /// that follows, and each further copy would fail in the same way. The slot ends with `psql`, and `psql` with this node.
    fn hold_wal(&mut self, programs: &Programs, primary: &Primary) {
        let slot =
            format!("SELECT pg_create_physical_replication_slot('copy_{:016x}', true, true)", rand::random::<u64>());
        let (mut psql, here) = programs.command(&self.files, "psql");
        let server = format!("{} dbname=postgres", primary.for_copy().conninfo(&here));
        psql.args(["-X", "-d", &server, "-c", "SET idle_session_timeout = 0", "-c", &slot, "-f", "-"]);
        psql.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).current_dir("/");
        match programs.install_certificate(&self.files, &self.host.identity).and_then(|_| psql.spawn()) {
            Ok(child) => self.wal_hold = Some(child),
            Err(error) => {
                tracing::warn!(database = self.id, %error, "failed to retain the source's WAL for a new copy")
            }
        }
    }

    /// New files would fail on a full disk, and take the last room from other databases each time.
    pub(super) fn require_room(&self) -> Result<(), String> {
        match ballast::has_room(&self.host.data, 0) {
            Ok(true) => Ok(()),
            Ok(false) => Err("the disk is full".to_owned()),
            Err(e) => Err(format!("failed to read the disk's free space: {e}")),
        }
    }

    /// Runs long work, but cancels it when the database is deleted, stopped or promoted, or its source fails over.
    pub(super) async fn unless_superseded<T>(
        &self,
        record: &DatabaseRecord,
        source: &DatabaseRecord,
        work: impl Future<Output = T>,
    ) -> Result<T, String> {
        let region = &self.host.region;
        let current = |before: &DatabaseRecord| {
            let (_, now) = region.databases.get(&before.id).ok()??;
            (now.group.generation == before.group.generation && !now.is_stopped).then_some(now)
        };
        let superseded = async {
            while current(source).is_some() && current(record).is_some_and(|now| is_here(&now, &region.me)) {
                tokio::time::sleep(EVERY).await;
            }
        };
        tokio::select! {
            done = work => Ok(done),
            () = superseded => Err("the copy was cancelled, because the database or its source has changed".to_owned()),
        }
    }

    /// Removes files that are to be replaced: a full disk has no room for both, nor for what `pg_rewind` writes.
    async fn make_room(&mut self, record: &DatabaseRecord) -> Result<(), String> {
        self.end().await;
        self.keep(State { is_apart: true, can_rewind: false, ..self.state.clone() })?;
        let (files, port) = (self.files.clone(), record.port());
        let remove = move || {
            clean(&files, port);
            if files.exists() { fs::remove_dir_all(&files) } else { Ok(()) }
        };
        let removed = tokio::task::spawn_blocking(remove).await.map_err(|e| e.to_string())?;
        removed.map_err(|e| e.to_string())?;
        Err("its disk is full: there is no room for a copy".to_owned())
    }

    /// Makes this host's files those of the primary, from what is there where that is possible.
    async fn copy(
        &mut self,
        programs: &Programs,
        record: &DatabaseRecord,
        (source, primary): (&DatabaseRecord, &Primary),
    ) -> Result<(), String> {
        self.end().await;
        let failed = |e: std::io::Error| e.to_string();
        let (files, port) = (self.files.clone(), record.port());
        tokio::task::spawn_blocking(move || clean(&files, port)).await.map_err(|e| e.to_string())?;
        // A replica's can't be: to do it, its server is started once as a primary, which writes what its source doesn't have.
        if self.state.can_rewind {
            // Interrupted, it leaves files of no use.
            self.keep(State { can_rewind: false, ..self.state.clone() })?;
            programs.install_certificate(&self.files, &self.host.identity).map_err(failed)?;
            let server = |here: &str| format!("{} dbname=postgres", primary.for_copy().conninfo(here));
            let arguments =
                |here: &str| vec!["-D".to_owned(), here.to_owned(), "--source-server".to_owned(), server(here)];
            let rewind = programs.run(&self.files, "pg_rewind", arguments, COPY);
            let rewound = self.unless_superseded(record, source, rewind).await?;
            match rewound {
                Ok(_) => {
                    // Where nothing had to be rewound, the archive's slot is still there, and would retain WAL for nobody.
                    for slot in fs::read_dir(self.files.join("pg_replslot")).map_err(failed)?.flatten() {
                        fs::remove_dir_all(slot.path()).map_err(failed)?;
                    }
                    self.wanted = None;
                    tracing::info!(database = self.id, "a former primary was rewound to its successor");
                    return Ok(());
                }
                Err(why) => tracing::info!(database = self.id, why, "a former primary can't be rewound: it is copied"),
            }
        }
        let _ = fs::remove_dir_all(&self.files);
        self.fetch(programs, record, (source, primary)).await?;
        self.install()
    }

    /// Whether the disk can hold a copy beside the files of the running server.
    async fn has_room_for_copy(&mut self) -> Result<bool, String> {
        let size = self.value("SELECT sum(pg_database_size(oid)) FROM pg_database", TOOL).await?;
        let size: u64 = size.parse().map_err(|_| "a database's size isn't a number".to_owned())?;
        // As much again for the log that is written meanwhile.
        ballast::has_room(&self.folder, size.saturating_mul(2)).map_err(|e| e.to_string())
    }

    /// Copies the primary's files, and leaves this host's own as they are.
    async fn fetch(
        &self,
        programs: &Programs,
        record: &DatabaseRecord,
        (source, primary): (&DatabaseRecord, &Primary),
    ) -> Result<(), String> {
        let failed = |e: std::io::Error| e.to_string();
        let staging = self.folder.join(STAGING);
        self.remove_staging();
        fs::create_dir_all(staging.join(DATA)).map_err(failed)?;
        for path in [staging.clone(), staging.join(DATA)] {
            // PostgreSQL refuses others.
            fs::set_permissions(&path, fs::Permissions::from_mode(0o700)).map_err(failed)?;
            programs.own(&path).map_err(failed)?;
        }
        programs.install_certificate(&staging, &self.host.identity).map_err(failed)?;
        let arguments = |here: &str| {
            let fixed = ["-X", "stream", "-c", "fast", "-D"].map(str::to_owned);
            let target = [format!("{here}/{DATA}"), "-d".to_owned(), primary.for_copy().conninfo(here)];
            fixed.into_iter().chain(target).collect()
        };
        let copy = programs.run(&staging, "pg_basebackup", arguments, COPY);
        self.unless_superseded(record, source, copy)
            .await
            .and_then(|copied| copied)
            .map(drop)
            .inspect_err(|_| self.remove_staging())
    }

    /// Puts what was fetched in the place of this host's files. Their server has ended.
    fn install(&mut self) -> Result<(), String> {
        let _ = fs::remove_dir_all(&self.files);
        fs::rename(self.folder.join(STAGING).join(DATA), &self.files).map_err(|e| e.to_string())?;
        self.remove_staging();
        self.wanted = None;
        Ok(())
    }

    pub(super) fn remove_staging(&self) {
        let _ = fs::remove_dir_all(self.folder.join(STAGING));
    }
}
