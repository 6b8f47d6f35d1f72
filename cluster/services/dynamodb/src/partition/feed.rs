//! The feed holds the changes to a partition's items in the order in which they were applied. Global indexes consume it
//! as it grows, and stream readers read it at their own pace.
//!
//! [`Config`] determines what is recorded. It is replicated in the partition's own log, because replicas learn of a
//! change to the table at different times. A write is evaluated under the active configuration, and its command carries
//! that configuration's number. If another one is active when the command is applied, it is rejected. A table without
//! consumers has no feed.
//!
//! If TTL is enabled, the partition also maintains a list of its items by expiry time.
//!
//! A consumer's position is that of the last change that it has acknowledged. The leader periodically replicates the
//! positions and the deletion of obsolete records. A new leader resends the changes after the replicated position.
//!
//! An index partition has no feed, but applies the feeds of table partitions. Its entries and the source's position
//! change in one command, so each change takes effect once, however often it is sent.

use super::command::Effects;
use super::layout;
use super::locks::Lock;
use super::split::{Handover, SplitStep};
use super::wire::Malformed;
use crate::planted::SplitFault;
use crate::tables::extensible;
use breakwater_consensus::KeyPrefix;
use breakwater_items::schema::GlobalIndex;
use breakwater_meta::records::{from_stored, growing, to_stored};
use breakwater_storage::{Batch, Direction, Engine, KeyRange, StorageError};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Determines what a partition records for its consumers. It is stored, so new fields go at the end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// The number increases with each change.
    pub number: u64,
    #[serde(with = "growing")]
    pub indexes: Vec<IndexConfig>,
    pub stream: Option<StreamConfig>,
    pub expiry: Option<ExpiryConfig>,
    /// The number of the archive for point-in-time recovery, which gets every change with its new item.
    pub archive: Option<u32>,
}

/// The encoding of [`Config`] in [`Step::Configure`]. More data follows it there, so it can't get new fields.
mod without_archive {
    use super::{Config, ExpiryConfig, IndexConfig, StreamConfig, growing};
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize, Deserialize)]
    struct Fields(u64, #[serde(with = "growing")] Vec<IndexConfig>, Option<StreamConfig>, Option<ExpiryConfig>);

    pub fn serialize<S: Serializer>(config: &Config, serializer: S) -> Result<S::Ok, S::Error> {
        Fields(config.number, config.indexes.clone(), config.stream, config.expiry.clone()).serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Config, D::Error> {
        let Fields(number, indexes, stream, expiry) = Fields::deserialize(deserializer)?;
        Ok(Config { number, indexes, stream, expiry, archive: None })
    }
}

/// A stream of the table. Like an index's number, its number is never reused within the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamConfig {
    pub number: u32,
    pub view: View,
}

/// The item images that a stream's records contain besides the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum View {
    KeysOnly,
    NewImage,
    OldImage,
    NewAndOldImages,
}

impl View {
    pub const ALL: [View; 4] = [View::KeysOnly, View::NewImage, View::OldImage, View::NewAndOldImages];

    /// Returns AWS's `StreamViewType`.
    pub fn word(self) -> &'static str {
        match self {
            View::KeysOnly => "KEYS_ONLY",
            View::NewImage => "NEW_IMAGE",
            View::OldImage => "OLD_IMAGE",
            View::NewAndOldImages => "NEW_AND_OLD_IMAGES",
        }
    }

    pub fn shows_new(self) -> bool {
        matches!(self, View::NewImage | View::NewAndOldImages)
    }

    pub fn shows_old(self) -> bool {
        matches!(self, View::OldImage | View::NewAndOldImages)
    }
}

/// The attribute that says when an item expires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiryConfig {
    pub number: u32,
    pub attribute: String,
}

impl Config {
    /// Returns the consumers that have a position or need a backfill of existing items.
    pub fn consumers(&self) -> impl Iterator<Item = u32> {
        let expiry = self.expiry.as_ref().map(|expiry| expiry.number);
        self.indexes.iter().map(|index| index.number).chain(expiry).chain(self.archive)
    }

