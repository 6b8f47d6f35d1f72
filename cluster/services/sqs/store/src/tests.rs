//! Commands against a store in memory.

use crate::commands::Command;
use crate::keys::{self, Writer};
use crate::state::State;
use crate::{Action, Change, DeadLetters, NewMessage, Outcome, QueueRef, Receipt, ReceiptError, Receive, Redrive};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_resources::internal_queues::{Channel, Checkpoint};
use breakwater_resources::service_group::KeyPrefix;
use breakwater_storage::{Batch, Direction, Engine, KeyRange, MemoryEngine};
use breakwater_types::GroupId;
use breakwater_types::formats::DURABILITY;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const DAY_MS: i64 = 86_400_000;
const STANDARD: u64 = 0;
const FIFO: u64 = 1;
const DEAD_LETTERS: u64 = 2;

struct Replica {
    store: MemoryEngine,
    state: State,
    now_ms: i64,
    requests: u128,
    /// Most tests use none, so that their sequence numbers count from zero.
    format: u32,
}

fn prefix() -> KeyPrefix {
    KeyPrefix::new(GroupId::QUEUES, 0)
}

/// Queues with odd ids are FIFO queues.
fn queue(id: u64) -> QueueRef {
    QueueRef { id, account: "111122223333".parse().unwrap(), is_fifo: id % 2 == 1 }
}

fn message(group: u64, deduplication: Option<u128>) -> NewMessage {
    NewMessage { id: 7, body: "body".into(), delay_ms: 0, group, deduplication }
}

fn receive(messages_max: u8) -> Receive {
    Receive { messages_max, visibility_ms: 1_000, retention_ms: DAY_MS, dead_letters: None, is_attempt: false }
}

fn receipt(sequence: u64, receives: u32) -> Receipt {
    Receipt { sequence, receives }
}

impl Replica {
    fn new() -> Replica {
        Replica { store: MemoryEngine::new(1), state: State::default(), now_ms: 1, requests: 0, format: 0 }
    }

    fn repeat(&mut self, id: u64, action: Action) -> Outcome {
        let mut batch = Batch::new();
        let change = Change { request: self.requests, queue: queue(id), action };
        let command = Command { unix_ms: self.now_ms, change, format: self.format };
        let result = self.state.apply(command, &mut Writer { prefix: &prefix(), batch: &mut batch }).unwrap();
        self.store.write(&batch).unwrap();
        from_stored(&result).unwrap()
    }

    fn apply(&mut self, id: u64, action: Action) -> Outcome {
        self.requests += 1;
        self.repeat(id, action)
    }

    fn send(&mut self, id: u64, groups: &[u64]) {
        self.apply(id, Action::Send(groups.iter().map(|group| message(*group, None)).collect()));
    }

    fn receive(&mut self, id: u64, receive: Receive) -> Vec<u64> {
        let Outcome::Received(deliveries) = self.apply(id, Action::Receive(receive)) else {
            panic!("nothing received")
        };
        deliveries.iter().map(|delivery| delivery.body).collect()
    }

    fn restart(&mut self) {
        self.state = State::load(&self.store, &prefix()).unwrap();
    }

    fn stored(&self, tag: u8) -> usize {
        self.store.scan(KeyRange::prefix(&keys::key(&prefix(), tag, &[])), Direction::Forward).unwrap().count()
    }
}

#[test]
fn a_message_is_hidden_until_its_timeout_also_after_a_restart_and_with_a_slower_clock() {
    let mut replica = Replica::new();
    replica.send(STANDARD, &[0, 0]);
    assert_eq!(replica.receive(STANDARD, receive(1)), [0]);
    replica.restart();
    replica.now_ms = -60_000;
    assert_eq!(replica.receive(STANDARD, receive(10)), [1]);
    replica.now_ms = 1_000;
    assert!(replica.receive(STANDARD, receive(10)).is_empty());
    replica.now_ms = 1_001;
    assert_eq!(replica.receive(STANDARD, Receive { visibility_ms: 0, ..receive(10) }), [0, 1]);
}

#[test]
fn timeouts_continue_after_a_clock_that_was_far_ahead_is_corrected() {
    let mut replica = Replica::new();
    replica.now_ms = DAY_MS;
    replica.send(FIFO, &[0, 0, 1]);
    assert_eq!(replica.receive(FIFO, receive(1)), [0]);
    replica.now_ms = 0;
    assert_eq!(replica.receive(FIFO, Receive { visibility_ms: 5_000, ..receive(10) }), [2]);
    replica.restart();
    replica.now_ms = 1_000;
    assert_eq!(replica.receive(FIFO, receive(10)), [0, 1]);
}

