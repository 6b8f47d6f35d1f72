//! Resting: groups that nobody uses don't tick.
//!
//! A leader whose group was idle for [`Settings::rest_after_ms`] stops ticking and asks its followers to; if one of
//! them doesn't agree, it goes on. A resting group has no lease of its own: the node does. Every node asks its peers
//! for a sign of life, and when one falls silent, the groups that it leads wake and elect. Entries, votes and
//! requests wake a group too; heartbeats don't.

use crate::group::STALLED;
use crate::groups::Groups;
use breakwater_runtime::slowdown;
use breakwater_transport::Kind;
use breakwater_types::{GroupId, NodeName};
use bytes::Bytes;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

impl Groups {
    /// Runs until the groups are dropped.
    pub(crate) async fn watch_rest(self: Arc<Self>) {
        let this = Arc::downgrade(&self);
        let every = Duration::from_millis(self.settings.sign_of_life_ms);
        drop(self);
        let mut silent: HashMap<NodeName, bool> = HashMap::new();
        let mut stalled: HashSet<GroupId> = HashSet::new();
        loop {
            tokio::time::sleep(every).await;
            let Some(groups) = this.upgrade() else { return };
            // Without readings the clock stands still, and the lease of a resting group would never end.
            crate::clock::now();
            groups.rest_idle();
            groups.report_stalled(&mut stalled);
            groups.watch_peers(&mut silent);
        }
    }

    fn rest_idle(self: &Arc<Self>) {
        let after = Duration::from_millis(self.settings.rest_after_ms);
        for group in self.all() {
            let resting = group.resting.load(std::sync::atomic::Ordering::Relaxed);
            if !resting && group.idle() > after && group.is_leader() {
                tokio::spawn(async move { group.try_rest().await });
            }
        }
    }

    /// Logs once when a replica stops applying what is committed, and once when it goes on.
    fn report_stalled(&self, reported: &mut HashSet<GroupId>) {
        // Resting groups too: a look that finds nothing to apply restarts the time.
        for group in &self.all() {
            let stalled = group.stalled().filter(|stalled| *stalled > STALLED);
            match stalled {
                Some(stalled) if reported.insert(group.id) => {
                    tracing::error!(group = %group.id, seconds = stalled.as_secs(), "replica has stopped applying entries");
                }
                None if reported.remove(&group.id) => {
                    tracing::info!(group = %group.id, "replica applies entries again")
                }
                _ => {}
            }
        }
    }

    fn watch_peers(self: &Arc<Self>, silent: &mut HashMap<NodeName, bool>) {
        let all = self.all();
        let mut leaders: HashSet<NodeName> = HashSet::new();
        for group in &all {
            if let Some(leader) = &*group.rests_under.lock()
                && leader != self.transport.name()
                && !leaders.contains(leader)
            {
                leaders.insert(leader.clone());
            }
        }
        silent.retain(|peer, _| leaders.contains(peer));
        // A resting leader has to know whether it is cut off: its followers are asked too, but nothing follows from it.
        let mut followers: HashSet<NodeName> = HashSet::new();
        for group in all.iter().filter(|group| !group.is_awake() && group.is_leader()) {
            followers.extend(group.members());
        }
        for peer in followers.into_iter().filter(|peer| peer != self.transport.name() && !leaders.contains(peer)) {
            self.ping(peer);
        }
        let limit = self.silence_max();
        for peer in leaders {
            let quiet = self.transport.heard(&peer).borrow().is_none_or(|at| at.elapsed() > limit);
            // One silent round may be our own pause: the second counts.
            let twice = silent.insert(peer.clone(), quiet).unwrap_or(false) && quiet;
            if twice {
                for group in all.iter().filter(|g| g.rests_under.lock().as_ref() == Some(&peer)) {
                    tracing::info!(group = %group.id, leader = %peer, "wakes, its leader's node is silent");
                    group.wake();
                }
            }
            self.ping(peer);
        }
    }

    fn ping(&self, peer: NodeName) {
        // The heartbeats of a group that is awake do the same.
        let recent = Duration::from_millis(self.settings.sign_of_life_ms / 2);
        if self.transport.heard(&peer).borrow().is_some_and(|at| at.elapsed() < recent) {
            return;
        }
        let (transport, deadline) = (self.transport.clone(), Instant::now() + self.silence_max());
        tokio::spawn(async move {
            // What counts is that it was heard, which the link notes.
            let _ = transport.call(&peer, Kind::Ping, 0, Bytes::new(), deadline).await;
        });
    }

    fn silence_max(&self) -> Duration {
        slowdown::stretch(Duration::from_millis(self.settings.silence_ms_max))
    }
}
