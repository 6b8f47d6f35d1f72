//! Finds damage in a running node's log and store, and has the node rebuilt as soon as its groups can do without it.

use crate::groups::Groups;
use crate::member::Member;
use breakwater_runtime::slowdown;
use breakwater_storage::StorageError;
use std::sync::Arc;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
const FIRST_SCRUB_DELAY: Duration = Duration::from_secs(2);
const SCRUB_INTERVAL_MIN: Duration = Duration::from_secs(60);
/// A large store rests this many times as long as its scrub took. At 50 MiB a second, 10 GiB are read every three hours.
const REST_FACTOR: u32 = 50;
const STEP_BYTES: usize = 1 << 20;
const STEP_DELAY: Duration = Duration::from_millis(20);

impl Member {
    /// Starts the scrubs. After any damage, [`Member::failure`] has the node restart and rebuild itself.
    pub fn watch_damage(&self, groups: &Arc<Groups>) {
        tokio::spawn(self.clone().scrub_regularly());
        tokio::spawn(self.clone().rebuild_when_damaged(groups.clone()));
    }

    fn scrub(&self) -> Result<(), StorageError> {
        let mut unpaced_bytes = 0;
        let mut pace = |bytes| {
            unpaced_bytes += bytes;
            while unpaced_bytes >= STEP_BYTES {
                unpaced_bytes -= STEP_BYTES;
                std::thread::sleep(STEP_DELAY);
            }
        };
        self.store.scrub(&mut pace).and_then(|()| self.log.scrub(&mut pace))
    }

    async fn scrub_regularly(self) {
        let mut delay = FIRST_SCRUB_DELAY;
        loop {
            tokio::time::sleep(delay).await;
            let (member, began) = (self.clone(), Instant::now());
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || member.scrub()).await {
                tracing::warn!(%error, "failed to verify the store");
            }
            delay = SCRUB_INTERVAL_MIN.max(began.elapsed() * REST_FACTOR);
        }
    }

    async fn rebuild_when_damaged(self, groups: Arc<Groups>) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if let Some(damage) = groups.fitness.damage()
                && groups.work_without_this_node().await
            {
                groups.hand_over(tokio::time::Instant::now() + QUERY_TIMEOUT).await;
                return self.abandon_store(damage.to_string());
            }
        }
    }
}

impl Groups {
    /// A node that has abandoned its store serves nothing until its groups have a quorum without it. Until they have, its
    /// intact data is still of use. Of several damaged nodes, the one with the first name goes first.
    async fn work_without_this_node(&self) -> bool {
        for group in self.all() {
            let others = group.other_voters();
            if others.len() < 2 && group.is_voter() {
                return false;
            }
            for (member, node) in others {
                let is_fit = group.is_member_fit(member, &node, slowdown::stretch(QUERY_TIMEOUT)).await;
                if !is_fit.is_ok_and(|is_fit| is_fit || self.transport.name() < &node) {
                    return false;
                }
            }
        }
        true
    }
}
