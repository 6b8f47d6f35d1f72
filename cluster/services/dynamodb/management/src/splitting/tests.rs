//! Tests of the decisions to split partitions and to remove retired ones.

use super::plan::{GROUPS_MAX, Obstacle, SplitPlan, add_split, splittable};
use super::policy::{Observed, TABLE_SPLITS_MAX, busy_parts, decide, is_busy, mark_raised_throughput, median_of};
use super::retirement::remove_expired;
use super::task::History;
use breakwater_dynamodb::node::{PartitionLoad, PartitionSize, Rate, ReplicaLoad};
use breakwater_dynamodb::partition::feed::View;
use breakwater_dynamodb::tables::limits::Enforcement;
use breakwater_dynamodb::tables::*;
use breakwater_items::schema::{GlobalIndex, IndexProjection, KeyAttribute, KeySchema, KeyType, TableSchema};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_types::{GroupId, Scope, TableScaling};
use proptest::prelude::*;
use std::time::Duration;
use tokio::time::Instant;

const MIDDLE: u128 = u128::MAX / 2;
const DAY_MS: i64 = 24 * 3_600_000;
const FIRST: GroupId = GroupId(100);

fn partition(group: u64) -> PartitionRecord {
    let replica = |zone| Replica {
        node: format!("dynamo-node-{zone}10").parse().unwrap(),
        zone: format!("az-{zone}").parse().unwrap(),
        raft_id: u64::MAX,
    };
    PartitionRecord {
        group: GroupId(group),
        hash_start: 0,
        hash_end: u128::MAX,
        replicas: ["a", "b", "c"].map(replica).into(),
    }
}

fn key() -> KeyAttribute {
    KeyAttribute { name: "pk".to_owned(), key_type: KeyType::S }
}

fn table() -> TableRecord {
    let scope = Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap());
    let schema = TableSchema { key: KeySchema { hash: key(), range: None }, local_indexes: Vec::new() };
    // The fields after these are read as zero, as in a record of an earlier release.
    let first_fields = (scope, "Music", uuid::Uuid::nil(), [0u8; 16], schema, vec![key()], vec![partition(FIRST.0)]);
    let stored = to_stored(&(first_fields, TableStatus::Active)).unwrap();
    TableRecord::from_stored(&stored).unwrap()
}

fn add_index(table: &mut TableRecord, status: TableStatus, created_unix_ms: i64) {
    let projection = IndexProjection::All;
    table.global_indexes.push(GlobalIndexRecord {
        number: 1,
        id: uuid::Uuid::nil(),
        slot: 16,
        salt: [0; 16],
        definition: GlobalIndex { name: "index".to_owned(), hash: vec![key()], range: Vec::new(), projection },
        partitions: vec![partition(50)],
        status,
        created_unix_ms,
        throughput: Some((1, 1)),
        increased_unix_ms: None,
        decreased_unix_ms: None,
        limits: Default::default(),
    });
}

fn start(table: &mut TableRecord, plan: SplitPlan) {
    let next = table.places().map(|(_, partition)| partition.group.0).max().unwrap() + 1;
    add_split(table, plan, [partition(next), partition(next + 1)], 0).unwrap();
}

fn finish(table: &mut TableRecord, parent: GroupId) {
    assert!(table.publish_split(parent, 0, false));
    table.retired.last_mut().unwrap().is_drained = true;
}

fn halve(table: &mut TableRecord, parent: GroupId) {
    let range = table.find(parent).unwrap().1;
    let lower_end = range.hash_start.midpoint(range.hash_end);
    start(table, SplitPlan { parent, lower_end, reason: SplitReason::Request });
}

fn writes(units_per_second: f64, hashes: impl IntoIterator<Item = u128>) -> PartitionLoad {
    let mut load = PartitionLoad::default();
    load.add(ReplicaLoad {
        write: Rate { units_per_second, hashes: hashes.into_iter().collect() },
        ..Default::default()
    });
    load
}

fn large(middle_hash: Option<u128>) -> Observed<'static> {
    Observed { size: PartitionSize { items: 2, bytes: (10 << 30) + 1, middle_hash }, ..Observed::default() }
}

