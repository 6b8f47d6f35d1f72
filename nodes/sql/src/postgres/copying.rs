//! Provides a replica's files, by rewinding them or by copying the primary's.

use super::{CHECKPOINT_TIMEOUT, Postgres};
use crate::ballast;
use crate::database::{Database, SLOW_OPERATION_TIMEOUT, STAGING, State};
use crate::error::SqlError;
use crate::files::remove_tree;
use crate::postgres::config::Primary;
use crate::postgres::credentials;
use crate::postgres::received_wal;
use crate::postgres::server::clean_up_stale_server;
use breakwater_sql_contract::{DatabaseRecord, NodeRequest};
use breakwater_supervisor::Programs;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;
use std::time::Duration;

/// This is enough for terabytes. A lost source is detected sooner, by TCP keepalives or by its failover.
const COPY_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);
/// The copy's folder within [`STAGING`], which also holds the certificate, because this one must be empty.
const DATA: &str = "data";

impl Database<Postgres> {
    /// Copies the source for a replica that has no usable files. Returns false if the copy has to wait.
    pub(super) async fn seed(
        &mut self,
        programs: &Programs,
        record: &DatabaseRecord,
        (source, primary): (&DatabaseRecord, &Primary),
    ) -> Result<bool, SqlError> {
        let Some(_permit) = self.copy_permit(record) else { return Ok(false) };
        if !self.files.exists() {
            self.require_room()?;
        }
        // The checkpoint also proves that the source is running, before this host discards any files.
        if record.external_source.is_some() {
            self.source_report(record, source).await?;
        } else {
            let request = NodeRequest::Checkpoint { id: source.id.clone() };
            self.host.region.call(&source.group.primary, &request, CHECKPOINT_TIMEOUT).await?;
        }
        if self.full_since.is_some() {
            self.make_room(record).await?;
        }
        self.report(|report| report.problem = None);
        let copied = self.copy(programs, record, (source, primary)).await;
        self.backoff.attempted();
        copied?;
        self.hold_wal(programs, primary);
        self.save_state(State { generation: source.group.generation, ..State::default() })?;
        Ok(true)
    }

    /// Replaces the files of a running replica that can't follow its source.
    pub(super) async fn reseed(
        &mut self,
        programs: &Programs,
        record: &DatabaseRecord,
        (source, primary): (&DatabaseRecord, &Primary),
        reason: &str,
    ) -> Result<(), SqlError> {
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
        self.save_state(State { generation: source.group.generation, limits: self.state.limits, ..State::default() })
    }

    /// Stops the server, and marks its files as to be replaced with a copy.
    pub(super) async fn discard(&mut self, record: &DatabaseRecord, reason: &str) -> Result<(), SqlError> {
        // These files may be needed for a failover until the standby is dropped from the record.
        if record.group.standby.as_ref() == Some(&self.host.region.me) {
            self.report(|report| report.timeline = None);
            return Err(SqlError::NotReady(format!("the standby {reason}")));
        }
        tracing::warn!(database = self.id, "a replica {reason}: replacing its files with a new copy");
        self.kill().await;
        (self.engine.idle_since, self.engine.previous_timeline, self.engine.received, self.failures) =
            (None, None, (None, 0), 0);
        self.save_state(State { may_have_diverged: true, ..self.state.clone() })
    }

