//! Lets a task without records wait for the first one, instead of running empty passes.

use breakwater_meta::{MetaClient, RangeRequest};
use breakwater_net::idle;
use std::time::Duration;
use tokio::time::Instant;

/// A task keeps its interval for this long after it has had a record, so that it cleans up behind the last one.
const ACTIVE_DURATION: Duration = Duration::from_secs(60);
/// A resting task still runs this often, for records that were deleted before it noticed them.
const REST_DURATION_MAX: Duration = Duration::from_secs(60);

pub(super) struct Rest {
    meta: MetaClient,
    prefixes: &'static [&'static [u8]],
    active_until: Instant,
}

impl Rest {
    pub fn new(meta: MetaClient, prefixes: &'static [&'static [u8]]) -> Rest {
        Rest { meta, prefixes, active_until: Instant::now() }
    }

    /// It reads this node's replica. A task on a node without one never rests.
    pub async fn is_due(&mut self) -> bool {
        let Some(replica) = self.meta.replica().filter(|_| !self.prefixes.is_empty()) else { return false };
        for prefix in self.prefixes {
            if !replica.range(RangeRequest::prefix(prefix, 1)).await.is_ok_and(|page| page.entries.is_empty()) {
                self.active_until = Instant::now() + ACTIVE_DURATION;
                return false;
            }
        }
        Instant::now() >= self.active_until
    }

    /// Returns when the task should run. It checks after changes of the store, at most once in `check_interval`.
    pub async fn wait(&mut self, check_interval: Duration) {
        let Some(replica) = self.meta.replica().cloned() else { return };
        let deadline = Instant::now() + REST_DURATION_MAX;
        while Instant::now() < deadline {
            let revision = replica.revision();
            if !self.is_due().await {
                return;
            }
            tokio::time::sleep(idle::aligned(check_interval)).await;
            replica.wait_for(revision + 1, deadline).await;
        }
    }
}
