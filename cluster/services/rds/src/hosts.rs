//! The sql-nodes: calling them, choosing hosts for a database, and routing connections to primaries.

use crate::addresses::Addresses;
use crate::api::{invalid_combination, invalid_parameter};
use breakwater_aws::AwsError;
use breakwater_meta::Mirror;
use breakwater_meta::records::{NODES, NodeRecord, from_message, from_stored, to_stored};
use breakwater_outages::Endpoints;
use breakwater_resources::vpcs::scope_of;
use breakwater_resources::zones;
use breakwater_sql_contract::{DatabaseRecord, NodeRequest, NodeResponse, PREFIX, Report};
use breakwater_transport::{Kind, Transport};
use breakwater_types::{NodeKind, NodeName, Region, Zone};
use bytes::Bytes;
use futures::future::join_all;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const POLL_TIMEOUT: Duration = Duration::from_secs(1);

pub struct Hosts {
    pub transport: Arc<Transport>,
    /// A mirror of the region's nodes.
    pub nodes: Arc<Mirror>,
    /// A mirror of [`PREFIX`].
    pub databases: Arc<Mirror>,
    pub endpoints: Endpoints,
}

/// A host's response to a poll.
pub struct Host {
    pub node: NodeName,
    pub zone: Option<Zone>,
    pub reports: Vec<Report>,
    /// The installed versions of PostgreSQL.
    pub versions: Vec<String>,
}

pub fn major_version(version: &str) -> &str {
    version.split('.').next().unwrap_or_default()
}

/// Returns a key for sorting versions: `15.10` is newer than `15.9`.
pub fn version_numbers(version: &str) -> Vec<u32> {
    version.split('.').filter_map(|part| part.parse().ok()).collect()
}

/// `15` matches `15.18`, but `15.1` doesn't. Without a requested version, all match.
pub fn matches_version(version: &str, requested: Option<&str>) -> bool {
    let is_boundary = |rest: &str| rest.is_empty() || rest.starts_with('.');
    // Terraform sends an empty version if its configuration has none.
    requested.is_none_or(|requested| requested.is_empty() || version.strip_prefix(requested).is_some_and(is_boundary))
}

/// Returns the version that an installed one offers for a request: itself, or a requested earlier minor version, which
/// has the same features and file format.
pub fn offered_version(installed: &str, requested: Option<&str>) -> Option<String> {
    if matches_version(installed, requested) {
        return Some(installed.to_owned());
    }
    let requested = requested?;
    let [major, minor] = version_numbers(requested)[..] else { return None };
    let [installed_major, installed_minor] = version_numbers(installed)[..] else { return None };
    let is_earlier = major == installed_major && (1..installed_minor).contains(&minor);
    (is_earlier && requested == format!("{major}.{minor}")).then(|| requested.to_owned())
}

/// Returns the newest installed version that serves the request.
fn newest(hosts: &[Host], requested: Option<&str>) -> Option<String> {
    let installed = hosts.iter().flat_map(|host| &host.versions);
    installed
        .filter(|version| offered_version(version, requested).is_some())
        .max_by_key(|version| (matches_version(version, requested), version_numbers(version)))
        .cloned()
}

fn no_capacity(hosts: &[Host], version: Option<&str>, count: usize) -> AwsError {
    if let Some(version) = version
        && newest(hosts, None).is_some()
        && newest(hosts, Some(version)).is_none()
    {
        return invalid_combination(format!("Cannot find version {version} for postgres"));
    }
    let zones: BTreeSet<_> = hosts.iter().filter(|host| !host.versions.is_empty()).map(|host| &host.zone).collect();
    let message = format!(
        "The request needs {count} Availability Zones with PostgreSQL installed, but there are {}. On Debian, install \
         it with `apt-get install postgresql`.",
        zones.len()
    );
    AwsError::client("InsufficientDBInstanceCapacity", message)
}

impl Hosts {
    fn sql_nodes(&self) -> Vec<NodeRecord> {
        let all = self.nodes.scan_prefix(NODES);
        let nodes = all.iter().filter_map(|entry| from_stored::<NodeRecord>(&entry.value).ok());
        nodes.filter(|node| node.kind == NodeKind::Sql).collect()
    }

    pub fn zone_of(&self, node: &NodeName) -> Option<Zone> {
        self.sql_nodes().into_iter().find(|record| record.name == *node).and_then(|node| node.zone)
    }

    pub async fn call(
        &self,
        node: &NodeName,
        request: &NodeRequest,
        timeout: Duration,
    ) -> Result<NodeResponse, String> {
        let payload = Bytes::from(to_stored(request)?);
        let response = self.transport.call(node, Kind::Engines, 0, payload, Instant::now() + timeout).await;
        match from_message(&response.map_err(|e| format!("{node}: {e}"))?)? {
            NodeResponse::Failed(error) => Err(error),
            response => Ok(response),
        }
    }

