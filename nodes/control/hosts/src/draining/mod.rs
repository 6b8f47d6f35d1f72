//! Moves databases, caches and DAX nodes off draining hosts, to the hosts of the same zone. Each step is one compare-and-set
//! of the resource's record, and the next one follows from that record alone.

mod caches;
mod databases;

use crate::{Context, deadline, work};
use breakwater_cache_contract::servers::{CACHES, CacheRecord};
use breakwater_dax_contract::{CLUSTERS, ClusterRecord};
use breakwater_meta::Op;
use breakwater_meta::records::NodeRecord;
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_sql_contract::{DatabaseRecord, PREFIX};
use breakwater_types::{NodeKind, NodeName, Zone};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Has a key for each cache that has a temporary member.
const TEMPORARY_MEMBERS: &str = "engines/temporary-cache-members/";

/// The hosts of one kind.
struct Hosts {
    nodes: Vec<NodeRecord>,
    /// The number of servers on each host that responds.
    load: BTreeMap<NodeName, usize>,
}

impl Hosts {
    fn new(ctx: &Context, kind: NodeKind) -> Hosts {
        Hosts { nodes: ctx.peers.of_kind(kind), load: BTreeMap::new() }
    }

    fn is_draining(&self, name: &NodeName) -> bool {
        self.nodes.iter().any(|node| node.name == *name && node.is_draining)
    }

    fn zone_of(&self, name: &NodeName) -> Option<&Zone> {
        self.nodes.iter().find(|node| node.name == *name)?.zone.as_ref()
    }

    /// Chooses the host with the least load in the zone of `leaving`.
    fn take_successor(&mut self, leaving: &NodeName, excluded: &[NodeName]) -> Option<NodeName> {
        let is_eligible = |name: &NodeName| {
            self.zone_of(name) == self.zone_of(leaving) && !self.is_draining(name) && !excluded.contains(name)
        };
        let name = self.load.iter().filter(|(name, _)| is_eligible(name)).min_by_key(|(_, load)| **load)?.0.clone();
        *self.load.get_mut(&name)? += 1;
        Some(name)
    }

    /// `responses` are in the order of the nodes.
    fn record_poll<R>(&mut self, responses: Vec<Option<Vec<R>>>) -> BTreeMap<NodeName, Vec<R>> {
        let named = self.nodes.iter().zip(responses).filter_map(|(node, reports)| Some((node.name.clone(), reports?)));
        let reports = BTreeMap::from_iter(named);
        self.load = reports.iter().map(|(name, reports)| (name.clone(), reports.len())).collect();
        reports
    }
}

async fn move_databases(ctx: &Context, pass: &Pass) -> Result<(), TaskError> {
    let mut hosts = Hosts::new(ctx, NodeKind::Sql);
    let entries = ctx.engines.scan_prefix(PREFIX);
    let mut moving = Vec::from_iter(pass.decode_all::<DatabaseRecord>(&entries));
    moving.retain(|it| {
        databases::can_move(&it.record) && databases::leaving(&it.record.nodes, &it.record.group, &hosts).is_some()
    });
    if moving.is_empty() {
        return Ok(());
    }
    let responses = join_all(hosts.nodes.iter().map(|node| work::sql_reports(ctx, &node.name))).await;
    let reports = hosts.record_poll(responses);
    for mut database in moving {
        let record = &mut database.record;
        let serving =
            record.nodes.iter().filter(|host| reports.get(*host).is_some_and(|it| work::is_serving(record, host, it)));
        let serving = Vec::from_iter(serving.cloned());
        let Some(step) = databases::next_step(&record.nodes, &record.group, &serving, &mut hosts) else { continue };
        tracing::info!(database = record.id, ?step, "moving a database");
        step.apply(record);
        pass.write(vec![database.unchanged()], vec![database.put()?]).await?;
    }
    Ok(())
}

async fn move_caches(ctx: &Context, pass: &Pass) -> Result<(), TaskError> {
    let mut hosts = Hosts::new(ctx, NodeKind::Cache);
    let markers = ctx.engines.scan_prefix(TEMPORARY_MEMBERS.as_bytes());
    if markers.is_empty() && !hosts.nodes.iter().any(|node| node.is_draining) {
        return Ok(());
    }
    for marker in
        markers.iter().filter(|it| ctx.engines.get(&[CACHES, &it.key[TEMPORARY_MEMBERS.len()..]].concat()).is_none())
    {
        pass.write(Vec::new(), vec![Op::Delete { key: marker.key.to_vec() }]).await?;
    }
    let entries = ctx.engines.scan_prefix(CACHES);
    let responses = join_all(hosts.nodes.iter().map(|node| work::cache_reports(ctx, &node.name))).await;
    let reports = hosts.record_poll(responses);
    for mut cache in pass.decode_all::<CacheRecord>(&entries) {
        let record = &mut cache.record;
        let key = format!("{TEMPORARY_MEMBERS}{}", record.id).into_bytes();
        let mut has_temporary = ctx.platform.meta.get(&key, deadline()).await?.is_some();
        let synced = record
            .members
            .iter()
            .filter(|it| reports.get(&it.host).is_some_and(|all| work::is_synced(record, it.n, all)));
        let synced = Vec::from_iter(synced.map(|member| member.n));
        if caches::advance(record, &mut has_temporary, &synced, &mut hosts).is_some() {
            let marker = if has_temporary { Op::put(key, "") } else { Op::Delete { key } };
            pass.write(vec![cache.unchanged()], vec![cache.put()?, marker]).await?;
        }
    }
    Ok(())
}

/// A node of DAX starts empty on its new host.
async fn move_dax_nodes(ctx: &Context, pass: &Pass) -> Result<(), TaskError> {
    let mut hosts = Hosts::new(ctx, NodeKind::Dax);
    let entries = ctx.engines.scan_prefix(CLUSTERS);
    let clusters = Vec::from_iter(pass.decode_all::<ClusterRecord>(&entries));
    let load = |name: &NodeName| clusters.iter().filter(|cluster| cluster.record.nodes.contains(name)).count();
    let connected = hosts.nodes.iter().filter(|node| ctx.peers.transport.is_connected(&node.name));
    hosts.load = connected.map(|node| (node.name.clone(), load(&node.name))).collect();
    for mut cluster in clusters {
        let nodes = &mut cluster.record.nodes;
        let Some(index) = nodes.iter().position(|host| hosts.is_draining(host)) else { continue };
        let Some(successor) = hosts.take_successor(&nodes[index], nodes) else { continue };
        nodes[index] = successor;
        pass.write(vec![cluster.unchanged()], vec![cluster.put()?]).await?;
    }
    Ok(())
}

pub struct DrainHosts(pub Arc<Context>);

impl Task for DrainHosts {
    const NAME: &'static str = "cluster.drain_hosts";
    const INTERVAL: Duration = Duration::from_secs(1);
    const RECORDS: &'static [&'static [u8]] = &[PREFIX, TEMPORARY_MEMBERS.as_bytes(), CACHES, CLUSTERS];
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let ctx = &self.0;
        move_databases(ctx, pass).await.and(move_caches(ctx, pass).await).and(move_dax_nodes(ctx, pass).await)
    }
}
