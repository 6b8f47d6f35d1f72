//! Serves a primary, and proves that its standby is in sync.

use super::dialect::Dialect;
use super::home;
use super::running::{Access, Running};
use super::tools::Tools;
use super::{Mysql, master_user};
use crate::database::{Database, POLL_INTERVAL, SYNC_TIMEOUT};
use crate::error::SqlError;
use breakwater_sql_contract::DatabaseRecord;
use std::time::Duration;

/// A replica reconnects once a second, so a restarted primary usually has its standby back within this time.
const RESTART_SYNC_TIMEOUT: Duration = Duration::from_secs(3);

impl Running {
    pub async fn synchronize_standby(&mut self) -> Result<bool, SqlError> {
        // An earlier barrier may have completed without waiting.
        self.barrier = None;
        self.set_waits(true).await?;
        self.pass_barrier(SYNC_TIMEOUT).await
    }

    /// A restart commits transactions that were never acknowledged. If users could read them before the standby has
    /// them, a failover would make them disappear.
    async fn may_admit_users(&mut self, timeout: Duration) -> Result<bool, SqlError> {
        Ok(self.access != Some(Access::Closed)
            || self.record.group.standby.is_none()
            || self.pass_barrier(timeout).await?)
    }
}

impl Database<Mysql> {
    fn primary_access(&self) -> Access {
        if self.full_since.is_some() { Access::ReadOnly } else { Access::ReadWrite }
    }

    pub(super) async fn serve_primary(
        &mut self,
        tools: &Tools,
        revision: u64,
        record: &DatabaseRecord,
    ) -> Result<(), SqlError> {
        if self.running()?.was_reset {
            return self.recover_from_reset(revision, record).await;
        }
        if self.running()?.waits != Some(record.group.standby.is_some()) {
            return Err(SqlError::NotReady("the server hasn't applied the change of its standby".to_owned()));
        }
        if self.release_responses(revision, record).await? || self.release_stalled_commits(revision, record).await? {
            return Ok(());
        }
        self.update_accounts(record).await?;
        let access = self.primary_access();
        let running = self.running()?;
        if !running.may_admit_users(POLL_INTERVAL).await? {
            return Ok(());
        }
        if running.verifier != record.master.verifier {
            master_user::ensure(running.session().await?, record).await?;
            running.verifier.clone_from(&record.master.verifier);
        }
        if let Err(error) = running.open(access).await {
            // Commits that wait for disk space block the change, and would hang until there is some.
            if access == Access::ReadOnly && record.group.standby.is_none() {
                self.kill().await;
            }
            return Err(error);
        }
        if let Err(error) = running.record_event_runs().await {
            tracing::warn!(database = self.id, %error, "failed to check which scheduled events have run, will retry");
        }
        self.maintain(tools, record).await
    }

    pub(super) async fn admit_users_after_restart(&mut self, record: &DatabaseRecord) -> Result<(), SqlError> {
        self.update_accounts(record).await?;
        let access = if self.state.is_primary { self.primary_access() } else { Access::ReadOnly };
        let is_replica = !self.state.is_primary;
        let running = self.running()?;
        if is_replica || running.may_admit_users(RESTART_SYNC_TIMEOUT).await? {
            running.open(access).await?;
        }
        Ok(())
    }

    /// After a user has reset the binary log, no replica can continue. The restarted server has a new identity, so it
    /// never reuses the GTIDs that replicas have. They see that it lacks those, and are copied again.
    async fn recover_from_reset(&mut self, revision: u64, record: &DatabaseRecord) -> Result<(), SqlError> {
        if record.group.standby.is_some() {
            let alone = DatabaseRecord { group: record.group.without_standby(), ..record.clone() };
            return self.write_record(revision, &alone).await.map(drop);
        }
        tracing::warn!(database = self.id, "a user has reset the binary log, restarting the server");
        if self.running()?.dialect == Dialect::Mysql {
            home::remove(&self.files.join(home::IDENTITY))?;
        }
        self.stop().await;
        Err(SqlError::NotReady("the server is restarting after a reset of its binary log".to_owned()))
    }
}
