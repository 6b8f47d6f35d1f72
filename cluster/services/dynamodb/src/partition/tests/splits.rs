//! The steps of a split, between a parent and two children whose logs stand in for Raft.

use super::super::feed::{Config, ExpiryConfig, StreamConfig, View};
use super::super::locks::Lock;
use super::super::split::{FillPage, FillProgress, Phase, SplitStep};
use super::*;
use crate::tables::PartitionRecord;
use breakwater_storage::Direction;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const MIDDLE: u128 = u128::MAX / 2;
const ATTEMPT: u64 = 2_000;

fn records(first_group: u64) -> Box<[PartitionRecord; 2]> {
    let child = |group, hash_start, hash_end| PartitionRecord {
        group: GroupId(group),
        hash_start,
        hash_end,
        replicas: Vec::new(),
    };
    Box::new([child(first_group, 0, MIDDLE), child(first_group + 1, MIDDLE + 1, u128::MAX)])
}

fn config(number: u64) -> Config {
    Config {
        number,
        stream: Some(StreamConfig { number: 1, view: View::KeysOnly }),
        expiry: Some(ExpiryConfig { number: 2, attribute: "b".to_owned() }),
        archive: Some(3),
        ..Config::default()
    }
}

impl Replica {
    /// Returns false if the step was rejected.
    fn step(&mut self, step: Step) -> bool {
        self.log.push(self.partition.steps(vec![step]));
        !ApplyResult::decode(self.apply_log().last().unwrap()).unwrap().refused
    }

    fn split_step(&mut self, step: SplitStep) -> bool {
        self.step(Step::Split(step))
    }

    fn write_configured(&mut self, write: &ItemWrite) -> bool {
        let evaluated = self.evaluate(write).unwrap();
        let Some(effects) = evaluated.effects else { return true };
        self.log.push(self.partition.command(vec![effects], evaluated.config));
        !ApplyResult::decode(self.apply_log().last().unwrap()).unwrap().refused
    }

    fn child(&self, record: &PartitionRecord) -> Replica {
        let PartitionRecord { group, hash_start, hash_end, .. } = *record;
        let descriptor =
            PartitionDescriptor { group, hash_start, hash_end, is_child: true, ..self.partition.descriptor().clone() };
        let (engine, prefix) = (MemoryEngine::new(1), KeyPrefix::new(group, 0));
        Replica::open(descriptor, Settings::default(), engine, prefix, Vec::new(), self.clock.clone())
    }

    fn progress(&self) -> FillProgress {
        self.partition.machine().split().borrow().fill_progress().unwrap()
    }

    fn fill(&mut self, page: &FillPage) -> bool {
        let step = self.partition.evaluate_fill(&self.prefix, page).unwrap();
        self.split_step(step)
    }

    /// Returns what is stored of one kind, by the keys behind the group's prefix.
    fn stored(&self, kind: u8) -> BTreeMap<Bytes, Bytes> {
        let all = self.engine.scan(layout::all_of_kind(&self.prefix, kind), Direction::Forward).unwrap();
        all.map(Result::unwrap).map(|(key, value)| (key.slice(self.prefix.as_bytes().len()..), value)).collect()
    }
}

fn configured_parent() -> Replica {
    let mut parent = Replica::new(indexed());
    assert!(parent.step(Step::configure(config(1), 0)));
    parent
}

/// Items are large, so that the copy takes several pages.
fn random_write(rng: &mut StdRng) -> ItemWrite {
    let (hash, range) = (format!("h{}", rng.random_range(0..12)), rng.random_range(0..4));
    if rng.random_ratio(1, 4) {
        return write(rng.random(), WriteAction::Delete { key: key_of(&hash, range) });
    }
    let mut attributes = vec![("h", s(&hash)), ("r", n(range)), ("d", s(&"x".repeat(rng.random_range(0..200_000))))];
    let optional = [("a", s(&rng.random_range(0..3).to_string())), ("b", n(rng.random_range(1..4))), ("c", n(range))];
    attributes.extend(optional.into_iter().filter(|_| rng.random()));
    put(rng.random(), &attributes)
}