#[test]
fn a_hold_does_not_replace_the_consumers_timeout_until_the_next_receive() {
    let mut replica = Replica::new();
    replica.send(FIFO, &[1, 2]);
    replica.format = DURABILITY;
    assert_eq!(replica.receive(FIFO, receive(10)), [0, 1]);
    replica.apply(FIFO, Action::ChangeVisibility(vec![(receipt(0, 1), 5_000)]));
    replica.restart();
    for timeout_ms in [60_000, 0] {
        let hold = Action::Hold(vec![(receipt(0, 1), timeout_ms), (receipt(1, 1), timeout_ms)]);
        assert_eq!(replica.apply(FIFO, hold), Outcome::Receipts(vec![Ok(()), Ok(())]));
    }
    assert_eq!(replica.receive(FIFO, Receive { visibility_ms: 60_000, ..receive(10) }), [1]);
    replica.now_ms += 5_000;
    assert_eq!(replica.receive(FIFO, receive(10)), [0]);
    replica.apply(FIFO, Action::Hold(vec![(receipt(0, 2), 0)]));
    assert_eq!(replica.receive(FIFO, receive(10)), [0]);
}

#[test]
fn a_fifo_group_delivers_nothing_behind_an_invisible_message() {
    let mut replica = Replica::new();
    replica.send(FIFO, &[1, 2, 1]);
    assert_eq!(replica.receive(FIFO, receive(2)), [0, 2]);
    replica.send(FIFO, &[1]);
    assert_eq!(replica.receive(FIFO, receive(10)), [1]);
    replica.apply(FIFO, Action::ChangeVisibility(vec![(receipt(0, 1), 5_000)]));
    replica.apply(FIFO, Action::Delete(vec![receipt(1, 1)]));
    replica.now_ms += 2_000;
    assert!(replica.receive(FIFO, receive(10)).is_empty());
    let deleted = replica.apply(FIFO, Action::Delete(vec![receipt(0, 1), receipt(2, 1)]));
    assert_eq!(deleted, Outcome::Receipts(vec![Ok(()), Err(ReceiptError::NotInFlight)]));
    assert_eq!(replica.receive(FIFO, receive(10)), [2, 3]);
}

#[test]
fn a_deduplication_id_lasts_five_minutes_although_its_message_is_deleted() {
    let mut replica = Replica::new();
    let send = || Action::Send(vec![message(1, Some(9))]);
    let first = replica.apply(FIFO, send());
    replica.receive(FIFO, receive(1));
    replica.apply(FIFO, Action::Delete(vec![receipt(0, 1)]));
    replica.restart();
    replica.now_ms += 299_999;
    assert_eq!(replica.apply(FIFO, send()), first);
    replica.now_ms += 1;
    assert_ne!(replica.apply(FIFO, send()), first);
    replica.apply(FIFO, Action::Collect { retention_ms: DAY_MS });
    replica.apply(FIFO, send());
    assert_eq!(replica.receive(FIFO, receive(10)), [1]);
}

#[test]
fn a_repeated_command_has_its_first_result_and_an_attempt_only_while_nothing_changed() {
    let mut replica = Replica::new();
    let send = || Action::Send(vec![message(1, None)]);
    let sent = replica.apply(FIFO, send());
    replica.restart();
    assert_eq!(replica.repeat(FIFO, send()), sent);
    let attempt = || Action::Receive(Receive { is_attempt: true, ..receive(10) });
    let received = replica.apply(FIFO, attempt());
    assert_eq!(replica.repeat(FIFO, attempt()), received);
    replica.apply(FIFO, Action::Delete(vec![receipt(0, 1)]));
    replica.requests -= 1;
    assert_eq!(replica.repeat(FIFO, attempt()), Outcome::Received(Vec::new()));
}

#[test]
fn a_dead_letter_moves_with_its_body_and_can_return() {
    let mut replica = Replica::new();
    let dead_letters = Some(DeadLetters { queue: queue(DEAD_LETTERS), receives_max: 2, source: "a".to_owned() });
    let receive_once = Receive { visibility_ms: 0, dead_letters, ..receive(1) };
    replica.send(STANDARD, &[0]);
    let counts = [(); 3].map(|()| replica.receive(STANDARD, receive_once.clone()).len());
    assert_eq!(counts, [1, 1, 0]);
    let redrive = |sources| Action::Redrive(Redrive { task: 1, moved_max: 5, destination: None, sources });
    assert!(matches!(replica.apply(DEAD_LETTERS, redrive(Vec::new())), Outcome::Redriven(r) if r.lacks_destination));
    let returned = replica.apply(DEAD_LETTERS, redrive(vec![("a".to_owned(), queue(STANDARD))]));
    assert!(matches!(returned, Outcome::Redriven(r) if r.moved == 1 && r.is_exhausted));
    assert_eq!(replica.receive(STANDARD, receive_once), [0]);
    assert_eq!([keys::MESSAGE, keys::BODY].map(|tag| replica.stored(tag)), [1, 1]);
}

