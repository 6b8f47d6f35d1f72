//! Reconciles the standby of a read replica. It streams from the replica's own primary, so it is never ahead of that,
//! and stays its standby when the replica is promoted. No commit waits for it, so it adds itself to the record.

use super::Database;
use super::replica::{REPLICA_LIMITS, highest, limits};
use crate::error::SqlError;
use breakwater_sql_contract::DatabaseRecord;
use breakwater_supervisor::Programs;

impl Database {
    pub(super) async fn reconcile_replica_standby(
        &mut self,
        programs: &Programs,
        revision: u64,
        record: &DatabaseRecord,
    ) -> Result<(), SqlError> {
        self.reconcile_replica(programs, revision, &self.without_source(record)?).await?;
        let is_streaming = self.host.reports.lock().get(&self.id).is_some_and(|report| report.timeline.is_some());
        let is_in_sync = is_streaming && self.server.is_some() && self.idle_since.is_none() && self.wal_hold.is_none();
        if is_in_sync && self.is_streaming_steadily() && record.group.standby.is_none() && !record.group.is_promoting {
            let group = record.group.with_standby(self.host.region.me.clone());
            if self.write_record(revision, &DatabaseRecord { group, ..record.clone() }).await? {
                tracing::info!(database = self.id, "the standby of a read replica is in sync");
            }
        }
        Ok(())
    }

    /// Returns the record as an ordinary standby would have it. The WAL comes from the source, so its limits apply.
    fn without_source(&self, record: &DatabaseRecord) -> Result<DatabaseRecord, SqlError> {
        let of_source = match (&record.external_source, &record.source) {
            (Some(external), _) => external.limits.clone(),
            (None, Some(id)) => self.host.region.databases.get(id)?.map(|(_, one)| one.settings).unwrap_or_default(),
            (None, None) => Vec::new(),
        };
        let needed = REPLICA_LIMITS.iter().zip(highest(limits(&record.settings), limits(&of_source)));
        let mut settings = record.settings.clone();
        settings.retain(|(name, _)| REPLICA_LIMITS.iter().all(|(limit, _)| limit != name));
        settings.extend(needed.map(|((name, _), limit)| ((*name).to_owned(), limit.to_string())));
        Ok(DatabaseRecord { source: None, external_source: None, settings, ..record.clone() })
    }
}
