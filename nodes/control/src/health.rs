//! Whether this node's storage works, and the problems that its status page reports.

use breakwater_blobs::Blobs;
use breakwater_consensus::Member;
use breakwater_resources::crash_guard;
use breakwater_storage::StorageError;
use parking_lot::Mutex;
use serde_json::Value;
use std::sync::{Arc, OnceLock};

/// Its parts are set as the node starts.
#[derive(Default)]
pub struct Health {
    pub member: OnceLock<Member>,
    pub blobs: OnceLock<Arc<Blobs>>,
    /// Databases and caches with too few copies. Empty unless this node leads.
    degraded: Mutex<Vec<String>>,
}

impl Health {
    /// The error after which the node has to restart.
    pub fn storage_failure(&self) -> Option<StorageError> {
        self.member.get()?.failure().or_else(|| self.blobs.get()?.failure())
    }

    /// Adds `problems`, which are this host's, and `region_problems`, which several nodes may report.
    pub fn describe(&self, status: &mut Value) {
        status["problems"] = self.blobs.get().map(|blobs| blobs.problems()).unwrap_or_default().into();
        status["region_problems"] = [self.degraded.lock().clone(), crash_guard::problems()].concat().into();
    }
}
