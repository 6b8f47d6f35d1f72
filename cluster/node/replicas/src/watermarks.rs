//! Tracks the time up to which each replica has all acknowledged writes, so that a recovery can state what it may lose.
//!
//! A node notes the time, and then requests the ends of its peers' logs. What was acknowledged before that time is in a log
//! of every majority. So once the replica has applied as many entries as the longest log of a majority had, it has it all.
//! The time of a leader's last message would prove nothing, because a message may have been delayed for any time.

use breakwater_consensus::{GroupStatus, Groups};
use breakwater_net::idle;
use breakwater_node::Common;
use breakwater_transport::{Handler, Inbound, Kind, Refusal, Transport};
use breakwater_types::{NodeName, SharedClock};
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// After a restart, the times are up to this many intervals older than they could be.
const ROUNDS_PER_SAVE: u64 = 6;

/// By group and member.
type ByReplica<T> = BTreeMap<(u64, u64), T>;

pub struct Watermarks {
    groups: Arc<Groups>,
    transport: Arc<Transport>,
    unix_ms: Mutex<ByReplica<i64>>,
}

/// The greatest index in the logs of a majority. None if fewer voters have responded.
fn majority_end(status: &GroupStatus, ends: &ByReplica<u64>) -> Option<u64> {
    let voters = Vec::from_iter(status.members.iter().filter(|member| member.voter));
    let reported = Vec::from_iter(voters.iter().filter_map(|voter| ends.get(&(status.group.0, voter.raft_id))));
    reported.iter().max().map(|end| **end).filter(|_| reported.len() * 2 > voters.len())
}

impl Watermarks {
    pub fn start(common: &Common, groups: Arc<Groups>, transport: Arc<Transport>) -> Arc<Watermarks> {
        let path = common.data_dir.join("watermarks.json");
        let saved =
            std::fs::read(&path).ok().and_then(|text| serde_json::from_slice::<Vec<((u64, u64), i64)>>(&text).ok());
        let unix_ms = Mutex::new(saved.into_iter().flatten().collect());
        let watermarks = Arc::new(Watermarks { groups, transport: transport.clone(), unix_ms });
        transport.register(Kind::LogEnds, &[transport.identity().kind], watermarks.clone());
        tokio::spawn(watermarks.clone().run(common.clock(), path));
        watermarks
    }

    pub fn current(&self) -> ByReplica<i64> {
        self.unix_ms.lock().clone()
    }

    fn statuses(&self) -> ByReplica<GroupStatus> {
        self.groups.all().iter().map(|group| ((group.id().0, group.member_id()), group.status())).collect()
    }

    async fn log_ends(&self, node: &NodeName) -> Option<ByReplica<u64>> {
        let response = self.transport.call(node, Kind::LogEnds, 0, Bytes::new(), Instant::now() + CALL_TIMEOUT).await;
        postcard::from_bytes(&response.ok()?).ok()
    }

    async fn run(self: Arc<Self>, clock: SharedClock, path: PathBuf) {
        let mut statuses = ByReplica::<GroupStatus>::new();
        for round in 0_u64.. {
            let began_unix_ms = clock.unix_ms();
            let nodes = BTreeSet::from_iter(statuses.values().flat_map(|status| &status.members).map(|it| &it.node));
            let responses = join_all(nodes.into_iter().map(|node| self.log_ends(node))).await;
            let ends: ByReplica<u64> = responses.into_iter().flatten().flatten().collect();
            tokio::time::sleep(idle::aligned(INTERVAL)).await;
            statuses = self.statuses();
            self.advance(&statuses, &ends, began_unix_ms);
            if round % ROUNDS_PER_SAVE == 1 && !statuses.is_empty() {
                // Without the file, a plan only states less.
                let text = serde_json::json!(Vec::from_iter(self.current())).to_string();
                let _ = tokio::fs::write(&path, text).await;
            }
        }
    }

    fn advance(&self, statuses: &ByReplica<GroupStatus>, ends: &ByReplica<u64>, unix_ms: i64) {
        let mut all = self.unix_ms.lock();
        let mut has_advanced = false;
        for (replica, status) in statuses {
            if majority_end(status, ends).is_some_and(|end| status.applied >= end) {
                all.insert(*replica, unix_ms);
                has_advanced = true;
            }
        }
        // A node that has restarted without a quorum doesn't run all its replicas.
        all.retain(|replica, _| !has_advanced || statuses.contains_key(replica));
    }
}

impl Handler for Watermarks {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let mut shared = self.statuses();
            shared.retain(|_, status| status.members.iter().any(|member| member.node == call.from.name));
            let ends = ByReplica::from_iter(shared.into_iter().map(|(replica, status)| (replica, status.last_log)));
            postcard::to_allocvec(&ends).map(Bytes::from).map_err(|error| (Refusal::Failed, error.to_string()))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_consensus::MemberStatus;
    use breakwater_types::GroupId;

    #[test]
    fn only_the_logs_of_a_majority_of_voters_show_what_was_acknowledged() {
        let member =
            |raft_id| MemberStatus { node: "node".parse().unwrap(), raft_id, voter: raft_id < 4, healthy: None };
        let members = (1..=4).map(member).collect();
        let status = GroupStatus {
            group: GroupId(9),
            role: "",
            leader: None,
            term: 1,
            applied: 0,
            last_log: 0,
            stopped: None,
            members,
        };
        assert_eq!(majority_end(&status, &[((9, 1), 5), ((9, 4), 7), ((8, 2), 7)].into()), None);
        assert_eq!(majority_end(&status, &[((9, 1), 5), ((9, 3), 7)].into()), Some(7));
    }
}
