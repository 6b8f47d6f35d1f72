//! What each command does to the queues.

use crate::commands::{
    Action, Change, Command, Delivery, NewMessage, Outcome, QueueRef, Receipt, ReceiptError, Receive, Redrive,
    Redriven, Sent,
};
use crate::keys::{self, BODY, CHECKPOINT, DEDUPLICATION, HEADER, MESSAGE, QUEUE, Writer};
use crate::queue::{DEDUPLICATION_MS, Deduplication, History, Message, Order, Queue, QueueRecord};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_resources::internal_queues::Checkpoint;
use breakwater_resources::service_group::{KeyPrefix, Results, corrupt};
use breakwater_storage::{Direction, Engine, KeyRange, StorageError};
use breakwater_types::AccountId;
use breakwater_types::formats::DURABILITY;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

const IN_FLIGHT_MAX: usize = 120_000;
const VISIBILITY_MS_MAX: i64 = 12 * 3_600_000;
const PURGE_INTERVAL_MS: i64 = 60_000;
/// A clock that is further behind the group's time was corrected. Waiting for it would stop every timeout.
const CLOCK_LAG_MS_MAX: i64 = 300_000;
/// The messages that one command removes or moves at most, so that it doesn't hold up the others.
const STEPS_MAX: usize = 1_000;
/// A sequence number is at least the time in milliseconds, shifted by this. So a group that has lost its latest commands,
/// as after a restore, doesn't use their numbers again, and an old receipt can't name a new message.
const SEQUENCE_BITS_PER_MS: u32 = 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    pub now_ms: i64,
    next_sequence: u64,
}

impl Header {
    pub fn time_until(&self, due_ms: i64, unix_ms: i64) -> Duration {
        let left_ms = if due_ms <= self.now_ms { 0 } else { due_ms - unix_ms };
        Duration::from_millis(left_ms.try_into().unwrap_or(0))
    }

    fn advance_sequence(&mut self) {
        let now_ms = self.now_ms.clamp(0, i64::MAX >> SEQUENCE_BITS_PER_MS).unsigned_abs();
        self.next_sequence = self.next_sequence.max(now_ms << SEQUENCE_BITS_PER_MS);
    }

    pub fn is_far_ahead_of(&self, unix_ms: i64) -> bool {
        self.now_ms - unix_ms > CLOCK_LAG_MS_MAX
    }
}

/// What changes a visibility timeout.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Setter {
    Consumer,
    Hold,
    /// Before the format `DURABILITY`, both use the same action.
    Unknown,
}

#[derive(Default)]
pub struct State {
    pub header: Header,
    pub queues: HashMap<u64, Queue>,
    pub results: Results,
    pub bytes: u64,
    pub bytes_by_account: HashMap<AccountId, u64>,
    /// The queues that have changed since the list was last taken.
    pub changed: Vec<u64>,
    /// The internal queues that have messages.
    pub internal_backlog: BTreeSet<u64>,
    pub checkpoints: BTreeMap<(AccountId, String), Checkpoint>,
}

impl State {
    pub fn load(store: &dyn Engine, prefix: &KeyPrefix) -> Result<State, StorageError> {
        let scan = |tag| store.scan(KeyRange::prefix(&keys::key(prefix, tag, &[])), Direction::Forward);
        let header = store.get(&keys::key(prefix, HEADER, &[]))?.map(|stored| from_stored(&stored)).transpose();
        let header: Header = header.map_err(corrupt)?.unwrap_or_default();
        let mut queues = HashMap::new();
        for entry in scan(QUEUE)? {
            let record: QueueRecord = from_stored(&entry?.1).map_err(corrupt)?;
            queues.insert(record.reference.id, Queue::new(record, header.now_ms));
        }
        for tag in [MESSAGE, DEDUPLICATION] {
            for entry in scan(tag)? {
                let (key, value) = entry?;
                let (id, sequence) = keys::parse(&key).ok_or_else(|| corrupt("the key of a message"))?;
                let queue = queues.get_mut(&id).ok_or_else(|| corrupt("a message without a queue"))?;
                match tag {
                    MESSAGE => queue.insert(sequence, from_stored(&value).map_err(corrupt)?),
                    _ => queue.add_deduplication(from_stored(&value).map_err(corrupt)?),
                }
            }
        }
        let mut state = State { header, results: Results::load(store, prefix)?, ..State::default() };
        queues.into_values().for_each(|queue| state.check_in(queue));
        for entry in scan(CHECKPOINT)? {
            let (account, checkpoint): (AccountId, Checkpoint) = from_stored(&entry?.1).map_err(corrupt)?;
            state.checkpoints.insert((account, checkpoint.name.clone()), checkpoint);
        }
        Ok(state)
    }

