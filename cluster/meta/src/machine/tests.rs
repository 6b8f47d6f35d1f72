//! A replica that reads cold keys from its store behaves like one that holds them in memory, as earlier releases do.

use super::*;
use crate::model::{Compare, Op, Txn};
use breakwater_storage::{DevKeyFile, EngineKind, MemoryEngine, Store, StoreOptions};
use breakwater_types::GroupId;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const AT: Applying = Applying { index: 1, term: 1 };

struct TestReplica {
    machine: MetaMachine,
    store: Arc<dyn Engine>,
    prefix: KeyPrefix,
    batch: Batch,
}

impl TestReplica {
    fn open(machine: MetaMachine, store: Arc<dyn Engine>) -> Self {
        let prefix = KeyPrefix::new(GroupId::META, 0);
        machine.open(&*store, &prefix).unwrap();
        TestReplica { machine, store, prefix, batch: Batch::new() }
    }

    fn on_disk(store: Arc<dyn Engine>) -> Self {
        TestReplica::open(MetaMachine::new(store.clone()), store)
    }

    fn apply(&mut self, request_id: u128, txn: Txn) -> Result<Bytes, String> {
        let command = encode(&Command::Txn { request_id, txn }).unwrap().into();
        self.machine.apply(AT, &command, &self.prefix, &mut self.batch)
    }

    fn write(&mut self) {
        self.store.write(&std::mem::take(&mut self.batch)).unwrap();
    }

    fn commit(&mut self) {
        self.write();
        self.machine.applied(1);
    }

    fn stored(&self) -> Vec<(Bytes, Bytes)> {
        let all = self.store.scan(self.prefix.range(), Direction::Forward).unwrap().map(Result::unwrap);
        all.map(|(key, value)| (key.slice(self.prefix.as_bytes().len()..), value)).collect()
    }

    /// Moves the state to the next generation and deletes the previous one, as installing a snapshot does.
    fn install_snapshot(&mut self, generation: u32) {
        let (previous, next) = (self.prefix, KeyPrefix::new(GroupId::META, generation));
        for (key, value) in self.stored() {
            self.batch.put(next.key(&key), value);
        }
        self.write();
        self.prefix = next;
        self.machine.open(&*self.store, &next).unwrap();
        self.store.delete_range(previous.range()).unwrap();
    }
}

#[derive(Clone, Debug)]
enum Step {
    Apply(u8, Txn),
    Read(RangeRequest),
    /// Writes the batch, with a read before the machine learns of that.
    Commit(RangeRequest),
    Restart,
    Snapshot,
}

/// Keys on both sides of each boundary between hot and cold.
fn key() -> impl Strategy<Value = Vec<u8>> {
    let starts =
        ["a", "control/blobs", "control/blobs/", "control/blobs0", "s3/", "s3/0", "s3/9", "s3/:", "s3/bucket/"];
    let ends = ["", "\0", "a", "b"];
    (0..starts.len(), 0..ends.len()).prop_map(move |(start, end)| [starts[start], ends[end]].concat().into_bytes())
}

fn range() -> impl Strategy<Value = RangeRequest> {
    (key(), key(), 0..12_usize).prop_map(|(start, end, limit)| RangeRequest { start, end, limit })
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        8 => (key(), 0..3_u8).prop_map(|(key, value)| Op::put(key, [value])),
        3 => key().prop_map(|key| Op::Delete { key }),
        1 => (key(), key()).prop_map(|(start, end)| Op::DeleteRange { start, end }),
        2 => key().prop_map(|key| Op::Get { key }),
        2 => range().prop_map(|RangeRequest { start, end, limit }| Op::Range { start, end, limit }),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    let compare = prop_oneof![
        key().prop_map(Compare::Exists),
        key().prop_map(Compare::Absent),
        (key(), 0..8_u64).prop_map(|(key, revision)| Compare::ModRevision(key, revision)),
        (key(), 0..3_u8).prop_map(|(key, value)| Compare::Value(key, vec![value])),
    ];
    let txn = (vec(compare, 0..2), vec(op(), 0..6), vec(op(), 0..3));
    prop_oneof![
        12 => (any::<u8>(), txn).prop_map(|(id, (compares, success, failure))| {
            Step::Apply(id, Txn { compares, success, failure })
        }),
        4 => range().prop_map(Step::Read),
        4 => range().prop_map(Step::Commit),
        1 => Just(Step::Restart),
        1 => Just(Step::Snapshot),
    ]
}