fn decide_idle(table: &TableRecord) -> Vec<SplitPlan> {
    decide(table, |_| Observed::default(), &TableScaling::default(), true)
}

#[test]
fn a_large_partition_splits_between_its_stored_hashes() {
    let plans = |observed: Observed| decide(&table(), |_| observed.clone(), &TableScaling::default(), false);
    assert_eq!(plans(large(Some(7))), [SplitPlan { parent: FIRST, lower_end: 7, reason: SplitReason::Size }]);
    assert_eq!(plans(large(None)), [], "one partition key holds everything");
    assert_eq!(plans(large(Some(u128::MAX))), [], "the upper child would have no range");
    assert_eq!(plans(Observed { must_wait: true, ..large(Some(7)) }), []);
    let at_limit = PartitionSize { bytes: 10 << 30, ..large(Some(7)).size };
    assert_eq!(plans(Observed { size: at_limit, ..Observed::default() }), []);
}

#[test]
fn load_splits_only_after_its_period_and_where_it_gains_something() {
    let load = writes(900.0, (1..=20).map(|n| n * 10));
    let plans = |table: &TableRecord, seconds, split_by_load, has_spare_nodes| {
        let observe = |_| Observed { busy: Some((&load, Duration::from_secs(seconds))), ..Observed::default() };
        decide(table, observe, &TableScaling { split_by_load, ..TableScaling::default() }, has_spare_nodes)
    };
    let (mut table, split) = (table(), [SplitPlan { parent: FIRST, lower_end: 105, reason: SplitReason::Load }]);
    assert_eq!(plans(&table, 30, None, true), split);
    assert_eq!(plans(&table, 29, None, true), []);
    assert_eq!(plans(&table, 30, None, false), []);
    assert_eq!(plans(&table, 30, Some(true), false), split);
    assert_eq!(plans(&table, 30, Some(false), true), []);
    table.limits.enforcement = Enforcement::Enforce;
    assert_eq!(plans(&table, 30, None, false), split);
}

#[test]
fn reads_of_all_replicas_and_writes_add_up() {
    let (scaling, mut load) = (TableScaling::default(), writes(300.0, 1..=10));
    let reads =
        ReplicaLoad { read: Rate { units_per_second: 900.0, hashes: (11..=20).collect() }, ..Default::default() };
    load.add(reads.clone());
    assert!(!is_busy(&load, &scaling));
    assert_eq!(median_of(&load, &partition(1), &scaling), Some(10));
    load.add(reads);
    assert!(is_busy(&load, &scaling));
}

#[test]
fn a_hot_key_is_left_alone_but_two_are_separated() {
    let median = |hashes: Vec<u128>| median_of(&writes(2_000.0, hashes), &partition(1), &TableScaling::default());
    assert_eq!(median([vec![5; 70], (10..40).collect()].concat()), None);
    assert_eq!(median([vec![10; 55], vec![20; 45]].concat()), Some(15));
    assert_eq!(median(vec![1, 2, 3]), None, "too few samples");
}

#[test]
fn obstacles_prevent_a_split() {
    let obstacle = |change: &dyn Fn(&mut TableRecord)| {
        let mut table = table();
        change(&mut table);
        let found = splittable(&table, table.partitions[0].group).err();
        let plans = decide(&table, |_| large(Some(7)), &TableScaling::default(), true);
        assert_eq!(plans.iter().any(|plan| plan.parent == table.partitions[0].group), found.is_none());
        found
    };
    let route = (FIRST, "dynamo-node-a11", &partition(0).replicas[0]);
    let moving: MoveRecord = from_stored(&to_stored(&route).unwrap()).unwrap();
    let creating = |table: &mut TableRecord, index_created_unix_ms| {
        table.status = TableStatus::Creating;
        add_index(table, TableStatus::Creating, index_created_unix_ms);
    };
    let published = |table: &mut TableRecord| {
        halve(table, FIRST);
        table.publish_split(FIRST, 0, true);
    };
    assert_eq!(obstacle(&|table| halve(table, FIRST)), Some(Obstacle::Splitting));
    assert_eq!(obstacle(&|table| table.moves.push(moving.clone())), Some(Obstacle::Moving));
    assert_eq!(obstacle(&|table| table.status = TableStatus::Deleting), Some(Obstacle::NotServing));
    assert_eq!(obstacle(&|table| add_index(table, TableStatus::Creating, 0)), Some(Obstacle::Backfilling));
    assert_eq!(obstacle(&|table| creating(table, 1)), Some(Obstacle::Backfilling));
    assert_eq!(obstacle(&|table| creating(table, 0)), None);
    assert_eq!(obstacle(&published), Some(Obstacle::ParentNotDrained));
}

