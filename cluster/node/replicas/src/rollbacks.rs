//! Detects that a node's folder has returned to an earlier state, as after a machine's snapshot.
//!
//! Such a node has forgotten votes and entries that it has acknowledged, and nothing on its own disk shows that. So each
//! node reports to the control nodes how far it has synced its log. One whose log is shorter than it once reported stops its
//! replicas, and rejoins as a new member.

use breakwater_backup_contract::Restore;
use breakwater_build::boxed;
use breakwater_consensus::{Groups, Member};
use breakwater_net::idle;
use breakwater_node::Common;
use breakwater_transport::{Handler, Inbound, Kind, Refusal, Transport};
use breakwater_types::{NodeKind, NodeName};
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Less than the time for which a restarted replica refuses votes.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// A start waits this long for a control node that doesn't respond.
const REPORT_TIMEOUT: Duration = Duration::from_millis(500);
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
const FILE: &str = "witnessed.json";
const ROLLED_BACK: &[u8] = b"rolled back";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Report {
    member: u64,
    /// It is random for each start of the node.
    run: u64,
    /// The log's position at that start, and now.
    recovered: u64,
    durable: u64,
    /// A backup is being restored, under the member's previous id.
    is_restored: bool,
}

impl Report {
    fn contradicts(&self, earlier: &Report) -> bool {
        // A snapshot of the machine's memory continues a run.
        let position = if self.run == earlier.run { self.durable } else { self.recovered };
        self.member == earlier.member && !self.is_restored && position < earlier.durable
    }
}

/// A control node's memory of the other nodes' reports.
struct Witness(Mutex<BTreeMap<NodeName, Report>>);

/// A damaged file must not condemn another node, so it has a checksum.
fn checksum(reports: &BTreeMap<NodeName, Report>) -> u64 {
    breakwater_types::stable_hash(serde_json::json!(reports).to_string().as_bytes())
}

impl Witness {
    fn start(path: PathBuf) -> Arc<Witness> {
        let saved = std::fs::read(&path).ok().and_then(|text| serde_json::from_slice::<(_, u64)>(&text).ok());
        let saved = saved.filter(|(reports, sum)| checksum(reports) == *sum).map(|(reports, _)| reports);
        let witness = Arc::new(Witness(Mutex::new(saved.unwrap_or_default())));
        tokio::spawn(witness.clone().save_changes(path));
        witness
    }

    /// The file isn't synced: an older one is only weaker evidence.
    async fn save_changes(self: Arc<Self>, path: PathBuf) {
        let (partial, mut saved) = (path.with_extension("part"), self.0.lock().clone());
        loop {
            tokio::time::sleep(idle::aligned(SAVE_INTERVAL)).await;
            let reports = self.0.lock().clone();
            if reports != saved
                && tokio::fs::write(&partial, serde_json::json!([reports, checksum(&reports)]).to_string())
                    .await
                    .is_ok()
                && tokio::fs::rename(&partial, &path).await.is_ok()
            {
                saved = reports;
            }
        }
    }
}

impl Handler for Witness {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let report: Report =
                postcard::from_bytes(&call.payload).map_err(|e| (Refusal::Malformed, e.to_string()))?;
            let mut reports = self.0.lock();
            if reports.get(&call.from.name).is_some_and(|earlier| report.contradicts(earlier)) {
                return Ok(Bytes::from_static(ROLLED_BACK));
            }
            reports.insert(call.from.name.clone(), report);
            Ok(Bytes::new())
        })
    }
}

/// Reports to one control node.
struct Reporter {
    member: Member,
    transport: Arc<Transport>,
    witness: NodeName,
    run: u64,
    is_restored: bool,
    acknowledged: Option<Report>,
}

impl Reporter {
    /// Returns true if it has abandoned the store.
    async fn report(&mut self) -> bool {
        let log = &self.member.log;
        let (recovered, durable) = (log.recovered_position(), log.durable_position());
        let report =
            Report { member: self.member.raft_id, run: self.run, recovered, durable, is_restored: self.is_restored };
        let Some(payload) = postcard::to_allocvec(&report).ok().filter(|_| self.acknowledged != Some(report)) else {
            return false;
        };
        let deadline = Instant::now() + REPORT_TIMEOUT;
        match self.transport.call(&self.witness, Kind::Witness, 0, payload.into(), deadline).await {
            Ok(response) if response == ROLLED_BACK => {
                self.member.abandon_store(format!("it was rolled back: {} knows a later state", self.witness));
                return true;
            }
            Ok(_) => self.acknowledged = Some(report),
            Err(_) => {}
        }
        false
    }
}

/// Call this before any replica starts. It doesn't return after a rollback, because the node then restarts. A control node
/// that responds only later can still stop the replicas.
#[boxed]
pub async fn detect_rollback(common: &Common, member: &Member, groups: &Arc<Groups>, transport: &Arc<Transport>) {
    if transport.identity().kind == NodeKind::Control {
        let witness = Witness::start(common.data_dir.join(FILE));
        transport.register(Kind::Witness, &[NodeKind::Control, NodeKind::Dynamo], witness);
    }
    let run = rand::random();
    let is_restored = Restore::new(&common.data_dir, &common.run_dir).is_running();
    let reporter = |witness| Reporter {
        member: member.clone(),
        transport: transport.clone(),
        witness,
        run,
        is_restored,
        acknowledged: None,
    };
    let witnesses = common.control.iter().map(|node| node.name.clone()).filter(|name| *name != common.name);
    let mut reporters = Vec::from_iter(witnesses.map(reporter));
    // A new log has nothing to forget, and a new region's nodes shouldn't wait for each other.
    if member.log.recovered_position() > 0 && join_all(reporters.iter_mut().map(Reporter::report)).await.contains(&true)
    {
        std::future::pending::<()>().await;
    }
    for mut reporter in reporters {
        let groups = groups.clone();
        tokio::spawn(async move {
            while !reporter.report().await {
                tokio::time::sleep(idle::aligned(REPORT_INTERVAL)).await;
            }
            groups.shutdown().await;
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_log_that_has_become_shorter_contradicts_a_report() {
        let earlier = Report { member: 1, run: 1, recovered: 10, durable: 50, is_restored: false };
        let restarted = |recovered| Report { run: 2, recovered, durable: 90, ..earlier };
        assert!(!restarted(50).contradicts(&earlier) && restarted(49).contradicts(&earlier));
        assert!(!Report { member: 2, ..restarted(0) }.contradicts(&earlier));
        assert!(!earlier.contradicts(&earlier) && Report { durable: 49, ..earlier }.contradicts(&earlier));
    }
}
