//! Restores a database's files from a backup, and replays the archived transactions up to a point in time.

use super::QUERY_TIMEOUT;
use super::prepared::Deferral;
use super::segment::{Index, Segment, SegmentId};
use super::unpack::{PrivateServer, Target};
use crate::error::SqlError;
use crate::files::blocking;
use crate::mysql::binlog::MAGIC;
use crate::mysql::home::{self, TEMPORARY};
use crate::mysql::tools::Tools;
use crate::node::Host;
use crate::{ballast, pieces};
use breakwater_sql_contract::{CompleteBackup, DatabaseRecord, Restore, RestoreLog, StorageKey};
use breakwater_supervisor::SupervisorError;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;

/// Segments are fetched and replayed in batches, which limits the disk space and the number of program starts.
const BATCH_BYTES: u64 = 64 << 20;
const BATCH_FILES_MAX: usize = 500;

pub struct RestoreJob<'a> {
    pub host: &'a Host,
    pub tools: &'a Tools,
    pub home: &'a Path,
    /// The server's log file.
    pub log: &'a Path,
    pub record: &'a DatabaseRecord,
    pub restore: &'a Restore,
    /// The key of the backup and the archive, if they are encrypted.
    pub key: Option<Arc<StorageKey>>,
}

/// Returns the number of a statement's error from the client's message, whose text may contain users' data.
fn statement_error(message: &str) -> Option<u32> {
    // The client's own errors, such as a lost connection, have numbers from 2000 to 2999.
    let number = message.strip_prefix("ERROR ")?.split(' ').next()?.parse().ok()?;
    (!(2_000..3_000).contains(&number)).then_some(number)
}

impl<'a> RestoreJob<'a> {
    /// Restores the files to the state of a stopped primary.
    pub async fn run(&self) -> Result<(), SqlError> {
        self.start().await?.stop().await
    }

    /// As [`RestoreJob::run`], but the server is still running.
    pub(super) async fn start(&self) -> Result<PrivateServer<'a>, SqlError> {
        let result = self.restore_files().await;
        // The programs report a full disk in many ways, some of which would pass for a permanent failure.
        match result.is_err() && !ballast::has_room(&self.host.data, 0)? {
            true => Err(SqlError::DiskFull),
            false => result,
        }
    }

    async fn restore_files(&self) -> Result<PrivateServer<'a>, SqlError> {
        let backup = self.host.region.backup_to_restore(self.restore)?;
        let target = Target { tools: self.tools, home: self.home, record: self.record, log: self.log };
        let mut private = target.unpack(&mut self.host.region.backup_reader(&backup, self.key.clone())).await?;
        if let Some(log) = &self.restore.log {
            self.roll_forward(&mut private, &backup, log).await?;
        }
        Ok(private)
    }

    async fn roll_forward(
        &self,
        private: &mut PrivateServer<'_>,
        backup: &CompleteBackup,
        log: &RestoreLog,
    ) -> Result<(), SqlError> {
        let (region, dialect) = (&self.host.region, self.tools.dialect());
        let start = SegmentId::parse(&backup.wal_start)
            .ok_or_else(|| SqlError::Unrestorable("the backup has no place in the archive".to_owned()))?;
        let mut segments = Segment::list(region, &log.database).await?;
        segments.retain(|segment| segment.id.history == start.history && segment.id >= start);
        let mut position = private.session.position(dialect.applied_position(), QUERY_TIMEOUT).await?;
        let (mut batch, mut batch_bytes, mut is_complete) = (Vec::new(), 0, false);
        let mut deferral = Deferral::default();
        for segment in &segments {
            if is_complete || position.count(dialect) >= log.end {
                break;
            }
            let index = segment.index(region, self.key.clone()).await?;
            let selection = index.select(dialect, &mut position, log.until_unix_ms.saturating_mul(1_000))?;
            is_complete = selection.reaches_target;
            if !selection.bytes.is_empty() {
                let name = format!("{TEMPORARY}/archived.{:06}", batch.len());
                batch_bytes += selection.bytes.end - selection.bytes.start;
                let path = self.home.join(&name);
                self.fetch(segment, &index, selection.bytes, &path).await?;
                blocking(|| deferral.rewrite(&path))?;
                self.tools.programs.chown(&path)?;
                batch.push(name);
            }
            if batch_bytes >= BATCH_BYTES || batch.len() == BATCH_FILES_MAX {
                self.replay(private, &std::mem::take(&mut batch)).await?;
                batch_bytes = 0;
            }
        }
        let count = position.count(dialect);
        if !is_complete && count < log.end {
            return Err(SqlError::Unrestorable(format!("transaction {} is missing from the archive", count + 1)));
        }
        let name = format!("{TEMPORARY}/archived.last");
        if blocking(|| deferral.finish(&self.home.join(&name)))? {
            self.tools.programs.chown(&self.home.join(&name))?;
            batch.push(name);
        }
        self.replay(private, &batch).await?;
        if !private.session.position(dialect.applied_position(), QUERY_TIMEOUT).await?.includes(dialect, &position) {
            return Err(SqlError::Unrestorable(format!("the replay has ended before transaction {count}")));
        }
        Ok(())
    }

    /// Writes some bytes of a segment as a binary log.
    async fn fetch(&self, segment: &Segment, index: &Index, bytes: Range<u64>, path: &Path) -> Result<(), SqlError> {
        let mut file = tokio::fs::File::create(path).await?;
        file.write_all(&[&MAGIC[..], &index.format].concat()).await?;
        let piece_bytes = pieces::BYTES as u64;
        for number in bytes.start / piece_bytes..bytes.end.div_ceil(piece_bytes) {
            let piece = self.host.region.piece(segment.piece_name(number), self.key.clone()).await?;
            let [from, to] =
                [bytes.start, bytes.end].map(|at| at.saturating_sub(number * piece_bytes).min(piece_bytes));
            let part = piece.get(from as usize..to as usize);
            file.write_all(part.ok_or_else(|| SqlError::Unrestorable(format!("segment {} is too short", segment.id)))?)
                .await?;
        }
        Ok(file.flush().await?)
    }

    async fn replay(&self, private: &mut PrivateServer<'_>, files: &[String]) -> Result<(), SqlError> {
        if files.is_empty() {
            return Ok(());
        }
        let result = self.tools.replay(self.home, files).await;
        if let Err(SqlError::Supervisor(SupervisorError::ProgramFailed { reason, .. })) = &result
            && let Some(number) = statement_error(reason)
            && private.server.is_running()
        {
            return Err(SqlError::Unrestorable(format!("an archived transaction fails with error {number}")));
        }
        result?;
        files.iter().try_for_each(|name| home::remove(&self.home.join(name)))?;
        private.discard_binary_logs().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_statements_error_is_permanent() {
        assert_eq!(statement_error("ERROR 1146 (42S02) at line 31: Table 'shop.t' doesn't exist"), Some(1_146));
        assert_eq!(statement_error("ERROR 2013 (HY000) at line 9: Lost connection to server during query"), None);
        assert_eq!(statement_error("bash: fork: Cannot allocate memory"), None);
    }
}
