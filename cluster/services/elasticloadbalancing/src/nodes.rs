//! Queries the nodes of a load balancer, without waiting for hosts that are down.

use crate::records::{Balancer, TargetGroup, is_classic, short_id};
use breakwater_balancer_contract::access_logs::FLUSH_GROUP;
use breakwater_balancer_contract::targets::{HEALTH_GROUP, HealthRequest, Target, TargetReport};
use breakwater_compute_contract::instances::HOSTS;
use breakwater_compute_contract::{Failure, Response, View};
use breakwater_meta::records::{NodeRecord, from_message, to_stored};
use breakwater_resources::Platform;
use breakwater_transport::Kind;
use breakwater_types::NodeName;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(300);

/// How long to wait for the other nodes once one has reported.
#[derive(Clone, Copy, PartialEq)]
pub enum Wait {
    Briefly,
    /// Until their calls time out. A host that is merely slow may still have requests in progress.
    Fully,
}

pub struct NodeReport {
    targets: Vec<TargetReport>,
}

impl NodeReport {
    /// A classic load balancer has a report for each of its listeners.
    pub fn of<'r>(&'r self, group: &'r TargetGroup, target: &'r Target) -> impl Iterator<Item = &'r TargetReport> {
        self.targets.iter().filter(move |report| {
            let has_port = report.port == target.port || is_classic(&group.id);
            has_port && report.target_id == target.id && report.group_id.starts_with(short_id(&group.id))
        })
    }
}

pub struct Nodes {
    platform: Arc<Platform>,
    view: View,
    /// The hosts whose last call failed. They are still called, but nothing waits for them.
    unreachable: Mutex<BTreeSet<NodeName>>,
}

impl Nodes {
    pub fn new(platform: Arc<Platform>, view: View) -> Nodes {
        Nodes { platform, view, unreachable: Mutex::default() }
    }

    /// The compute hosts in the zones of a load balancer.
    fn hosts(&self, balancer: &Balancer) -> Vec<NodeName> {
        let zonal = NodeRecord::zonal_hosts(&self.platform.nodes);
        let host = |key: &[u8]| {
            let name: NodeName = std::str::from_utf8(key.strip_prefix(HOSTS)?).ok()?.parse().ok()?;
            let node = zonal.iter().find(|node| node.name == name)?.clone();
            node.zone.filter(|zone| balancer.subnets.iter().any(|(own, _)| own == zone))?;
            self.platform.transport.set_address(&name, node.rpc);
            Some(name)
        };
        self.view.mirror.scan_prefix(HOSTS).iter().filter_map(|entry| host(&entry.key)).collect()
    }

    async fn call(&self, host: &NodeName, request: &HealthRequest) -> Result<Option<Vec<TargetReport>>, Failure> {
        let (payload, deadline) = (to_stored(request).map_err(Failure::permanent)?, Instant::now() + CALL_TIMEOUT);
        let response = self.platform.transport.call(host, Kind::Engines, HEALTH_GROUP, payload.into(), deadline).await;
        match response {
            Ok(_) => self.unreachable.lock().remove(host),
            Err(_) => self.unreachable.lock().insert(host.clone()),
        };
        let response: Response = from_message(&response.map_err(Failure::retryable)?).map_err(Failure::permanent)?;
        from_message(&response?).map_err(Failure::permanent)
    }

    /// Has the reachable nodes deliver their access logs. A failure is only logged.
    pub async fn flush_logs(&self, balancer: &Balancer, deadline: Instant) {
        let id = short_id(&balancer.id).to_owned();
        let Ok(payload) = to_stored(&id) else { return };
        let mut hosts = self.hosts(balancer);
        hosts.retain(|host| !self.unreachable.lock().contains(host));
        let mut calls = Vec::new();
        for host in &hosts {
            calls.push(self.platform.transport.call(
                host,
                Kind::Engines,
                FLUSH_GROUP,
                payload.clone().into(),
                deadline,
            ));
        }
        for error in futures::future::join_all(calls).await.into_iter().filter_map(Result::err) {
            tracing::warn!(balancer = id, %error, "failed to flush access logs, their last entries may be lost");
        }
    }

    /// Returns the reports of the nodes that are reachable and serving.
    pub async fn reports(self: &Arc<Self>, balancer: &Balancer, wait: Wait) -> Vec<NodeReport> {
        self.query(balancer, wait).await.into_iter().filter_map(|response| response.ok()?).collect()
    }

    /// Returns the responses that arrive in time. None stands for a node that isn't serving yet.
    pub async fn query(self: &Arc<Self>, balancer: &Balancer, wait: Wait) -> Vec<Result<Option<NodeReport>, Failure>> {
        let (mut calls, mut awaited) = (FuturesUnordered::new(), 0);
        for host in self.hosts(balancer) {
            let is_awaited = !self.unreachable.lock().contains(&host);
            awaited += usize::from(is_awaited);
            let load_balancer_id = short_id(&balancer.id).to_owned();
            let (nodes, request) =
                (self.clone(), HealthRequest { account: balancer.account.clone(), load_balancer_id });
            // The call outlives this function, so that its outcome updates `unreachable`.
            calls.push(tokio::spawn(async move {
                let targets = nodes.call(&host, &request).await;
                let targets =
                    targets.inspect_err(|error| tracing::debug!(%host, %error, "failed to query target health"));
                (is_awaited, targets.map(|targets| targets.map(|targets| NodeReport { targets })))
            }));
        }
        let mut deadline = Instant::now() + if awaited > 0 { CALL_TIMEOUT } else { STRAGGLER_TIMEOUT };
        let mut responses = Vec::new();
        while let Ok(Some(Ok((is_awaited, response)))) = tokio::time::timeout_at(deadline, calls.next()).await {
            if wait == Wait::Briefly && matches!(response, Ok(Some(_))) {
                deadline = deadline.min(Instant::now() + STRAGGLER_TIMEOUT);
            }
            responses.push(response);
            awaited -= usize::from(is_awaited);
            if is_awaited && awaited == 0 {
                break;
            }
        }
        responses
    }
}
