//! Restores a database's files from a backup, and replays the archived WAL up to a point in time.

use crate::ballast;
use crate::error::SqlError;
use crate::files::remove_tree;
use crate::node::Host;
use crate::piping::{PieceSource, Piped};
use crate::postgres::config::{Recovery, ServerConfig, configure};
use crate::postgres::credentials;
use crate::postgres::diagnosis::fatal_error;
use crate::postgres::limits;
use crate::postgres::server::Server;
use crate::postgres::session::Session;
use crate::postgres::wal::{SEGMENT_BYTES, Segment, complete_segments, file_of, first_missing, is_needed};
use crate::run_log::RunLog;
use breakwater_sql_contract::{CompleteBackup, DatabaseRecord, Restore, RestoreLog, StorageKey, log_pieces};
use breakwater_supervisor::Programs;
use breakwater_types::rfc3339;
use std::fs;
use std::io::{Seek, SeekFrom, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The prepared transactions that a recovering server has room for.
const PREPARED_TRANSACTIONS: std::ops::RangeInclusive<u32> = 1_000..=20_000;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The folder for archived WAL, within the server's folder.
pub const WAL_FOLDER: &str = "restore";
/// This is PostgreSQL's own message.
const TARGET_NOT_REACHED: &str = "recovery ended before configured recovery target was reached";
const BLOCK_BYTES: usize = 64 << 10;

/// Formats a time for PostgreSQL's configuration, which is parsed before time zone names are available.
fn time(unix_ms: i64) -> String {
    let seconds = rfc3339(unix_ms.div_euclid(1_000));
    format!("{}.{:03}+00", seconds.trim_end_matches('Z').replace('T', " "), unix_ms.rem_euclid(1_000))
}

/// Appends data to a file, leaving holes for blocks of zeros. They make up most of a segment that was switched early.
fn write_sparse(path: &Path, data: &[u8]) -> std::io::Result<()> {
    let mut file = fs::File::options().create(true).append(false).write(true).truncate(false).open(path)?;
    let at = file.seek(SeekFrom::End(0))?;
    for (n, block) in data.chunks(BLOCK_BYTES).enumerate() {
        if block != &[0; BLOCK_BYTES][..block.len()] {
            file.seek(SeekFrom::Start(at + (n * BLOCK_BYTES) as u64))?;
            file.write_all(block)?;
        }
    }
    file.set_len(at + data.len() as u64)
}

/// Replaces a server's files with those of a tar archive.
pub async fn extract(programs: &Programs, files: &Path, archive: &mut impl PieceSource) -> Result<(), SqlError> {
    let _ = remove_tree(files);
    fs::create_dir_all(files)?;
    fs::set_permissions(files, fs::Permissions::from_mode(0o700))?;
    programs.chown(files)?;
    let (mut command, visible_dir) = programs.command(files, "/bin/tar");
    command.args(["-x", "-f", "-", "-C", &visible_dir]);
    Piped::reader("tar", command)?.feed(archive).await
}

pub struct Job<'a> {
    pub host: &'a Host,
    pub programs: &'a Programs,
    pub files: &'a Path,
    /// The server's log file.
    pub log: &'a Path,
    pub record: &'a DatabaseRecord,
    pub restore: &'a Restore,
    /// The key of the backup and the WAL, if they are encrypted.
    pub key: Option<Arc<StorageKey>>,
}

