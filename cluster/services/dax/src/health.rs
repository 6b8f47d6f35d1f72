//! Which nodes of clusters are down. Each control node derives this from its polls of the hosts; nothing is stored.

use crate::context::{Context, node_id};
use crate::events::SOURCE;
use crate::hosts::Seen;
use breakwater_dax_contract::ClusterRecord;
use breakwater_meta::Txn;
use breakwater_resources::event;
use breakwater_types::{NodeName, Region, Scope};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// Longer than a new node takes to start, or a busy host to respond again.
const GRACE: Duration = Duration::from_secs(5);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// A cluster's id, and a host.
type NodeKey = (String, NodeName);

#[derive(Clone, Copy, Default)]
struct NodeHealth {
    has_run: bool,
    missing_since: Option<Instant>,
}

#[derive(Default)]
pub struct Health(BTreeMap<NodeKey, NodeHealth>);

impl Health {
    /// Also drops the nodes that no longer exist.
    pub fn update(&mut self, now: Instant, clusters: &[ClusterRecord], running: &Seen) {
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

    fn is_down(&self, cluster: &ClusterRecord, host: &NodeName) -> bool {
        self.of(cluster, host).missing_since.is_some_and(|since| since.elapsed() >= GRACE)
    }

    /// Of a node that doesn't run: whether it may still be starting for the first time.
    pub fn is_new(&self, cluster: &ClusterRecord, host: &NodeName) -> bool {
        !self.of(cluster, host).has_run && !self.is_down(cluster, host)
    }
}

fn down_clause(cluster: &ClusterRecord, n: usize, host: &NodeName) -> String {
    format!(
        "{} is down: its host {host} doesn't respond, or can't listen on port {}",
        node_id(&cluster.name, n),
        cluster.port()
    )
}

/// A sentence for each cluster with a node that is down. It reads only this node's memory.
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

async fn record_event(ctx: &Context, cluster: &ClusterRecord, message: String) -> Result<(), String> {
    // The owner's key begins with `aws/ACCOUNT/REGION/`.
    let region = std::str::from_utf8(&cluster.owner).ok().and_then(|key| key.split('/').nth(2)?.parse::<Region>().ok());
    let scope = Scope::new(cluster.account.clone(), region.ok_or("the cluster's owner has no region")?);
    let op = event("dax", &scope, ctx.clock.unix_ms(), &cluster.name, (SOURCE, message)).map_err(|e| e.to_string())?;
    let txn = Txn { success: vec![op], ..Txn::default() };
    ctx.meta.txn(txn, Instant::now() + WRITE_TIMEOUT).await.map(|_| ()).map_err(|e| e.to_string())
}

/// On the leader, records an event when a node goes down, and another when it has recovered.
pub async fn report_faults(ctx: &Context, leads: &(dyn Fn() -> bool + Send + Sync)) {
    let mut reported: BTreeSet<NodeKey> = BTreeSet::new();
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        let clusters = if leads() { ctx.hosts.records() } else { Vec::new() };
        let previous = std::mem::take(&mut reported);
        for cluster in &clusters {
            for (n, host) in cluster.nodes.iter().enumerate() {
                let key = (cluster.id.clone(), host.clone());
                let mut is_down = ctx.hosts.health.lock().is_down(cluster, host);
                if is_down != previous.contains(&key) {
                    let message = match is_down {
                        true => format!("Node {}. It recovers when that is corrected.", down_clause(cluster, n, host)),
                        false => format!("Node {} recovered.", node_id(&cluster.name, n)),
                    };
                    if let Err(error) = record_event(ctx, cluster, message).await {
                        tracing::warn!(cluster = cluster.id, error, "failed to record an event of DAX, will retry");
                        is_down = !is_down;
                    }
                }
                reported.extend(is_down.then_some(key));
            }
        }
    }
}