    pub fn definitions(&self) -> impl Iterator<Item = &GlobalIndex> {
        self.indexes.iter().map(|index| &index.definition)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexConfig {
    /// The number is never reused within the table.
    pub number: u32,
    /// Identifies the index in [`crate::rpc::IndexWrite`].
    pub slot: u8,
    pub salt: [u8; 16],
    pub definition: GlobalIndex,
}

/// The effects of one write on the feed's consumers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedEffects {
    pub moves: Vec<Move>,
    pub stream: Option<StreamEffects>,
    pub expiry: Option<Expiry>,
}

/// The stream's part of a write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamEffects {
    pub view: View,
    /// The old item in its stored encoding, if the view includes it.
    pub old: Option<Bytes>,
    /// Whether the write is a TTL deletion.
    pub by_service: bool,
}

/// An item's expiry time before and after a write, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expiry {
    pub consumer: u32,
    pub before: Option<u64>,
    pub now: Option<u64>,
}

/// The change that a write makes to one global index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    pub index: u32,
    /// The entry's key and size.
    pub remove: Option<(Bytes, u32)>,
    pub put: Option<Put>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Put {
    pub key: Bytes,
    /// The encoded entry, or `None` if it is the complete item.
    pub value: Option<Bytes>,
    pub bytes: u32,
    /// Size of the entry that it replaces.
    pub replaces: Option<u32>,
}

/// One change as it is stored in the feed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedChange {
    /// A [`super::command::ChangeKind`], or `None` for an unchanged item that is backfilled to a new consumer.
    pub kind: Option<u8>,
    pub hlc: u64,
    /// Item key.
    pub key: Bytes,
    /// The stored item, if a consumer needs it.
    pub new: Option<Bytes>,
    pub fed: FeedEffects,
}

impl FeedChange {
    fn of(effects: &Effects, is_archived: bool) -> Self {
        let fed = effects.fed.clone().unwrap_or_default();
        FeedChange {
            kind: Some(effects.change.kind() as u8),
            hlc: effects.hlc,
            key: effects.key.clone(),
            new: effects.change.value().filter(|_| is_archived || fed.needs_item()).cloned(),
            fed,
        }
    }

    /// Creates the change that backfills an existing item to a new consumer.
    pub fn unchanged(key: Bytes, hlc: u64, stored: Bytes, fed: FeedEffects) -> Self {
        let new = Some(stored).filter(|_| fed.needs_item());
        FeedChange { kind: None, hlc, key, new, fed }
    }
}

/// The changes of one command. The record's key is the position of the first change.
#[derive(Debug, Serialize, Deserialize)]
struct Record {
    /// The total size of all earlier records.
    before: u64,
    changes: Vec<FeedChange>,
}

/// The progress of a consumer's backfill with the items that existed before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackfillProgress {
    /// Items up to and including this key are backfilled.
    To(Bytes),
    Done,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consumer {
    /// Every write after this hybrid time is recorded in the feed for this consumer.
    pub since: u64,
    pub backfill: BackfillProgress,
    pub position: u64,
}

impl Consumer {
    /// Whether the consumer has the item, through either its last write or the backfill.
    fn has_item(&self, key: &[u8], hlc: u64) -> bool {
        match &self.backfill {
            BackfillProgress::Done => true,
            BackfillProgress::To(last) => hlc > self.since || key <= &last[..],
        }
    }
}

