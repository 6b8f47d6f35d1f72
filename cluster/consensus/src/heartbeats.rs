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
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// A leader whose links to all followers are slow looks for a better placed successor this often.
const SUCCESSOR_SEARCH_INTERVAL: Duration = Duration::from_secs(3);
/// While all groups rest, the timer only checks whether the process still has them.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// What the timer remembers of a leader that is awake.
#[derive(Default)]
struct Leadership {
    /// Since when no quorum has acknowledged it in time.
    late_since: Option<Instant>,
    /// Since when it has been remote, or when it last looked for a successor.
    remote_since: Option<Instant>,
}

/// Runs until the groups are dropped. `woken` is notified when a group is started or wakes.
pub(crate) async fn send_heartbeats(groups: Weak<Groups>, woken: Arc<Notify>, interval: Duration) {
    let mut leaders: HashMap<GroupId, Leadership> = HashMap::new();
    loop {
        let Some(mut awake) = groups.upgrade().map(|groups| groups.all()) else { return };
        awake.retain(|group| group.is_awake());
        // The heartbeats report this delay, so the followers' timeouts are stretched twice as much as their interval.
        let factor = slowdown::factor_of(slowdown::measure().own_delay() / 2);
        let mut previous = std::mem::take(&mut leaders);
        for group in &awake {
            group.apply_election_backoff();
            if group.is_leader() {
                let mut leadership = previous.remove(&group.id).unwrap_or_default();
                beat(group, &mut leadership);
                leaders.insert(group.id, leadership);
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

fn beat(group: &Arc<Group>, leadership: &mut Leadership) {
    group.elections.record_leader();
    // A replica whose queue is full skips a heartbeat, so that it doesn't delay the other groups.
    let _ = tokio::task::unconstrained(group.raft.trigger().heartbeat()).now_or_never();
    let now = Instant::now();
    leadership.late_since = group.is_acknowledged_late().then(|| leadership.late_since.unwrap_or(now));
    // A follower responds only after its disk has, which the transport's pings don't measure.
    if let Some(since) = leadership.late_since
        && let Some(reached) = group.quorum_reached_at().filter(|reached| *reached > since)
    {
        slowdown::record_round_trip(reached - since);
    }
    leadership.remote_since = group.is_remote().then(|| leadership.remote_since.unwrap_or(now));
    if leadership.remote_since.is_some_and(|since| now - since >= SUCCESSOR_SEARCH_INTERVAL) {
        leadership.remote_since = Some(now);
        tokio::spawn(group.clone().yield_to_better_placed());
    }
}
