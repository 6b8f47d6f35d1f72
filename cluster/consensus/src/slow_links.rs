//! What a leader does about slow links.
//!
//! It keeps leading while all peers are late, since no successor would do better. It transfers leadership only to a
//! follower that has measured a fast link to a quorum.

use crate::group::{CAUGHT_UP_ENTRIES, Group};
use crate::network::{Request, decode, encode_request};
use breakwater_runtime::slowdown::{self, NORMAL_DELAY_MAX};
use breakwater_transport::Kind;
use breakwater_types::NodeName;
use bytes::Bytes;
use futures::future::join_all;
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// With a longer round trip the lease for reads ends before it is renewed, so every request waits for a heartbeat.
const REMOTE_ROUND_TRIP_MIN: Duration = Duration::from_millis(400);
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// On an overloaded machine a link's round trip varies widely, and says nothing about placement.
fn is_overloaded() -> bool {
    !slowdown::measure().scheduling.is_zero()
}

impl Group {
    pub(crate) fn other_voters(&self) -> Vec<(u64, NodeName)> {
        self.voters().into_iter().filter(|(id, _)| *id != self.member).collect()
    }

    /// Whether this leader's lease has ended even on the slowed clock.
    pub(crate) fn is_acknowledged_late(&self) -> bool {
        let acked = self.metrics.borrow_watched().last_quorum_acked;
        acked.is_none_or(|acked| acked.into_inner().elapsed() >= self.lease)
    }

    /// Whether the links to all other voters are slow.
    pub(crate) fn is_remote(&self) -> bool {
        if slowdown::measure().round_trip < REMOTE_ROUND_TRIP_MIN || is_overloaded() {
            return false;
        }
        self.other_voters().iter().all(|(_, node)| self.transport.round_trip(node) >= REMOTE_ROUND_TRIP_MIN)
    }

    pub(crate) async fn yield_to_better_placed(self: Arc<Self>) {
        for (to, node) in self.other_voters() {
            let Ok(payload) = encode_request(to, Request::HasFastQuorum) else { return };
            let deadline = Instant::now() + QUERY_TIMEOUT;
            let response = self.transport.call(&node, Kind::Raft, self.id.0, payload, deadline).await;
            if response.is_ok_and(|bytes| decode(&bytes) == Ok(true))
                && self.is_leader()
                && self.transfer(&node, CAUGHT_UP_ENTRIES).await.is_ok()
            {
                tracing::info!(group = %self.id, to = %node, "transferring leadership to a replica with faster links");
                return;
            }
        }
    }

    /// Whether this replica reaches a quorum in a normal time.
    pub(crate) async fn has_fast_quorum(&self) -> bool {
        let others = self.other_voters();
        let pings = others.iter().map(|(_, node)| {
            let ping = self.transport.call(node, Kind::Ping, 0, Bytes::new(), Instant::now() + QUERY_TIMEOUT);
            tokio::time::timeout(NORMAL_DELAY_MAX, ping)
        });
        let fast = join_all(pings).await.into_iter().filter(|ping| matches!(ping, Ok(Ok(_)))).count();
        (fast + 1) * 2 > others.len() + 1 && !is_overloaded()
    }
}