    /// Makes the source retain WAL for a new copy, which first replays what was written during the copy, and only then
    /// connects. By then a busy source would have removed the next segments, and every later copy would fail in the
    /// same way. The slot is dropped when `psql` exits, and `psql` exits with this node.
    fn hold_wal(&mut self, programs: &Programs, primary: &Primary) {
        let name = format!("copy_{:016x}", rand::random::<u64>());
        let (mut psql, visible_dir) = programs.command(&self.files, "psql");
        let server = primary.for_copy().conninfo(&visible_dir);
        if primary.external.is_some() {
            let slot = format!("CREATE_REPLICATION_SLOT {name} TEMPORARY PHYSICAL RESERVE_WAL");
            psql.args(["-Xw", "-d", &format!("{server} replication=true"), "-c", &slot, "-f", "-"]);
        } else {
            let slot = format!("SELECT pg_create_physical_replication_slot('{name}', true, true)");
            let server = format!("{server} dbname=postgres");
            // Version 13 refuses the first command, and psql continues with the next.
            psql.args(["-X", "-d", &server, "-c", "SET idle_session_timeout = 0", "-c", &slot, "-f", "-"]);
        }
        psql.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).current_dir("/");
        let installed = credentials::install(programs, &self.files, (&self.host, &self.id), primary.external.as_ref());
        match installed.and_then(|_| psql.spawn()) {
            Ok(child) => self.engine.wal_hold = Some(child),
            Err(error) => {
                tracing::warn!(database = self.id, %error, "failed to retain the source's WAL for a new copy")
            }
        }
    }

    /// Removes files that are to be replaced: a full disk has no room for both, nor for what `pg_rewind` writes.
    async fn make_room(&mut self, record: &DatabaseRecord) -> Result<(), SqlError> {
        self.kill().await;
        self.save_state(State { may_have_diverged: true, can_rewind: false, ..self.state.clone() })?;
        let (files, port) = (self.files.clone(), record.port());
        let remove = move || {
            clean_up_stale_server(&files, port);
            if files.exists() { fs::remove_dir_all(&files) } else { Ok(()) }
        };
        tokio::task::spawn_blocking(remove).await??;
        Err(SqlError::context("there is no room for a copy", SqlError::DiskFull))
    }

    /// Brings this host's files in line with the primary's, by a rewind if possible.
    async fn copy(
        &mut self,
        programs: &Programs,
        record: &DatabaseRecord,
        (source, primary): (&DatabaseRecord, &Primary),
    ) -> Result<(), SqlError> {
        self.kill().await;
        self.discard_mirrored_slots().await?;
        received_wal::remove_position(&self.folder)?;
        let (files, port) = (self.files.clone(), record.port());
        tokio::task::spawn_blocking(move || clean_up_stale_server(&files, port)).await?;
        // A replica's files can't be rewound: `pg_rewind` briefly starts the server as a primary, which writes WAL that
        // the source doesn't have.
        if self.state.can_rewind {
            // An interrupted rewind leaves unusable files.
            self.save_state(State { can_rewind: false, ..self.state.clone() })?;
            credentials::install(programs, &self.files, (&self.host, &self.id), None)?;
            let server = |visible_dir: &str| format!("{} dbname=postgres", primary.for_copy().conninfo(visible_dir));
            let arguments = |visible_dir: &str| {
                vec!["-D".to_owned(), visible_dir.to_owned(), "--source-server".to_owned(), server(visible_dir)]
            };
            let rewind = programs.run(&self.files, "pg_rewind", arguments, COPY_TIMEOUT);
            let rewound = self.unless_superseded(record, source, rewind).await?;
            match rewound {
                Ok(_) => {
                    // If nothing had to be rewound, the archive's slot still exists, and would retain WAL indefinitely.
                    for slot in fs::read_dir(self.files.join("pg_replslot"))?.flatten() {
                        fs::remove_dir_all(slot.path())?;
                    }
                    self.engine.config = None;
                    tracing::info!(database = self.id, "rewound the previous primary");
                    return Ok(());
                }
                Err(error) => tracing::info!(
                    database = self.id,
                    %error,
                    "failed to rewind the previous primary, taking a new copy"
                ),
            }
        }
        let _ = remove_tree(&self.files);
        self.fetch(programs, record, (source, primary)).await?;
        self.install()
    }

    /// Whether the disk can hold a copy beside the files of the running server.
    async fn has_room_for_copy(&mut self) -> Result<bool, SqlError> {
        let size =
            self.query_value("SELECT sum(pg_database_size(oid)) FROM pg_database", SLOW_OPERATION_TIMEOUT).await?;
        let size: u64 = size.parse().map_err(|_| SqlError::UnexpectedResponse("a size"))?;
        // The second half is for the WAL that is written during the copy.
        Ok(ballast::has_room(&self.folder, size.saturating_mul(2))?)
    }

    /// Copies the primary's files, and leaves this host's own as they are.
    async fn fetch(
        &self,
        programs: &Programs,
        record: &DatabaseRecord,
        (source, primary): (&DatabaseRecord, &Primary),
    ) -> Result<(), SqlError> {
        let staging = self.storage.root.join(STAGING);
        self.remove_staging();
        fs::create_dir_all(staging.join(DATA))?;
        for path in [staging.clone(), staging.join(DATA)] {
            // PostgreSQL rejects a data folder with wider permissions.
            fs::set_permissions(&path, fs::Permissions::from_mode(0o700))?;
            programs.chown(&path)?;
        }
        credentials::install(programs, &staging, (&self.host, &self.id), primary.external.as_ref())?;
        // As for `initdb`, one sync of the disk replaces those of each file.
        let is_encrypted = self.mount.is_some();
        let arguments = |visible_dir: &str| {
            let fixed = ["-w", "-X", "stream", "-c", "fast", "-D"].map(str::to_owned);
            let target = [format!("{visible_dir}/{DATA}"), "-d".to_owned(), primary.for_copy().conninfo(visible_dir)];
            fixed.into_iter().chain(target).chain(is_encrypted.then(|| "--no-sync".to_owned())).collect()
        };
        let copy = async {
            programs.run(&staging, "pg_basebackup", arguments, COPY_TIMEOUT).await?;
            if is_encrypted { self.sync_disk().await } else { Ok(()) }
        };
        self.unless_superseded(record, source, copy)
            .await
            .and_then(|copied| copied)
            .inspect_err(|_| self.remove_staging())
    }

    /// Replaces this host's files with the fetched copy. The server must have stopped.
    fn install(&mut self) -> Result<(), SqlError> {
        received_wal::remove_position(&self.folder)?;
        let _ = remove_tree(&self.files);
        fs::rename(self.storage.root.join(STAGING).join(DATA), &self.files)?;
        fs::File::open(&self.storage.root)?.sync_all()?;
        self.remove_staging();
        self.engine.config = None;
        Ok(())
    }
}
