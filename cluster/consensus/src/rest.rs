//! Resting: groups that nobody uses don't tick.
//!
//! A leader whose group was idle for [`Settings::rest_after_ms`] stops ticking and asks its followers to; if one of
//! them doesn't agree, it goes on. A resting group has no lease of its own: the node does. Every node asks its peers
//! for a sign of life, and when one falls silent, the groups that it leads wake and elect. Entries, votes and
//! requests wake a group too; heartbeats don't.
//!
//! Raft's own lease has long ended when a group wakes. So a replica whose leader's node is alive wakes that leader, and
//! takes no part in an election until its heartbeat has had time to arrive.

use crate::group::{Group, STALLED};
use crate::groups::Groups;
use crate::network::{Request, decode, encode_request};
use breakwater_runtime::{slowdown, spawn_priority};
use breakwater_transport::Kind;
use breakwater_types::{GroupId, NodeName};
use bytes::Bytes;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

impl Group {
    /// Records a request, which wakes a resting group.
    pub fn touch(&self) {
        self.record_use();
        if !self.is_awake() {
            self.wake();
        }
    }

    /// Like [`Group::touch`], for a message of another replica: the leader needs no waking from here.
    pub(crate) fn touch_locally(&self) {
        self.record_use();
        if !self.is_awake() {
            self.resume();
        }
    }

    pub fn is_awake(&self) -> bool {
        !self.resting.load(Ordering::Relaxed)
    }

    fn record_use(&self) {
        self.touched_ms.store(self.born.elapsed().as_millis() as u64, Ordering::Relaxed);
    }

    fn idle(&self) -> Duration {
        self.born.elapsed().saturating_sub(Duration::from_millis(self.touched_ms.load(Ordering::Relaxed)))
    }

    /// Wakes this replica and its leader.
    pub(crate) fn wake(&self) {
        let Some(leader) = self.resume().filter(|leader| leader != self.transport.name()) else { return };
        let Some((to, _)) = self.member_ids().into_iter().find(|(_, name)| *name == leader) else { return };
        let Ok(payload) = encode_request(to, Request::Wake) else { return };
        let (transport, group) = (self.transport.clone(), self.id.0);
        let deadline = Instant::now() + slowdown::stretch(self.read_wait);
        spawn_priority(async move {
            // If this fails, the replica's first pre-vote wakes the leader.
            let _ = transport.call(&leader, Kind::Raft, group, payload, deadline).await;
        });
    }

    /// Wakes this replica alone. Returns the leader that it rested under, if that one's node is alive.
    fn resume(&self) -> Option<NodeName> {
        let mut under = self.rests_under.lock();
        let leader = under.take();
        if !self.resting.swap(false, Ordering::SeqCst) {
            return None;
        }
        tracing::debug!(group = %self.id, "wakes");
        let lease = slowdown::stretch(self.read_wait);
        let is_alive = |node: &NodeName| {
            self.transport.is_connected(node)
                && self.transport.heard(node).borrow().is_some_and(|at| at.elapsed() < lease)
        };
        let leader = leader.filter(|leader| leader == self.transport.name() || is_alive(leader));
        if leader.is_some() {
            self.elections.postpone(lease);
            self.apply_election_backoff();
        }
        self.raft.runtime_config().tick(true);
        self.woken.notify_one();
        leader
    }

    pub(crate) fn rest(&self) {
        // This is read before locking, because a reader of Raft's metrics may be waiting for the lock.
        let leader = self.leader().leader;
        let mut under = self.rests_under.lock();
        *under = leader;
        if !self.resting.swap(true, Ordering::SeqCst) {
            tracing::debug!(group = %self.id, "rests");
            self.raft.runtime_config().tick(false);
        }
    }

    /// Rests if nothing is outstanding, and wakes again unless every follower agrees to rest too.
    async fn try_rest(&self) {
        let me = self.transport.name().clone();
        let (term, last, settled) = {
            let receiver = self.raft.metrics();
            let metrics = receiver.borrow_watched();
            let last = metrics.last_log_index;
            let applied = metrics.last_applied.as_ref().map(|id| id.index);
            let replicated = metrics
                .replication
                .as_ref()
                .is_some_and(|r| r.values().all(|matched| matched.as_ref().map(|id| id.index) == last));
            (metrics.current_term, last, applied == last && replicated && metrics.state == ServerState::Leader)
        };
        let Some(last_index) = last.filter(|_| settled) else { return };
        self.rest();
        let deadline = Instant::now() + Duration::from_millis(500);
        for (to, member) in self.member_ids().into_iter().filter(|(_, name)| *name != me) {
            let kind = Kind::Raft;
            let Ok(payload) = encode_request(to, Request::Rest { term, last_index }) else {
                return self.wake();
            };
            let answer = self.transport.call(&member, kind, self.id.0, payload, deadline).await;
            let agreed = answer.ok().and_then(|bytes| decode::<bool>(&bytes).ok()).unwrap_or(false);
            if !agreed {
                // This follower is unreachable or refused, so it still ticks and would start an election.
                self.wake();
                return;
            }
        }
    }
}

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
            if group.is_awake() && group.idle() > after && group.is_leader() {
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
