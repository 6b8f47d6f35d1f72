//! Live counters of load balancers' nodes, for the console's map.

use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};

/// The group of a [`TrafficRequest`] among the calls to a compute-node.
pub const TRAFFIC_GROUP: u64 = 3;

/// The response is a `Vec<NodeTraffic>`, in the compute contract's `Response`. It lacks the nodes that aren't serving.
/// A compute-node of an earlier build refuses the request, or returns something that can't be decoded.
#[derive(Debug, Serialize, Deserialize)]
pub struct TrafficRequest {
    /// None for all accounts.
    pub account: Option<AccountId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeTraffic {
    pub account: AccountId,
    pub load_balancer_id: String,
    /// It includes redirects, fixed responses, and the requests that found no target.
    pub total: Counters,
    /// The number of targets' responses, and the sum of their latencies. Their growth gives an interval's exact mean.
    pub responses: u64,
    pub response_time_us: u64,
    pub targets: Vec<TargetTraffic>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetTraffic {
    pub group_id: String,
    pub target_id: String,
    pub port: u16,
    /// Whether this node sends it new requests.
    pub is_in_service: bool,
    pub counters: Counters,
}

/// The counts are cumulative. They begin again when HAProxy is replaced, and a target's when it leaves service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counters {
    pub requests: u64,
    /// The responses of targets with a status from 500 to 599.
    pub target_5xx: u64,
    /// The same for the load balancer's own responses. A target has those of the requests that it didn't respond to.
    pub balancer_5xx: u64,
    /// The mean time until a target's response began, over about the last 1,000 requests of each target.
    pub latency_ms: u32,
}
