//! Decides which of its peers a server in cluster mode sends `CLUSTER MEET` to, and which handshakes it abandons.
//!
//! Redis learns a peer's port for clients from that peer's MEET or PING, but not from the response to its own MEET. A
//! server that met a new peer itself would redirect clients to the peer's internal port until the peer's next PING,
//! which can take seconds. So a new server, which starts with a list of all peers, introduces itself to them.
//!
//! A handshake accepts any server at its address, even one of another cache, and Redis retries it for 15 seconds. The two
//! caches would merge and lose keys. So a handshake may begin or go on only while the peer is known to hold its port.

use crate::cluster::{ClusterNode, Peer};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::Instant;

/// How long an unknown peer gets to introduce itself. It never does if it doesn't know this server either, or if its
/// host runs an earlier release.
const INTRODUCTION_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Default)]
pub struct Introductions {
    /// By the peer's id.
    unknown_since: BTreeMap<String, Instant>,
    /// The temporary ids of the handshakes in the previous view.
    handshakes: BTreeSet<String>,
}

/// A command for the server.
#[derive(Debug, PartialEq, Eq)]
pub enum Action<'a> {
    Meet(&'a Peer),
    /// Abandons the handshake with this temporary id.
    Forget(&'a str),
}

/// The actions of one check, some of which depend on whether a peer's server is running.
#[derive(Default)]
pub struct Plan<'a> {
    certain: Vec<Action<'a>>,
    /// Peers that the server isn't connected to, and must meet if they are running.
    unknown: Vec<&'a Peer>,
    /// Handshakes that have lasted since the previous check, with their peers.
    slow: Vec<(&'a str, &'a Peer)>,
}

impl<'a> Plan<'a> {
    /// The ids of the peers whose hosts must confirm that they are running.
    pub fn unconfirmed(&self) -> BTreeSet<String> {
        let peers = self.unknown.iter().copied().chain(self.slow.iter().map(|(_, peer)| *peer));
        peers.map(|peer| peer.id.clone()).collect()
    }

    /// `running` has the ids that were confirmed.
    pub fn actions(self, running: &BTreeSet<String>) -> Vec<Action<'a>> {
        let mut actions = self.certain;
        let stale = self.slow.into_iter().filter(|(_, peer)| !running.contains(&peer.id));
        actions.extend(stale.map(|(id, _)| Action::Forget(id)));
        actions.extend(self.unknown.into_iter().filter(|peer| running.contains(&peer.id)).map(Action::Meet));
        actions
    }
}

