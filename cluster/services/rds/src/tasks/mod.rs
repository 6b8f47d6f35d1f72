//! The background tasks of the leading control node.

mod announce_snapshots;
mod copy_backups;
mod expire_backups;
mod export_logs;
mod external_replication;
pub mod failover;
mod inventory;
mod key_access;
mod maintenance;
mod orphans;
mod schedule_backups;

pub use announce_snapshots::{AWAITED_SNAPSHOTS, AnnounceSnapshots, AwaitedSnapshot};
pub use copy_backups::CopyBackups;
pub use expire_backups::{ExpireBackups, ids_in_use};
pub use export_logs::{ExportLogs, LOG_EXPORTS};
pub use external_replication::ExternalReplication;
pub use failover::{ANNOUNCED, Failover};
pub use key_access::KeyAccess;
pub use maintenance::Maintenance;
pub use orphans::Orphans;
pub use schedule_backups::ScheduleBackups;

use crate::prelude::*;
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaError, Txn};
use serde::de::DeserializeOwned;

/// The fault point of the work on a database.
const DATABASE_POINT: &str = "task.database";
/// The fault point of the work on a snapshot, a backup or archived WAL.
const BACKUP_POINT: &str = "task.database_backup";
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

pub fn deadline() -> Instant {
    Instant::now() + STORE_TIMEOUT
}

impl Context {
    /// Reads the current record. An unreadable record is an error, so that it is never mistaken for an absent one.
    pub(crate) async fn read<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, MetaError> {
        let entry = self.meta.get(key, deadline()).await?;
        entry.map(|entry| from_stored(&entry.value)).transpose().map_err(MetaError::Invalid)
    }

    /// Returns whether the comparisons held.
    pub(crate) async fn write(&self, compares: Vec<Compare>, success: Vec<Op>) -> Result<bool, MetaError> {
        Ok(self.meta.txn(Txn { compares, success, failure: vec![] }, deadline()).await?.succeeded)
    }
}
