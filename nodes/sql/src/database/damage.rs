//! Reacts to damaged files. A primary hands over to its standby, and a replica is copied again. A primary without a
//! standby has no other copy, so it only reports the damage.

use super::{Database, Engine};
use breakwater_sql_contract::{DAMAGED, DatabaseRecord, Role};
use breakwater_types::formats::DURABILITY;
use tokio::time::Instant;

/// Why a replica is copied again.
pub const HAS_DAMAGED_FILES: &str = "has damaged files";

impl<E> Database<E>
where
    Self: Engine,
{
    pub(super) async fn detect_damage(&mut self) {
        if !self.is_damaged && self.has_read_damaged_page().await {
            tracing::error!(database = self.id, "{DAMAGED}");
            self.is_damaged = true;
        }
    }

    pub(super) fn damage_problem(&self) -> Option<String> {
        (self.is_damaged && self.host.region.formats.active() >= DURABILITY).then(|| DAMAGED.to_owned())
    }

    /// While this node was down, its folder may have returned to an earlier state, which lacks acknowledged commits. A
    /// standby that is running has them, so the first start of a primary leaves time for its promotion.
    pub(super) async fn defer_to_running_standby(&mut self, record: &DatabaseRecord) {
        let Some(standby) = &record.group.standby else { return };
        let report = self.host.region.report_of(standby, &self.id).await;
        if report.is_ok_and(|report| report.is_running && report.role == Role::Replica) {
            self.exited_at = Some(Instant::now());
        }
    }
}