impl Introductions {
    /// Takes the same arguments as [`Introductions::due`].
    pub fn plan<'a>(
        &mut self,
        peers: &'a [Peer],
        view: &'a [ClusterNode],
        one_way: &BTreeSet<String>,
        now: Instant,
    ) -> Plan<'a> {
        let mut plan = Plan::default();
        let previous = std::mem::take(&mut self.handshakes);
        for node in view.iter().filter(|node| node.is_handshaking) {
            self.handshakes.insert(node.id.clone());
            match peers.iter().find(|peer| node.bus == Some(SocketAddr::new(peer.address, peer.cluster_port))) {
                // The member was removed, so another cache can get its port.
                None => plan.certain.push(Action::Forget(&node.id)),
                Some(peer) if previous.contains(&node.id) => plan.slow.push((node.id.as_str(), peer)),
                Some(_) => {}
            }
        }
        let ids: Vec<&str> = peers.iter().map(|peer| peer.id.as_str()).collect();
        let due = self.due(&ids, view, one_way, now);
        for peer in peers.iter().filter(|peer| due.contains(&peer.id.as_str())) {
            // Redis has checked the id in the last response of a peer that it knows.
            if view.iter().any(|node| node.id == peer.id) {
                plan.certain.push(Action::Meet(peer));
            } else {
                plan.unknown.push(peer);
            }
        }
        plan
    }

    /// Returns those of `peers` that the server must meet. `view` is its `CLUSTER NODES`, and `one_way` has the peers
    /// that it is connected to and that haven't connected back.
    fn due<'a>(
        &mut self,
        peers: &[&'a str],
        view: &[ClusterNode],
        one_way: &BTreeSet<String>,
        now: Instant,
    ) -> Vec<&'a str> {
        let previous = std::mem::take(&mut self.unknown_since);
        let is_due = |id: &&str| match view.iter().find(|node| node.id == *id) {
            // A handshake with a dead peer shows as one more node.
            Some(node) => !node.is_me && node.is_responding && one_way.contains(*id),
            None => {
                let since = previous.get(*id).copied().unwrap_or(now);
                self.unknown_since.insert((*id).to_owned(), since);
                now - since >= INTRODUCTION_TIMEOUT
            }
        };
        peers.iter().copied().filter(is_due).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::parse_node;

    /// `state` has the fields from the time of the pending ping to the link's state.
    fn is_due(state: &str, is_one_way: bool) -> bool {
        let view = [parse_node(&format!("peer 127.0.0.1:1@2 master - {state}")).unwrap()];
        let one_way = BTreeSet::from_iter(is_one_way.then(|| "peer".to_owned()));
        !Introductions::default().due(&["peer"], &view, &one_way, Instant::now()).is_empty()
    }

    #[test]
    fn a_server_meets_the_live_peers_that_do_not_know_it() {
        assert!(is_due("0 7 0 connected", true));
        assert!(!is_due("0 7 0 connected", false));
    }

    #[test]
    fn a_server_does_not_meet_dead_peers() {
        // A link exists for a moment during each attempt to reconnect.
        assert!(!is_due("0 7 0 disconnected", true), "it has died since the last ping");
        assert!(!is_due("8 7 0 connected", true), "it hasn't responded to the last ping");
        assert!(!is_due("0 0 0 connected", true), "it has never responded");
    }

    fn peers() -> [Peer; 1] {
        [Peer { id: "peer".to_owned(), address: [127, 0, 0, 1].into(), port: 30_001, cluster_port: 31_001 }]
    }

    #[test]
    fn an_unknown_peer_is_met_only_if_its_host_confirms_it() {
        let (peers, none, start) = (peers(), BTreeSet::new(), Instant::now());
        let mut introductions = Introductions::default();
        assert!(introductions.plan(&peers, &[], &none, start).unconfirmed().is_empty());
        let later = start + INTRODUCTION_TIMEOUT;
        assert!(introductions.plan(&peers, &[], &none, later).actions(&none).is_empty());
        let plan = introductions.plan(&peers, &[], &none, later);
        let running = plan.unconfirmed();
        assert_eq!(plan.actions(&running), [Action::Meet(&peers[0])]);
    }

    #[test]
    fn a_handshake_ends_when_its_peer_is_removed_or_has_stopped() {
        let (peers, none, now) = (peers(), BTreeSet::new(), Instant::now());
        let view = [parse_node("a1 127.0.0.1:30001@31001,host handshake - 0 0 0 disconnected").unwrap()];
        assert_eq!(Introductions::default().plan(&[], &view, &none, now).actions(&none), [Action::Forget("a1")]);
        let mut introductions = Introductions::default();
        assert!(introductions.plan(&peers, &view, &none, now).actions(&none).is_empty(), "it has just begun");
        let running = BTreeSet::from(["peer".to_owned()]);
        assert!(introductions.plan(&peers, &view, &none, now).actions(&running).is_empty());
        assert_eq!(introductions.plan(&peers, &view, &none, now).actions(&none), [Action::Forget("a1")]);
    }

    #[test]
    fn each_unknown_peer_gets_time_to_introduce_itself() {
        let (mut introductions, start) = (Introductions::default(), Instant::now());
        let mut due = |peers, elapsed| introductions.due(peers, &[], &BTreeSet::new(), start + elapsed);
        assert!(due(&["a"], Duration::ZERO).is_empty());
        assert_eq!(due(&["a", "b"], INTRODUCTION_TIMEOUT), ["a"]);
        assert!(due(&["b"], INTRODUCTION_TIMEOUT).is_empty());
        assert!(due(&["a", "b"], INTRODUCTION_TIMEOUT).is_empty(), "a peer that is added again waits again");
    }
}