fn assert_children_equal_parent(parent: &Replica, children: &[Replica; 2], seed: u64) {
    for kind in [layout::ITEM, layout::COLLECTION, layout::EXPIRY] {
        let inherited: BTreeMap<_, _> = children.iter().flat_map(|child| child.stored(kind)).collect();
        assert!(inherited == parent.stored(kind), "seed {seed}: keys of kind {kind} differ");
    }
    for index in 0..3 {
        let inherited: Vec<_> = children.iter().flat_map(|child| child.scan_all(Some(index))).collect();
        assert!(inherited == parent.scan_all(Some(index)), "seed {seed}: local index {index} differs");
    }
    let sums = |replicas: &[&Replica]| {
        let totals = replicas.iter().map(|replica| replica.partition.machine().totals());
        totals.fold([0; 4], |[items, bytes, entries, entry_bytes], totals| {
            let (more_entries, more_bytes): (Vec<_>, Vec<_>) =
                totals.indexes.iter().map(|i| (i.entries, i.bytes)).unzip();
            let [more_entries, more_bytes] = [more_entries, more_bytes].map(|all| all.iter().sum::<u64>());
            [items + totals.items, bytes + totals.bytes, entries + more_entries, entry_bytes + more_bytes]
        })
    };
    assert_eq!(sums(&[&children[0], &children[1]]), sums(&[parent]), "seed {seed}");
}

#[test]
fn children_equal_their_parent_after_writes_late_pages_and_crashes() {
    for seed in 0..8 {
        let (mut rng, mut parent, records) = (StdRng::seed_from_u64(seed), configured_parent(), records(ATTEMPT));
        (0..60).for_each(|_| assert!(parent.write_configured(&random_write(&mut rng))));
        let mut children = records.each_ref().map(|record| parent.child(record));
        assert!(parent.split_step(SplitStep::Begin { children: records.clone() }));
        let next_page = |parent: &Replica, side: usize, child: &Replica| {
            parent.partition.next_page(|| parent.prefix, &records[side], child.progress()).unwrap()
        };
        let mut sent: Vec<(usize, FillPage)> = Vec::new();
        for _ in 0..80 {
            let side = rng.random_range(0..2);
            match rng.random_range(0..20) {
                0 => parent.crash(),
                1 => children[side].crash(),
                2..=4 => sent.push((side, next_page(&parent, side, &children[side]).page)),
                5..=10 if !sent.is_empty() => {
                    let (side, page) = &sent[rng.random_range(sent.len().saturating_sub(4)..sent.len())];
                    let continues = page.from == children[*side].progress();
                    assert_eq!(children[*side].fill(page), continues, "seed {seed}");
                }
                _ => assert!(parent.write_configured(&random_write(&mut rng))),
            }
        }
        assert!(parent.write_configured(&put(1, &[("h", s("last")), ("r", n(0))])));
        assert!(parent.split_step(SplitStep::Close { attempt: ATTEMPT }));
        let open = SplitStep::Open(Box::new(parent.partition.machine().handover(false, false).unwrap()));
        for (side, child) in children.iter_mut().enumerate() {
            assert!(!child.split_step(open.clone()), "seed {seed}: opened without the last write");
            loop {
                let next = next_page(&parent, side, child);
                assert!(child.fill(&next.page));
                if next.is_last {
                    break;
                }
            }
            assert_eq!(child.partition.phase(), Phase::Filling);
            assert!(child.split_step(open.clone()));
            assert!(sent.iter().all(|(to, page)| *to != side || !child.fill(page)), "seed {seed}: filled while open");
            child.crash();
            assert_eq!(child.partition.phase(), Phase::Serving);
        }
        assert_children_equal_parent(&parent, &children, seed);
    }
}

