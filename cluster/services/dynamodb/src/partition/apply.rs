//! The state machine of a partition: writes effects, and nothing else.
//!
//! Deterministic (but for nonces, where values are sealed): what it writes depends on the command and on what earlier commands left, never on a clock, a setting
//! or a random number. (The clock says how long ago something was applied here, in memory, for the leader's use.)

use super::command::{Change, Command, Effects, EntryChange, EntryValue};
use super::feed::{self, Consumer, Feed, FeedContext, Slice, Span, Step};
use super::journal::{self, ChangeRecord, IndexTotals, Journal, Retention, Totals, WrittenKeys, boot_ns, hlc_at};
use super::layout;
use super::locks::{HeldLock, Locks, Removals};
use super::sealed::Cipher;
use super::split::{Handover, Phase, Source, SplitState, Splitting, Stage};
use super::wire::{Malformed, Reader, put_varint};
use breakwater_consensus::{Applying, KeyPrefix, StateMachine};
use breakwater_storage::{Batch, Engine, StorageError};
use breakwater_types::{SharedClock, faults};
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

mod encryption;
mod split_steps;

pub use encryption::EncryptStep;

const COLLECTION_FORMAT: u8 = 1;

/// What the proposer of a command learns from its being applied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApplyResult {
    /// Effects, by their place in the command, that were left out because their request had been applied before.
    /// The evaluation under a latch leaves nothing to find here; a second wall, as the first has three conditions.
    pub duplicates: Vec<usize>,
    /// Nothing was done: the command belongs to a configuration that isn't in force any more.
    pub refused: bool,
}

impl ApplyResult {
    /// Never stored or sent: the proposer is in this process.
    fn encode(&self) -> Bytes {
        if *self == ApplyResult::default() {
            return Bytes::new();
        }
        let mut out = vec![u8::from(self.refused)];
        for place in &self.duplicates {
            put_varint(&mut out, *place as u64);
        }
        Bytes::from(out)
    }

    pub fn decode(bytes: &Bytes) -> Result<Self, Malformed> {
        if bytes.is_empty() {
            return Ok(ApplyResult::default());
        }
        let mut reader = Reader::new(bytes.clone());
        let refused = reader.byte()? != 0;
        let mut duplicates = Vec::new();
        while !reader.is_empty() {
            duplicates.push(reader.varint()? as usize);
        }
        Ok(ApplyResult { duplicates, refused })
    }
}

/// In memory beside the store, of one replica.
#[derive(Default)]
struct Memory {
    journal: Journal,
    /// Of collections that commands of the batch under way have changed: the store doesn't have them yet.
    collections: HashMap<Bytes, u64>,
    feed: Feed,
    locks: Locks,
    removals: Removals,
    /// The newest time that this node gave out or saw.
    hlc: u64,
    splitting: Splitting,
}

/// A replica's state machine; give it to `Groups`, and to the [`super::Partition`] that evaluates.
pub struct Machine {
    /// Returns values as they are stored.
    raw_store: Arc<dyn Engine>,
    /// Of a table with a data key: its cipher, and the store that decrypts with it.
    keyed: OnceLock<(Arc<Cipher>, Arc<dyn Engine>)>,
    /// Whether commands and values are encrypted when they are written.
    seals: AtomicBool,
    has_missed_key: AtomicBool,
    clock: SharedClock,
    memory: Mutex<Memory>,
    /// Position of the newest change whose record is in the store.
    fed: watch::Sender<u64>,
    /// Number of the configuration in force.
    config: watch::Sender<u64>,
    /// Whether a transaction has locks here.
    is_locked: watch::Sender<bool>,
    /// As it is in the store.
    split: watch::Sender<SplitState>,
    loaded_from: RwLock<Option<KeyPrefix>>,
}

impl Machine {
    /// The store is the one that the group's state lies in. Usable once the group has called [`StateMachine::open`].
    pub fn new(store: Arc<dyn Engine>, clock: SharedClock, cipher: Option<Arc<Cipher>>) -> Self {
        let machine = Machine {
            raw_store: store,
            keyed: OnceLock::new(),
            seals: AtomicBool::new(cipher.is_some()),
            has_missed_key: AtomicBool::new(false),
            clock,
            memory: Mutex::default(),
            fed: watch::Sender::default(),
            config: watch::Sender::default(),
            is_locked: watch::Sender::default(),
            split: watch::Sender::default(),
            loaded_from: RwLock::default(),
        };
        if let Some(cipher) = cipher {
            machine.add_key(cipher);
        }
        machine
    }