#[test]
fn a_purge_hides_messages_at_once_and_collection_frees_their_quota() {
    let mut replica = Replica::new();
    replica.send(STANDARD, &[0; 1_500]);
    assert_eq!(replica.apply(STANDARD, Action::Purge), Outcome::Purged);
    replica.send(STANDARD, &[0]);
    assert_eq!(replica.apply(STANDARD, Action::Purge), Outcome::PurgedRecently);
    replica.restart();
    assert_eq!(replica.receive(STANDARD, receive(10)), [1_500]);
    for has_more in [true, false] {
        assert_eq!(replica.apply(STANDARD, Action::Collect { retention_ms: DAY_MS }), Outcome::Collected { has_more });
    }
    assert_eq!(replica.state.bytes, 516);
    replica.now_ms += DAY_MS + 1;
    assert!(replica.receive(STANDARD, receive(10)).is_empty());
    assert_eq!(replica.state.bytes, 0);
}

fn random_action(random: &mut StdRng, id: u64, receipts: &[Receipt]) -> Action {
    let known = receipts.iter().rev().nth(random.random_range(0..8)).copied().unwrap_or(receipt(0, 1));
    match random.random_range(0..100) {
        0..35 => {
            let deduplication = queue(id).is_fifo.then(|| random.random_range(0..200));
            let delay_ms = random.random_range(0..2) * 700;
            Action::Send(vec![NewMessage { delay_ms, ..message(random.random_range(0..3), deduplication) }])
        }
        35..65 => {
            let dead_letters = Some(DeadLetters { queue: queue(id ^ 2), receives_max: 2, source: "a".to_owned() });
            Action::Receive(Receive { dead_letters, retention_ms: 60_000, ..receive(random.random_range(1..4)) })
        }
        65..80 => Action::Delete(vec![known]),
        80..90 => Action::ChangeVisibility(vec![(known, random.random_range(0..3) * 900)]),
        90..94 => {
            let task = random.random_range(0..3);
            Action::Redrive(Redrive { task, moved_max: 4, destination: Some(queue(id ^ 2)), sources: Vec::new() })
        }
        94..99 => Action::Collect { retention_ms: 30_000 },
        _ => Action::Purge,
    }
}

#[test]
fn a_replica_that_restarts_decides_like_one_that_does_not_and_dropped_queues_leave_nothing() {
    for seed in 0..4 {
        let mut random = StdRng::seed_from_u64(seed);
        let format = if seed % 2 == 0 { DURABILITY } else { 0 };
        let mut replicas = [Replica { format, ..Replica::new() }, Replica { format, ..Replica::new() }];
        let mut receipts = Vec::new();
        for step in 0..1_500 {
            let id = random.random_range(0..4);
            let action = random_action(&mut random, id, &receipts);
            let jump_ms = match step % 400 {
                101 => 3_600_000,
                151 => -3_600_000,
                _ => 0,
            };
            let elapsed_ms = jump_ms + random.random_range(0..500);
            let [running, restarted] = replicas.each_mut().map(|replica| {
                replica.now_ms += elapsed_ms;
                replica.apply(id, action.clone())
            });
            assert_eq!(running, restarted, "seed {seed}, step {step}");
            if let Outcome::Received(deliveries) = running {
                receipts.extend(deliveries.iter().map(|delivery| delivery.receipt));
            }
            if step % 50 == 0 {
                replicas[1].restart();
            }
        }
        assert!(receipts.len() > 200, "{}", receipts.len());
        for mut replica in replicas {
            for id in 0..4 {
                assert_eq!(replica.apply(id, Action::Drop), Outcome::Collected { has_more: false });
            }
            assert_eq!(
                [keys::QUEUE, keys::MESSAGE, keys::DEDUPLICATION, keys::BODY].map(|tag| replica.stored(tag)),
                [0; 4]
            );
            assert!(replica.state.bytes == 0 && replica.state.bytes_by_account.is_empty());
        }
    }
}

