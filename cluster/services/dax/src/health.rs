//! Which nodes of clusters are down. Each control node derives this from its polls of the hosts; nothing is stored.

use crate::context::{Context, node_id};
use crate::hosts::RunningNodes;
use breakwater_dax_contract::ClusterRecord;
use breakwater_types::NodeName;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// This is longer than a new node takes to start, or a busy host to respond again.
const GRACE_PERIOD: Duration = Duration::from_secs(5);

/// A cluster's id, and a host.
pub type NodeKey = (String, NodeName);

#[derive(Clone, Copy, Default)]
struct NodeHealth {
    has_run: bool,
    missing_since: Option<Instant>,
}

#[derive(Default)]
pub struct Health(BTreeMap<NodeKey, NodeHealth>);

impl Health {
    /// Also drops the nodes that no longer exist.
    pub fn update(&mut self, now: Instant, clusters: &[ClusterRecord], running: &RunningNodes) {
        let previous = std::mem::take(&mut self.0);
        for cluster in clusters {
            for host in &cluster.nodes {
                let key = (cluster.id.clone(), host.clone());
                let before = previous.get(&key).copied().unwrap_or_default();
                let health = match running.get(&cluster.id).is_some_and(|hosts| hosts.contains(host)) {
                    true => NodeHealth { has_run: true, missing_since: None },
                    false => NodeHealth { missing_since: before.missing_since.or(Some(now)), ..before },
                };
                self.0.insert(key, health);
            }
        }
    }

    fn of(&self, cluster: &ClusterRecord, host: &NodeName) -> NodeHealth {
        self.0.get(&(cluster.id.clone(), host.clone())).copied().unwrap_or_default()
    }

    pub fn is_down(&self, cluster: &ClusterRecord, host: &NodeName) -> bool {
        self.of(cluster, host).missing_since.is_some_and(|since| since.elapsed() >= GRACE_PERIOD)
    }

    /// Whether a node that isn't running may still be starting for the first time.
    pub fn is_new(&self, cluster: &ClusterRecord, host: &NodeName) -> bool {
        !self.of(cluster, host).has_run && !self.is_down(cluster, host)
    }
}

pub fn down_clause(cluster: &ClusterRecord, n: usize, host: &NodeName) -> String {
    format!(
        "{} is down: its host {host} doesn't respond, or can't listen on port {}",
        node_id(&cluster.name, n),
        cluster.port()
    )
}

/// Returns a sentence for each cluster with a node that is down. It reads only this node's memory.
pub fn degraded(ctx: &Context) -> Vec<String> {
    let clusters = ctx.hosts.records();
    let health = ctx.hosts.health.lock();
    let sentence = |cluster: &ClusterRecord| {
        let down = cluster.nodes.iter().enumerate().filter(|(_, host)| health.is_down(cluster, host));
        let clauses: Vec<String> = down.map(|(n, host)| format!("node {}", down_clause(cluster, n, host))).collect();
        let (name, account) = (&cluster.name, &cluster.account);
        (!clauses.is_empty()).then(|| format!("DAX cluster {name} of account {account}: {}.", clauses.join("; ")))
    };
    clusters.iter().filter_map(sentence).collect()
}
