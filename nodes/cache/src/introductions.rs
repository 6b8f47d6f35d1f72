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
    /// Returns those of `peers` that the server must meet. `view` is its `CLUSTER NODES`, and `inbound` has the peers
    /// that have connected to it.
    pub fn due<'a>(
        &mut self,
        peers: &[&'a str],
        view: &[ClusterNode],
        inbound: &BTreeSet<String>,
        now: Instant,
    ) -> Vec<&'a str> {
        let previous = std::mem::take(&mut self.unknown_since);
        let is_due = |id: &&str| match view.iter().find(|node| node.id == *id) {
            // Clients would see the handshake with a dead peer as one more node.
            Some(node) => !node.is_me && !node.has_pending_ping && !inbound.contains(*id),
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

    fn node(id: &str, flags: &str, ping_sent: u64) -> ClusterNode {
        parse_node(&format!("{id} 127.0.0.1:1@2 {flags} - {ping_sent} 0 0 connected")).unwrap()
    }

    #[test]
    fn a_server_meets_the_live_peers_that_do_not_know_it() {
        let view =
            [node("me", "myself,master", 0), node("a", "master", 0), node("b", "master", 0), node("dead", "master", 7)];
        let (peers, inbound) = (["me", "a", "b", "dead"], BTreeSet::from(["a".to_owned()]));
        assert_eq!(Introductions::default().due(&peers, &view, &inbound, Instant::now()), ["b"]);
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