/// An action of a command other than writing items. It is stored in the log, so new variants go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Activates a configuration. Every earlier write was evaluated at a hybrid time up to `since`.
    Configure {
        #[serde(with = "without_archive")]
        config: Config,
        since: u64,
    },
    /// Backfills existing items to a consumer. `config` is the number of the active configuration.
    Backfill {
        config: u64,
        consumer: u32,
        changes: Vec<FeedChange>,
        backfill: BackfillProgress,
    },
    /// Stores the consumers' positions and deletes feed records. Afterwards no record is left up to position `dropped`.
    Trim {
        positions: Vec<(u32, u64)>,
        deleted: Vec<u64>,
        dropped: u64,
    },
    /// Applies entries of a global index, taken from the feed of one table partition up to a position.
    Entries {
        source: u64,
        upto: u64,
        entries: Vec<(Bytes, Option<Bytes>)>,
        count: i64,
        bytes: i64,
    },
    /// Stores a prepared transaction, which was evaluated under configuration `config`.
    Lock {
        config: u64,
        lock: Lock,
    },
    /// Commits or aborts a prepared transaction.
    Unlock {
        id: u128,
        commit: bool,
    },
    /// The same as `Configure`, for a configuration with fields that format 7 lacks.
    ConfigureExtended {
        #[serde(with = "extensible")]
        config: Config,
        since: u64,
    },
    Split(SplitStep),
    /// Needs the format `RECOVERY`.
    Encrypt(super::EncryptStep),
}

impl Step {
    pub fn configure(config: Config, since: u64) -> Step {
        match config.archive {
            None => Step::Configure { config, since },
            Some(_) => Step::ConfigureExtended { config, since },
        }
    }

    /// Returns an upper bound on the encoded size, or zero for steps that are always small.
    pub fn bytes(&self) -> usize {
        match self {
            Step::Entries { entries, .. } => {
                entries.iter().map(|(key, value)| 16 + key.len() + value.as_ref().map_or(0, Bytes::len)).sum()
            }
            Step::Backfill { changes, .. } => changes.iter().map(FeedChange::bytes).sum(),
            Step::Lock { lock, .. } => {
                64 + lock.command.len() + lock.keys.iter().map(|key| 8 + key.len()).sum::<usize>()
            }
            Step::Split(step) => step.bytes(),
            Step::Configure { .. }
            | Step::ConfigureExtended { .. }
            | Step::Trim { .. }
            | Step::Unlock { .. }
            | Step::Encrypt(_) => 0,
        }
    }
}

impl FeedChange {
    fn bytes(&self) -> usize {
        64 + self.key.len() + self.new.as_ref().map_or(0, Bytes::len) + self.fed.bytes()
    }
}

impl FeedEffects {
    /// Whether any consumer needs the complete item.
    fn needs_item(&self) -> bool {
        self.moves.iter().any(|change| change.put.as_ref().is_some_and(|put| put.value.is_none()))
            || self.stream.as_ref().is_some_and(|stream| stream.view.shows_new())
    }

    /// Whether the change belongs in the feed. A changed expiry time alone concerns only this partition.
    fn is_sent(&self) -> bool {
        !self.moves.is_empty() || self.stream.is_some()
    }

    pub fn is_empty(&self) -> bool {
        !self.is_sent() && self.expiry.is_none()
    }

    pub fn bytes(&self) -> usize {
        let put = |put: &Put| 24 + put.key.len() + put.value.as_ref().map_or(0, Bytes::len);
        let one = |change: &Move| {
            16 + change.remove.as_ref().map_or(0, |(key, _)| key.len()) + change.put.as_ref().map_or(0, put)
        };
        let old = self.stream.as_ref().and_then(|stream| stream.old.as_ref());
        32 + self.moves.iter().map(one).sum::<usize>() + old.map_or(0, Bytes::len)
    }
}

/// The number and total size of the entries in an index partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryTotals {
    pub entries: u64,
    pub bytes: u64,
}

/// The range of the feed that belongs to a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    pub stream: u32,
    /// The stream starts after this position.
    pub after: u64,
    /// The stream's last position, or `None` while it is open.
    pub upto: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct State {
    /// The position of the last change, or 0 if there was none.
    end: u64,
    /// The total size of all records ever appended.
    bytes: u64,
    consumers: BTreeMap<u32, Consumer>,
    spans: Vec<Span>,
    /// Records up to this position have been deleted.
    dropped: u64,
}

/// The in-memory state of a feed. Its records stay in the store.
#[derive(Default)]
pub struct Feed {
    config: Arc<Config>,
    state: State,
    /// On an index partition, the applied position of each source partition.
    cursors: BTreeMap<u64, u64>,
    totals: Option<EntryTotals>,
}

