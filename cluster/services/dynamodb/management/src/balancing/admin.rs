//! The operator's actions `/dynamodb/move` and `/dynamodb/nodes`.

use super::layout::{self, STORE_TIMEOUT};
use super::planner::{Change, possible_moves};
use crate::splitting::admin::find_table;
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::tables::nodes::{self, Node, NodeState, Nodes, PING_TIMEOUT};
use breakwater_dynamodb::tables::{Place, Replica, Role, TableRecord, is_on_disk};
use breakwater_meta::formats::FORMATS;
use breakwater_meta::records::node_key;
use breakwater_meta::{Compare, Op, Txn};
use breakwater_types::{NodeName, formats};
use rand::seq::IndexedRandom;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Arc;
use tokio::time::Instant;

/// How often an action starts over after a concurrent change.
const ATTEMPTS_MAX: usize = 8;

#[derive(Deserialize)]
pub(super) struct MoveRequest {
    table: String,
    account: Option<String>,
    index: Option<String>,
    partition: Option<usize>,
    /// The node whose replica moves. By default it is chosen at random.
    from: Option<NodeName>,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    List,
    Add,
    Drain,
    Remove,
}

#[derive(Deserialize)]
pub(super) struct NodesRequest {
    action: Action,
    node: Option<NodeName>,
}

fn check_format(ctx: &Context) -> Result<(), String> {
    if ctx.settings.formats.active() < formats::SPLITS {
        return Err("replicas can move only when every node of the region has been upgraded".to_owned());
    }
    Ok(())
}

async fn read_nodes(ctx: &Context) -> Result<Nodes, String> {
    nodes::read(ctx, Instant::now() + STORE_TIMEOUT).await.map_err(|e| e.to_string())
}

async fn probe_nodes(ctx: &Context) -> Result<Nodes, String> {
    let mut nodes = read_nodes(ctx).await?;
    nodes::ping(ctx, &mut nodes, PING_TIMEOUT).await;
    Ok(nodes)
}

/// Starts to move one replica to another node of its zone.
pub(super) async fn move_replica(ctx: Arc<Context>, request: MoveRequest) -> Result<Value, String> {
    check_format(&ctx)?;
    let scope = find_table(&ctx, &request.table, request.account.as_deref()).await?.scope.clone();
    let nodes = probe_nodes(&ctx).await?;
    for _ in 0..ATTEMPTS_MAX {
        let found = ctx.table_now(&scope, &request.table).await.map_err(|e| e.to_string())?;
        let (table, revision) = found.ok_or("the table was deleted")?;
        let change = choose_move(&ctx, &table, &request, &nodes)?;
        let mut table = TableRecord::clone(&table);
        layout::apply(&mut table, &change, &nodes, ctx.settings.clock.unix_ms());
        if layout::store(&ctx, &table, revision).await?
            && let Change::Move { group, from, to } = change
        {
            return Ok(json!({"group": group.0, "from": from, "to": to}));
        }
    }
    Err("the table was modified concurrently, so retry the request".to_owned())
}

fn choose_move(ctx: &Context, table: &TableRecord, request: &MoveRequest, nodes: &Nodes) -> Result<Change, String> {
    let number_of = |name: &String| {
        let index = table.global_indexes.iter().find(|index| index.definition.name == *name);
        index.map(|index| index.number).ok_or_else(|| format!("table {} has no global index {name}", table.name))
    };
    let index = request.index.as_ref().map(number_of).transpose()?;
    let is_requested = |place: &Place| {
        place.role == Role::Serving && place.index == index && request.partition.is_none_or(|n| n == place.ordinal)
    };
    let (mut choices, mut error) = (Vec::new(), "there is no such partition".to_owned());
    for (place, partition) in layout::live_places(table).filter(|(place, _)| is_requested(place)) {
        if let Some(obstacle) = layout::obstacle(ctx, table, place, partition) {
            error = format!("partition {} {obstacle}", place.ordinal);
            continue;
        }
        error = format!(
            "partition {} can't move: a replica needs another active data node in its zone, and the other replicas up",
            place.ordinal
        );
        let replicas: Vec<_> = partition.replicas.iter().map(|replica| replica.node.clone()).collect();
        for (from, to) in possible_moves(nodes, &replicas) {
            if request.from.as_ref().is_none_or(|name| *name == from.name) {
                choices.push(Change::Move { group: partition.group, from: from.name.clone(), to: to.name.clone() });
            }
        }
    }
    choices.choose(&mut rand::rng()).cloned().ok_or(error)
}

/// Lists the data nodes, after changing the state of one if that is requested.
pub(super) async fn nodes_action(ctx: Arc<Context>, request: NodesRequest) -> Result<Value, String> {
    if request.action != Action::List {
        change_node(&ctx, request.action, &request.node.ok_or("the request names no node")?).await?;
    }
    let usage = usage(&ctx);
    let describe = |node: Node| {
        let Usage { replicas, leaders, bytes } = usage.get(&node.name).copied().unwrap_or_default();
        json!({"node": node.name, "zone": node.zone, "state": node.state.name(), "replicas": replicas,
               "leaders": leaders, "bytes": bytes})
    };
    Ok(json!({"nodes": read_nodes(&ctx).await?.into_values().map(describe).collect::<Vec<_>>()}))
}

