//! Creates the backups that control nodes request of a primary: tar archives of a server's files, stored in pieces.

use crate::backups::{Backups, Creator, EarlierState, SCRATCH};
use crate::ballast;
use crate::error::SqlError;
use crate::files::remove_tree;
use crate::node::Host;
use crate::piping::Piped;
use crate::postgres::archiver::{Archiver, number};
use crate::postgres::config::Primary;
use crate::postgres::credentials;
use crate::postgres::restore::Job;
use crate::postgres::server::clean_up_stale_server;
use crate::postgres::session::Session;
use crate::postgres::wal::Segment;
use breakwater_sql_contract::{CompleteBackup, Restore, RestoreLog};
use breakwater_supervisor::Programs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const QUERY_TIMEOUT: Duration = Duration::from_secs(60);

/// Stops the server that builds a snapshot, if there is one, and removes its files.
pub fn remove_scratch(storage_root: &Path) {
    let scratch = storage_root.join(SCRATCH);
    clean_up_stale_server(&scratch.join("pg"), 0);
    let _ = remove_tree(scratch);
}

/// Removes the scratch folder even if the task is aborted, as in a failover.
struct ScratchGuard(PathBuf);

impl Drop for ScratchGuard {
    fn drop(&mut self) {
        remove_scratch(&self.0);
    }
}

/// A running copy of a server.
pub struct BaseBackup {
    session: Session,
    wal_start: String,
    pub output: Piped,
}

impl BaseBackup {
    pub async fn start(host: &Host, programs: &Programs, files: &Path, port: u16) -> Result<BaseBackup, SqlError> {
        let session = Session::open(files, port, "postgres").await?;
        // The temporary slot makes the server retain WAL until the session is closed.
        let slot = format!("backup_{:016x}", rand::random::<u64>());
        session
            .query(&format!("SELECT pg_create_physical_replication_slot('{slot}', true, true)"), QUERY_TIMEOUT)
            .await?;
        let rows = session.query("SELECT pg_walfile_name(pg_current_wal_lsn())", QUERY_TIMEOUT).await?;
        let wal_start = rows.into_iter().flatten().flatten().next().ok_or(SqlError::UnexpectedResponse("a row"))?;

        let (mut command, visible_dir) = programs.command(files, "pg_basebackup");
        let own = Primary { address: host.address, port, name: "backup".to_owned(), is_standby: false, external: None };
        command.args([
            "-D",
            "-",
            "-F",
            "tar",
            "-X",
            "fetch",
            "-c",
            "fast",
            "--no-manifest",
            "-d",
            &own.conninfo(&visible_dir),
        ]);
        Ok(BaseBackup { session, wal_start, output: Piped::writer("pg_basebackup", command)? })
    }
}

impl Archiver {
    pub async fn run_backups(self: Arc<Self>) {
        Backups { region: &self.host.region, database: &self.id, creator: &*self }.run().await;
    }
}

impl Creator for Archiver {
    async fn rebuild(&self, backup: &str, from: EarlierState<'_>) -> Result<CompleteBackup, SqlError> {
        let (host, EarlierState { record, base_id, base, log }) = (&self.host, from);
        let (completed_unix_ms, end) = (log.until_unix_ms, host.archive(&self.id).await?.position);

        let session = Session::open(&self.files, self.port, "postgres").await?;
        let rows = session.query("SELECT sum(pg_database_size(oid)) FROM pg_database", QUERY_TIMEOUT).await?;
        let data_bytes = base.bytes.max(number(rows.first().and_then(|row| row.first()))?);
        let log_bytes = Segment::parse(&base.wal_start).map_or(0, |first| end.saturating_sub(first.end()));
        let folder = self.storage.root.clone();
        // Replayed segments are copied into `pg_wal`, and the running server must keep room to write.
        if !ballast::has_room(&folder, data_bytes.saturating_add(log_bytes).saturating_mul(2))? {
            return Err(SqlError::Unrestorable("the disk has no room for a second copy".to_owned()));
        }

        let (scratch, _guard) = (folder.join(SCRATCH), ScratchGuard(folder));
        let (files, server_log) = (&scratch.join("pg"), &scratch.join("postgres.log"));
        let restore = &Restore { backup: base_id.to_owned(), log: Some(RestoreLog { end, ..log.clone() }) };
        let key = self.storage.key.clone();
        Job { host, programs: &self.programs, files, log: server_log, record, restore, key: key.clone() }.run().await?;
        let (mut tar, visible_dir) = self.programs.command(files, "/bin/tar");
        tar.args(["-c", "-f", "-", &format!("--exclude=./{}/*", credentials::FOLDER), "-C", &visible_dir, "."]);
        let (pieces, count, bytes) = host.region.store_output(backup, &mut Piped::writer("tar", tar)?, key).await?;
        Ok(CompleteBackup { pieces, count, bytes, wal_start: base.wal_start.clone(), completed_unix_ms })
    }

    /// Backs up the server's files, with the WAL that makes them consistent.
    async fn copy_running_server(&self, backup: &str) -> Result<CompleteBackup, SqlError> {
        let BaseBackup { session, wal_start, mut output } =
            BaseBackup::start(&self.host, &self.programs, &self.files, self.port).await?;
        let (pieces, count, bytes) =
            self.host.region.store_output(backup, &mut output, self.storage.key.clone()).await?;
        let rows =
            session.query("SELECT (extract(epoch FROM clock_timestamp()) * 1000)::bigint", QUERY_TIMEOUT).await?;
        let completed_unix_ms = number(rows.first().and_then(|row| row.first()))?;
        Ok(CompleteBackup { pieces, count, bytes, wal_start, completed_unix_ms })
    }
}
