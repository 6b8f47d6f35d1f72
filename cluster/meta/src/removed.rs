//! Makes a node refuse the data nodes that were removed from the region. Their certificates stay valid until they expire.

use crate::Mirror;
use breakwater_transport::Transport;
use breakwater_types::NodeName;
use std::sync::Arc;

/// Holds a key `NODE/STATE` for each state other than active that applies to a data node.
pub const NODE_STATES: &[u8] = b"cluster/node-state/";

fn removed_node(key: &[u8]) -> Option<NodeName> {
    std::str::from_utf8(key.strip_prefix(NODE_STATES)?.strip_suffix(b"/removed")?).ok()?.parse().ok()
}

/// `states` is a mirror of [`NODE_STATES`].
pub fn refuse(states: Arc<Mirror>, transport: Arc<Transport>) {
    let mut changed = states.changed();
    let update = move || {
        transport.refuse(states.scan_prefix(NODE_STATES).iter().filter_map(|entry| removed_node(&entry.key)).collect());
    };
    update();
    tokio::spawn(async move {
        while changed.changed().await.is_ok() {
            update();
        }
    });
}
