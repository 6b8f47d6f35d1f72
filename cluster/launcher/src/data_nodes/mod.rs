//! Adds, drains and removes the data nodes of a running region. The control nodes move the replicas.
//!
//! Every step can be repeated, so an interrupted command continues when it is run again. A [`Region`] that was opened before
//! a change has the previous hosts: use [`Region::reopen`].

mod layout;
mod lists;

pub use layout::{DataNode, DataNodeChanges};
pub(crate) use lists::write_prometheus_targets;

use crate::hosts::{Place, ZONES};
use crate::region::write_container_settings;
use crate::tables::{self, Partitions};
use crate::{Host, Region, Status, programs, sandbox, upgrade};
use anyhow::{Context, Result, bail, ensure};
use breakwater_identity::{identity_dir, replace_host};
use breakwater_types::{NodeKind, NodeName};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::path::Path;
use std::time::{Duration, Instant};

const READY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const REPORT_INTERVAL: Duration = Duration::from_secs(3);
/// Waiting outlasts an election of the control store.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Where docker-compose.yml mounts a host's folder.
pub(crate) const CONTAINER_HOST_DIR: &str = "/var/lib/breakwater";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    Active,
    Draining,
    Lost,
    Removed,
}

impl NodeState {
    pub fn word(self) -> &'static str {
        match self {
            NodeState::Active => "active",
            NodeState::Draining => "draining",
            NodeState::Lost => "lost",
            NodeState::Removed => "removed",
        }
    }
}

/// A data node as the control nodes report it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeSummary {
    pub node: String,
    pub zone: Option<String>,
    pub state: NodeState,
    pub replicas: u64,
    pub leaders: u64,
    pub bytes: u64,
}

fn call(region: &Region, action: &str, node: Option<&NodeName>) -> Result<Vec<NodeSummary>> {
    let request = node.map_or_else(|| json!({"action": action}), |node| json!({"action": action, "node": node}));
    let response = region.call_control("/dynamodb/nodes", &request)?;
    Vec::deserialize(&response["nodes"]).context("failed to parse the control node's list of data nodes")
}

/// Lists the data nodes. A removed one is listed until its last replica has been replaced.
pub fn list(region: &Region) -> Result<Vec<NodeSummary>> {
    let mut nodes = call(region, "list", None)?;
    nodes.retain(|node| node.state != NodeState::Removed || node.replicas > 0);
    nodes.sort_by_key(|node| DataNode::parse(&node.node));
    Ok(nodes)
}

fn find<'a>(region: &'a Region, name: &str) -> Result<&'a Host> {
    let host = region.hosts.iter().find(|host| host.kind == NodeKind::Dynamo && host.name.as_str() == name);
    host.with_context(|| format!("there is no data node {name:?}: {} lists them", region.hints.command("node list")))
}

/// Brings the edge's, DAX's and Prometheus's lists of data nodes up to date.
pub(crate) fn publish(region: &Region) -> Result<()> {
    lists::publish(region, &region.hosts)?;
    write_prometheus_targets(&region.root, &region.hosts)
}

/// Adds a data node to a zone, such as `az-b`, and returns its name once it serves requests.
pub fn add(region: &Region, zone: &str, report: &mut dyn FnMut(&str)) -> Result<String> {
    let letter = ZONES.into_iter().find(|letter| format!("az-{letter}") == region.settings.own_zone_name(zone));
    let letter = letter.with_context(|| format!("there is no zone {zone:?}: the zones are az-a, az-b and az-c"))?;
    let _lock = upgrade::lock(region)?;
    // Nothing changes unless the control nodes are able to use the new node.
    list(region)?;
    if region.place == Place::Processes {
        programs::must_be_there(&region.binaries)?;
    }
    let mut changes = DataNodeChanges::load(&region.root)?;
    let is_resumed = changes.joining.iter().any(|node| node.zone == letter);
    let node = changes.add(letter, region.settings.dynamo_nodes_per_zone)?;
    changes.save(&region.root)?;

    let region = region.reopen()?;
    let host = find(&region, &node.to_string())?;
    region.initialise(None)?;
    let has_token = identity_dir(&region.root, &host.name).join("join-token").exists();
    if is_resumed && has_token && region.driver.is_down(host) {
        // The interrupted command may have given the token's hash to only some of the control nodes.
        replace_host(&region.root, &host.name)?;
    }
    if region.place == Place::Containers {
        write_container_settings(&region.root, &region.settings, &region.hosts, host, Path::new(CONTAINER_HOST_DIR))?;
    }
    // DAX has to follow the node's writes before it leads a partition.
    publish(&region)?;
    report(&format!("starting {}", host.name));
    let before = region.restart_counts();
    region.driver.start(host)?;
    region.wait_for_hosts(std::slice::from_ref(host), READY_TIMEOUT, &before, report)?;
    lists::wait_for_edge(&region, host, true);
    changes.joining.remove(&node);
    changes.save(&region.root)?;
    Ok(host.name.to_string())
}