/// Consecutive changes read from the feed.
#[derive(Debug, Default)]
pub struct Slice {
    /// Each change is paired with its position.
    pub changes: Vec<(u64, FeedChange)>,
    /// The position of the last change that was read.
    pub upto: u64,
    /// The total size of all records up to that position.
    pub bytes: u64,
}

/// A configuration, with the consumer state that is needed to evaluate a write.
#[derive(Clone, Default)]
pub struct FeedContext {
    pub config: Arc<Config>,
    /// The consumers whose backfill is in progress.
    incomplete: Vec<(u32, Consumer)>,
}

impl FeedContext {
    /// Whether a consumer has the current version of the item.
    pub fn has_item(&self, consumer: u32, key: &[u8], hlc: u64) -> bool {
        let found = self.incomplete.iter().find(|(number, _)| *number == consumer);
        found.is_none_or(|(_, consumer)| consumer.has_item(key, hlc))
    }
}

const CONFIG: &[u8] = b"config";
const STATE: &[u8] = b"state";
const TOTALS: &[u8] = b"totals";

fn damaged(what: impl ToString) -> StorageError {
    StorageError::Corrupt { place: "feed".to_owned(), what: what.to_string() }
}

fn load<T: DeserializeOwned>(store: &dyn Engine, prefix: &KeyPrefix, name: &[u8]) -> Result<Option<T>, StorageError> {
    let stored = store.get(&layout::state(prefix, name))?;
    stored.map(|value| from_stored(&value).map_err(damaged)).transpose()
}

fn number_behind(key: &[u8], head: usize) -> Result<u64, StorageError> {
    let number = key.get(head..).and_then(|rest| rest.try_into().ok()).map(u64::from_be_bytes);
    number.ok_or_else(|| damaged(format_args!("a key of {} bytes", key.len())))
}

impl Feed {
    pub fn load(store: &dyn Engine, prefix: &KeyPrefix) -> Result<Self, StorageError> {
        let mut feed = Feed {
            config: Arc::new(load(store, prefix, CONFIG)?.unwrap_or_default()),
            state: load(store, prefix, STATE)?.unwrap_or_default(),
            cursors: BTreeMap::new(),
            totals: load(store, prefix, TOTALS)?,
        };
        let all = layout::feed_all(prefix);
        let head = all.start.len();
        if let Some(newest) = store.scan(all, Direction::Backward)?.next() {
            let (key, value) = newest?;
            let record: Record = from_stored(&value).map_err(damaged)?;
            feed.state.end = number_behind(&key, head)? + record.changes.len() as u64 - 1;
            feed.state.bytes = record.before + value.len() as u64;
        }
        let all = layout::cursors_all(prefix);
        let head = all.start.len();
        for cursor in store.scan(all, Direction::Forward)? {
            let (key, value) = cursor?;
            let position = value[..].try_into().map(u64::from_be_bytes).map_err(damaged)?;
            feed.cursors.insert(number_behind(&key, head)?, position);
        }
        Ok(feed)
    }

    pub fn config(&self) -> &Arc<Config> {
        &self.config
    }

    pub fn feeding(&self) -> FeedContext {
        let incomplete =
            self.state.consumers.iter().filter(|(_, consumer)| consumer.backfill != BackfillProgress::Done);
        FeedContext {
            config: self.config.clone(),
            incomplete: incomplete.map(|(number, consumer)| (*number, consumer.clone())).collect(),
        }
    }

    /// Returns the position of the last change, and the total size of all records ever appended.
    pub fn end(&self) -> (u64, u64) {
        (self.state.end, self.state.bytes)
    }

    /// Returns the stream's span, and the position up to which records have been deleted.
    pub fn span(&self, stream: u32) -> Option<(Span, u64)> {
        self.state.spans.iter().find(|span| span.stream == stream).map(|span| (*span, self.state.dropped))
    }

    /// Whether records have to be retained for stream readers.
    pub fn has_streams(&self) -> bool {
        !self.state.spans.is_empty()
    }

    pub fn consumer(&self, number: u32) -> Option<&Consumer> {
        self.state.consumers.get(&number)
    }

