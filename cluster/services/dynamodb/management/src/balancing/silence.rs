//! Measures how long data nodes have been unreachable. It is pure.

use breakwater_dynamodb::tables::nodes::{Node, Nodes};
use breakwater_types::NodeName;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct Silence {
    /// Since when a node has been unreachable.
    since: HashMap<NodeName, Instant>,
    /// Since when it has been unreachable while another node of its zone was up.
    alone_since: HashMap<NodeName, Instant>,
}

impl Silence {
    pub(super) fn observe(&mut self, nodes: &Nodes, now: Instant) {
        let track = |before: &HashMap<NodeName, Instant>, applies: &dyn Fn(&Node) -> bool| {
            let start = |node: &Node| (node.name.clone(), before.get(&node.name).copied().unwrap_or(now));
            nodes.values().filter(|node| !node.is_reachable && applies(node)).map(start).collect()
        };
        self.since = track(&self.since, &|_| true);
        self.alone_since =
            track(&self.alone_since, &|node| nodes.values().any(|other| other.zone == node.zone && other.is_up()));
    }

    pub(super) fn has_lasted(&self, node: &NodeName, duration: Duration, now: Instant) -> bool {
        self.since.get(node).is_some_and(|since| now - *since >= duration)
    }

    /// The outage of a whole zone doesn't count: its nodes come back together, and their replicas have nowhere to go.
    pub(super) fn is_lost(&self, node: &NodeName, lost_after: Duration, now: Instant) -> bool {
        self.alone_since.get(node).is_some_and(|since| now - *since >= lost_after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_dynamodb::tables::nodes::NodeState;

    #[test]
    fn the_outage_of_a_zone_makes_no_node_lost() {
        let (start, minute, mut silence) = (Instant::now(), Duration::from_secs(60), Silence::default());
        let node = |name: &str, is_reachable| {
            let (name, zone): (NodeName, _) = (name.parse().unwrap(), "az-a".parse().unwrap());
            (name.clone(), Node { name, zone, state: NodeState::Active, disk: Some(1), is_reachable })
        };
        let mut is_first_lost = |minutes: u32, first, second| {
            let now = start + minute * minutes;
            silence.observe(&Nodes::from([node("a1", first), node("a2", second)]), now);
            silence.is_lost(&"a1".parse().unwrap(), minute * 10, now)
        };
        assert!(!is_first_lost(0, false, false) && !is_first_lost(30, false, false));
        assert!(!is_first_lost(31, false, true) && !is_first_lost(40, false, true));
        assert!(is_first_lost(41, false, true));
        assert!(!is_first_lost(42, true, true) && !is_first_lost(43, false, true));
    }
}
