//! A partition gets a data key while it is written to.

use super::*;
use breakwater_storage::Direction;
use proptest::prelude::*;

const STEP_MAX: (usize, usize) = (4, usize::MAX);

fn cipher() -> Arc<Cipher> {
    Arc::new(Cipher::new(&[1; 32]).unwrap())
}

fn put(id: u128, r: i64) -> ItemWrite {
    write(id, WriteAction::Put { item: item(&[("h", s("x")), ("r", n(r)), ("a", s(&format!("value {id}")))]) })
}

/// Returns false when all values are encrypted.
fn encrypt_next(replica: &mut Replica) -> bool {
    let step = replica.partition.machine().next_encrypt_step(&replica.prefix, STEP_MAX).unwrap();
    let Some(step) = step else { return false };
    replica.log.push(replica.partition.steps(vec![Step::Encrypt(step)]));
    replica.apply_log();
    true
}

fn plaintexts(replica: &Replica) -> usize {
    let values = replica.engine.scan(replica.prefix.range(), Direction::Forward).unwrap().map(|entry| entry.unwrap().1);
    values.filter(|value| !value.is_empty() && !Cipher::is_sealed(value)).count()
}

proptest! {
    #[test]
    fn all_values_end_up_encrypted_and_unchanged_however_commands_are_batched(
        changes in prop::collection::vec((0i64..12, any::<bool>(), any::<bool>()), 0..40),
        batch_sizes in prop::collection::vec(1usize..30, 0..6),
    ) {
        let [mut leader, mut follower, mut unencrypted] = [(); 3].map(|()| Replica::new(indexed()));
        for replica in [&mut leader, &mut unencrypted] {
            for r in 0..8 {
                replica.write(&put(r as u128 + 1, r)).unwrap();
            }
        }
        for replica in [&leader, &follower] {
            replica.partition.machine().add_key(cipher());
        }
        for (id, (r, is_put, has_step)) in (100..).zip(changes) {
            let change = if is_put { put(id, r) } else { write(id, WriteAction::Delete { key: key_of("x", r) }) };
            prop_assert_eq!(leader.write(&change), unencrypted.write(&change));
            if has_step {
                encrypt_next(&mut leader);
            }
        }
        while encrypt_next(&mut leader) {}
        for size in batch_sizes.into_iter().chain([leader.log.len()]) {
            follower.log = leader.log[..leader.log.len().min(follower.log.len() + size)].to_vec();
            follower.apply_log();
        }
        for replica in [&leader, &follower] {
            prop_assert_eq!(plaintexts(replica), 0);
            for index in [None, Some(0), Some(2)] {
                prop_assert_eq!(replica.scan_all(index), unencrypted.scan_all(index));
            }
        }
    }
}

#[test]
fn a_replica_encrypts_from_the_first_step_on_and_then_needs_the_key() {
    let mut leader = Replica::new(plain());
    leader.partition.machine().add_key(cipher());
    leader.write(&put(1, 1)).unwrap();
    assert!(plaintexts(&leader) > 0 && !Cipher::is_sealed(&leader.log[0]));
    while encrypt_next(&mut leader) {}
    leader.write(&put(2, 2)).unwrap();
    assert!(plaintexts(&leader) == 0 && Cipher::is_sealed(leader.log.last().unwrap()));

    let new_machine = || Machine::new(Arc::new(leader.engine.clone()), leader.clock.clone(), None);
    let machine = new_machine();
    assert!(machine.open(&leader.engine, &leader.prefix).is_err() && machine.has_missed_key());
    for command in &leader.log[1..] {
        let (machine, at) = (new_machine(), Applying { index: 1, term: 1 });
        assert!(machine.apply(at, command, &leader.prefix, &mut Batch::new()).is_err() && machine.has_missed_key());
    }
    let restarted = new_machine();
    restarted.add_key(cipher());
    restarted.open(&leader.engine, &leader.prefix).unwrap();
    assert!(Cipher::is_sealed(&restarted.sealed(Bytes::from_static(b"\x01"))));
}