#[test]
fn declared_throughput_splits_only_when_it_is_raised() {
    let (scaling, mut stored) = (TableScaling::default(), table());
    add_index(&mut stored, TableStatus::Active, 0);
    stored.billing = Billing::Provisioned { read_units: 3_000, write_units: 3_000 };
    stored.increased_unix_ms = Some(1);
    assert_eq!(decide_idle(&stored), [], "it was raised by a release without splits");

    let updated = |change: &dyn Fn(&mut TableRecord)| {
        let mut table = stored.clone();
        change(&mut table);
        mark_raised_throughput(&stored, &mut table, &scaling, false);
        decide_idle(&table)
    };
    let split = |parent| [SplitPlan { parent, lower_end: MIDDLE, reason: SplitReason::Throughput }];
    let provisioned = |write_units| Billing::Provisioned { read_units: 3_000, write_units };
    assert_eq!(updated(&|table| table.billing = provisioned(2_999)), []);
    assert_eq!(updated(&|table| table.billing = provisioned(3_001)), split(FIRST));
    assert_eq!(updated(&|table| table.limits.warm_write_units = Some(4_000)), split(FIRST));
    assert_eq!(updated(&|table| table.global_indexes[0].throughput = Some((1, 1_000))), split(GroupId(50)));
}

#[test]
fn logical_partitions_become_groups_only_with_spare_nodes() {
    let scaling = TableScaling::default();
    let stored = table();
    let mut raised =
        TableRecord { billing: Billing::Provisioned { read_units: 1, write_units: 4_500 }, ..stored.clone() };
    mark_raised_throughput(&stored, &mut raised, &scaling, true);
    assert_eq!(raised.logical_partitions(None), 5);
    assert_eq!(decide(&raised, |_| Observed::default(), &scaling, false), []);
    while let Some(plan) = decide_idle(&raised).pop() {
        start(&mut raised, plan);
        finish(&mut raised, plan.parent);
    }
    assert_eq!(raised.partitions.len(), 5);
}

#[test]
fn a_group_is_busy_only_if_one_of_its_logical_partitions_is() {
    let scaling = TableScaling::default();
    let division = logical::Division::new(0, u128::MAX, 4);
    assert!(busy_parts(&writes(2_000.0, (0..64).map(|n| n << 122)), division, &scaling).is_empty());
    assert_eq!(busy_parts(&writes(900.0, 0..64), division, &scaling), [0]);
}

#[test]
fn a_full_record_takes_no_more_splits_and_fits_the_store() {
    let mut table = table();
    for next in 0..GROUPS_MAX as u64 / 2 - 1 {
        halve(&mut table, GroupId(FIRST.0 + next));
        finish(&mut table, GroupId(FIRST.0 + next));
    }
    let middle = |group| table.find(group).map(|(_, partition)| partition.hash_start);
    assert_eq!(decide(&table, |group| large(middle(group)), &TableScaling::default(), true), []);
    assert!(table.to_stored().unwrap().len() < 512 << 10);
}

