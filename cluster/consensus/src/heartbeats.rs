//! One heartbeat timer for all groups of a process, so that their heartbeats to a node share a frame and a wake-up.
//!
//! openraft's own timers are off. Its `heartbeat_interval` is then only the time that a heartbeat's response may take, and
//! sets how often a replica checks its election timeout.

use crate::group::Group;
use crate::groups::Groups;
use breakwater_runtime::slowdown;
use breakwater_types::GroupId;
use futures::FutureExt;
use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// A leader whose links to all followers are slow looks for a better placed successor this often.
const SUCCESSOR_SEARCH_INTERVAL: Duration = Duration::from_secs(3);
/// While all groups rest, the timer only checks whether the process still has them.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// Runs until the groups are dropped. `woken` is notified when a group is started or wakes.
pub(crate) async fn send_heartbeats(groups: Weak<Groups>, woken: Arc<Notify>, interval: Duration) {
    // For each remote leader: since when it is remote, or when it last looked for a successor.
    let mut remote: HashMap<GroupId, Instant> = HashMap::new();
    loop {
        let Some(mut awake) = groups.upgrade().map(|groups| groups.all()) else { return };
        awake.retain(|group| group.is_awake());
        // The heartbeats report this delay, so the followers' timeouts are stretched twice as much as their interval.
        let factor = slowdown::factor_of(slowdown::measure().own_delay() / 2);
        let previous = std::mem::take(&mut remote);
        for group in &awake {
            group.apply_election_backoff();
            if group.is_leader() {
                beat(group);
                if group.is_remote() {
                    remote.insert(group.id, search_successor(group, previous.get(&group.id).copied()));
                }
            }
        }
        let is_idle = awake.is_empty();
        drop(awake);
        match is_idle {
            true => drop(tokio::time::timeout(IDLE_INTERVAL, woken.notified()).await),
            false => tokio::time::sleep(interval.mul_f64(factor)).await,
        }
    }
}

fn beat(group: &Group) {
    group.elections.record_leader();
    group.lacks_quorum.store(group.is_acknowledged_late(), Ordering::Relaxed);
    // A replica whose queue is full skips a heartbeat, so that it doesn't delay the other groups.
    let _ = tokio::task::unconstrained(group.raft.trigger().heartbeat()).now_or_never();
}

/// Starts a search if one is due. Returns the time from which the next one is counted.
fn search_successor(group: &Arc<Group>, since: Option<Instant>) -> Instant {
    match since {
        Some(since) if since.elapsed() < SUCCESSOR_SEARCH_INTERVAL => return since,
        Some(_) => drop(tokio::spawn(group.clone().yield_to_better_placed())),
        None => {}
    }
    Instant::now()
}