    /// Returns the position up to which this index partition has applied the feed of `source`.
    pub fn cursor(&self, source: u64) -> u64 {
        self.cursors.get(&source).copied().unwrap_or(0)
    }

    pub fn totals(&self) -> Option<EntryTotals> {
        self.totals
    }

    /// Returns the hybrid time at which the newest consumer started.
    pub fn since(&self) -> u64 {
        self.state.consumers.values().map(|consumer| consumer.since).max().unwrap_or_default()
    }

    /// Appends the changes of one command as one record.
    pub fn append(&mut self, changes: Vec<FeedChange>, prefix: &KeyPrefix, batch: &mut Batch) -> Result<(), Malformed> {
        if changes.is_empty() {
            return Ok(());
        }
        let (first, count) = (self.state.end + 1, changes.len() as u64);
        let record = to_stored(&Record { before: self.state.bytes, changes })?;
        self.state.end += count;
        self.state.bytes += record.len() as u64;
        batch.put(layout::feed(prefix, first), record);
        Ok(())
    }

    pub fn append_effects(
        &mut self,
        effects: &[&Effects],
        prefix: &KeyPrefix,
        batch: &mut Batch,
    ) -> Result<(), Malformed> {
        let (mut changes, is_archived) = (Vec::new(), self.config.archive.is_some());
        for effects in effects {
            effects.fed.iter().for_each(|fed| expire(&effects.key, fed, prefix, batch));
            if is_archived || effects.fed.as_ref().is_some_and(FeedEffects::is_sent) {
                changes.push(FeedChange::of(effects, is_archived));
            }
        }
        self.append(changes, prefix, batch)
    }

    /// Returns false if the step belongs to an outdated configuration. `is_empty` means that the partition has no
    /// items.
    pub fn apply(
        &mut self,
        step: &Step,
        is_empty: bool,
        prefix: &KeyPrefix,
        batch: &mut Batch,
    ) -> Result<bool, Malformed> {
        match step {
            Step::Configure { config, since } | Step::ConfigureExtended { config, since } => {
                if config.number <= self.config.number {
                    return Ok(false);
                }
                let backfill = if is_empty { BackfillProgress::Done } else { BackfillProgress::To(Bytes::new()) };
                let new = Consumer { since: *since, backfill, position: self.state.end };
                let mut before = std::mem::take(&mut self.state.consumers);
                let existing = |number| (number, before.remove(&number).unwrap_or_else(|| new.clone()));
                self.state.consumers = config.consumers().map(existing).collect();
                // The archive starts from a backup, not from a backfill.
                if let Some(archive) = config.archive.and_then(|number| self.state.consumers.get_mut(&number)) {
                    archive.backfill = BackfillProgress::Done;
                }
                self.change_stream(config.stream.map(|stream| stream.number));
                self.config = Arc::new(config.clone());
                batch.put(layout::state(prefix, CONFIG), to_stored(config)?);
            }
            Step::Backfill { config, consumer, changes, backfill } => {
                let existing = self.state.consumers.get_mut(consumer).filter(|_| *config == self.config.number);
                let Some(existing) = existing else { return Ok(false) };
                existing.backfill = backfill.clone();
                changes.iter().for_each(|change| expire(&change.key, &change.fed, prefix, batch));
                let sent = changes.iter().filter(|change| change.fed.is_sent()).cloned();
                self.append(sent.collect(), prefix, batch)?;
            }
            Step::Trim { positions, deleted, dropped } => {
                for (number, position) in positions {
                    if let Some(consumer) = self.state.consumers.get_mut(number) {
                        consumer.position = consumer.position.max(*position);
                    }
                }
                deleted.iter().for_each(|first| batch.delete(layout::feed(prefix, *first)));
                let dropped = self.state.dropped.max(*dropped);
                self.state.dropped = dropped;
                self.state.spans.retain(|span| span.upto.is_none_or(|upto| upto > dropped));
            }
            Step::Entries { source, upto, entries, count, bytes } => {
                if *upto <= self.cursor(*source) {
                    return Ok(true);
                }
                for (key, value) in entries {
                    match value {
                        Some(value) => batch.put(layout::item(prefix, key), value.clone()),
                        None => batch.delete(layout::item(prefix, key)),
                    }
                }
                self.cursors.insert(*source, *upto);
                batch.put(layout::cursor(prefix, *source), upto.to_be_bytes().to_vec());
                let totals = self.totals.get_or_insert_default();
                totals.entries = totals.entries.saturating_add_signed(*count);
                totals.bytes = totals.bytes.saturating_add_signed(*bytes);
                batch.put(layout::state(prefix, TOTALS), to_stored(totals)?);
                return Ok(true);
            }
            // These steps don't affect the feed.
            Step::Lock { .. } | Step::Unlock { .. } | Step::Split(_) | Step::Encrypt(_) => return Ok(true),
        }
        batch.put(layout::state(prefix, STATE), to_stored(&self.state)?);
        Ok(true)
    }
}

