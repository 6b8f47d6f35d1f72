use super::*;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use std::collections::BTreeSet;

const GB: u64 = 1 << 30;

fn name(zone: usize, n: usize) -> NodeName {
    format!("node-{zone}-{n}").parse().unwrap()
}

fn nodes(per_zone: usize) -> Nodes {
    let node = |zone: usize, n| Node {
        name: name(zone, n),
        zone: format!("az-{zone}").parse().unwrap(),
        state: NodeState::Active,
        disk: Some(1),
        is_reachable: true,
    };
    (0..3).flat_map(|zone| (0..per_zone).map(move |n| (name(zone, n), node(zone, n)))).collect()
}

/// Each partition is given as its table, its bytes, and its node in each zone.
fn partitions(all: impl IntoIterator<Item = (u128, u64, [usize; 3])>) -> Vec<Partition> {
    let partition = |(n, (map, bytes, at)): (usize, (u128, u64, [usize; 3]))| Partition {
        group: GroupId(n as u64),
        map: Some(map),
        bytes,
        replicas: (0..3).map(|zone| name(zone, at[zone])).collect(),
        moving: None,
        mobility: Mobility::Free,
    };
    all.into_iter().enumerate().map(partition).collect()
}

/// Plans until nothing is left to do, and checks every plan. One move completes in each round. Returns the moves.
fn converge(nodes: &Nodes, partitions: &mut [Partition]) -> usize {
    let mut moves = 0;
    for _ in 0..5_000 {
        let changes = plan(nodes, partitions);
        if changes.is_empty() && partitions.iter().all(|partition| partition.moving.is_none()) {
            return moves;
        }
        assert_eq!(changes.iter().map(Change::group).collect::<BTreeSet<_>>().len(), changes.len());
        for change in changes {
            let partition = &mut partitions[change.group().0 as usize];
            assert!(partition.moving.is_none() && partition.mobility != Mobility::Fixed);
            match change {
                Change::Move { from, to, .. } => {
                    assert!(nodes[&from].zone == nodes[&to].zone && nodes[&to].accepts_replicas());
                    assert!(partition.replicas.contains(&from) && !partition.replicas.contains(&to));
                    assert!(partition.replicas.iter().all(|node| *node == from || nodes[node].is_up()));
                    assert!(partition.mobility == Mobility::Free || nodes[&from].state != NodeState::Active);
                    partition.moving = Some((from, to));
                    moves += 1;
                }
                Change::PreferLeader { node, .. } => partition.replicas.sort_by_key(|replica| *replica != node),
            }
        }
        for node in nodes.keys() {
            let moving = partitions.iter().filter_map(|partition| partition.moving.as_ref());
            assert!(moving.filter(|(from, to)| from == node || to == node).count() <= MOVES_PER_NODE_MAX);
        }
        if let Some((partition, (from, to))) = partitions.iter_mut().find_map(|p| p.moving.take().map(|m| (p, m))) {
            *partition.replicas.iter_mut().find(|node| **node == from).unwrap() = to;
        }
    }
    panic!("the plans never end: {partitions:?}");
}

fn held(partitions: &[Partition], node: &NodeName) -> usize {
    partitions.iter().filter(|partition| partition.replicas.contains(node)).count()
}

#[test]
fn a_table_of_two_partitions_is_spread_although_another_table_fills_the_other_nodes() {
    let nodes = nodes(2);
    let mut all = partitions([(1, 0, [0; 3]), (1, 0, [0; 3]), (2, 5 * GB, [1; 3])]);
    assert_eq!(converge(&nodes, &mut all), 3);
    assert!(nodes.keys().all(|node| held(&all[..2], node) == 1));
}

#[test]
fn empty_tables_and_their_leaders_are_spread() {
    let nodes = nodes(2);
    let mut all = partitions((0..12).map(|table| (table, 0, [0; 3])));
    assert_eq!(converge(&nodes, &mut all), 18);
    assert!(nodes.keys().all(|node| held(&all, node) == 6));
    assert!(nodes.keys().all(|node| all.iter().filter(|partition| partition.replicas[0] == *node).count() <= 3));
}

#[test]
fn a_move_that_would_only_reverse_the_gap_or_narrow_a_small_one_is_not_made() {
    assert_eq!(converge(&nodes(2), &mut partitions([(1, 9 * GB, [0; 3])])), 0);
    let mut nearly_even = partitions([(1, 10 * GB, [0; 3]), (2, 0, [0; 3]), (3, 10 * GB - GB / 2, [1; 3])]);
    assert_eq!(converge(&nodes(2), &mut nearly_even), 0);
}

#[test]
fn a_lost_node_comes_before_a_draining_one_and_retired_partitions_move_only_off_such_nodes() {
    let mut nodes = nodes(3);
    let mut all = partitions([(1, 0, [0; 3]), (2, 0, [0; 3]), (3, 0, [1, 0, 0]), (4, 0, [1, 0, 0])]);
    all.iter_mut().for_each(|partition| (partition.map, partition.mobility) = (None, Mobility::EvacuateOnly));
    assert_eq!(plan(&nodes, &all), []);
    nodes.get_mut(&name(0, 0)).unwrap().state = NodeState::Draining;
    nodes.get_mut(&name(0, 1)).unwrap().state = NodeState::Lost;
    let evacuate = |group| Change::Move { group: GroupId(group), from: name(0, 1), to: name(0, 2) };
    assert_eq!(plan(&nodes, &all), [evacuate(2), evacuate(3)]);
}

fn any_layout() -> impl Strategy<Value = (usize, Vec<Partition>)> {
    (2usize..4).prop_flat_map(|per_zone| {
        let bytes = prop_oneof![Just(0), 0..GB / 8, 0..10 * GB];
        let one = (0u128..5, bytes, prop::array::uniform3(0..per_zone));
        (Just(per_zone), prop::collection::vec(one, 0..24).prop_map(partitions))
    })
}

proptest! {
    #![proptest_config(Config { cases: 64, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn plans_end_with_every_table_spread((per_zone, mut all) in any_layout()) {
        let nodes = nodes(per_zone);
        let moves = converge(&nodes, &mut all);
        prop_assert!(moves <= 6 * all.len(), "{moves} moves");
        for map in 0..5 {
            let table: Vec<_> = all.iter().filter(|partition| partition.map == Some(map)).cloned().collect();
            let share = table.len().div_ceil(per_zone) + table.len() / (4 * per_zone);
            prop_assert!(nodes.keys().all(|node| held(&table, node) <= share));
        }
    }

    #[test]
    fn plans_are_safe_and_end_whatever_the_state_of_the_nodes(
        (per_zone, mut all) in any_layout(), states in prop::collection::vec(0usize..12, 9), fixed in 0usize..24
    ) {
        let mut nodes = nodes(per_zone);
        for (node, state) in nodes.values_mut().zip(states) {
            node.state = NodeState::STORED.get(state).copied().unwrap_or(NodeState::Active);
            node.is_reachable = !(1..=3).contains(&state);
        }
        if let Some(partition) = all.get_mut(fixed) {
            partition.mobility = Mobility::Fixed;
        }
        converge(&nodes, &mut all);
        for partition in all.iter().filter(|partition| partition.mobility != Mobility::Fixed) {
            let left = possible_moves(&nodes, &partition.replicas);
            prop_assert!(left.iter().all(|(from, _)| from.state == NodeState::Active));
        }
    }
}