    pub fn store(&self) -> &Arc<dyn Engine> {
        self.keyed.get().map_or(&self.raw_store, |(_, store)| store)
    }

    /// A command as it is replicated.
    pub fn sealed(&self, command: Bytes) -> Bytes {
        match self.sealing() {
            Some(cipher) => cipher.seal(&command),
            None => command,
        }
    }

    pub fn opened(&self, command: &Bytes) -> Result<Bytes, String> {
        match self.keyed.get() {
            Some((cipher, _)) => cipher.open(command.clone()).map_err(|e| e.to_string()),
            None => Ok(command.clone()),
        }
    }

    /// A hybrid logical time later than all that this partition has seen.
    pub fn next_hlc(&self, now_ms: i64) -> u64 {
        let mut memory = self.memory.lock();
        let now = hlc_at(u64::try_from(now_ms).unwrap_or(0) & (u64::MAX >> 16));
        // Saturates in the year 10889.
        memory.hlc = now.max(memory.hlc.max(memory.journal.last_hlc()).saturating_add(1));
        memory.hlc
    }

    /// What this request was answered, as [`super::answer`] encodes it.
    pub fn remembered(&self, request_id: u128) -> Option<Bytes> {
        self.memory.lock().journal.answer(request_id).map(Bytes::copy_from_slice)
    }

    /// Whether a request that was first sent so long ago may have been applied here, and forgotten since. `margin_ms` is
    /// for the time that the call was on its way.
    pub fn may_be_forgotten(&self, age_ms: u32, margin_ms: u32) -> bool {
        let Some(forgotten_ns) = self.memory.lock().journal.forgotten_ns() else { return false };
        let age_ns = (i64::from(age_ms) + i64::from(margin_ms)) * 1_000_000;
        boot_ns(&*self.clock).saturating_sub(age_ns) <= forgotten_ns
    }

    /// See [`Journal::purge_below`].
    pub fn purge_below(&self, retention: &Retention) -> u64 {
        self.memory.lock().journal.purge_below(retention, boot_ns(&*self.clock))
    }

    /// Items and bytes that this replica holds; of an index partition, entries.
    pub fn totals(&self) -> Totals {
        let memory = self.memory.lock();
        match &memory.splitting.state.source {
            _ if memory.splitting.state.is_finished() => return Totals::default(),
            Source::Filling { totals, .. } => return totals.clone(),
            Source::None | Source::Opened { .. } => {}
        }
        match memory.feed.totals() {
            Some(totals) => Totals { items: totals.entries, bytes: totals.bytes, indexes: Vec::new() },
            None => memory.journal.totals().clone(),
        }
    }

    /// The configuration in force.
    pub fn feeding(&self) -> FeedContext {
        self.memory.lock().feed.feeding()
    }

    /// Position of the newest change whose record is in the store.
    pub fn fed(&self) -> watch::Receiver<u64> {
        self.fed.subscribe()
    }

    /// Whether a transaction has locks here.
    pub fn is_locked(&self) -> watch::Receiver<bool> {
        self.is_locked.subscribe()
    }

    /// Number of the configuration in force.
    pub fn config(&self) -> watch::Receiver<u64> {
        self.config.subscribe()
    }

    /// Number of the configuration in force.
    pub fn config_number(&self) -> u64 {
        *self.config.borrow()
    }

    /// Bytes of all records that the feed has had.
    pub fn feed_bytes(&self) -> u64 {
        self.memory.lock().feed.end().1
    }

    pub fn consumer(&self, number: u32) -> Option<Consumer> {
        self.memory.lock().feed.consumer(number).cloned()
    }

    /// Up to where this index partition has the feed of another one.
    pub fn cursor(&self, source: u64) -> u64 {
        self.memory.lock().feed.cursor(source)
    }

    /// Changes after a position; see [`feed::read`].
    pub fn changes_after(&self, prefix: &KeyPrefix, after: u64, most: (usize, usize)) -> Result<Slice, StorageError> {
        let end = *self.fed.borrow();
        feed::read(&**self.store(), prefix, (after, end), most)
    }

    /// The stream's part of the feed, and up to where records are gone.
    pub fn span(&self, stream: u32) -> Option<(Span, u64)> {
        self.memory.lock().feed.span(stream)
    }

    /// Whether records have to stay for readers of a stream.
    pub fn has_streams(&self) -> bool {
        self.memory.lock().feed.has_streams()
    }

