//! Reconciles a read replica that may have a standby. The standby streams from the replica's own primary, so it is
//! never ahead of that, and stays its standby when the replica is promoted. No commit waits for it, so it adds itself
//! to the record.

use super::Database;
use crate::error::SqlError;
use breakwater_sql_contract::DatabaseRecord;
use breakwater_supervisor::Programs;

impl Database {
    pub(super) async fn reconcile_read_replica(
        &mut self,
        programs: &Programs,
        revision: u64,
        record: &DatabaseRecord,
    ) -> Result<(), SqlError> {
        let (me, group) = (self.host.region.me.clone(), &record.group);
        let (group, change) = if group.primary == me {
            // After a failover the replica serves what it has, even if its source is down.
            if !group.is_promoting || group.generation == 1 || self.server.is_none() {
                return self.reconcile_replica(programs, revision, record).await;
            }
            (group.finish_promotion(), "became the primary of a read replica")
        } else {
            let without_source = DatabaseRecord { source: None, external_source: None, ..record.clone() };
            self.reconcile_replica(programs, revision, &without_source).await?;
            if group.standby.is_some() || group.is_promoting || !self.has_caught_up() {
                return Ok(());
            }
            (group.with_standby(me), "the standby of a read replica is in sync")
        };
        if self.write_record(revision, &DatabaseRecord { group, ..record.clone() }).await? {
            tracing::info!(database = self.id, "{change}");
        }
        Ok(())
    }

    fn has_caught_up(&self) -> bool {
        let reports = self.host.reports.lock();
        let is_streaming = reports.get(&self.id).is_some_and(|report| report.is_running && report.timeline.is_some());
        is_streaming && self.is_streaming_steadily() && self.idle_since.is_none() && self.wal_hold.is_none()
    }
}
