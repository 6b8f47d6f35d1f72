//! The hosts of DAX's nodes, as a control node hears of them.

use crate::health::Health;
use crate::prelude::{AwsError, fault, invalid};
use breakwater_build::boxed;
use breakwater_dax_contract::{CLUSTERS, ClusterRecord, NodeRequest};
use breakwater_meta::Mirror;
use breakwater_meta::records::{NODES, NodeRecord, from_message, from_stored, to_stored};
use breakwater_transport::{Kind, Transport};
use breakwater_types::{NodeKind, NodeName, Zone};
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PATIENCE: Duration = Duration::from_millis(700);
const EVERY: Duration = Duration::from_millis(500);

/// By cluster, the hosts whose nodes take connections.
pub type Seen = BTreeMap<String, Vec<NodeName>>;

pub struct Hosts {
    pub transport: Arc<Transport>,
    /// Of the region's nodes, whose addresses the transport is told elsewhere.
    pub nodes: Arc<Mirror>,
    /// Of [`CLUSTERS`].
    pub clusters: Arc<Mirror>,
    /// As of the last look.
    pub seen: Mutex<Seen>,
    pub(crate) health: Mutex<Health>,
    /// The hosts that responded to the last poll.
    responding: Mutex<BTreeSet<NodeName>>,
}

impl Hosts {
    pub fn new(transport: Arc<Transport>, nodes: Arc<Mirror>, clusters: Arc<Mirror>) -> Self {
        let (seen, health, responding) = Default::default();
        Hosts { transport, nodes, clusters, seen, health, responding }
    }

    pub fn records(&self) -> Vec<ClusterRecord> {
        self.clusters.scan_prefix(CLUSTERS).iter().filter_map(|entry| from_stored(&entry.value).ok()).collect()
    }

    fn known(&self) -> Vec<NodeRecord> {
        let all = self.nodes.scan_prefix(NODES);
        let nodes = all.iter().filter_map(|entry| from_stored::<NodeRecord>(&entry.value).ok());
        nodes.filter(|node| node.kind == NodeKind::Dax).collect()
    }

    pub fn address(&self, host: &NodeName) -> Option<IpAddr> {
        self.known().into_iter().find(|known| known.name == *host).map(|node| node.rpc.ip())
    }

    pub fn zone_of(&self, host: &NodeName) -> Option<Zone> {
        self.known().into_iter().find(|known| known.name == *host).and_then(|node| node.zone)
    }

    /// In order, each once.
    pub fn zones(&self) -> Vec<String> {
        let zones: BTreeSet<String> =
            self.known().into_iter().filter_map(|node| Some(node.zone?.to_string())).collect();
        zones.into_iter().collect()
    }

    async fn ask(&self, host: NodeName) -> Option<(NodeName, Vec<String>)> {
        let question = Bytes::from(to_stored(&NodeRequest::Running).ok()?);
        let answer = self.transport.call(&host, Kind::Engines, 0, question, Instant::now() + PATIENCE).await.ok()?;
        Some((host, from_message(&answer).ok()?))
    }

    /// Which nodes run now.
    pub async fn running(&self) -> Seen {
        let asked = join_all(self.known().into_iter().map(|node| self.ask(node.name))).await;
        *self.responding.lock() = asked.iter().flatten().map(|(host, _)| host.clone()).collect();
        let mut seen = Seen::new();
        for (host, clusters) in asked.into_iter().flatten() {
            for cluster in clusters {
                seen.entry(cluster).or_default().push(host.clone());
            }
        }
        let clusters = self.records();
        self.health.lock().update(Instant::now(), &clusters, &seen);
        seen
    }

    /// Looks again and again while there are clusters, for [`Hosts::routes`].
    #[boxed]
    pub async fn follow(self: Arc<Self>) {
        loop {
            if self.clusters.count_prefix(CLUSTERS) > 0 {
                let seen = self.running().await;
                *self.seen.lock() = seen;
            }
            tokio::time::sleep(EVERY).await;
        }
    }

    /// Hosts for further nodes, each in a zone of its own as far as that goes. `wished`: zones, in order.
    pub async fn choose(&self, count: usize, but: &[NodeName], wished: &[String]) -> Result<Vec<NodeName>, AwsError> {
        self.running().await;
        let mut free: Vec<NodeRecord> = self.known().into_iter().filter(|node| !but.contains(&node.name)).collect();
        // A node on a host that is down would start only when that returns.
        let responding = self.responding.lock().clone();
        free.sort_by_key(|node| !responding.contains(&node.name));
        let mut chosen: Vec<NodeName> = Vec::new();
        for zone in wished {
            let is_there = |node: &&NodeRecord| node.zone.as_ref().is_some_and(|known| known.as_str() == zone);
            let Some(node) = free.iter().filter(is_there).find(|node| !chosen.contains(&node.name)) else {
                return Err(invalid(format!("Availability Zone {zone} has no host for another node.")));
            };
            chosen.push(node.name.clone());
        }
        chosen.truncate(count);
        let rest: Vec<NodeName> =
            free.into_iter().map(|node| node.name).filter(|name| !chosen.contains(name)).collect();
        chosen.extend(rest.into_iter().take(count - chosen.len()));
        match chosen.len() == count {
            true => Ok(chosen),
            false => Err(fault(
                "InsufficientClusterCapacityFault",
                format!(
                    "The region has {} hosts for nodes, and a cluster has at most one on each.",
                    self.known().len()
                ),
            )),
        }
    }

    /// Where the edge is to lead new connections to each cluster's endpoint: to a node that runs.
    pub fn routes(&self, first_port: u16) -> Vec<Value> {
        let seen = self.seen.lock();
        let route = |cluster: ClusterRecord| {
            let running = seen.get(&cluster.id).into_iter().flatten().find(|host| cluster.nodes.contains(host));
            let to =
                running.and_then(|host| self.address(host)).map(|address| SocketAddr::new(address, cluster.port()));
            json!({"port": first_port + cluster.number, "to": to, "generation": 1, "cluster": cluster.name, "node": running})
        };
        self.records().into_iter().map(route).collect()
    }
}
