//! The hosts of databases, as a control node hears of them.

use crate::shapes::{invalid_combination, invalid_parameter};
use breakwater_aws::AwsError;
use breakwater_meta::Mirror;
use breakwater_meta::records::{NODES, NodeRecord, from_message, from_stored, to_stored};
use breakwater_sql_contract::{DatabaseRecord, NodeRequest, NodeResponse, PREFIX, Report};
use breakwater_transport::{Kind, Transport};
use breakwater_types::{NodeKind, NodeName, Zone};
use bytes::Bytes;
use futures::future::join_all;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PATIENCE: Duration = Duration::from_secs(1);
const CHECK_MAX: Duration = Duration::from_secs(10);

pub struct Hosts {
    pub transport: Arc<Transport>,
    /// Of the region's nodes, whose addresses the transport is told elsewhere.
    pub nodes: Arc<Mirror>,
    /// Of [`PREFIX`].
    pub databases: Arc<Mirror>,
}

/// A host that answers.
pub struct Host {
    pub node: NodeName,
    pub zone: Option<Zone>,
    pub reports: Vec<Report>,
    /// Of PostgreSQL.
    pub versions: Vec<String>,
}

/// The newest version that hosts have, of those that begin with what is wished: `15` is each of `15.18`.
fn newest(hosts: &[Host], wished: Option<&str>) -> Option<String> {
    let suits = |version: &&String| {
        let rest = wished.map_or(Some(""), |wished| version.strip_prefix(wished));
        wished.is_none() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    };
    let number = |version: &&String| -> Vec<u32> { version.split('.').filter_map(|part| part.parse().ok()).collect() };
    hosts.iter().flat_map(|host| &host.versions).filter(suits).max_by_key(number).cloned()
}

fn lacking(hosts: &[Host], version: Option<&str>, count: usize) -> AwsError {
    if let Some(version) = version
        && newest(hosts, None).is_some()
        && newest(hosts, Some(version)).is_none()
    {
        return invalid_combination(format!("Cannot find version {version} for postgres"));
    }
    let zones: BTreeSet<_> = hosts.iter().filter(|host| !host.versions.is_empty()).map(|host| &host.zone).collect();
    let message = format!(
        "{count} Availability Zones with hosts that have PostgreSQL are needed, and there are {}. On Debian `apt-get install \
         postgresql` brings it.",
        zones.len()
    );
    AwsError::client("InsufficientDBInstanceCapacity", message)
}

impl Hosts {
    fn known(&self) -> Vec<NodeRecord> {
        let all = self.nodes.scan_prefix(NODES);
        let nodes = all.iter().filter_map(|entry| from_stored::<NodeRecord>(&entry.value).ok());
        nodes.filter(|node| node.kind == NodeKind::Sql).collect()
    }

    pub fn zone_of(&self, node: &NodeName) -> Option<Zone> {
        self.known().into_iter().find(|known| known.name == *node).and_then(|node| node.zone)
    }

    pub async fn ask(&self, node: &NodeName, question: &NodeRequest, limit: Duration) -> Result<NodeResponse, String> {
        let question = Bytes::from(to_stored(question)?);
        let answer = self.transport.call(node, Kind::Engines, 0, question, Instant::now() + limit).await;
        match from_message(&answer.map_err(|e| format!("{node}: {e}"))?)? {
            NodeResponse::Failed(why) => Err(why),
            answer => Ok(answer),
        }
    }

    async fn look(&self, node: NodeRecord) -> Option<Host> {
        match self.ask(&node.name, &NodeRequest::Reports, PATIENCE).await {
            Ok(NodeResponse::Reports { reports, versions }) => {
                Some(Host { node: node.name, zone: node.zone, reports, versions })
            }
            _ => None,
        }
    }

    /// Of the hosts, in order.
    pub fn zones(&self) -> BTreeSet<Zone> {
        self.known().into_iter().filter_map(|node| node.zone).collect()
    }