    /// Takes a queue out of the state and its totals, so that a command can change several. A queue exists from its first use.
    pub(crate) fn check_out(&mut self, reference: &QueueRef, writer: &mut Writer<'_>) -> Result<Queue, String> {
        let Some(mut queue) = self.queues.remove(&reference.id) else {
            let record =
                QueueRecord { reference: reference.clone(), purged_below: 0, purged_ms: None, redrive: (0, 0) };
            writer.put(QUEUE, &[reference.id], &record)?;
            return Ok(Queue::new(record, self.header.now_ms));
        };
        self.internal_backlog.remove(&reference.id);
        self.bytes -= queue.bytes;
        if let Some(bytes) = self.bytes_by_account.get_mut(&reference.account) {
            *bytes -= queue.bytes;
            if *bytes == 0 {
                self.bytes_by_account.remove(&reference.account);
            }
        }
        queue.advance_to(self.header.now_ms);
        Ok(queue)
    }

    pub(crate) fn check_in(&mut self, queue: Queue) {
        let reference = &queue.record.reference;
        self.bytes += queue.bytes;
        if queue.bytes > 0 {
            *self.bytes_by_account.entry(reference.account.clone()).or_default() += queue.bytes;
            self.internal_backlog.extend(reference.channel().map(|_| reference.id));
        }
        self.changed.push(reference.id);
        self.queues.insert(reference.id, queue);
    }

    pub(crate) fn next_sequence(&mut self) -> u64 {
        self.header.next_sequence += 1;
        self.header.next_sequence - 1
    }

    /// Sets the time back. Each timeout keeps the time that it had left. Send times stay, so that no message expires
    /// early if this clock is the wrong one.
    fn rewind_to(&mut self, now_ms: i64, writer: &mut Writer<'_>) -> Result<(), String> {
        let previous_ms = std::mem::replace(&mut self.header.now_ms, now_ms);
        let rewound = |time_ms: i64| time_ms.min(now_ms + (time_ms - previous_ms).max(0));
        for (id, queue) in &mut self.queues {
            queue.advance_to(now_ms);
            for sequence in queue.invisible_at(now_ms) {
                let Some(mut message) = queue.remove(sequence) else { continue };
                let history = message.history_mut(sequence);
                history.visible_ms = rewound(history.visible_ms);
                store(queue, sequence, message, writer)?;
            }
            for mut deduplication in Vec::from_iter(std::iter::from_fn(|| queue.take_deduplication(i64::MAX))) {
                deduplication.expires_ms = rewound(deduplication.expires_ms);
                writer.put(DEDUPLICATION, &[*id, deduplication.sent.sequence], &deduplication)?;
                queue.add_deduplication(deduplication);
            }
            queue.record.purged_ms = queue.record.purged_ms.map(rewound);
            writer.put(QUEUE, &[*id], &queue.record)?;
        }
        Ok(())
    }

