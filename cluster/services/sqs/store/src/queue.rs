//! The index of one queue's messages.
//!
//! After [`Queue::advance_to`], which message is next depends only on the messages and the time. So a replica that has just
//! loaded its index decides like one that has been running.

use crate::commands::{Counts, QueueRef, Sent};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

/// What a message counts for in quotas besides its body. With it, a quota of bytes bounds the index too.
const MESSAGE_OVERHEAD_BYTES: u64 = 512;
pub const DEDUPLICATION_MS: i64 = 300_000;

/// It is stored, like the other records here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub sent_ms: i64,
    pub group: u64,
    pub body_bytes: u32,
    pub delay_ms: u32,
    /// None until it is received or moved, which keeps a long backlog small.
    pub history: Option<Box<History>>,
    /// Whether its consumer has changed the visibility timeout since the latest receive. From the format `DURABILITY`.
    pub has_consumer_timeout: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    pub body: u64,
    pub visible_ms: i64,
    pub receives: u32,
    pub first_received_ms: Option<i64>,
    /// The latest receive from its current queue.
    pub received_ms: Option<i64>,
    pub source: Option<String>,
    pub redrives: u32,
}

impl Message {
    pub fn visible_ms(&self) -> i64 {
        self.history.as_ref().map_or(self.sent_ms + i64::from(self.delay_ms), |history| history.visible_ms)
    }

    pub fn body(&self, sequence: u64) -> u64 {
        self.history.as_ref().map_or(sequence, |history| history.body)
    }

    pub fn receives(&self) -> u32 {
        self.history.as_ref().map_or(0, |history| history.receives)
    }

    pub fn history_mut(&mut self, sequence: u64) -> &mut History {
        let visible_ms = self.visible_ms();
        self.history.get_or_insert_with(|| Box::new(History { body: sequence, visible_ms, ..History::default() }))
    }

    fn turn(&self, sequence: u64) -> (i64, u32, u64) {
        (self.visible_ms(), self.receives(), sequence)
    }

