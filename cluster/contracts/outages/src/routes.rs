//! What control nodes add to the edge's route of a database or a cache.

use crate::Primary;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// What happens to new connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Admission {
    #[default]
    Accept,
    Refuse,
    /// Their packets are dropped, so `connect` hangs.
    Drop,
}

/// The member `rehearsal` of a route. With it, the edge proxies new connections and doesn't hand them over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteFaults {
    /// Orders the responses of control nodes.
    pub version: i64,
    pub admission: Admission,
    /// The server has changed, and the leader has yet to store what that means for clients.
    pub is_pending: bool,
    /// A server's close reaches the client only once it is certain that the server's host lives.
    pub withholds_close: bool,
    /// A forced failover is about to close connections, which clients must not notice.
    pub expects_silence: bool,
    /// Connections that were opened while this was lower are silent.
    pub silenced_unix_ms: i64,
    /// Connections of earlier generations stay open.
    pub keeps_connections: bool,
}

impl RouteFaults {
    /// For an address that nothing responds at any more: open and new connections are silent.
    #[must_use]
    pub fn retired(self) -> RouteFaults {
        RouteFaults { admission: Admission::Drop, silenced_unix_ms: i64::MAX, ..self }
    }
}

/// `routed` is the primary that the routes lead to, or last led to. Their `generation` stays the actual one.
pub fn add_faults(routes: &mut [Value], faults: RouteFaults, routed: &Primary) {
    for route in routes {
        route["rehearsal"] = json!(faults);
        route["routed"] = json!(routed);
    }
}

/// The effect of a slow zone on the traffic of a server in it. A route's member `slow` has one for each host's address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slowness {
    /// In each direction.
    pub delay_ms: u32,
    pub loss_per_million: u32,
}
