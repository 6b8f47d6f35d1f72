//! The states of data nodes in the control store, and whether the nodes are reachable.

use crate::node::Context;
use breakwater_meta::records::{NodeRecord, from_stored, to_stored};
use breakwater_meta::{Entry, MetaError, Op, RangeRequest};
use breakwater_transport::Kind;
use breakwater_types::{NodeName, RaftNodeId, Zone};
use bytes::Bytes;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// Holds a key `NODE/STATE` for each state other than active that applies to a node. Its value is the node's zone.
pub const STATES: &[u8] = breakwater_meta::removed::NODE_STATES;
const STATES_MAX: usize = 10_000;
/// A paused node delays CreateTable by this much.
const PLACEMENT_PING_TIMEOUT: Duration = Duration::from_millis(500);
pub const PING_TIMEOUT: Duration = Duration::from_millis(1_500);

/// If several states apply to a node, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeState {
    Active,
    Draining,
    Lost,
    Removed,
}

impl NodeState {
    pub const STORED: [NodeState; 3] = [NodeState::Draining, NodeState::Lost, NodeState::Removed];

    pub fn name(self) -> &'static str {
        match self {
            NodeState::Active => "active",
            NodeState::Draining => "draining",
            NodeState::Lost => "lost",
            NodeState::Removed => "removed",
        }
    }

    pub fn key(self, node: &NodeName) -> Vec<u8> {
        [STATES, format!("{node}/{}", self.name()).as_bytes()].concat()
    }

    pub fn set(self, node: &Node) -> Result<Op, String> {
        Ok(Op::put(self.key(&node.name), to_stored(&node.zone)?))
    }

    pub fn clear(self, node: &NodeName) -> Op {
        Op::Delete { key: self.key(node) }
    }
}

/// The key that exists while a data node is removed from the region.
pub fn removed_key(node: &NodeName) -> Vec<u8> {
    NodeState::Removed.key(node)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub name: NodeName,
    pub zone: Zone,
    pub state: NodeState,
    /// `None` if the node isn't registered.
    pub disk: Option<RaftNodeId>,
    pub is_reachable: bool,
}

impl Node {
    /// Whether its replicas take part in their groups.
    pub fn is_up(&self) -> bool {
        self.is_reachable && self.state != NodeState::Removed
    }

    pub fn accepts_replicas(&self) -> bool {
        self.is_reachable && self.state == NodeState::Active
    }
}

pub type Nodes = BTreeMap<NodeName, Node>;

fn parse_state(entry: &Entry) -> Option<(NodeName, NodeState, Zone)> {
    let (name, state) = std::str::from_utf8(entry.key.strip_prefix(STATES)?).ok()?.split_once('/')?;
    let state = NodeState::STORED.into_iter().find(|known| known.name() == state)?;
    Some((name.parse().ok()?, state, from_stored(&entry.value).ok()?))
}

/// Returns the data nodes that are registered or have a state. None is marked as reachable yet.
pub fn with_states<'e>(ctx: &Context, states: impl IntoIterator<Item = &'e Entry>) -> Nodes {
    let node = |name, zone, disk| Node { name, zone, state: NodeState::Active, disk, is_reachable: false };
    let registered = |record: NodeRecord| Some(node(record.name, record.zone?, Some(record.raft_id)));
    let mut nodes: Nodes = ctx.dynamo_nodes().into_iter().filter_map(registered).map(|n| (n.name.clone(), n)).collect();
    for (name, state, zone) in states.into_iter().filter_map(parse_state) {
        let node = nodes.entry(name.clone()).or_insert_with(|| node(name, zone, None));
        node.state = node.state.max(state);
    }
    nodes
}

/// Like [`with_states`], with a linearizable read of the states.
pub async fn read(ctx: &Context, deadline: Instant) -> Result<Nodes, MetaError> {
    let states = ctx.meta.range(RangeRequest::prefix(STATES, STATES_MAX), deadline).await?;
    Ok(with_states(ctx, &states.entries))
}

/// Finds out which of the registered nodes are reachable.
pub async fn ping(ctx: &Context, nodes: &mut Nodes, timeout: Duration) {
    let deadline = Instant::now() + timeout;
    let registered = nodes.values_mut().filter(|node| node.disk.is_some());
    join_all(registered.map(|node| async move {
        node.is_reachable = ctx.transport.call(&node.name, Kind::Ping, 0, Bytes::new(), deadline).await.is_ok();
    }))
    .await;
}

/// Whether some zone has more than one of these nodes.
pub fn has_choice(nodes: &Nodes) -> bool {
    nodes.values().map(|node| &node.zone).collect::<BTreeSet<_>>().len() < nodes.len()
}

/// Whether a zone has several data nodes, so that further groups can use other nodes.
pub fn has_spare_nodes(ctx: &Context) -> bool {
    has_choice(&with_states(ctx, []))
}

/// Whether declared throughput gets [logical partitions](super::logical) instead of groups. It gets groups if splits
/// by load are switched on.
pub fn shares_groups(ctx: &Context) -> bool {
    ctx.settings.formats.active() >= breakwater_types::formats::LOGICAL_PARTITIONS
        && ctx.settings.scaling.split_by_load != Some(true)
        && !has_spare_nodes(ctx)
}

/// Returns the best nodes of each zone. A draining or unreachable node is among them only if its zone has no better.
pub(crate) async fn nodes_for_new_replicas(ctx: &Context, deadline: Instant) -> Result<Vec<NodeRecord>, MetaError> {
    if !has_spare_nodes(ctx) {
        return Ok(ctx.dynamo_nodes());
    }
    let mut nodes = read(ctx, deadline).await?;
    nodes.retain(|_, node| node.disk.is_some() && node.state != NodeState::Removed);
    ping(ctx, &mut nodes, PLACEMENT_PING_TIMEOUT).await;
    let rank = |node: &Node| (!node.is_reachable, node.state);
    let is_best = |node: &Node| nodes.values().all(|other| other.zone != node.zone || rank(node) <= rank(other));
    Ok(ctx.dynamo_nodes().into_iter().filter(|record| nodes.get(&record.name).is_some_and(is_best)).collect())
}