fn assert_equivalent(store: Arc<dyn Engine>, steps: Vec<Step>) {
    let mut expected = TestReplica::open(MetaMachine::default(), Arc::new(MemoryEngine::new(1)));
    let mut actual = TestReplica::on_disk(store);
    for (generation, step) in (1..).zip(steps) {
        match step {
            Step::Apply(id, txn) => assert_eq!(actual.apply(id.into(), txn.clone()), expected.apply(id.into(), txn)),
            Step::Read(range) => {
                assert_eq!(actual.machine.range(&range).unwrap(), expected.machine.range(&range).unwrap());
                assert_eq!(actual.machine.get(&range.start).unwrap(), expected.machine.get(&range.start).unwrap());
            }
            Step::Commit(range) => {
                actual.write();
                expected.commit();
                assert_eq!(actual.machine.range(&range).unwrap(), expected.machine.range(&range).unwrap());
                actual.machine.applied(1);
            }
            // The unwritten batch is lost.
            Step::Restart => {
                for replica in [&mut actual, &mut expected] {
                    replica.batch = Batch::new();
                    replica.machine.open(&*replica.store, &replica.prefix).unwrap();
                }
            }
            Step::Snapshot => {
                for replica in [&mut actual, &mut expected] {
                    replica.commit();
                    replica.install_snapshot(generation);
                }
            }
        }
        let after = expected.machine.state.read().events_after;
        assert_eq!(actual.machine.changes(b"", after), expected.machine.changes(b"", after));
        assert!(!actual.machine.state.read().entries.keys().any(|key| cold::contains(key)));
    }
    assert_eq!(actual.stored(), expected.stored());
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(43), ..ProptestConfig::default() })]
    #[test]
    fn responses_changes_and_stored_bytes_are_those_of_a_replica_in_memory(steps in vec(step(), 0..60)) {
        assert_equivalent(Arc::new(MemoryEngine::new(1)), steps);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3, rng_seed: RngSeed::Fixed(43), ..ProptestConfig::default() })]
    #[test]
    fn that_holds_on_the_real_engines(steps in vec(step(), 300..400)) {
        for engine in EngineKind::ALL {
            let dir = std::env::temp_dir().join(format!("breakwater-cold-{:016x}", rand::random::<u64>()));
            std::fs::create_dir(&dir).unwrap();
            let key = Arc::new(DevKeyFile::open_or_create(dir.join("dev.key")).unwrap());
            assert_equivalent(Store::open(&dir.join("state"), StoreOptions::new(engine, key)).unwrap(), steps.clone());
            let _ = std::fs::remove_dir_all(dir);
        }
    }
}

fn writes(success: Vec<Op>) -> Txn {
    Txn { success, ..Txn::default() }
}

#[test]
fn a_scan_shows_one_revision_while_commands_are_applied() {
    let mut replica = TestReplica::on_disk(Arc::new(MemoryEngine::new(1)));
    replica.apply(1, writes(vec![Op::put("s3/1/a", "1"), Op::put("s3/1/b", "1")])).unwrap();
    replica.commit();
    replica.apply(2, writes(vec![Op::put("s3/1/c", "1")])).unwrap();
    let scan = replica.machine.state.read().scan_stored(b"s3/", b"s4").unwrap().unwrap();
    replica.apply(3, writes(vec![Op::Delete { key: b"s3/1/b".to_vec() }, Op::put("s3/1/d", "1")])).unwrap();
    replica.commit();
    assert_eq!(scan.map(|entry| entry.unwrap().key).collect::<Vec<_>>(), ["s3/1/a", "s3/1/b", "s3/1/c"]);
}

#[tokio::test]
async fn an_unreadable_entry_stops_the_replica_and_hides_the_partial_command() {
    let store = MemoryEngine::new(1);
    let mut replica = TestReplica::on_disk(Arc::new(store.clone()));
    replica.apply(1, writes(vec![Op::put("s3/1/a", "1")])).unwrap();
    replica.commit();
    store.flip(&stored_key(&replica.prefix, b"s3/1/a"), 0);
    assert!(replica.apply(2, writes(vec![Op::put("hot", "1"), Op::Delete { key: b"s3/1/a".to_vec() }])).is_err());
    assert!(replica.batch.is_empty() && replica.machine.failed().await.is_corrupt());
    assert!(replica.machine.get(b"hot").is_err() && replica.machine.events(b"", 1, 10).is_err());
    assert!(replica.apply(3, writes(vec![Op::put("other", "1")])).is_err());
}