    async fn poll(&self, node: NodeRecord) -> Option<Host> {
        let response = self.call(&node.name, &NodeRequest::Reports, POLL_TIMEOUT).await;
        let Ok(NodeResponse::Reports { reports, versions }) = response else { return None };
        Some(Host { node: node.name, zone: node.zone, reports, versions })
    }

    /// Polls all hosts, and returns those that respond.
    pub async fn reachable(&self) -> Vec<Host> {
        join_all(self.sql_nodes().into_iter().map(|node| self.poll(node))).await.into_iter().flatten().collect()
    }

    /// Returns AWS's names of the zones that have a sql-node.
    pub fn zone_names(&self, region: &Region) -> BTreeSet<String> {
        self.sql_nodes().into_iter().filter_map(|node| Some(zones::aws_name(region, &node.zone?))).collect()
    }

    /// Returns the versions of PostgreSQL that reachable hosts have installed.
    pub async fn versions(&self) -> BTreeSet<String> {
        self.reachable().await.into_iter().flat_map(|host| host.versions).collect()
    }

    /// Returns a host with the newest version that matches, and that version.
    pub async fn any_with(&self, requested: &str) -> Result<(NodeName, String), AwsError> {
        let hosts = self.reachable().await;
        let host_with =
            |version| Some((hosts.iter().find(|host| host.versions.contains(&version))?.node.clone(), version));
        newest(&hosts, Some(requested)).and_then(host_with).ok_or_else(|| no_capacity(&hosts, Some(requested), 1))
    }

    /// Chooses hosts in different zones for the copies of a database, and the version that they all have. The first
    /// host is in `first_zone` if that is given; otherwise hosts with fewer databases come first. The zones of
    /// `existing` copies are avoided.
    pub async fn choose(
        &self,
        version: Option<&str>,
        count: usize,
        first_zone: Option<&str>,
        existing: &[NodeName],
    ) -> Result<(Vec<NodeName>, String), AwsError> {
        let mut hosts = self.reachable().await;
        let version = newest(&hosts, version).ok_or_else(|| no_capacity(&hosts, version, count))?;
        let taken: Vec<Option<Zone>> = existing.iter().map(|node| self.zone_of(node)).collect();
        hosts.retain(|host| host.versions.contains(&version) && !taken.contains(&host.zone));
        let is_first = |host: &Host| host.zone.as_ref().is_some_and(|zone| Some(zone.as_str()) == first_zone);
        if let Some(zone) = first_zone.filter(|_| !hosts.iter().any(is_first)) {
            return Err(invalid_parameter(format!(
                "Invalid availability zone: {zone} has no reachable host with this engine version."
            )));
        }
        hosts.sort_by_key(|host| (!is_first(host), host.reports.len(), host.node.clone()));
        let mut chosen: Vec<&Host> = Vec::new();
        for host in &hosts {
            if chosen.len() < count && !chosen.iter().any(|other| other.zone == host.zone) {
                chosen.push(host);
            }
        }
        match chosen.len() == count {
            true => Ok((chosen.into_iter().map(|host| host.node.clone()).collect(), version)),
            false => Err(no_capacity(&hosts, Some(&version), count)),
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_version_with_the_requested_prefix_is_chosen() {
        let host = |versions: &[&str]| Host {
            node: "sql-node-a1".parse().unwrap(),
            zone: None,
            reports: vec![],
            versions: versions.iter().map(|v| (*v).to_owned()).collect(),
        };
        let hosts = [host(&["9.6.24", "15.9"]), host(&["15.18", "15.9"])];
        let found = |requested| newest(&hosts, requested);
        assert_eq!((found(None), found(Some("15.9"))), (Some("15.18".to_owned()), Some("15.9".to_owned())));
        assert_eq!((found(Some("15")), found(Some("1")), found(Some("15.19"))), (Some("15.18".to_owned()), None, None));
        assert_eq!(found(Some("15.1")).as_deref(), Some("15.18"));
        let offered =
            ["15.3", "14.3", "15.0", "15.03", "15.3.x"].map(|version| offered_version("15.18", Some(version)));
        assert_eq!(offered, [Some("15.3".to_owned()), None, None, None, None]);
        assert_eq!(no_capacity(&hosts, Some("17"), 1).code, "InvalidParameterCombination");
        assert_eq!(no_capacity(&[host(&[])], Some("17"), 1).code, "InsufficientDBInstanceCapacity");
    }
}