/// Undoes [`drain`]: the node gets replicas again.
pub fn activate(region: &Region, name: &str) -> Result<()> {
    call(region, "add", Some(&find(region, name)?.name))?;
    publish(region)
}

/// Fails unless another node of the zone can take over the replicas of `host`.
fn ensure_successor(region: &Region, host: &Host, nodes: &[NodeSummary]) -> Result<()> {
    let is_active = |name: &str| nodes.iter().any(|node| node.node == name && node.state == NodeState::Active);
    let has_successor =
        region.hosts.iter().any(|other| other != host && other.zone == host.zone && is_active(other.name.as_str()));
    let zone = host.zone.as_ref().map_or("", |zone| zone.as_str());
    let add = region.hints.command(&format!("node add {zone}"));
    ensure!(has_successor, "{zone} has no other active data node for the replicas of {}: {add} adds one", host.name);
    Ok(())
}

/// Moves all replicas off a node, and waits until it has none. The node keeps running as a front door.
pub fn drain(region: &Region, name: &str, report: &mut dyn FnMut(&str)) -> Result<()> {
    let host = find(region, name)?;
    ensure_successor(region, host, &list(region)?)?;
    let mut nodes = call(region, "drain", Some(&host.name))?;
    let (mut listed_at, mut reported) = (Instant::now(), (0, Instant::now()));
    loop {
        let replicas = nodes.iter().find(|node| node.node == name).map_or(0, |node| node.replicas);
        if replicas == 0 {
            return Ok(());
        }
        if reported.0 == 0 || (reported.0 != replicas && reported.1.elapsed() > REPORT_INTERVAL) {
            report(&format!("moving {replicas} replica{} off {name}", if replicas == 1 { "" } else { "s" }));
            reported = (replicas, Instant::now());
        }
        std::thread::sleep(POLL_INTERVAL);
        match list(region) {
            Ok(current) => {
                let is_active = current.iter().any(|node| node.node == name && node.state == NodeState::Active);
                // One control node's cache may lag behind another's.
                if !is_active {
                    (nodes, listed_at) = (current, Instant::now());
                }
                ensure!(listed_at.elapsed() < UNAVAILABLE_TIMEOUT, "the drain of {name} was cancelled by `node add`");
            }
            Err(e) if listed_at.elapsed() > UNAVAILABLE_TIMEOUT => return Err(e),
            Err(_) => {}
        }
    }
}

/// Returns a partition that would be left without a majority of available replicas if `leaving` were deleted.
fn without_quorum(tables: &[Partitions], leaving: &str, is_available: impl Fn(&str) -> bool) -> Option<String> {
    tables.iter().find_map(|table| {
        let partition = table.partitions.iter().find(|partition| {
            let remaining = partition.replicas.iter().filter(|node| *node != leaving && is_available(node)).count();
            partition.replicas.iter().any(|node| node == leaving) && remaining <= partition.replicas.len() / 2
        })?;
        let index = table.index.as_ref().map(|index| format!(" index {index}")).unwrap_or_default();
        Some(format!("table {}{index} partition {}", table.table, partition.ordinal))
    })
}