    /// Returns the encoded [`Outcome`].
    pub fn apply(&mut self, command: Command<Change>, writer: &mut Writer<'_>) -> Result<Bytes, String> {
        let Command { unix_ms, change, format } = command;
        let earlier = self.results.get(change.request).cloned();
        if let Some(result) = &earlier
            && !matches!(&change.action, Action::Receive(receive) if receive.is_attempt)
        {
            return Ok(result.clone());
        }
        if self.header.is_far_ahead_of(unix_ms) {
            self.rewind_to(unix_ms, writer)?;
        }
        self.header.now_ms = self.header.now_ms.max(unix_ms);
        let mut order = Order::Sequence;
        if format >= DURABILITY {
            self.header.advance_sequence();
            order = Order::Turns;
        }
        let mut queue = self.check_out(&change.queue, writer)?;
        let is_drop = matches!(change.action, Action::Drop);
        let outcome = match change.action {
            Action::Send(messages) => self.send(&mut queue, messages, writer)?,
            Action::Receive(receive) => match self.renew(&mut queue, &receive, earlier, writer)? {
                Some(deliveries) => Outcome::Received(deliveries),
                None => self.receive(&mut queue, &receive, order, writer)?,
            },
            Action::Delete(receipts) => Outcome::Receipts(
                receipts.into_iter().map(|receipt| self.delete(&mut queue, receipt, writer)).collect(),
            ),
            Action::ChangeVisibility(changes) => {
                let setter = if format >= DURABILITY { Setter::Consumer } else { Setter::Unknown };
                self.change_visibility(&mut queue, changes, setter, writer)?
            }
            Action::Hold(changes) => self.change_visibility(&mut queue, changes, Setter::Hold, writer)?,
            Action::Purge => self.purge(&mut queue, writer)?,
            Action::Redrive(redrive) => self.redrive(&mut queue, &redrive, writer)?,
            Action::Collect { retention_ms } => {
                collect(&mut queue, self.header.now_ms - retention_ms, self.header.now_ms, writer)
            }
            Action::Drop => collect(&mut queue, i64::MAX, i64::MAX, writer),
            Action::Enqueue { replaces, messages } => self.enqueue(&mut queue, replaces, messages, writer)?,
            Action::SetCheckpoint(checkpoint) => self.set_checkpoint(&change.queue.account, checkpoint, writer)?,
        };
        if is_drop && outcome == (Outcome::Collected { has_more: false }) {
            writer.delete(QUEUE, &[change.queue.id]);
        } else {
            self.check_in(queue);
        }
        writer.put(HEADER, &[], &self.header)?;
        let result = Bytes::from(to_stored(&outcome)?);
        self.results.record(change.request, &result, writer.prefix, writer.batch)?;
        Ok(result)
    }

    pub(crate) fn send(
        &mut self,
        queue: &mut Queue,
        messages: Vec<NewMessage>,
        writer: &mut Writer<'_>,
    ) -> Result<Outcome, String> {
        let now_ms = self.header.now_ms;
        let mut results = Vec::with_capacity(messages.len());
        for NewMessage { id, body, delay_ms, group, deduplication } in messages {
            if let Some(first) = deduplication.and_then(|hash| queue.duplicate_of(hash)) {
                results.push(first);
                continue;
            }
            let sent = Sent { id, sequence: self.next_sequence() };
            if let Some(hash) = deduplication {
                let deduplication = Deduplication { hash, sent, expires_ms: now_ms + DEDUPLICATION_MS };
                writer.put(DEDUPLICATION, &[queue.record.reference.id, sent.sequence], &deduplication)?;
                queue.add_deduplication(deduplication);
            }
            let body_bytes = body.len() as u32;
            let message =
                Message { sent_ms: now_ms, group, body_bytes, delay_ms, history: None, has_consumer_timeout: false };
            writer.put_body(sent.sequence, body);
            store(queue, sent.sequence, message, writer)?;
            results.push(sent);
        }
        Ok(Outcome::Sent(results))
    }

    fn receive(
        &mut self,
        queue: &mut Queue,
        receive: &Receive,
        order: Order,
        writer: &mut Writer<'_>,
    ) -> Result<Outcome, String> {
        let now_ms = self.header.now_ms;
        // Internal messages that wait for a retry are in flight too, and must not block the others.
        let in_flight = if queue.record.reference.channel().is_some() { 0 } else { queue.in_flight() };
        let wanted = usize::from(receive.messages_max).min(IN_FLIGHT_MAX.saturating_sub(in_flight));
        if wanted == 0 {
            return Ok(Outcome::TooManyInFlight);
        }
        // They return to the queue at the end: with a timeout of 0 they would be next again.
        let mut taken: Vec<(u64, Message)> = Vec::new();
        let mut steps = 0;
        while taken.len() < wanted
            && steps < STEPS_MAX
            && let Some((sequence, mut message)) = queue.take_next(taken.last().map(|(_, last)| last.group), order)
        {
            steps += 1;
            let dead_letters = receive.dead_letters.as_ref().filter(|policy| {
                message.receives() >= policy.receives_max && policy.queue.id != queue.record.reference.id
            });
            if message.sent_ms < now_ms - receive.retention_ms {
                erase(queue, sequence, &message, writer);
            } else if let Some(policy) = dead_letters {
                let history = message.history_mut(sequence);
                history.received_ms = None;
                history.source = Some(policy.source.clone());
                if queue.is_fifo() {
                    message.sent_ms = now_ms;
                }
                self.transfer(queue, (sequence, message), &policy.queue, writer)?;
            } else {
                taken.push((sequence, message));
            }
        }
        if taken.is_empty() && steps == STEPS_MAX {
            return Ok(Outcome::Unfinished);
        }
        let mut deliveries = Vec::with_capacity(taken.len());
        for (sequence, mut message) in taken {
            let sent_ms = message.sent_ms;
            message.has_consumer_timeout = false;
            let history = message.history_mut(sequence);
            history.receives = history.receives.saturating_add(1);
            history.received_ms = Some(now_ms);
            history.visible_ms = now_ms + i64::from(receive.visibility_ms);
            deliveries.push(Delivery {
                receipt: Receipt { sequence, receives: history.receives },
                body: history.body,
                sent_ms,
                first_received_ms: *history.first_received_ms.get_or_insert(now_ms),
                visible_ms: history.visible_ms,
                source: history.source.clone(),
                redrives: history.redrives,
            });
            store(queue, sequence, message, writer)?;
        }
        Ok(Outcome::Received(deliveries))
    }