impl Job<'_> {
    /// Restores the files to the state of a stopped primary.
    pub async fn run(&self) -> Result<(), SqlError> {
        let backup = &self.host.region.backup_to_restore(self.restore)?;
        extract(self.programs, self.files, &mut self.host.region.backup_reader(backup, self.key.clone())).await?;
        let Some(log) = &self.restore.log else { return Ok(()) };
        self.fetch_wal(backup, log).await?;
        self.recover(time(log.until_unix_ms)).await
    }

    async fn fetch_wal(&self, backup: &CompleteBackup, log: &RestoreLog) -> Result<(), SqlError> {
        let from = Segment::parse(&backup.wal_start)
            .ok_or_else(|| SqlError::Unrestorable("the backup has no valid first WAL segment".to_owned()))?;
        let folder = self.files.join(WAL_FOLDER);
        fs::create_dir_all(&folder)?;
        self.programs.chown(&folder)?;
        let prefix = log_pieces(&log.database);
        let names = self.host.region.piece_names(&prefix).await?;
        // The server would mistake a gap for the end of the WAL.
        let missing = first_missing(&complete_segments(&names), from.number);
        if missing < log.end.div_ceil(SEGMENT_BYTES) {
            return Err(SqlError::Unrestorable(format!("WAL segment {missing} is missing from the archive")));
        }
        let is_usable =
            |file: &str| is_needed(file, from) && Segment::parse(file).is_none_or(|one| one.number < missing);
        // The names are sorted, so each file's pieces arrive in order.
        for name in names {
            let Some((file, _)) = file_of(&name).filter(|(file, _)| is_usable(file)) else { continue };
            let path = folder.join(file);
            let piece = self.host.region.piece(format!("{prefix}{name}"), self.key.clone()).await?;
            let to = path.clone();
            let written = tokio::task::spawn_blocking(move || write_sparse(&to, &piece)).await;
            written??;
            self.programs.chown(&path)?;
        }
        Ok(())
    }

    /// Runs a server until it has replayed the WAL and been promoted.
    async fn recover(&self, until: String) -> Result<(), SqlError> {
        let (record, host) = (self.record, self.host);
        let mut until = Some(until);
        // The WAL may contain prepared transactions, whatever the new instance's parameter group allows.
        let prepared_max = limits::number(&record.settings, "max_prepared_transactions").unwrap_or(0);
        let prepared_max = prepared_max.clamp(*PREPARED_TRANSACTIONS.start(), *PREPARED_TRANSACTIONS.end());
        loop {
            let config = ServerConfig {
                address: host.address,
                port: record.port(),
                standby: None,
                primary: None,
                recovery: Some(Recovery { until: until.clone() }),
                // The user's settings could keep the server from starting, and can be corrected only after the restore.
                settings: vec![("max_prepared_transactions".to_owned(), prepared_max.to_string())],
                tokens: None,
                certificate_names: credentials::accepted_names(host, &record.id),
                replication_roles: Vec::new(),
                is_encrypted: record.encryption.is_some(),
            };
            credentials::install(self.programs, self.files, (host, &record.id), None)?;
            configure(self.programs, self.files, &config)?;
            let log = RunLog::begin(self.log);
            let mut server = Server::start(self.programs, self.files, None, self.log)?;
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                // A server outlives its encrypted storage, but is then unreachable.
                fs::metadata(self.files)?;
                if !server.is_running() {
                    break;
                }
                if self.is_primary().await {
                    server.stop().await;
                    remove_tree(self.files.join(WAL_FOLDER))?;
                    return Ok(());
                }
            }
            let log = log.tail();
            if log.contains("No space left on device") || !ballast::has_room(self.files, 0)? {
                return Err(SqlError::DiskFull);
            }
            // If all archived WAL is older than the target, the recovery is repeated without a target.
            if until.take().is_none() || !log.contains(TARGET_NOT_REACHED) {
                let error = fatal_error(&log).unwrap_or("no reason given");
                return Err(SqlError::Unrestorable(format!("the server exited during recovery: {error}")));
            }
        }
    }

    async fn is_primary(&self) -> bool {
        // The server may not accept queries yet.
        let Ok(session) = Session::open(self.files, self.record.port(), "postgres").await else { return false };
        let rows = session.query("SELECT pg_is_in_recovery()", QUERY_TIMEOUT).await.unwrap_or_default();
        rows.first().and_then(|row| row.first()?.as_deref()) == Some("f")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_use_postgresql_syntax() {
        assert_eq!(time(1_765_000_000_007), "2025-12-06 05:46:40.007+00");
    }

    #[test]
    fn sparse_pieces_are_concatenated() {
        let path = std::env::temp_dir().join(format!("breakwater-sparse-{}", rand::random::<u64>()));
        let first = [vec![0; BLOCK_BYTES], vec![7; 10]].concat();
        for piece in [&first[..], &[0; 5], b"end"] {
            write_sparse(&path, piece).unwrap();
        }
        assert_eq!(fs::read(&path).unwrap(), [&first[..], &[0; 5], b"end"].concat());
        fs::remove_file(path).unwrap();
    }
}
