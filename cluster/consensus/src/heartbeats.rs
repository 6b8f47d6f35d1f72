//! One heartbeat timer for all groups of a process, so that their heartbeats to a node share a frame and a wake-up.
//!
//! openraft's own timers are off. Its `heartbeat_interval` is then only the time that a heartbeat's response may take, and
//! sets how often a replica checks its election timeout.

use crate::group::Group;
use crate::groups::Groups;
use breakwater_types::GroupId;
use futures::FutureExt;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// A leader whose heartbeats are answered too late for so long gives way to another.
const LATE_MAX: Duration = Duration::from_millis(1_500);
/// Long enough for the followers' lease and election timeout to pass, and for them to vote.
const SUSPENSION: Duration = Duration::from_millis(1_500);
/// While all groups rest, the timer only checks whether the process still has them.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// While it lasts, a leader sends nothing to its followers.
#[derive(Default)]
pub(crate) struct Suspension(Mutex<Option<Instant>>);

impl Suspension {
    pub(crate) fn is_active(&self) -> bool {
        self.0.lock().is_some_and(|until| Instant::now() < until)
    }

    fn start(&self) {
        *self.0.lock() = Some(Instant::now() + SUSPENSION);
    }

    /// Another replica leads, so there is nothing to wait for.
    fn end(&self) {
        *self.0.lock() = None;
    }
}

/// Runs until the groups are dropped. `woken` is notified when a group is started or wakes.
pub(crate) async fn send_heartbeats(groups: Weak<Groups>, woken: Arc<Notify>, interval: Duration) {
    let mut late_since = HashMap::new();
    loop {
        let Some(mut awake) = groups.upgrade().map(|groups| groups.all()) else { return };
        awake.retain(|group| group.is_awake());
        late_since = awake.iter().filter_map(|group| Some((group.id, beat(group, &late_since)?))).collect();
        let is_idle = awake.is_empty();
        drop(awake);
        match is_idle {
            true => drop(tokio::time::timeout(IDLE_INTERVAL, woken.notified()).await),
            false => tokio::time::sleep(interval).await,
        }
    }
}

/// Sends a leader's heartbeat. Returns since when its heartbeats have been answered too late, if they are.
fn beat(group: &Group, late_since: &HashMap<GroupId, Instant>) -> Option<Instant> {
    if !group.is_leader() {
        group.suspension.end();
        return None;
    }
    if group.suspension.is_active() {
        return None;
    }
    // A replica whose queue is full skips a heartbeat, so that it doesn't delay the other groups.
    let _ = tokio::task::unconstrained(group.raft.trigger().heartbeat()).now_or_never();
    if !group.is_answered_late() {
        return None;
    }
    let since = late_since.get(&group.id).copied().unwrap_or_else(Instant::now);
    if since.elapsed() < LATE_MAX {
        return Some(since);
    }
    // It can't serve without a lease, and followers that hear from it would never elect another.
    tracing::warn!(group = %group.id, "heartbeats are answered too late, pausing them so that another replica can lead");
    group.suspension.start();
    None
}