    /// Repeats the deliveries of an earlier attempt, unless one of their messages has changed.
    fn renew(
        &self,
        queue: &mut Queue,
        receive: &Receive,
        earlier: Option<Bytes>,
        writer: &mut Writer<'_>,
    ) -> Result<Option<Vec<Delivery>>, String> {
        let Some(Outcome::Received(mut deliveries)) = earlier.map(|result| from_stored(&result)).transpose()? else {
            return Ok(None);
        };
        let now_ms = self.header.now_ms;
        let is_unchanged = |delivery: &Delivery| {
            queue.get(delivery.receipt.sequence).and_then(|message| message.history.as_ref()).is_some_and(|history| {
                history.receives == delivery.receipt.receives
                    && history.visible_ms == delivery.visible_ms
                    && history.received_ms.is_some_and(|received_ms| now_ms < received_ms + DEDUPLICATION_MS)
            })
        };
        if deliveries.is_empty() || !deliveries.iter().all(is_unchanged) {
            return Ok(None);
        }
        for delivery in &mut deliveries {
            delivery.visible_ms = now_ms + i64::from(receive.visibility_ms);
            set_visibility(queue, delivery.receipt.sequence, delivery.visible_ms, false, writer)?;
        }
        Ok(Some(deliveries))
    }

    /// Returns the time of the receive.
    fn check_receipt(&self, queue: &Queue, receipt: Receipt) -> Result<i64, ReceiptError> {
        let history = queue.get(receipt.sequence).and_then(|message| message.history.as_ref());
        let history = history.filter(|history| history.receives == receipt.receives).ok_or(ReceiptError::Outdated)?;
        // A standard queue accepts a late heartbeat, as long as no other consumer has the message.
        let is_valid = !queue.is_fifo() || history.visible_ms > self.header.now_ms;
        history.received_ms.filter(|_| is_valid).ok_or(ReceiptError::NotInFlight)
    }

    fn delete(&self, queue: &mut Queue, receipt: Receipt, writer: &mut Writer<'_>) -> Result<(), ReceiptError> {
        // Another consumer may be working on the message, and must not get the next one of its group meanwhile.
        if queue.is_fifo() && queue.get(receipt.sequence).is_some() {
            self.check_receipt(queue, receipt)?;
        }
        if let Some(message) = queue.remove(receipt.sequence) {
            erase(queue, receipt.sequence, &message, writer);
        }
        Ok(())
    }

    fn change_visibility(
        &self,
        queue: &mut Queue,
        changes: Vec<(Receipt, u32)>,
        setter: Setter,
        writer: &mut Writer<'_>,
    ) -> Result<Outcome, String> {
        let mut results = Vec::with_capacity(changes.len());
        for (receipt, timeout_ms) in changes {
            let visible_ms = self.header.now_ms + i64::from(timeout_ms);
            let has_consumer_timeout = queue.get(receipt.sequence).is_some_and(|message| message.has_consumer_timeout);
            results.push(match self.check_receipt(queue, receipt) {
                Ok(_) if setter == Setter::Hold && has_consumer_timeout => Ok(()),
                Ok(received_ms) if visible_ms > received_ms + VISIBILITY_MS_MAX => Err(ReceiptError::TooLong),
                Ok(_) => {
                    set_visibility(queue, receipt.sequence, visible_ms, setter == Setter::Consumer, writer)?;
                    Ok(())
                }
                Err(error) => Err(error),
            });
        }
        Ok(Outcome::Receipts(results))
    }