#[test]
fn the_delay_after_a_cancelled_split_doubles() {
    let (mut history, now, idle) = (History::default(), Instant::now(), table());
    let mut splitting = idle.clone();
    halve(&mut splitting, FIRST);
    for seconds in [2, 4, 8] {
        history.observe_splits([&splitting].into_iter(), now);
        history.observe_splits([&idle].into_iter(), now);
        assert!(history.is_backing_off(FIRST, now + Duration::from_secs(seconds - 1)));
        assert!(!history.is_backing_off(FIRST, now + Duration::from_secs(seconds)));
    }
    history.observe_splits([&splitting].into_iter(), now);
    finish(&mut splitting, FIRST);
    history.observe_splits([&splitting].into_iter(), now);
    assert!(!history.is_backing_off(FIRST, now));
}

#[test]
fn a_retired_partition_stays_while_anything_needs_it() {
    let mut split = table();
    for parent in [FIRST, GroupId(FIRST.0 + 1)] {
        halve(&mut split, parent);
        finish(&mut split, parent);
    }
    let removed = |now_unix_ms, change: &dyn Fn(&mut TableRecord)| {
        let mut table = split.clone();
        change(&mut table);
        remove_expired(&mut table, &TableScaling::default(), now_unix_ms).len()
    };
    assert_eq!([removed(899_999, &|_| ()), removed(900_000, &|_| ())], [0, 2]);
    assert_eq!(removed(DAY_MS, &|table| table.retired[0].is_drained = false), 0, "the child waits for its parent");
    assert_eq!(removed(DAY_MS, &|table| table.retired[1].is_drained = false), 1);
    assert_eq!(removed(DAY_MS, &|table| table.status = TableStatus::Creating), 0);
    let archive_first = |table: &mut TableRecord| {
        table.recovery = Some(RecoveryRecord { number: 1, enabled_unix_ms: 0, period_days: 35 });
        table.retired[0].is_archived = true;
    };
    assert_eq!(removed(DAY_MS, &archive_first), 1);

    let with_stream = |now_unix_ms, created_unix_ms, closed_unix_ms| {
        let stream = StreamRecord { number: 1, view: View::KeysOnly, created_unix_ms, closed_unix_ms };
        removed(now_unix_ms, &|table| table.streams.push(stream.clone()))
    };
    assert_eq!([with_stream(DAY_MS - 1, -9, None), with_stream(DAY_MS, -9, None)], [0, 2]);
    assert_eq!([with_stream(DAY_MS - 6, -9, Some(-5)), with_stream(DAY_MS - 5, -9, Some(-5))], [0, 2]);
    assert_eq!(with_stream(900_000, 60_000, None), 2, "a later stream has no shard in them");
}

proptest! {
    #[test]
    fn the_median_leaves_load_on_both_sides(hashes in prop::collection::vec(prop_oneof![0u128..4, any::<u128>()], 0..100)) {
        if let Some(lower_end) = median_of(&writes(1_000.0, hashes.clone()), &partition(1), &TableScaling::default()) {
            let lower = hashes.iter().filter(|hash| **hash <= lower_end).count() as f64 / hashes.len() as f64;
            prop_assert!((0.19..=0.81).contains(&lower), "{lower}");
        }
    }

    #[test]
    fn raised_throughput_ends_in_even_ranges_whatever_order_splits_finish_in(
        needed in 2usize..40, order in prop::collection::vec(any::<prop::sample::Index>(), 40),
    ) {
        let mut table = table();
        table.billing = Billing::Provisioned { read_units: 0, write_units: needed as u64 * 1_000 };
        table.limits.was_raised = true;
        for choice in order {
            for plan in decide_idle(&table) {
                start(&mut table, plan);
            }
            prop_assert!(table.splits.len() <= TABLE_SPLITS_MAX);
            if !table.splits.is_empty() {
                let parent = choice.get(&table.splits).parent;
                finish(&mut table, parent);
            }
        }
        prop_assert_eq!((table.partitions.len(), table.splits.len()), (needed, 0));
        prop_assert!(table.partitions.windows(2).all(|pair| pair[0].hash_end + 1 == pair[1].hash_start));
        let widths = table.partitions.iter().map(|partition| partition.hash_end - partition.hash_start);
        prop_assert!(widths.clone().max().unwrap() / 2 <= widths.min().unwrap());
    }
}