    /// Who holds an item, if it is locked.
    pub fn holder(&self, item_key: &[u8]) -> Option<HeldLock> {
        self.memory.lock().locks.holder(item_key).cloned()
    }

    /// What a transaction holds here, until it is decided.
    pub fn lock(&self, id: u128) -> Option<HeldLock> {
        self.memory.lock().locks.get(id).cloned()
    }

    /// Locks that are held for so long already.
    pub fn locks_for(&self, ms: i64) -> Vec<HeldLock> {
        let now = boot_ns(&*self.clock);
        self.memory.lock().locks.older_than(now.saturating_sub(ms * 1_000_000))
    }

    /// When an item went last that could be this one.
    pub fn last_removal(&self, item_key: &[u8]) -> u64 {
        self.memory.lock().removals.last(item_key)
    }

    pub fn split(&self) -> watch::Receiver<SplitState> {
        self.split.subscribe()
    }

    pub(super) fn phase(&self, is_child: bool) -> Phase {
        self.split.borrow().phase(is_child)
    }

    /// Whether the items under this prefix were current until now. A snapshot moves the prefix before it is loaded.
    pub fn is_serving_at(&self, prefix: KeyPrefix) -> bool {
        *self.loaded_from.read() == Some(prefix) && self.phase(false) == Phase::Serving
    }

    /// Returns what the children inherit, while this partition is closed and the split isn't finished.
    pub fn handover(&self, is_index: bool, is_held: bool) -> Option<Handover> {
        let memory = self.memory.lock();
        let Stage::Closed { log_end } = memory.splitting.state.split.as_ref()?.stage else { return None };
        Some(Handover {
            log_end,
            config: feed::Config::clone(memory.feed.config()),
            feed_end: memory.feed.end().0,
            hlc: memory.hlc.max(memory.journal.last_hlc()),
            cursors: memory.feed.cursors(),
            is_index,
            is_held,
        })
    }

    fn tell_fed(&self) {
        let (end, config, split) = {
            let memory = self.memory.lock();
            let split = Some(&memory.splitting.state).filter(|state| **state != *self.split.borrow()).cloned();
            (memory.feed.end().0, memory.feed.config().number, split)
        };
        self.fed.send_if_modified(|fed| std::mem::replace(fed, end) != end);
        self.config.send_if_modified(|number| std::mem::replace(number, config) != config);
        // This comes last, so that a partition that is seen as closed or open has its final feed position.
        if let Some(split) = split {
            self.split.send_replace(split);
        }
    }

    /// See [`journal::written_after`].
    pub fn written_after(
        &self,
        prefix: &KeyPrefix,
        after: Option<u64>,
        records_max: usize,
    ) -> Result<WrittenKeys, StorageError> {
        journal::written_after(&**self.store(), prefix, after, records_max)
    }

    pub fn last_sequence(&self) -> u64 {
        self.memory.lock().journal.last_sequence()
    }

    /// Bytes of a collection; 0 where there is none.
    pub fn collection_bytes(&self, prefix: &KeyPrefix, collection_key: &[u8]) -> Result<u64, StorageError> {
        if let Some(bytes) = self.memory.lock().collections.get(collection_key) {
            return Ok(*bytes);
        }
        stored_collection(&**self.store(), prefix, collection_key)
    }
}

fn stored_collection(store: &dyn Engine, prefix: &KeyPrefix, collection_key: &[u8]) -> Result<u64, StorageError> {
    let Some(value) = store.get(&layout::collection(prefix, collection_key))? else { return Ok(0) };
    match value.split_first() {
        Some((&COLLECTION_FORMAT, rest)) => rest.try_into().map(u64::from_be_bytes).ok(),
        _ => None,
    }
    .ok_or_else(|| StorageError::Corrupt { place: "collection size".to_owned(), what: "an unknown format".to_owned() })
}

impl Memory {
    fn apply(
        &mut self,
        command: &Command,
        store: &dyn Engine,
        prefix: &KeyPrefix,
        batch: &mut Batch,
        now_ns: i64,
    ) -> Result<ApplyResult, String> {
        let mut result = ApplyResult::default();
        if !command.effects.is_empty() && (command.config != self.feed.config().number || !self.takes_writes()) {
            result.refused = true;
            return Ok(result);
        }
        result.duplicates = self.write(&command.effects, store, prefix, batch, now_ns)?;
        self.journal.purge(command.purge_below, prefix, batch);
        for step in &command.steps {
            result.refused |= !self.step(step, store, prefix, batch, now_ns)?;
        }
        Ok(result)
    }

