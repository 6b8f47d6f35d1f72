//! Gives a manual snapshot the state that its database had during the call.
//!
//! A copy of a running server has the state at the copy's end, which may be minutes later. So the call only marks a
//! time, and the primary's host builds the snapshot from an automated backup and the archived WAL. Without such a
//! backup the running server is copied, and the call waits for that as long as its deadline allows.

use super::{SnapshotRecord, base_snapshot};
use crate::listing::POLL_INTERVAL;
use crate::prelude::*;
use breakwater_build::boxed;
use breakwater_sql_contract::{BackupRecord, BackupState, NodeRequest, NodeResponse, Restore, RestoreLog};
use breakwater_types::formats::RECOVERY;

const MARK_TIMEOUT: Duration = Duration::from_secs(3);
/// The part of a call's deadline that is left for its writes and its response.
const RESERVE: Duration = Duration::from_secs(2);

impl Context {
    /// Returns the restore that yields the database's present state. None if the running server has to be copied.
    #[boxed]
    pub async fn mark_snapshot_time(
        &self,
        call: &Call,
        database: &DatabaseRecord,
    ) -> Result<Option<Restore>, AwsError> {
        if !database.is_archived || self.formats.active() < RECOVERY {
            return Ok(None);
        }
        let backups = loop {
            let mut backups = self.backups(call).await?;
            backups.retain(|_, backup| backup.database == database.id && backup.is_current_base());
            if backups.values().any(|backup| backup.completed().is_some()) {
                break backups;
            }
            // A new instance's first backup is about to finish.
            if backups.is_empty() || Instant::now() + MARK_TIMEOUT + RESERVE > call.deadline {
                return Ok(None);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        let snapshots: Vec<SnapshotRecord> = self.all(call).await?;
        let Some(base) = base_snapshot(&snapshots, &backups, &database.id, i64::MAX) else { return Ok(None) };
        // Commits carry the time of the primary's host, whose clock may differ from this one's.
        let request = NodeRequest::MarkTime { id: database.id.clone() };
        match self.hosts.call(&database.group.primary, &request, MARK_TIMEOUT).await {
            Ok(NodeResponse::Time(until_unix_ms)) => {
                let log = RestoreLog { database: database.id.clone(), until_unix_ms, end: 0 };
                Ok(Some(Restore { backup: base.backup.clone(), log: Some(log) }))
            }
            Ok(NodeResponse::Done) => Ok(None),
            Ok(_) => Err(unexpected_response()),
            Err(error) => Err(AwsError::unavailable(error)),
        }
    }

    /// Returns the backup of the last manual snapshot that is still being created.
    #[boxed]
    pub async fn pending_backup(&self, call: &Call, database: &str) -> Result<Option<String>, AwsError> {
        let is_pending = |backup: &BackupRecord| {
            backup.database == database && backup.state == BackupState::Requested && !backup.is_automated()
        };
        let time = |backup: &BackupRecord| Some(backup.as_of.as_ref()?.log.as_ref()?.until_unix_ms);
        Ok(self.backups(call).await?.into_values().filter(is_pending).max_by_key(time).map(|backup| backup.id))
    }

    /// Returns when a snapshot is no longer being created, or shortly before the call's deadline.
    #[boxed]
    pub async fn wait_for_copy(&self, call: &Call, name: &str) {
        let wait = async {
            let snapshot = self.find::<SnapshotRecord>(call, name).await.ok()??.record;
            while self.backup(call, &snapshot.backup).await.ok()??.record.state == BackupState::Requested {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Some(())
        };
        // The snapshot has been accepted, so neither an error nor the timeout fails the call.
        let _ = tokio::time::timeout_at(call.deadline - RESERVE, wait).await;
    }
}