    fn quota_bytes(&self) -> u64 {
        u64::from(self.body_bytes) + MESSAGE_OVERHEAD_BYTES
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueRecord {
    pub reference: QueueRef,
    /// Messages with lower sequence numbers are garbage.
    pub purged_below: u64,
    pub purged_ms: Option<i64>,
    /// The latest task that moved messages away, and their number.
    pub redrive: (u128, u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deduplication {
    pub hash: u128,
    pub sent: Sent,
    pub expires_ms: i64,
}

/// Which group of a FIFO queue is next.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// The one with the oldest message.
    Sequence,
    /// The one whose first message has been visible for the longest time, so a message that returns doesn't block others.
    Turns,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Queue {
    pub record: QueueRecord,
    /// Of its messages and its garbage.
    pub bytes: u64,
    now_ms: i64,
    messages: BTreeMap<u64, Message>,
    /// The messages that a receive can begin with. In a FIFO queue, only the first of each group can.
    ready: BTreeSet<u64>,
    /// Of a FIFO queue: the same messages, by [`Message::turn`].
    turns: BTreeSet<(i64, u32, u64)>,
    /// Invisible messages, by the time when that ends.
    delayed: BTreeSet<(i64, u64)>,
    in_flight: BTreeSet<(i64, u64)>,
    /// Of a FIFO queue: each group's messages.
    groups: BTreeSet<(u64, u64)>,
    /// Purged messages whose keys are still stored, the oldest first.
    garbage: VecDeque<BTreeMap<u64, Message>>,
    deduplications: VecDeque<Deduplication>,
    deduplication_by_hash: HashMap<u128, Deduplication>,
}

impl Queue {
    pub fn new(record: QueueRecord, now_ms: i64) -> Queue {
        Queue {
            record,
            bytes: 0,
            now_ms,
            messages: BTreeMap::new(),
            ready: BTreeSet::new(),
            turns: BTreeSet::new(),
            delayed: BTreeSet::new(),
            in_flight: BTreeSet::new(),
            groups: BTreeSet::new(),
            garbage: VecDeque::new(),
            deduplications: VecDeque::new(),
            deduplication_by_hash: HashMap::new(),
        }
    }

    pub fn is_fifo(&self) -> bool {
        self.record.reference.is_fifo
    }

    pub fn get(&self, sequence: u64) -> Option<&Message> {
        self.messages.get(&sequence)
    }

    fn first_of(&self, group: u64) -> Option<u64> {
        self.groups.range((group, 0)..=(group, u64::MAX)).next().map(|(_, sequence)| *sequence)
    }

    fn timers_of(&mut self, message: &Message) -> &mut BTreeSet<(i64, u64)> {
        let was_received = message.history.as_ref().is_some_and(|history| history.received_ms.is_some());
        if was_received { &mut self.in_flight } else { &mut self.delayed }
    }

    fn set_ready(&mut self, sequence: u64) {
        self.ready.insert(sequence);
        if self.is_fifo() {
            self.turns.extend(self.messages.get(&sequence).map(|message| message.turn(sequence)));
        }
    }

    fn unset_ready(&mut self, sequence: u64) {
        if self.ready.remove(&sequence)
            && self.is_fifo()
            && let Some(message) = self.messages.get(&sequence)
        {
            self.turns.remove(&message.turn(sequence));
        }
    }

    pub fn advance_to(&mut self, now_ms: i64) {
        self.now_ms = now_ms;
        while let Some(sequence) = pop_due(&mut self.delayed, now_ms).or_else(|| pop_due(&mut self.in_flight, now_ms)) {
            if !self.is_fifo() || self.get(sequence).and_then(|message| self.first_of(message.group)) == Some(sequence)
            {
                self.set_ready(sequence);
            }
        }
    }

    pub fn insert(&mut self, sequence: u64, message: Message) {
        self.bytes += message.quota_bytes();
        if sequence < self.record.purged_below {
            if self.garbage.is_empty() {
                self.garbage.push_back(BTreeMap::new());
            }
            self.garbage[0].insert(sequence, message);
            return;
        }
        let mut is_first = true;
        if self.is_fifo() {
            if let Some(first) = self.first_of(message.group) {
                is_first = sequence < first;
                if is_first {
                    self.unset_ready(first);
                }
            }
            self.groups.insert((message.group, sequence));
        }
        let is_visible = message.visible_ms() <= self.now_ms;
        if !is_visible {
            self.timers_of(&message).insert((message.visible_ms(), sequence));
        }
        self.messages.insert(sequence, message);
        if is_visible && is_first {
            self.set_ready(sequence);
        }
    }

    pub fn remove(&mut self, sequence: u64) -> Option<Message> {
        self.unset_ready(sequence);
        let message = self.messages.remove(&sequence)?;
        self.bytes -= message.quota_bytes();
        self.timers_of(&message).remove(&(message.visible_ms(), sequence));
        if self.groups.remove(&(message.group, sequence))
            && let Some(first) = self.first_of(message.group)
            && self.get(first).is_some_and(|next| next.visible_ms() <= self.now_ms)
        {
            self.set_ready(first);
        }
        Some(message)
    }

    /// Removes the next message to deliver. A FIFO queue continues with `group` while it can.
    pub fn take_next(&mut self, group: Option<u64>, order: Order) -> Option<(u64, Message)> {
        let of_group = group.and_then(|group| self.first_of(group)).filter(|first| self.ready.contains(first));
        let in_turn = self.turns.first().filter(|_| order == Order::Turns).map(|(.., sequence)| *sequence);
        let sequence = of_group.or(in_turn).or_else(|| self.ready.first().copied())?;
        Some((sequence, self.remove(sequence)?))
    }

    /// The earliest time at which a receive may find a message.
    pub fn receivable_ms(&self) -> Option<i64> {
        let timers = [&self.delayed, &self.in_flight].into_iter().filter_map(|timers| Some(timers.first()?.0));
        if self.ready.is_empty() { timers.min() } else { Some(self.now_ms) }
    }

    /// It reads every message.
    pub fn invisible_at(&self, time_ms: i64) -> Vec<u64> {
        self.messages
            .iter()
            .filter(|(_, message)| message.visible_ms() > time_ms)
            .map(|(sequence, _)| *sequence)
            .collect()
    }

    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    pub fn counts(&self, now_ms: i64) -> Counts {
        let pending =
            |timers: &BTreeSet<(i64, u64)>| (timers.len() - timers.range(..=(now_ms, u64::MAX)).count()) as u64;
        let in_flight = pending(&self.in_flight);
        let delayed = pending(&self.delayed);
        let oldest_sent_ms = self.messages.first_key_value().map(|(_, message)| message.sent_ms);
        Counts { visible: self.messages.len() as u64 - in_flight - delayed, in_flight, delayed, oldest_sent_ms }
    }

    /// Turns all messages into garbage. `next_sequence` is higher than any of theirs.
    pub fn purge(&mut self, next_sequence: u64) {
        self.record.purged_below = next_sequence;
        if !self.messages.is_empty() {
            self.garbage.push_back(std::mem::take(&mut self.messages));
        }
        self.ready.clear();
        self.turns.clear();
        self.delayed.clear();
        self.in_flight.clear();
        self.groups.clear();
    }

    /// A dead letter keeps the time when it was sent, so it may expire before those ahead of it. A receive removes it then.
    fn first_expired(&self, sent_before_ms: i64) -> Option<u64> {
        self.messages
            .first_key_value()
            .filter(|(_, first)| first.sent_ms < sent_before_ms)
            .map(|(sequence, _)| *sequence)
    }

    /// Removes a message that was purged or has expired.
    pub fn take_garbage(&mut self, sent_before_ms: i64) -> Option<(u64, Message)> {
        let Some(purged) = self.garbage.front_mut() else {
            let sequence = self.first_expired(sent_before_ms)?;
            return Some((sequence, self.remove(sequence)?));
        };
        let (sequence, message) = purged.pop_first()?;
        if purged.is_empty() {
            self.garbage.pop_front();
        }
        self.bytes -= message.quota_bytes();
        Some((sequence, message))
    }

    pub fn has_garbage(&self, now_ms: i64, retention_ms: i64) -> bool {
        !self.garbage.is_empty()
            || self.first_expired(now_ms - retention_ms).is_some()
            || self.deduplications.front().is_some_and(|oldest| oldest.expires_ms <= now_ms)
    }

    pub fn duplicate_of(&self, hash: u128) -> Option<Sent> {
        self.deduplication_by_hash.get(&hash).filter(|first| first.expires_ms > self.now_ms).map(|first| first.sent)
    }

    pub fn add_deduplication(&mut self, deduplication: Deduplication) {
        self.deduplications.push_back(deduplication);
        self.deduplication_by_hash.insert(deduplication.hash, deduplication);
    }

    /// Removes the oldest deduplication if it expires by this time.
    pub fn take_deduplication(&mut self, expires_by_ms: i64) -> Option<Deduplication> {
        let oldest = self.deduplications.pop_front_if(|oldest| oldest.expires_ms <= expires_by_ms)?;
        if self.deduplication_by_hash.get(&oldest.hash) == Some(&oldest) {
            self.deduplication_by_hash.remove(&oldest.hash);
        }
        Some(oldest)
    }
}

fn pop_due(timers: &mut BTreeSet<(i64, u64)>, now_ms: i64) -> Option<u64> {
    timers.first().filter(|(due_ms, _)| *due_ms <= now_ms)?;
    timers.pop_first().map(|(_, sequence)| sequence)
}