#[test]
fn a_message_is_replaced_once_however_many_consumers_have_it() {
    let mut replica = Replica::new();
    let account = "999999999999".parse().unwrap();
    let lanes = Channel::ALL.map(|channel| QueueRef::internal(&account, channel, "lane"));
    assert_eq!(lanes.clone().map(|lane| lane.channel()), Channel::ALL.map(Some));
    replica.send(STANDARD, &[0]);
    let messages = [queue(STANDARD), lanes[0].clone(), lanes[1].clone()].map(|lane| (lane, message(0, None)));
    for receives in [1, 2] {
        replica.apply(STANDARD, Action::Enqueue { replaces: Some(receipt(0, receives)), messages: messages.to_vec() });
    }
    replica.restart();
    assert_eq!((replica.stored(keys::BODY), replica.receive(STANDARD, receive(10))), (3, vec![1]));
    assert_eq!(replica.state.internal_backlog, [lanes[0].id, lanes[1].id].into());
}

#[test]
fn a_checkpoint_changes_only_from_its_current_version() {
    let mut replica = Replica::new();
    for (version, value, expected) in
        [(0, "a", Some(1)), (0, "b", None), (1, "", Some(0)), (0, "c", Some(2)), (1, "d", None)]
    {
        let checkpoint = Checkpoint { name: "shard".to_owned(), version, value: value.into() };
        assert_eq!(replica.apply(STANDARD, Action::SetCheckpoint(checkpoint)), Outcome::CheckpointSet(expected));
        replica.restart();
    }
    assert_eq!(replica.state.checkpoints_of(&queue(STANDARD).account, "sh")[0].value, "c");
    assert!(replica.state.checkpoints_of(&"000000000001".parse().unwrap(), "").is_empty());
}

#[test]
fn a_full_channel_blocks_neither_its_way_out_nor_other_accounts() {
    const BYTES_MAX: u64 = 1 << 20;
    let to = |account: &str, channel, lane: &str| {
        vec![(QueueRef::internal(&account.parse().unwrap(), channel, lane), message(0, None))]
    };
    let own = |channel, lane: &str| to("999999999999", channel, lane);
    let mut replica = Replica::new();
    for (source, channel) in [(None, Channel::Events), (Some(Channel::Deliveries), Channel::Deliveries)] {
        while replica.state.admits(source, &own(channel, "busy"), BYTES_MAX) {
            replica.apply(STANDARD, Action::Enqueue { replaces: None, messages: own(channel, "busy") });
            assert!(replica.state.bytes < BYTES_MAX);
        }
    }
    let admits = |source, messages: Vec<_>| replica.state.admits(source, &messages, BYTES_MAX);
    assert!(!admits(Some(Channel::Events), own(Channel::Deliveries, "busy")));
    assert!(admits(None, own(Channel::Invocations, "function")));
    assert!(admits(None, own(Channel::Events, "another bus")));
    assert!(admits(Some(Channel::Events), to("000000000001", Channel::Deliveries, "busy")));
}

#[test]
fn the_groups_of_a_fifo_queue_take_turns_also_after_a_restart() {
    let mut replica = Replica { format: DURABILITY, ..Replica::new() };
    replica.send(FIFO, &[0, 1, 0]);
    let mut received = Vec::new();
    for n in 0..6 {
        received.extend(replica.receive(FIFO, Receive { visibility_ms: 0, ..receive(1) }));
        replica.now_ms += n % 2;
        replica.restart();
    }
    assert_eq!(received, [received[0], received[0] + 1].repeat(3));
}

#[test]
fn a_receipt_from_before_a_restore_does_not_delete_a_new_message() {
    let start_at = |now_ms| {
        let mut replica = Replica { format: DURABILITY, now_ms, ..Replica::new() };
        replica.send(STANDARD, &[0]);
        (replica.receive(STANDARD, Receive { visibility_ms: 0, ..receive(1) })[0], replica)
    };
    let ((lost, _), (new, mut restored)) = (start_at(DAY_MS), start_at(DAY_MS + 1));
    restored.apply(STANDARD, Action::Delete(vec![receipt(lost, 1)]));
    assert_eq!(restored.receive(STANDARD, receive(1)), [new]);
}

#[test]
fn an_entry_of_an_earlier_build_has_no_format() {
    let change = Change { request: 1, queue: queue(FIFO), action: Action::Receive(receive(1)) };
    let command: Command<Change> = from_stored(&to_stored(&(5_i64, change)).unwrap()).unwrap();
    assert_eq!((command.unix_ms, command.format), (5, 0));
}
