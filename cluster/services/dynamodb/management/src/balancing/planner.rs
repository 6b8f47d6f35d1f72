//! Plans moves and preferred leaders from the layout of a region. It is pure.
//!
//! In order of priority, it empties removed, lost and draining nodes, spreads each table and index over the nodes of a
//! zone, evens out bytes within a zone, and evens out leaders. Partitions split by load, so spreading a table's
//! partitions spreads its load, and no decision depends on a figure that fluctuates.
//!
//! Plans can't oscillate, because every step lowers one of these sums and raises none before it: the replicas on nodes
//! that aren't active, the replicas above a node's share of their table, and the squares of the nodes' weights.

#[cfg(test)]
mod tests;

use breakwater_dynamodb::tables::nodes::{Node, NodeState, Nodes};
use breakwater_types::{GroupId, NodeName};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

/// Added to the bytes of each replica, so that small and empty partitions are spread too.
const BASE_WEIGHT: u64 = 16 << 20;
/// The moves in progress that one node may be the source or the target of.
pub(super) const MOVES_PER_NODE_MAX: usize = 2;
/// Each change of a preferred leader pauses its partition's writes for a moment.
const LEADER_CHANGES_MAX: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mobility {
    Fixed,
    /// It moves only off nodes that aren't active.
    EvacuateOnly,
    Free,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Partition {
    pub group: GroupId,
    /// Identifies its table or index. `None` if it is retired or about to be, and so has no weight.
    pub map: Option<u128>,
    pub bytes: u64,
    /// The first is the preferred leader.
    pub replicas: Vec<NodeName>,
    /// The source and the target of a move in progress that isn't cancelled.
    pub moving: Option<(NodeName, NodeName)>,
    pub mobility: Mobility,
}

impl Partition {
    fn weight(&self) -> u64 {
        self.map.map_or(0, |_| self.bytes.saturating_add(BASE_WEIGHT))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Move { group: GroupId, from: NodeName, to: NodeName },
    PreferLeader { group: GroupId, node: NodeName },
}

impl Change {
    pub(super) fn group(&self) -> GroupId {
        match self {
            Change::Move { group, .. } | Change::PreferLeader { group, .. } => *group,
        }
    }
}

/// What a node holds once the moves in progress have completed.
#[derive(Default)]
struct Usage {
    weight: u64,
    replicas: HashMap<u128, usize>,
    moves: usize,
}

/// A replica that could move, and a node that could take it.
struct Candidate<'l> {
    partition: &'l Partition,
    from: &'l Node,
    to: &'l Node,
}

/// The reasons for a move. The least is the most urgent, and within a reason the best.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    Evacuate { state: Reverse<NodeState>, is_retired: bool, is_above_share: bool, target_weight: u64 },
    Spread { target_weight: u64, weight: u64 },
    Even { gain: Reverse<u128> },
}

struct Planner<'l> {
    nodes: &'l Nodes,
    usage: BTreeMap<&'l NodeName, Usage>,
    /// The number of partitions of each table and index.
    sizes: HashMap<u128, usize>,
}

/// Returns the changes to start now, at most one for each group.
pub(super) fn plan(nodes: &Nodes, partitions: &[Partition]) -> Vec<Change> {
    let mut planner = Planner::new(nodes, partitions);
    let mut candidates: Vec<Candidate<'_>> = partitions.iter().flat_map(|p| candidates(nodes, p)).collect();
    let mut changes = Vec::new();
    while let Some((_, best)) =
        candidates.iter().enumerate().filter_map(|(n, candidate)| Some((planner.reason(candidate)?, n))).min()
    {
        let Candidate { partition, from, to } = candidates[best];
        planner.begin_move(partition, &from.name, &to.name);
        changes.push(Change::Move { group: partition.group, from: from.name.clone(), to: to.name.clone() });
        candidates.retain(|candidate| candidate.partition.group != partition.group);
    }
    if changes.is_empty() && partitions.iter().all(|partition| partition.moving.is_none()) {
        return plan_leaders(nodes, partitions);
    }
    changes
}

/// Returns the source and the target of each move that a partition could make now.
pub(super) fn possible_moves<'l>(nodes: &'l Nodes, replicas: &[NodeName]) -> Vec<(&'l Node, &'l Node)> {
    let is_up = |name: &NodeName| nodes.get(name).is_some_and(Node::is_up);
    // A group changes a member only while all its others are up.
    let can_leave = |from: &&Node| replicas.iter().all(|name| *name == from.name || is_up(name));
    let mut moves = Vec::new();
    for from in replicas.iter().filter_map(|name| nodes.get(name)).filter(can_leave) {
        let is_target = |to: &&Node| to.zone == from.zone && to.accepts_replicas() && !replicas.contains(&to.name);
        moves.extend(nodes.values().filter(is_target).map(|to| (from, to)));
    }
    moves
}

fn candidates<'l>(nodes: &'l Nodes, partition: &'l Partition) -> Vec<Candidate<'l>> {
    if partition.mobility == Mobility::Fixed || partition.moving.is_some() {
        return Vec::new();
    }
    possible_moves(nodes, &partition.replicas).into_iter().map(|(from, to)| Candidate { partition, from, to }).collect()
}

