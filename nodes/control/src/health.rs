//! Whether this node's storage works, and the problems that its status page reports.

use crate::services::Endpoints;
use breakwater_blobs::Blobs;
use breakwater_consensus::Member;
use breakwater_resources::{Leadership, Tasks, crash_guard};
use breakwater_storage::StorageError;
use parking_lot::Mutex;
use serde_json::Value;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Its parts are set as the node starts.
#[derive(Default)]
pub struct Health {
    pub member: OnceLock<Member>,
    pub blobs: OnceLock<Arc<Blobs>>,
    pub tasks: OnceLock<Tasks>,
    /// Databases and caches with too few copies. Empty unless this node leads.
    degraded: Mutex<Vec<String>>,
}

impl Health {
    /// The error after which the node has to restart.
    pub fn storage_failure(&self) -> Option<StorageError> {
        self.member.get()?.failure().or_else(|| self.blobs.get()?.failure())
    }

    /// Polls the services for databases and caches with too few copies, as long as the node runs.
    pub async fn poll_services(self: Arc<Self>, (rds, dax, caches): Endpoints, leadership: Leadership) {
        loop {
            let mut degraded = Vec::new();
            if leadership.is_leader() {
                degraded.extend(breakwater_rds::degraded(&rds));
                degraded.extend(breakwater_elasticache::degraded(&caches).await);
                degraded.extend(breakwater_dax::degraded(&dax));
            }
            *self.degraded.lock() = degraded;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Adds `tasks`, `problems`, which are this host's, and `region_problems`, which several nodes may report.
    pub fn describe(&self, status: &mut Value) {
        status["problems"] = self.blobs.get().map(|blobs| blobs.problems()).unwrap_or_default().into();
        let (tasks, task_problems) =
            self.tasks.get().map(|tasks| (tasks.statuses(), tasks.problems())).unwrap_or_default();
        status["tasks"] = serde_json::json!(tasks);
        status["region_problems"] =
            [self.degraded.lock().clone(), crash_guard::problems(), task_problems].concat().into();
    }
}