impl Feed {
    pub fn is_backfilling(&self) -> bool {
        self.state.consumers.values().any(|consumer| consumer.backfill != BackfillProgress::Done)
    }

    pub fn cursors(&self) -> Vec<(u64, u64)> {
        self.cursors.iter().map(|(source, position)| (*source, *position)).collect()
    }

    /// Ends the stream's shard, because the partition was split.
    pub fn close(&mut self, prefix: &KeyPrefix, batch: &mut Batch) -> Result<(), Malformed> {
        let end = self.state.end.saturating_sub(if SplitFault::EndShardEarly.is_planted() { 3 } else { 0 });
        for span in self.state.spans.iter_mut().filter(|span| span.upto.is_none()) {
            span.upto = Some(end.max(span.after));
        }
        batch.put(layout::state(prefix, STATE), to_stored(&self.state)?);
        Ok(())
    }

    /// Continues the feed of the partition that this one was split from. Only an index partition has `totals`.
    pub fn inherit(
        &mut self,
        handover: &Handover,
        totals: Option<EntryTotals>,
        prefix: &KeyPrefix,
        batch: &mut Batch,
    ) -> Result<(), Malformed> {
        let (config, end) = (&handover.config, handover.feed_end);
        let consumer = Consumer { since: handover.hlc, backfill: BackfillProgress::Done, position: end };
        let consumers = config.consumers().map(|number| (number, consumer.clone())).collect();
        *self = Feed {
            config: Arc::new(config.clone()),
            state: State { end, consumers, ..State::default() },
            cursors: handover.cursors.iter().copied().collect(),
            totals,
        };
        self.change_stream(config.stream.map(|stream| stream.number));
        batch.put(layout::state(prefix, CONFIG), to_stored(config)?);
        batch.put(layout::state(prefix, STATE), to_stored(&self.state)?);
        for (source, position) in &self.cursors {
            batch.put(layout::cursor(prefix, *source), position.to_be_bytes().to_vec());
        }
        if let Some(totals) = &totals {
            batch.put(layout::state(prefix, TOTALS), to_stored(totals)?);
        }
        Ok(())
    }

    /// Opens the stream `now`, and closes any other open stream.
    fn change_stream(&mut self, now: Option<u32>) {
        let end = self.state.end;
        for span in self.state.spans.iter_mut().filter(|span| span.upto.is_none() && Some(span.stream) != now) {
            span.upto = Some(end);
        }
        // A closed stream without records has nothing to read.
        self.state.spans.retain(|span| span.upto != Some(span.after));
        if let Some(stream) = now.filter(|number| !self.state.spans.iter().any(|span| span.stream == *number)) {
            self.state.spans.push(Span { stream, after: end, upto: None });
        }
    }
}

/// Updates the list of items by expiry time.
pub(super) fn expire(item_key: &[u8], fed: &FeedEffects, prefix: &KeyPrefix, batch: &mut Batch) {
    let Some(expiry) = fed.expiry else { return };
    if let Some(before) = expiry.before {
        batch.delete(layout::expiry(prefix, expiry.consumer, before, item_key));
    }
    if let Some(now) = expiry.now {
        batch.put(layout::expiry(prefix, expiry.consumer, now, item_key), Vec::new());
    }
}

