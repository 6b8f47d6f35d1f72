//! Gives a manual snapshot the state that its database had during the call.
//!
//! A copy of a running server has the state at the copy's end, which may be minutes later. So the call only marks a time, and the
//! primary's host builds the snapshot from an automated backup and the archived log. Without such a backup the running server is
//! copied, and the call waits for that as long as its deadline allows.

use crate::prelude::*;
use crate::restore::base;
use crate::snapshots::SnapshotRecord;
use breakwater_build::boxed;
use breakwater_sql_contract::{BACKUPS, BackupRecord, BackupState, NodeRequest, NodeResponse, Restore, RestoreLog};
use breakwater_types::formats::RECOVERY;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const MARK_TIMEOUT: Duration = Duration::from_secs(3);
/// The part of a call's deadline that is left for its writes and its response.
const RESERVE: Duration = Duration::from_secs(2);

impl Context {
    /// The restore that yields the database's present state. None if the running server has to be copied.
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
            let mut backups: Vec<BackupRecord> = self.store().all(call, BACKUPS).await?;
            backups.retain(|backup| backup.database == database.id && backup.is_current_base());
            if backups.iter().any(|backup| backup.completed().is_some()) {
                break backups.into_iter().map(|backup| (backup.id.clone(), backup)).collect::<BTreeMap<_, _>>();
            }
            // A new instance's first backup is about to finish.
            if backups.is_empty() || Instant::now() + MARK_TIMEOUT + RESERVE > call.deadline {
                return Ok(None);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        let snapshots: Vec<SnapshotRecord> = self.list(call).await?;
        let Some(base) = base(&snapshots, &backups, &database.id, i64::MAX) else { return Ok(None) };
        // Commits carry the time of the primary's host, whose clock may differ from this one's.
        let request = NodeRequest::MarkTime { id: database.id.clone() };
        match self.hosts.ask(&database.group.primary, &request, MARK_TIMEOUT).await {
            Ok(NodeResponse::Time(until_unix_ms)) => {
                let log = RestoreLog { database: database.id.clone(), until_unix_ms, end: 0 };
                Ok(Some(Restore { backup: base.backup, log: Some(log) }))
            }
            Ok(NodeResponse::Done) => Ok(None),
            Ok(_) => Err(AwsError::internal("unexpected response to MarkTime")),
            Err(error) => Err(AwsError::unavailable(error)),
        }
    }

    /// The backup of the last manual snapshot that is still being created.
    #[boxed]
    pub async fn pending_backup(&self, call: &Call, database: &str) -> Result<Option<String>, AwsError> {
        let mut backups: Vec<BackupRecord> = self.store().all(call, BACKUPS).await?;
        backups.retain(|one| one.database == database && one.state == BackupState::Requested && !one.is_automated());
        backups.sort_by_key(|one| one.as_of.as_ref().and_then(|from| from.log.as_ref()).map(|log| log.until_unix_ms));
        Ok(backups.pop().map(|one| one.id))
    }

    /// Returns when a snapshot is no longer being created, or shortly before the call's deadline.
    #[boxed]
    pub async fn wait_for_copy(&self, call: &Call, name: &str) {
        let wait = async {
            let snapshot = self.resource::<SnapshotRecord>(call, name).await.ok()??.record;
            while self.backup(call, &snapshot.backup).await.ok()??.record.state == BackupState::Requested {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Some(())
        };
        // The snapshot has been accepted, so neither an error nor the timeout fails the call.
        let _ = tokio::time::timeout_at(call.deadline - RESERVE, wait).await;
    }
}