    /// Writes effects and all that follows from them. Returns the places of those that had been applied before.
    fn write(
        &mut self,
        all: &[Effects],
        store: &dyn Engine,
        prefix: &KeyPrefix,
        batch: &mut Batch,
        now_ns: i64,
    ) -> Result<Vec<usize>, String> {
        let mut duplicates = Vec::new();
        let mut fed = Vec::new();
        let mut totals = self.journal.totals().clone();
        let mut changes = Vec::with_capacity(all.len());
        for (place, effects) in all.iter().enumerate() {
            if self.journal.answer(effects.request_id).is_some() {
                duplicates.push(place);
                continue;
            }
            write(effects, prefix, batch);
            if effects.change == Change::Remove {
                self.removals.record(&effects.key, effects.hlc);
            }
            count(effects, &mut totals);
            self.resize_collection(effects, store, prefix, batch).map_err(|e| e.to_string())?;
            changes.push(ChangeRecord::from(effects));
            fed.push(effects);
        }
        self.feed.append_effects(&fed, prefix, batch)?;
        self.splitting.record(fed.iter().map(|effects| &effects.key), prefix, batch)?;
        if !changes.is_empty() {
            self.journal.append(changes, totals, prefix, batch, now_ns);
        }
        Ok(duplicates)
    }

    /// False where it was refused.
    fn step(
        &mut self,
        step: &Step,
        store: &dyn Engine,
        prefix: &KeyPrefix,
        batch: &mut Batch,
        now_ns: i64,
    ) -> Result<bool, String> {
        match step {
            Step::Split(step) => self.split_step(step, store, prefix, batch, now_ns),
            // The machine has applied it, because it changes only how values are stored.
            Step::Encrypt(_) => Ok(true),
            Step::Trim { .. } => self.feed.apply(step, false, prefix, batch),
            _ if !self.takes_writes() => Ok(false),
            // What is prepared was evaluated under the configuration in force.
            Step::Configure { .. } | Step::ConfigureExtended { .. } if !self.locks.is_empty() => Ok(false),
            Step::Lock { config, lock } => {
                if *config != self.feed.config().number {
                    return Ok(false);
                }
                batch.put(layout::lock(prefix, lock.id), Locks::stored(lock)?);
                self.locks.hold(lock.clone(), now_ns);
                Ok(true)
            }
            Step::Unlock { id, commit } => {
                let Some(held) = self.locks.get(*id).cloned() else { return Ok(true) };
                if *commit {
                    self.write(&Command::decode(&held.lock.command)?.effects, store, prefix, batch, now_ns)?;
                }
                batch.delete(layout::lock(prefix, *id));
                self.locks.release(*id);
                Ok(true)
            }
            Step::Configure { since, .. } | Step::ConfigureExtended { since, .. } => {
                // What is written after it is later, whoever leads by then.
                self.hlc = self.hlc.max(*since);
                let is_applied = self.feed.apply(step, self.journal.totals().items == 0, prefix, batch)?;
                // The children were filled for the previous configuration.
                if let Some(attempt) = self.splitting.state.copying().filter(|_| is_applied) {
                    self.splitting.abandon(attempt);
                    self.splitting.store(prefix, batch)?;
                }
                Ok(is_applied)
            }
            Step::Entries { entries, .. } => {
                self.splitting.record(entries.iter().map(|(key, _)| key), prefix, batch)?;
                self.feed.apply(step, false, prefix, batch)
            }
            Step::Backfill { .. } => self.feed.apply(step, false, prefix, batch),
        }
    }

    fn resize_collection(
        &mut self,
        effects: &Effects,
        store: &dyn Engine,
        prefix: &KeyPrefix,
        batch: &mut Batch,
    ) -> Result<(), StorageError> {
        let Some(indexed) = &effects.indexed else { return Ok(()) };
        let delta =
            indexed.entries.iter().fold(effects.bytes_delta, |sum, entry| sum.saturating_add(entry.bytes_delta));
        let key = effects.key.slice(..indexed.collection_key_length);
        let before = match self.collections.get(&key) {
            Some(bytes) => *bytes,
            None => stored_collection(store, prefix, &key)?,
        };
        let after = before.saturating_add_signed(delta);
        let stored = layout::collection(prefix, &key);
        if after == 0 {
            batch.delete(stored);
        } else {
            let mut value = vec![COLLECTION_FORMAT];
            value.extend_from_slice(&after.to_be_bytes());
            batch.put(stored, value);
        }
        self.collections.insert(Bytes::copy_from_slice(&key), after);
        Ok(())
    }
}

