//! The sql-nodes: calling them, and routing connections to primaries.

use crate::addresses::Addresses;
use breakwater_meta::Mirror;
use breakwater_meta::records::{NodeRecord, from_message, from_stored, to_stored};
use breakwater_outages::Endpoints;
use breakwater_resources::vpcs::scope_of;
use breakwater_resources::zones;
use breakwater_sql_contract::{DatabaseRecord, NodeRequest, NodeResponse, PREFIX, Report};
use breakwater_transport::{Kind, Transport};
use breakwater_types::{Formats, NodeKind, NodeName, Region, Zone};
use bytes::Bytes;
use futures::future::join_all;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

pub const POLL_TIMEOUT: Duration = Duration::from_secs(1);

pub struct Hosts {
    pub transport: Arc<Transport>,
    /// A mirror of the region's nodes.
    pub nodes: Arc<Mirror>,
    /// A mirror of [`PREFIX`].
    pub databases: Arc<Mirror>,
    pub endpoints: Endpoints,
    pub formats: Arc<Formats>,
}

/// A host's response to a poll.
pub struct Host {
    pub node: NodeName,
    pub zone: Option<Zone>,
    pub is_draining: bool,
    pub reports: Vec<Report>,
    /// The installed versions of PostgreSQL.
    pub versions: Vec<String>,
}

impl Hosts {
    fn sql_nodes(&self) -> Vec<NodeRecord> {
        NodeRecord::of_kind(&self.nodes, NodeKind::Sql)
    }

    pub fn zone_of(&self, node: &NodeName) -> Option<Zone> {
        self.sql_nodes().into_iter().find(|record| record.name == *node).and_then(|node| node.zone)
    }

    /// The error is that of the transport. The host's own is in the response.
    pub async fn send(
        &self,
        node: &NodeName,
        request: &NodeRequest,
        deadline: Instant,
    ) -> Result<NodeResponse, String> {
        let payload = Bytes::from(to_stored(request)?);
        let response = self.transport.call(node, Kind::Engines, 0, payload, deadline).await;
        from_message(&response.map_err(|e| format!("{node}: {e}"))?)
    }

    pub async fn call(
        &self,
        node: &NodeName,
        request: &NodeRequest,
        timeout: Duration,
    ) -> Result<NodeResponse, String> {
        match self.send(node, request, Instant::now() + timeout).await? {
            NodeResponse::Failed(error) => Err(error),
            response => Ok(response),
        }
    }

    async fn poll(&self, node: NodeRecord) -> Option<Host> {
        let response = self.call(&node.name, &NodeRequest::Reports, POLL_TIMEOUT).await;
        let Ok(NodeResponse::Reports { reports, versions }) = response else { return None };
        Some(Host { node: node.name, zone: node.zone, is_draining: node.is_draining, reports, versions })
    }

    /// Polls all hosts, and returns those that respond.
    pub async fn reachable(&self) -> Vec<Host> {
        join_all(self.sql_nodes().into_iter().map(|node| self.poll(node))).await.into_iter().flatten().collect()
    }

    /// Returns AWS's names of the zones that have a sql-node.
    pub fn zone_names(&self, region: &Region) -> BTreeSet<String> {
        self.sql_nodes().into_iter().filter_map(|node| Some(zones::aws_name(region, &node.zone?))).collect()
    }

    /// Returns the edge's routes: each endpoint's port with the address of its primary, unless that is being promoted.
    pub fn routes(&self, endpoints: &Addresses) -> Vec<Value> {
        let addresses: BTreeMap<NodeName, std::net::IpAddr> =
            self.sql_nodes().into_iter().map(|node| (node.name, node.rpc.ip())).collect();
        let all = self.databases.scan_prefix(PREFIX);
        let records = all.iter().filter_map(|entry| from_stored::<DatabaseRecord>(&entry.value).ok());
        let route = |record: DatabaseRecord| {
            let group = &record.group;
            // A database that waits for its final backup must not receive any more writes.
            let is_deleting = record.final_backup.is_some();
            let address = addresses.get(&group.primary).filter(|_| !group.is_promoting && !is_deleting);
            let to = address.map(|address| std::net::SocketAddr::new(*address, record.port()));
            // The instance's name is the last part of its key.
            let owner = String::from_utf8_lossy(&record.owner);
            let instance = owner.rsplit('/').next();
            let generation = group.generation + u64::from(is_deleting) * (1 << 32);
            let shared = json!({"port": endpoints.shared(&record).port(), "to": to, "generation": generation,
                   "account": scope_of(&record.owner).map(|scope| scope.account),
                   "instance": instance, "primary": group.primary, "standby": group.standby});
            let own = endpoints.chosen(&record);
            let own = own.map(|at| json!({"at": at.ip(), "port": at.port(), "to": to, "generation": generation}));
            self.with_faults(&record, std::iter::once(shared).chain(own).collect())
        };
        records.filter(|record| !record.is_deleted).flat_map(route).collect()
    }
}