/// Returns the keys of items that expire within a range of seconds, earliest first.
pub fn expiring(
    store: &dyn Engine,
    prefix: &KeyPrefix,
    consumer: u32,
    (first, last): (u64, u64),
    most: usize,
) -> Result<Vec<Bytes>, StorageError> {
    let at = |second: u64| layout::expiry(prefix, consumer, second, &[]);
    let head = at(first).len();
    let range = KeyRange { start: at(first), end: Some(at(last.saturating_add(1))) };
    let keys = store.scan(range, Direction::Forward)?.take(most);
    keys.map(|entry| entry.map(|(key, _)| Bytes::copy_from_slice(&key[head..]))).collect()
}

/// Reads the changes in `(after, end]`, up to about `count_max` changes and `bytes_max` bytes. Both positions must be
/// at the end of a record.
pub fn read(
    store: &dyn Engine,
    prefix: &KeyPrefix,
    (after, end): (u64, u64),
    (count_max, bytes_max): (usize, usize),
) -> Result<Slice, StorageError> {
    // The scan starts at the position, because deleted records before it may have left many tombstones.
    let range = KeyRange { start: layout::feed(prefix, after + 1), end: Some(layout::feed(prefix, end + 1)) };
    let head = layout::feed_all(prefix).start.len();
    let mut slice = Slice { upto: after, ..Slice::default() };
    let mut bytes = 0;
    for record in store.scan(range, Direction::Forward)? {
        let (key, value) = record?;
        let record: Record = from_stored(&value).map_err(damaged)?;
        let first = number_behind(&key, head)?;
        slice.upto = first + record.changes.len() as u64 - 1;
        slice.bytes = record.before + value.len() as u64;
        slice.changes.extend((first..).zip(record.changes));
        bytes += value.len();
        if slice.changes.len() >= count_max || bytes >= bytes_max {
            return Ok(slice);
        }
    }
    Ok(slice)
}

/// Whether a deliberately broken test build drops this change.
pub fn is_lost(position: u64) -> bool {
    cfg!(feature = "broken-derived") && position.is_multiple_of(97)
}

/// Like [`read`], but `after` may be in the middle of a record.
pub fn read_from(
    store: &dyn Engine,
    prefix: &KeyPrefix,
    (after, end): (u64, u64),
    most: (usize, usize),
) -> Result<Slice, StorageError> {
    let range = KeyRange { start: layout::feed_all(prefix).start, end: Some(layout::feed(prefix, after + 2)) };
    let head = layout::feed_all(prefix).start.len();
    // The record that contains the next change may start before that change.
    let begins = store.scan(range, Direction::Backward)?.next().transpose()?;
    let begins = begins.map(|(key, _)| number_behind(&key, head)).transpose()?;
    let mut slice = read(store, prefix, (begins.map_or(after, |first| first - 1), end), most)?;
    slice.changes.retain(|(position, _)| *position > after);
    slice.upto = slice.upto.max(after);
    Ok(slice)
}

/// Finds up to `most` records that can be deleted: they end by `upto` and, if there are streams, are older than a
/// hybrid time. Returns their first positions, and the end of the last one.
pub fn obsolete(
    store: &dyn Engine,
    prefix: &KeyPrefix,
    (from, upto): (u64, u64),
    older_than: Option<u64>,
    most: usize,
) -> Result<(Vec<u64>, u64), StorageError> {
    let range = KeyRange { start: layout::feed(prefix, from), end: Some(layout::feed(prefix, upto + 1)) };
    let head = layout::feed_all(prefix).start.len();
    let (mut deleted, mut end) = (Vec::new(), from.saturating_sub(1));
    for record in store.scan(range, Direction::Forward)?.take(most) {
        let (key, value) = record?;
        let record: Record = from_stored(&value).map_err(damaged)?;
        if older_than.is_some_and(|time| record.changes.iter().any(|change| change.hlc >= time)) {
            break;
        }
        let first = number_behind(&key, head)?;
        deleted.push(first);
        end = first + record.changes.len() as u64 - 1;
    }
    Ok((deleted, end))
}