    fn purge(&self, queue: &mut Queue, writer: &mut Writer<'_>) -> Result<Outcome, String> {
        if queue.record.purged_ms.is_some_and(|purged_ms| self.header.now_ms < purged_ms + PURGE_INTERVAL_MS) {
            return Ok(Outcome::PurgedRecently);
        }
        queue.purge(self.header.next_sequence);
        queue.record.purged_ms = Some(self.header.now_ms);
        writer.put(QUEUE, &[queue.record.reference.id], &queue.record)?;
        Ok(Outcome::Purged)
    }

    fn redrive(&mut self, queue: &mut Queue, redrive: &Redrive, writer: &mut Writer<'_>) -> Result<Outcome, String> {
        let (task, moved) = queue.record.redrive;
        let moved = if task == redrive.task { moved } else { 0 };
        let mut result = Redriven { moved, is_exhausted: false, lacks_destination: false };
        for _ in 0..redrive.moved_max.saturating_sub(moved).min(STEPS_MAX as u64) {
            let Some((sequence, mut message)) = queue.take_next(None, Order::Sequence) else {
                result.is_exhausted = true;
                break;
            };
            let source = message.history.as_ref().and_then(|history| history.source.as_ref());
            let original = redrive.sources.iter().find(|(name, _)| Some(name) == source).map(|(_, queue)| queue);
            let destination = redrive.destination.as_ref().or(original);
            let Some(destination) = destination.filter(|other| other.id != queue.record.reference.id) else {
                queue.insert(sequence, message);
                result.lacks_destination = true;
                break;
            };
            message.sent_ms = self.header.now_ms;
            let history = message.history_mut(sequence);
            let redrives = history.redrives.saturating_add(1);
            *history = History { body: history.body, visible_ms: self.header.now_ms, redrives, ..History::default() };
            self.transfer(queue, (sequence, message), destination, writer)?;
            result.moved += 1;
        }
        queue.record.redrive = (redrive.task, result.moved);
        writer.put(QUEUE, &[queue.record.reference.id], &queue.record)?;
        Ok(Outcome::Redriven(result))
    }

    /// Appends a message that was removed from `source` to another queue. It has a history, which names its body.
    fn transfer(
        &mut self,
        source: &Queue,
        (sequence, message): (u64, Message),
        destination: &QueueRef,
        writer: &mut Writer<'_>,
    ) -> Result<(), String> {
        writer.delete(MESSAGE, &[source.record.reference.id, sequence]);
        let mut queue = self.check_out(destination, writer)?;
        store(&mut queue, self.next_sequence(), message, writer)?;
        self.check_in(queue);
        Ok(())
    }
}

fn store(queue: &mut Queue, sequence: u64, message: Message, writer: &mut Writer<'_>) -> Result<(), String> {
    writer.put(MESSAGE, &[queue.record.reference.id, sequence], &message)?;
    queue.insert(sequence, message);
    Ok(())
}

/// Deletes the keys of a message that was removed from the index.
pub(crate) fn erase(queue: &Queue, sequence: u64, message: &Message, writer: &mut Writer<'_>) {
    writer.delete(MESSAGE, &[queue.record.reference.id, sequence]);
    writer.delete(BODY, &[message.body(sequence)]);
}

fn set_visibility(
    queue: &mut Queue,
    sequence: u64,
    visible_ms: i64,
    is_from_consumer: bool,
    writer: &mut Writer<'_>,
) -> Result<(), String> {
    let Some(mut message) = queue.remove(sequence) else { return Ok(()) };
    message.history_mut(sequence).visible_ms = visible_ms;
    message.has_consumer_timeout = is_from_consumer;
    store(queue, sequence, message, writer)
}

fn collect(queue: &mut Queue, sent_before_ms: i64, expires_by_ms: i64, writer: &mut Writer<'_>) -> Outcome {
    for _ in 0..STEPS_MAX {
        if let Some((sequence, message)) = queue.take_garbage(sent_before_ms) {
            erase(queue, sequence, &message, writer);
        } else if let Some(expired) = queue.take_deduplication(expires_by_ms) {
            writer.delete(DEDUPLICATION, &[queue.record.reference.id, expired.sent.sequence]);
        } else {
            return Outcome::Collected { has_more: false };
        }
    }
    Outcome::Collected { has_more: true }
}