    /// Asks a host that has the newest of these versions of PostgreSQL.
    pub async fn ask_one(
        &self,
        version: &str,
        question: impl Fn(String) -> NodeRequest,
    ) -> Result<NodeResponse, Result<AwsError, String>> {
        let hosts = self.all().await;
        let Some(version) = newest(&hosts, Some(version)) else { return Err(Ok(lacking(&hosts, Some(version), 1))) };
        let host = hosts.iter().find(|host| host.versions.contains(&version));
        let Some(host) = host else { return Err(Ok(lacking(&hosts, Some(&version), 1))) };
        self.ask(&host.node, &question(version), CHECK_MAX).await.map_err(Err)
    }

    /// Those that answer now.
    pub async fn all(&self) -> Vec<Host> {
        join_all(self.known().into_iter().map(|node| self.look(node))).await.into_iter().flatten().collect()
    }

    /// Hosts for copies of a database, the one with the fewest first and each in another zone, with the version that they have.
    /// `first` is the zone where one is wished, `but` are hosts that have a copy.
    pub async fn choose(
        &self,
        version: Option<&str>,
        count: usize,
        first: Option<&str>,
        but: &[NodeName],
    ) -> Result<(Vec<NodeName>, String), AwsError> {
        let mut hosts = self.all().await;
        let version = match newest(&hosts, version) {
            Some(version) => version,
            None => return Err(lacking(&hosts, version, count)),
        };
        let taken: Vec<Option<Zone>> = but.iter().map(|node| self.zone_of(node)).collect();
        hosts.retain(|host| host.versions.contains(&version) && !taken.contains(&host.zone));
        let is_first = |host: &Host| host.zone.as_ref().is_some_and(|zone| Some(zone.as_str()) == first);
        if let Some(zone) = first.filter(|_| !hosts.iter().any(is_first)) {
            return Err(invalid_parameter(format!("Invalid availability zone: {zone} has no host that runs it now.")));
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
            false => Err(lacking(&hosts, Some(&version), count)),
        }
    }

    /// Where the edge is to lead connections: each endpoint's port with its primary, if that takes writes.
    pub fn routes(&self, first_port: u16) -> Vec<Value> {
        let addresses: BTreeMap<NodeName, std::net::IpAddr> =
            self.known().into_iter().map(|node| (node.name, node.rpc.ip())).collect();
        let all = self.databases.scan_prefix(PREFIX);
        let records = all.iter().filter_map(|entry| from_stored::<DatabaseRecord>(&entry.value).ok());
        let route = |record: DatabaseRecord| {
            let group = &record.group;
            // Nothing is written any more to one that is to end with its last backup.
            let ends = record.final_backup.is_some();
            let address = addresses.get(&group.primary).filter(|_| !group.is_promoting && !ends);
            let to = address.map(|address| std::net::SocketAddr::new(*address, record.port()));
            // The instance's name ends its key.
            let owner = String::from_utf8_lossy(&record.owner);
            let instance = owner.rsplit('/').next();
            json!({"port": first_port + record.number, "to": to, "generation": group.generation + u64::from(ends) * (1 << 32),
                   "instance": instance, "primary": group.primary, "standby": group.standby})
        };
        records.filter(|record| !record.is_deleted).map(route).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_found_by_what_it_begins_with() {
        let host = |versions: &[&str]| Host {
            node: "sql-node-a1".parse().unwrap(),
            zone: None,
            reports: vec![],
            versions: versions.iter().map(|v| (*v).to_owned()).collect(),
        };
        let hosts = [host(&["9.6.24", "15.9"]), host(&["15.18", "15.9"])];
        let found = |wished| newest(&hosts, wished);
        assert_eq!((found(None), found(Some("15.9"))), (Some("15.18".to_owned()), Some("15.9".to_owned())));
        assert_eq!((found(Some("15")), found(Some("1")), found(Some("15.1"))), (Some("15.18".to_owned()), None, None));
        assert_eq!(lacking(&hosts, Some("17"), 1).code, "InvalidParameterCombination");
        assert_eq!(lacking(&[host(&[])], Some("17"), 1).code, "InsufficientDBInstanceCapacity");
    }
}