impl<'l> Planner<'l> {
    fn new(nodes: &'l Nodes, partitions: &'l [Partition]) -> Self {
        let usage = nodes.keys().map(|name| (name, Usage::default())).collect();
        let mut planner = Planner { nodes, usage, sizes: HashMap::new() };
        for partition in partitions {
            if let Some(map) = partition.map {
                *planner.sizes.entry(map).or_default() += 1;
            }
            partition.replicas.iter().for_each(|node| planner.add(partition, node));
            if let Some((from, to)) = &partition.moving {
                planner.begin_move(partition, from, to);
            }
        }
        planner
    }

    fn add(&mut self, partition: &Partition, node: &'l NodeName) {
        let usage = self.usage.entry(node).or_default();
        usage.weight = usage.weight.saturating_add(partition.weight());
        if let Some(map) = partition.map {
            *usage.replicas.entry(map).or_default() += 1;
        }
    }

    fn begin_move(&mut self, partition: &Partition, from: &'l NodeName, to: &'l NodeName) {
        self.add(partition, to);
        self.usage.entry(to).or_default().moves += 1;
        let source = self.usage.entry(from).or_default();
        source.moves += 1;
        source.weight = source.weight.saturating_sub(partition.weight());
        if let Some(count) = partition.map.and_then(|map| source.replicas.get_mut(&map)) {
            *count = count.saturating_sub(1);
        }
    }

    /// Returns how many replicas of a table or index one node of this node's zone should hold at most. Large tables
    /// get some slack, which lets their bytes be evened out.
    fn share(&self, map: u128, node: &Node) -> usize {
        let peers = self.nodes.values().filter(|peer| peer.zone == node.zone && peer.state == NodeState::Active);
        let (size, peers) = (self.sizes[&map], peers.count().max(1));
        size.div_ceil(peers) + size / (4 * peers)
    }

    fn reason(&self, &Candidate { partition, from, to }: &Candidate<'_>) -> Option<Reason> {
        let (source, target) = (&self.usage[&from.name], &self.usage[&to.name]);
        if source.moves.max(target.moves) >= MOVES_PER_NODE_MAX {
            return None;
        }
        let count = |usage: &Usage| partition.map.and_then(|map| usage.replicas.get(&map).copied()).unwrap_or(0);
        let share = partition.map.map_or(usize::MAX, |map| self.share(map, to));
        let (is_above_share, target_weight, weight) = (count(target) >= share, target.weight, partition.weight());
        if from.state != NodeState::Active {
            let (state, is_retired) = (Reverse(from.state), partition.map.is_none());
            return Some(Reason::Evacuate { state, is_retired, is_above_share, target_weight });
        }
        if partition.mobility != Mobility::Free || !from.is_reachable || is_above_share || weight == 0 {
            return None;
        }
        if count(source) > share {
            return Some(Reason::Spread { target_weight, weight });
        }
        // The gap must be over a tenth of the source's weight, and the move must not just reverse it.
        let gap = source.weight.checked_sub(target_weight).filter(|gap| *gap > source.weight / 10)?;
        (weight <= gap / 3 * 2).then(|| Reason::Even { gain: Reverse(u128::from(weight) * u128::from(gap - weight)) })
    }
}

/// Evens out the preferred leaders of each table and index, and then those of the region where that spoils no table's.
fn plan_leaders(nodes: &Nodes, partitions: &[Partition]) -> Vec<Change> {
    // The key `None` counts the leaders of all tables.
    let mut leaders: HashMap<(&NodeName, Option<u128>), i64> = HashMap::new();
    let serving = || partitions.iter().filter_map(|p| Some((p, p.map?, p.replicas.first()?)));
    for (_, map, leader) in serving() {
        for scope in [Some(map), None] {
            *leaders.entry((leader, scope)).or_default() += 1;
        }
    }
    let mut changes = Vec::new();
    for (partition, map, leader) in serving() {
        let is_healthy = partition.replicas.iter().all(|name| nodes.get(name).is_some_and(Node::accepts_replicas));
        if partition.mobility != Mobility::Free || !is_healthy || changes.len() == LEADER_CHANGES_MAX {
            continue;
        }
        let counts = |node| [Some(map), None].map(|scope| leaders.get(&(node, scope)).copied().unwrap_or(0));
        let Some(best) = partition.replicas.iter().min_by_key(|node| counts(*node)) else { continue };
        let (of_table, in_all) = (counts(leader)[0] - counts(best)[0], counts(leader)[1] - counts(best)[1]);
        if of_table >= 2 || of_table == 1 && in_all >= 2 {
            for scope in [Some(map), None] {
                *leaders.entry((leader, scope)).or_default() -= 1;
                *leaders.entry((best, scope)).or_default() += 1;
            }
            changes.push(Change::PreferLeader { group: partition.group, node: best.clone() });
        }
    }
    changes
}
