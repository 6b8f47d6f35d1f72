//! RDS's part in the reset and the deletion of an account: its databases, their archived WAL, and its backups.

use crate::archive;
use crate::context::Context;
use crate::tasks::{ANNOUNCED, LOG_EXPORTS, ids_in_use};
use breakwater_meta::Op;
use breakwater_resources::TaskError;
use breakwater_resources::account_cleanup::{AccountCleanup, Purge, blob_key};
use breakwater_sql_contract::{
    ARCHIVES, BACKUPS, BackupRecord, DatabaseRecord, PREFIX, archive_key, backup_pieces, key, log_pieces,
};
use futures::future::BoxFuture;
use std::sync::Arc;

pub struct RdsCleanup(pub Arc<Context>);

impl RdsCleanup {
    async fn delete_pieces(&self, purge: &Purge, prefix: &str) -> Result<(), TaskError> {
        purge.delete_blobs(&self.0.blobs, &format!("{}{prefix}", archive::PREFIX)).await
    }

    /// The task `rds.failover` removes a deleted database's record, port and grant once its hosts have removed it.
    async fn delete_databases(&self, purge: &Purge) -> Result<(), TaskError> {
        let mut databases = purge.find(PREFIX, |database: &DatabaseRecord| purge.owns(&database.owner)).await?;
        for database in databases.iter_mut().filter(|database| !database.record.is_deleted) {
            database.record.is_deleted = true;
            database.record.final_backup = None;
            if !purge.write(vec![database.unchanged()], vec![database.put()?]).await? {
                return Ok(());
            }
        }
        for database in &databases {
            while purge.get(&database.key)?.is_some() && purge.wait().await {}
            self.delete_wal(purge, &database.record.id).await?;
        }
        Ok(())
    }

    async fn delete_wal(&self, purge: &Purge, database: &str) -> Result<(), TaskError> {
        if purge.get(&archive_key(database))?.is_some() {
            purge.write_all(vec![Op::Delete { key: archive_key(database) }]).await?;
        }
        self.delete_pieces(purge, &log_pieces(database)).await
    }

    /// A backup that another account has copied, or is restoring, is left to the task `rds.expire_backups`.
    async fn delete_backups(&self, purge: &Purge) -> Result<(), TaskError> {
        let is_own = |backup: &BackupRecord| backup.owners.iter().all(|owner| purge.owns(owner));
        let own = purge.find(BACKUPS, |backup: &BackupRecord| !backup.owners.is_empty() && is_own(backup)).await?;
        if own.is_empty() {
            return Ok(());
        }
        let databases = purge.find(PREFIX, |database: &DatabaseRecord| !purge.owns(&database.owner)).await?;
        let backups = purge.find(BACKUPS, |backup: &BackupRecord| !is_own(backup)).await?;
        let in_use = ids_in_use(databases, backups);
        for backup in own.iter().filter(|backup| !in_use.contains(&backup.record.id)) {
            // Retained backups have WAL, but no database.
            if backup.record.is_automated() && purge.get(&key(&backup.record.database))?.is_none() {
                self.delete_wal(purge, &backup.record.database).await?;
            }
            if purge.write(vec![backup.unchanged()], vec![backup.delete()]).await? {
                self.delete_pieces(purge, &backup_pieces(&backup.record.id)).await?;
            }
        }
        Ok(())
    }
}

impl AccountCleanup for RdsCleanup {
    fn own_prefixes(&self) -> Vec<Vec<u8>> {
        vec![
            PREFIX.into(),
            BACKUPS.into(),
            ARCHIVES.into(),
            LOG_EXPORTS.into(),
            ANNOUNCED.into(),
            blob_key(archive::PREFIX),
        ]
    }

    /// If it is interrupted between a record and its pieces, `rds.expire_backups` removes them within a minute.
    fn clean<'a>(&'a self, purge: &'a Purge) -> BoxFuture<'a, Result<(), TaskError>> {
        Box::pin(async move {
            self.delete_databases(purge).await?;
            self.delete_backups(purge).await
        })
    }
}
