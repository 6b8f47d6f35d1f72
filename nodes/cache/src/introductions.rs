//! Decides which of its peers a server in cluster mode sends `CLUSTER MEET` to.
//!
//! Redis learns a peer's port for clients from that peer's MEET or PING, but not from the response to its own MEET. A
//! server that met a new peer itself would redirect clients to the peer's internal port until the peer's next PING,
//! which can take seconds. So a new server, which starts with a list of all peers, introduces itself to them.

use crate::cluster::ClusterNode;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// How long an unknown peer gets to introduce itself. It never does if it doesn't know this server either, or if its
/// host runs an earlier release.
const INTRODUCTION_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Default)]
pub struct Introductions {
    /// By the peer's id.
    unknown_since: BTreeMap<String, Instant>,
}

impl Introductions {
    /// Returns those of `peers` that the server must meet. `view` is its `CLUSTER NODES`, and `one_way` has the peers
    /// that it is connected to and that haven't connected back.
    pub fn due<'a>(
        &mut self,
        peers: &[&'a str],
        view: &[ClusterNode],
        one_way: &BTreeSet<String>,
        now: Instant,
    ) -> Vec<&'a str> {
        let previous = std::mem::take(&mut self.unknown_since);
        let is_due = |id: &&str| match view.iter().find(|node| node.id == *id) {
            // A handshake with a dead peer shows as one more node. It also accepts any server that takes over the peer's
            // port, even one of another cache.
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
