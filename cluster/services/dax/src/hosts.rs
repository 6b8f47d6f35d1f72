//! The hosts of DAX's nodes: polling them, placing new nodes on them, and routing connections to them.

use crate::health::Health;
use crate::prelude::{AwsError, invalid};
use breakwater_dax_contract::{CLUSTERS, ClusterRecord, NodeRequest};
use breakwater_meta::Mirror;
use breakwater_meta::records::{NodeRecord, from_message, from_stored, to_stored};
use breakwater_resources::vpcs::scope_of;
use breakwater_resources::zones;
use breakwater_transport::{Kind, Transport};
use breakwater_types::{NodeKind, NodeName, Region, Zone};
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const POLL_TIMEOUT: Duration = Duration::from_millis(700);

/// For each cluster, the hosts on which its node accepts connections.
pub type RunningNodes = BTreeMap<String, Vec<NodeName>>;

pub struct Hosts {
    pub region: Region,
    pub transport: Arc<Transport>,
    /// A mirror of the region's nodes.
    pub nodes: Arc<Mirror>,
    /// A mirror of [`CLUSTERS`].
    pub clusters: Arc<Mirror>,
    /// The endpoint of the first cluster's first node, if clients reach nodes through the edges.
    published: Option<SocketAddrV4>,
    /// The result of the last background poll.
    pub running: Mutex<RunningNodes>,
    pub(crate) health: Mutex<Health>,
    /// The hosts that responded to the last poll.
    responding: Mutex<BTreeSet<NodeName>>,
}

impl Hosts {
    pub fn new(
        region: Region,
        transport: Arc<Transport>,
        nodes: Arc<Mirror>,
        clusters: Arc<Mirror>,
        published: Option<SocketAddrV4>,
    ) -> Self {
        let (running, health, responding) = Default::default();
        Hosts { region, transport, nodes, clusters, published, running, health, responding }
    }

    pub fn records(&self) -> Vec<ClusterRecord> {
        self.clusters.scan_prefix(CLUSTERS).iter().filter_map(|entry| from_stored(&entry.value).ok()).collect()
    }

    fn dax_nodes(&self) -> Vec<NodeRecord> {
        NodeRecord::of_kind(&self.nodes, NodeKind::Dax)
    }

    pub fn address(&self, host: &NodeName) -> Option<IpAddr> {
        self.dax_nodes().into_iter().find(|node| node.name == *host).map(|node| node.rpc.ip())
    }

    /// Where clients reach the cluster's node with this index.
    pub fn endpoint(&self, cluster: &ClusterRecord, index: usize) -> Option<SocketAddr> {
        let direct = || Some(SocketAddr::new(self.address(cluster.nodes.get(index)?)?, cluster.port()));
        self.published.map(|first| cluster.published(first, index)).or_else(direct)
    }

    pub fn zone_of(&self, host: &NodeName) -> Option<Zone> {
        self.dax_nodes().into_iter().find(|node| node.name == *host).and_then(|node| node.zone)
    }

    /// Returns the zones that have a host, in order.
    pub fn zones(&self) -> Vec<String> {
        let zones: BTreeSet<String> =
            self.dax_nodes().into_iter().filter_map(|node| Some(zones::aws_name(&self.region, &node.zone?))).collect();
        zones.into_iter().collect()
    }

    async fn query(&self, host: NodeName) -> Option<(NodeName, Vec<String>)> {
        let request = Bytes::from(to_stored(&NodeRequest::Running).ok()?);
        let response =
            self.transport.call(&host, Kind::Engines, 0, request, Instant::now() + POLL_TIMEOUT).await.ok()?;
        Some((host, from_message(&response).ok()?))
    }

    /// Polls all hosts, updates the nodes' health, and returns the nodes that are running.
    pub async fn poll(&self) -> RunningNodes {
        let responses = join_all(self.dax_nodes().into_iter().map(|node| self.query(node.name))).await;
        *self.responding.lock() = responses.iter().flatten().map(|(host, _)| host.clone()).collect();
        let mut running = RunningNodes::new();
        for (host, clusters) in responses.into_iter().flatten() {
            for cluster in clusters {
                running.entry(cluster).or_default().push(host.clone());
            }
        }
        let clusters = self.records();
        self.health.lock().update(Instant::now(), &clusters, &running);
        running
    }

    /// Chooses a separate host for each new node, starting with the `requested` zones in order.
    pub async fn choose_hosts(
        &self,
        count: usize,
        excluded: &[NodeName],
        requested: &[String],
    ) -> Result<Vec<NodeName>, AwsError> {
        self.poll().await;
        let mut free: Vec<NodeRecord> =
            self.dax_nodes().into_iter().filter(|node| !node.is_draining && !excluded.contains(&node.name)).collect();
        // Responding hosts come first, because a node on any other would start only when its host recovers.
        let responding = self.responding.lock().clone();
        let clusters = self.records();
        let load = |node: &NodeRecord| clusters.iter().filter(|cluster| cluster.nodes.contains(&node.name)).count();
        let all = self.dax_nodes();
        // The hosts of a zone are used in the order of their load, and each zone gets one node before any gets two.
        let rank_in_zone = |node: &NodeRecord| {
            let precedes =
                |other: &NodeRecord| !other.is_draining && (load(other), &other.name) < (load(node), &node.name);
            all.iter()
                .filter(|other| other.zone == node.zone && (excluded.contains(&other.name) || precedes(other)))
                .count()
        };
        free.sort_by_cached_key(|node| (!responding.contains(&node.name), rank_in_zone(node)));
        let mut chosen: Vec<NodeName> = Vec::new();
        for zone in requested {
            let own_name = zones::own_name(&self.region, zone);
            let is_in_zone = |node: &&NodeRecord| node.zone.as_ref().is_some_and(|zone| zone.as_str() == own_name);
            let Some(node) = free.iter().filter(is_in_zone).find(|node| !chosen.contains(&node.name)) else {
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
            false => Err(AwsError::client(
                "InsufficientClusterCapacityFault",
                format!(
                    "The region has {} hosts for nodes, and a cluster has at most one on each.",
                    self.dax_nodes().len()
                ),
            )),
        }
    }

    /// Returns the edge's routes, from each cluster's endpoint to one of its running nodes.
    pub fn routes(&self, first_port: u16) -> Vec<Value> {
        let running = self.running.lock();
        let route = |cluster: ClusterRecord| {
            let node = running.get(&cluster.id).into_iter().flatten().find(|host| cluster.nodes.contains(host));
            let to = node.and_then(|host| self.address(host)).map(|address| SocketAddr::new(address, cluster.port()));
            json!({"port": first_port + cluster.number, "to": to, "generation": 1, "cluster": cluster.name, "node": node,
                   "account": scope_of(&cluster.owner).map(|scope| scope.account)})
        };
        let clusters = self.records();
        let nodes =
            clusters.iter().flat_map(|cluster| cluster.nodes.iter().enumerate().map(move |node| (cluster, node)));
        let of_nodes = nodes.filter_map(|(cluster, (index, host))| {
            let at = cluster.published(self.published?, index);
            // Without a route the edge refuses connections, and clients turn to another node at once.
            let address = self.address(host).filter(|_| running.get(&cluster.id).is_some_and(|hosts| hosts.contains(host)))?;
            Some(json!({"at": at.ip(), "port": at.port(), "to": SocketAddr::new(address, cluster.port()), "generation": 1}))
        });
        clusters.iter().cloned().map(route).chain(of_nodes).collect()
    }
}
