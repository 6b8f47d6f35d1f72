//! Deletes experiments that ended long ago. Their receipts stay until then, because a former leader may still repeat a call.

use crate::experiment::Experiment;
use crate::store;
use breakwater_meta::Op;
use breakwater_resources::{Expire, Expiring, Versioned};
use breakwater_types::Scope;

const RETENTION_MS: i64 = 120 * 86_400_000;

pub type ExpireExperiments = Expire<Experiment>;

impl Expiring for Experiment {
    const TASK: &'static str = "fis.expire_experiments";
    const PREFIX: &'static str = "fis/experiment/";
    const FAULT_POINT: &'static str = "task.experiment";

    fn has_expired(&self, now_unix_ms: i64) -> bool {
        self.progress.state.has_ended() && self.progress.changed_unix_ms + RETENTION_MS < now_unix_ms
    }

    fn deletion(stored: &Versioned<Experiment>, scope: &Scope) -> Vec<Op> {
        vec![stored.delete(), store::delete_prefix(store::receipts(scope, &stored.record.id))]
    }
}