#[derive(Clone, Copy, Default)]
struct Usage {
    replicas: u64,
    leaders: u64,
    bytes: u64,
}

/// A replica that is moving counts for both its nodes.
fn usage(ctx: &Context) -> HashMap<NodeName, Usage> {
    let mut all: HashMap<NodeName, Usage> = HashMap::new();
    for (_, table) in ctx.all_tables() {
        for (place, partition) in layout::live_places(&table) {
            let (leader, bytes) = (ctx.leader_of(partition.group), layout::bytes_of(ctx, place, partition));
            for replica in table.holders(partition) {
                let usage = all.entry(replica.node.clone()).or_default();
                usage.replicas += 1;
                usage.leaders += u64::from(leader.as_ref() == Some(&replica.node));
                usage.bytes += bytes;
            }
        }
    }
    all
}

async fn change_node(ctx: &Context, action: Action, name: &NodeName) -> Result<(), String> {
    for _ in 0..ATTEMPTS_MAX {
        let nodes = probe_nodes(ctx).await?;
        let success = match (action, nodes.get(name)) {
            // A new node needs nothing: it becomes active when it registers.
            (Action::List, _) | (Action::Add, None) => return Ok(()),
            (Action::Drain | Action::Remove, None) => return Err(format!("there is no data node {name}")),
            (Action::Add, Some(node)) => add(ctx, node)?,
            (Action::Drain, Some(node)) => drain(ctx, node, &nodes)?,
            (Action::Remove, Some(node)) => remove(ctx, node, &nodes)?,
        };
        // The checks relied on the other nodes, so none of them may have been drained or removed meanwhile.
        let unchanged = |node: &Node| {
            let later = [NodeState::Draining, NodeState::Removed].into_iter().filter(|state| *state > node.state);
            later.map(|state| Compare::Absent(state.key(&node.name))).collect::<Vec<_>>()
        };
        let txn = Txn { compares: nodes.values().flat_map(unchanged).collect(), success, failure: vec![] };
        if ctx.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map_err(|e| e.to_string())?.succeeded {
            return Ok(());
        }
    }
    Err("the nodes were modified concurrently, so retry the request".to_owned())
}

fn add(ctx: &Context, node: &Node) -> Result<Vec<Op>, String> {
    let mut changes = vec![NodeState::Draining.clear(&node.name), NodeState::Removed.clear(&node.name)];
    if node.state == NodeState::Removed && usage(ctx).contains_key(&node.name) {
        // Its replicas must still be replaced if it never starts again.
        changes.push(NodeState::Lost.set(node)?);
    }
    Ok(changes)
}

fn check_not_last(node: &Node, nodes: &Nodes) -> Result<(), String> {
    let is_successor = |other: &Node| other.zone == node.zone && other.name != node.name && other.accepts_replicas();
    if node.is_up() && !nodes.values().any(is_successor) {
        return Err(format!(
            "{} is the last active data node of zone {}, so add another one first",
            node.name, node.zone
        ));
    }
    Ok(())
}

fn drain(ctx: &Context, node: &Node, nodes: &Nodes) -> Result<Vec<Op>, String> {
    check_format(ctx)?;
    if node.state == NodeState::Removed {
        return Err(format!("{} has been removed", node.name));
    }
    check_not_last(node, nodes)?;
    Ok(vec![NodeState::Draining.set(node)?])
}

fn remove(ctx: &Context, node: &Node, nodes: &Nodes) -> Result<Vec<Op>, String> {
    check_format(ctx)?;
    if node.state != NodeState::Removed {
        check_not_last(node, nodes)?;
        check_quorums(ctx, node, nodes)?;
    }
    Ok(vec![
        NodeState::Removed.set(node)?,
        NodeState::Draining.clear(&node.name),
        NodeState::Lost.clear(&node.name),
        Op::Delete { key: node_key(&node.name) },
        Op::Delete { key: [FORMATS, format!("reads/{}", node.name).as_bytes()].concat() },
    ])
}

/// Checks that each partition on the node has working replicas in both its other zones. While one of those moves,
/// either of its nodes may be the voter, so both must work.
fn check_quorums(ctx: &Context, node: &Node, nodes: &Nodes) -> Result<(), String> {
    let works = |replica: &Replica| {
        let holder = nodes.get(&replica.node).filter(|holder| holder.is_up());
        holder.and_then(|holder| holder.disk).is_some_and(|disk| is_on_disk(replica.raft_id, disk))
    };
    for (_, table) in ctx.all_tables() {
        for (_, partition) in layout::live_places(&table) {
            if table.holders(partition).any(|replica| replica.node == node.name)
                && let Some(down) = table.holders(partition).find(|other| other.zone != node.zone && !works(other))
            {
                return Err(format!(
                    "without {}, a partition of table {} would have no quorum: its replica on {} is down",
                    node.name, table.name, down.node
                ));
            }
        }
    }
    Ok(())
}