#[test]
fn a_child_continues_the_feed_and_the_hybrid_time_and_stays_released() {
    let (mut parent, records) = (configured_parent(), records(ATTEMPT));
    assert!(parent.write_configured(&put(1, &[("h", s("a")), ("r", n(0))])));
    let late = parent.partition.machine().next_hlc(NOW_MS + 60_000);
    assert!(parent.split_step(SplitStep::Begin { children: records.clone() }));
    assert!(parent.split_step(SplitStep::Close { attempt: ATTEMPT }));
    assert_eq!(parent.partition.machine().span(1).unwrap().0.upto, Some(1));
    let mut child = parent.child(&records[0]);
    assert!(child.fill(&parent.partition.next_page(|| parent.prefix, &records[0], child.progress()).unwrap().page));
    for (is_held, stays_held) in [(true, true), (false, false), (true, false)] {
        assert!(
            child.split_step(SplitStep::Open(Box::new(parent.partition.machine().handover(false, is_held).unwrap())))
        );
        assert_eq!(child.partition.machine().split().borrow().is_held(), stays_held);
        if stays_held {
            assert!(!child.split_step(SplitStep::Begin { children: self::records(ATTEMPT + 2) }));
        }
    }
    child.crash();
    let machine = child.partition.machine();
    assert_eq!(*machine.feeding().config, config(1));
    assert_eq!((machine.span(1).unwrap().0.after, machine.consumer(3).unwrap().position), (1, 1));
    assert!(machine.next_hlc(NOW_MS) > late);
}

#[test]
fn a_parent_closes_only_without_locks_and_then_takes_nothing() {
    let mut parent = configured_parent();
    let earlier = put(1, &[("h", s("a")), ("r", n(0))]);
    assert!(parent.write_configured(&earlier));
    let lock = Lock { id: 7, token: String::new(), keys: Vec::new(), command: Command::default().encode(1) };
    assert!(parent.split_step(SplitStep::Begin { children: records(ATTEMPT) }));
    assert!(parent.step(Step::Lock { config: 1, lock: lock.clone() }));
    assert!(!parent.split_step(SplitStep::Close { attempt: ATTEMPT }));
    assert!(parent.step(Step::Unlock { id: 7, commit: true }));
    assert!(parent.split_step(SplitStep::Close { attempt: ATTEMPT }));
    parent.crash();

    let later = put(2, &[("h", s("b")), ("r", n(0))]);
    assert!(!parent.write_configured(&later) && !parent.step(Step::Lock { config: 1, lock }));
    assert!(!parent.step(Step::configure(config(2), 0)) && !parent.split_step(SplitStep::Abandon { attempt: ATTEMPT }));
    assert!(!parent.step(Step::Entries { source: 1, upto: 1, entries: Vec::new(), count: 0, bytes: 0 }));
    parent.partition.delete_split_garbage(&parent.prefix).unwrap();
    assert_eq!(parent.stored(layout::ITEM).len(), 1, "the children may still need the items");

    assert!(parent.split_step(SplitStep::Finish));
    parent.partition.delete_split_garbage(&parent.prefix).unwrap();
    assert!(parent.stored(layout::ITEM).is_empty() && parent.stored(layout::FEED).len() == 1);
    assert!(parent.partition.earlier_result(&earlier).unwrap().is_some());
    assert!(parent.partition.earlier_result(&later).unwrap().is_none());
}

#[test]
fn a_cancelled_attempt_never_begins_or_closes_again() {
    let mut parent = configured_parent();
    assert!(parent.split_step(SplitStep::Begin { children: records(ATTEMPT) }));
    assert!(parent.write_configured(&put(1, &[("h", s("a")), ("r", n(0))])));
    assert!(parent.step(Step::configure(config(2), 0)));
    parent.crash();
    assert!(!parent.split_step(SplitStep::Close { attempt: ATTEMPT }));
    assert!(!parent.split_step(SplitStep::Begin { children: records(ATTEMPT) }));

    assert!(parent.split_step(SplitStep::Begin { children: records(ATTEMPT + 2) }));
    assert!(parent.write_configured(&put(2, &[("h", s("b")), ("r", n(0))])));
    assert!(parent.split_step(SplitStep::Abandon { attempt: ATTEMPT }), "a late step for the first attempt");
    parent.partition.delete_split_garbage(&parent.prefix).unwrap();
    assert_eq!(parent.stored(layout::SPLIT_LOG).len(), 1);
    assert!(parent.split_step(SplitStep::Close { attempt: ATTEMPT + 2 }));
}

#[test]
fn a_configuration_without_an_archive_is_encoded_as_in_format_7() {
    let step = Step::configure(Config { archive: None, ..config(5) }, 9);
    // The variant, the number, no indexes, the stream, the time to live, and `since`.
    let released = [0, 5, 0, 1, 1, 0, 1, 2, 1, b'b', 9];
    assert_eq!(postcard::to_allocvec(&step).unwrap(), released);
    assert_eq!(postcard::from_bytes::<Step>(&released).unwrap(), step);
}