fn write(effects: &Effects, prefix: &KeyPrefix, batch: &mut Batch) {
    let key = layout::item(prefix, &effects.key);
    match effects.change.value() {
        Some(value) => batch.put(key, value.clone()),
        None => batch.delete(key),
    }
    for entry in effects.indexed.iter().flat_map(|indexed| &indexed.entries) {
        let key = layout::index(prefix, entry.index, &entry.key);
        match &entry.entry {
            EntryChange::Insert(EntryValue::Projected(value)) | EntryChange::Replace(EntryValue::Projected(value)) => {
                batch.put(key, value.clone());
            }
            EntryChange::Insert(EntryValue::WholeItem) | EntryChange::Replace(EntryValue::WholeItem) => {
                // Without an item the leader's effects make no sense; an entry without one would be worse.
                match effects.change.value() {
                    Some(value) => batch.put(key, value.clone()),
                    None => batch.delete(key),
                }
            }
            EntryChange::Remove => batch.delete(key),
        }
    }
}

fn count(effects: &Effects, totals: &mut Totals) {
    totals.bytes = totals.bytes.saturating_add_signed(effects.bytes_delta);
    match effects.change {
        Change::Insert(_) => totals.items = totals.items.saturating_add(1),
        Change::Modify(_) => {}
        Change::Remove => totals.items = totals.items.saturating_sub(1),
    }
    for entry in effects.indexed.iter().flat_map(|indexed| &indexed.entries) {
        let place = usize::from(entry.index);
        if totals.indexes.len() <= place {
            totals.indexes.resize(place + 1, IndexTotals::default());
        }
        let index = &mut totals.indexes[place];
        index.bytes = index.bytes.saturating_add_signed(entry.bytes_delta);
        match entry.entry {
            EntryChange::Insert(_) => index.entries = index.entries.saturating_add(1),
            EntryChange::Replace(_) => {}
            EntryChange::Remove => index.entries = index.entries.saturating_sub(1),
        }
    }
}

impl StateMachine for Machine {
    fn open(&self, _store: &dyn Engine, prefix: &KeyPrefix) -> Result<(), StorageError> {
        self.load_encryption(prefix)?;
        // The same store, with its values open.
        let store = &**self.store();
        let journal = Journal::load(store, prefix, &*self.clock)?;
        let feed = Feed::load(store, prefix)?;
        let locks = Locks::load(store, prefix, boot_ns(&*self.clock))?;
        let splitting = Splitting::load(store, prefix)?;
        {
            let mut memory = self.memory.lock();
            memory.splitting = splitting;
            memory.hlc = memory.hlc.max(journal.last_hlc()).max(feed.since());
            memory.journal = journal;
            memory.feed = feed;
            memory.locks = locks;
            memory.removals = Removals::new(memory.hlc);
            memory.collections.clear();
        }
        self.tell_fed();
        *self.loaded_from.write() = Some(*prefix);
        Ok(())
    }

    fn state_bytes(&self) -> Option<u64> {
        // A snapshot has the records of streams too, which may be far more than the items.
        if self.has_streams() { None } else { Some(self.totals().bytes) }
    }

    fn apply(&self, _at: Applying, command: &Bytes, prefix: &KeyPrefix, batch: &mut Batch) -> Result<Bytes, String> {
        faults::point("partition.apply").map_err(|e| e.to_string())?;
        if Cipher::is_sealed(command) {
            self.required_cipher()?;
        }
        let command = Command::decode(&self.opened(command)?)?;
        for step in &command.steps {
            if let Step::Encrypt(step) = step {
                self.encrypt(step, prefix, batch)?;
            }
        }
        let cipher = self.sealing();
        let now_ns = boot_ns(&*self.clock);
        let mut plain = Batch::new();
        let target = if cipher.is_some() { &mut plain } else { &mut *batch };
        let result = self.memory.lock().apply(&command, &**self.store(), prefix, target, now_ns)?;
        if let Some(cipher) = cipher {
            cipher.seal_into(&plain, batch);
        }
        Ok(result.encode())
    }

    fn applied(&self, _last_index: u64) {
        let is_locked = {
            let mut memory = self.memory.lock();
            memory.collections.clear();
            memory.locks.applied();
            !memory.locks.is_empty()
        };
        self.is_locked.send_if_modified(|before| std::mem::replace(before, is_locked) != is_locked);
        self.tell_fed();
    }
}