/// A Raft group that has lost its majority for good can't be repaired.
fn ensure_quorums(region: &Region, host: &Host) -> Result<()> {
    let tables = tables::parse_description(&region.call_control("/dynamodb/partitions", &json!({}))?)?;
    let others: Vec<&Host> = region.hosts.iter().filter(|h| h.kind == NodeKind::Dynamo && *h != host).collect();
    let others = Status::gather_from(region, &others).hosts;
    let is_available = |name: &str| others.iter().any(|other| other.name == name && other.is_well());
    match without_quorum(&tables, host.name.as_str(), is_available) {
        Some(partition) => bail!(
            "{partition} needs the replica on {}, because another of its replicas is unavailable: {} shows which",
            host.name,
            region.hints.command("status")
        ),
        None => Ok(()),
    }
}

/// Removes a node and deletes its data and identity. A node that is ready is drained first, unless `now` is set. The
/// control nodes replace the replicas that it still has.
pub fn remove(region: &Region, name: &str, now: bool, report: &mut dyn FnMut(&str)) -> Result<()> {
    if let Some(node) = DataNode::parse(name).filter(|node| region.settings.data_nodes.removed.contains(node)) {
        let _lock = upgrade::lock(region)?;
        return delete_host(&region.reopen()?, node);
    }
    let host = find(region, name)?;
    let nodes = list(region)?;
    ensure_successor(region, host, &nodes)?;
    let is_member = nodes.iter().any(|node| node.node == name && node.state != NodeState::Removed);
    if !now && is_member && Status::gather_from(region, &[host]).hosts.iter().all(|status| status.is_well()) {
        // Without the lock, so that a node can be added meanwhile.
        drain(region, name, report)?;
    } else if !now && is_member {
        report(&format!("{name} is not ready, so it is removed without a drain"));
    }

    let _lock = upgrade::lock(region)?;
    let region = region.reopen()?;
    let host = find(&region, name)?;
    let node = DataNode::parse(name).with_context(|| format!("{name:?} is not the name of a data node"))?;
    ensure_successor(&region, host, &list(&region)?)?;
    ensure_quorums(&region, host)?;
    let remaining: Vec<Host> = region.hosts.iter().filter(|other| *other != host).cloned().collect();
    lists::publish(&region, &remaining)?;
    lists::wait_for_edge(&region, host, false);
    let was_running = !region.driver.is_down(host);
    if was_running {
        report(&format!("stopping {name}"));
        region.driver.power_off(host)?;
    }
    if let Err(e) = deregister(&region, host) {
        publish(&region)?;
        if was_running {
            report(&format!("starting {name} again"));
            region.driver.start(host)?;
        }
        return Err(e);
    }
    let mut changes = region.settings.data_nodes.clone();
    changes.remove(node);
    changes.save(&region.root)?;
    delete_host(&region.reopen()?, node)
}

fn deregister(region: &Region, host: &Host) -> Result<()> {
    // The control nodes don't know a node that never started.
    if call(region, "list", None)?.iter().any(|node| node.node == host.name.as_str()) {
        call(region, "remove", Some(&host.name))?;
    }
    Ok(())
}

/// Deletes what is left of a node that is no longer among the region's hosts.
fn delete_host(region: &Region, node: DataNode) -> Result<()> {
    let host = region.place.data_host(&region.settings, node)?;
    publish(region)?;
    region.driver.delete(&host)?;
    if identity_dir(&region.root, &host.name).exists() {
        // The control nodes stop accepting the host's keys. The new token is deleted with the folder.
        replace_host(&region.root, &host.name)?;
    }
    sandbox::remove_all(&host.dir(&region.root))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::Partition;

    #[test]
    fn a_node_is_needed_while_a_partition_has_no_majority_without_it() {
        let partition = Partition { replicas: ["a1", "b1", "c1"].map(str::to_owned).into(), ..Partition::default() };
        let (account, table) = ("1".to_owned(), "Music".to_owned());
        let tables = [Partitions {
            account,
            table,
            index: None,
            partitions: vec![partition],
            retired: 0,
            logical_partitions: 1,
        }];
        assert_eq!(without_quorum(&tables, "a1", |_| true), None);
        assert_eq!(without_quorum(&tables, "a1", |node| node != "a1"), None);
        assert_eq!(without_quorum(&tables, "a1", |node| node != "b1").as_deref(), Some("table Music partition 0"));
        assert_eq!(without_quorum(&tables, "a2", |_| false), None);
    }
}
