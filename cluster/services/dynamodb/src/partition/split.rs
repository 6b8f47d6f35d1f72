//! The replicated state of a split: a partition is copied into two new ones, its children, and is then closed.
//!
//! 1. `Begin`, in the parent. From here on each command's item keys are appended to the split log.
//! 2. `Fill`, in a child. The parent's leader first sends all items in the child's range, without latches. Then it sends
//!    the current value of each key in the split log, which corrects what changed during the copy. A child accepts only
//!    the page that continues its progress, so a late page from a deposed leader can't overwrite newer items.
//! 3. `Close`, in the parent, once both children have nearly caught up. It is rejected while a transaction is prepared,
//!    and all writes are rejected after it. This is the commit point: until then `Abandon`, or a change of the feed's
//!    configuration, cancels the split.
//! 4. `Open`, in a child that has the whole split log. The child continues the parent's feed positions, hybrid time and
//!    index cursors. It is held, that is it sends nothing to global indexes, until the parent has sent all its changes.
//! 5. `Finish`, in the parent, when both children are open and released. Each replica then deletes its items.
//!
//! Every step can be repeated by a later leader. A held partition can't be split, so no chain of ancestors is waited for.

use super::feed::{Config, ExpiryConfig};
use super::journal::Totals;
use super::layout;
use super::wire::Malformed;
use crate::tables::{PartitionRecord, extensible};
use breakwater_consensus::KeyPrefix;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_storage::{Batch, Direction, Engine, KeyRange, StorageError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

const STATE: &[u8] = b"split";

/// What a partition does with requests for items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// It is a child that isn't open yet, and requests wait.
    Filling,
    Serving,
    /// Its children have taken over, and requests are forwarded.
    Closed,
}

/// How much of its parent a child has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FillProgress {
    /// Items up to and including this key are copied. It is empty at the start.
    Items(Bytes),
    /// All items are copied, and the split log is applied up to this sequence number.
    Log(u64),
}

impl Default for FillProgress {
    fn default() -> Self {
        FillProgress::Items(Bytes::new())
    }
}

/// A message that takes a child from one progress to the next.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FillPage {
    pub from: FillProgress,
    pub to: FillProgress,
    /// The child derives its list of expiring items from this.
    pub expiry: Option<ExpiryConfig>,
    /// Distinct item keys, each with its stored item, or `None` if it has none.
    pub items: Vec<(Bytes, Option<Bytes>)>,
}

/// The state that a child inherits from its closed parent, besides the items.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    pub log_end: u64,
    #[serde(with = "extensible")]
    pub config: Config,
    pub feed_end: u64,
    pub hlc: u64,
    /// For an index partition, the applied position of each source partition.
    pub cursors: Vec<(u64, u64)>,
    pub is_index: bool,
    /// Whether the parent still has changes to send to global indexes. Repeating the step without this releases the child.
    pub is_held: bool,
}

/// It is stored in the log, so new variants go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SplitStep {
    Begin {
        children: Box<[PartitionRecord; 2]>,
    },
    Abandon {
        attempt: u64,
    },
    Close {
        attempt: u64,
    },
    Finish,
    /// `command` is a [`super::command::Command`] with the effects of a [`FillPage`].
    Fill {
        from: FillProgress,
        to: FillProgress,
        command: Bytes,
    },
    Open(Box<Handover>),
}

impl SplitStep {
    /// Returns about the encoded size, or zero for steps that are always small.
    pub fn bytes(&self) -> usize {
        match self {
            SplitStep::Fill { command, .. } => command.len(),
            _ => 0,
        }
    }
}

/// Identifies an attempt to split. Group numbers ascend and are never reused.
pub fn attempt_of(children: &[PartitionRecord; 2]) -> u64 {
    children[0].group.0
}

/// How a partition got its first items.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// It was created with its table or index, or is a child that hasn't received anything yet.
    #[default]
    None,
    Filling {
        progress: FillProgress,
        totals: Totals,
    },
    Opened {
        is_held: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    Copying,
    Closed { log_end: u64 },
    Finished,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Split {
    pub children: [PartitionRecord; 2],
    pub stage: Stage,
}

/// It is stored, so new fields go at the end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitState {
    pub source: Source,
    pub split: Option<Split>,
    /// Attempts up to this one are cancelled and never begin again, so their children may be deleted.
    pub abandoned: u64,
}

fn corrupt(what: String) -> StorageError {
    StorageError::Corrupt { place: "split".to_owned(), what }
}

impl SplitState {
    pub(super) fn key(prefix: &KeyPrefix) -> Vec<u8> {
        layout::state(prefix, STATE)
    }

    pub(super) fn decode(stored: Option<Bytes>) -> Result<Self, StorageError> {
        stored.map_or_else(|| Ok(SplitState::default()), |stored| from_stored(&stored).map_err(corrupt))
    }

    pub fn phase(&self, is_child: bool) -> Phase {
        match &self.source {
            _ if self.is_closed() => Phase::Closed,
            Source::Filling { .. } => Phase::Filling,
            Source::None if is_child => Phase::Filling,
            Source::None | Source::Opened { .. } => Phase::Serving,
        }
    }

    pub fn is_closed(&self) -> bool {
        self.split.as_ref().is_some_and(|split| split.stage != Stage::Copying)
    }

    pub fn is_finished(&self) -> bool {
        self.split.as_ref().is_some_and(|split| split.stage == Stage::Finished)
    }

    pub fn is_held(&self) -> bool {
        self.source == Source::Opened { is_held: true }
    }

    /// Returns the attempt whose children are being filled while this partition still takes writes.
    pub fn copying(&self) -> Option<u64> {
        self.split.as_ref().filter(|split| split.stage == Stage::Copying).map(|split| attempt_of(&split.children))
    }

    /// Returns a child's progress, or `None` once it is open.
    pub fn fill_progress(&self) -> Option<FillProgress> {
        match &self.source {
            Source::None => Some(FillProgress::default()),
            Source::Filling { progress, .. } => Some(progress.clone()),
            Source::Opened { .. } => None,
        }
    }

    /// Returns the key ranges that nothing reads any more.
    pub(super) fn garbage(&self, prefix: &KeyPrefix) -> Vec<KeyRange> {
        if self.is_finished() {
            let kinds = [layout::ITEM, layout::INDEX, layout::COLLECTION, layout::EXPIRY, layout::SPLIT_LOG];
            return kinds.map(|kind| layout::all_of_kind(prefix, kind)).into();
        }
        let start = layout::split_log(prefix, 0, 0);
        let logs = KeyRange { start, end: Some(layout::split_log(prefix, self.abandoned + 1, 0)) };
        if self.abandoned > 0 { vec![logs] } else { Vec::new() }
    }
}

/// Returns the records of an attempt's split log after a sequence number.
pub(super) fn log_after(prefix: &KeyPrefix, attempt: u64, after: u64) -> KeyRange {
    let start = layout::split_log(prefix, attempt, after.saturating_add(1));
    KeyRange { start, end: Some(layout::split_log(prefix, attempt + 1, 0)) }
}

pub(super) fn sequence_of(log_key: &[u8]) -> Result<u64, StorageError> {
    log_key.last_chunk().map(|number| u64::from_be_bytes(*number)).ok_or_else(|| corrupt("a short key".to_owned()))
}

pub(super) fn decode_keys(record: &[u8]) -> Result<Vec<Bytes>, StorageError> {
    from_stored(record).map_err(corrupt)
}

/// A replica's split state in memory, with the end of its split log.
#[derive(Default)]
pub(super) struct Splitting {
    pub state: SplitState,
    pub log_end: u64,
}

impl Splitting {
    pub fn load(store: &dyn Engine, prefix: &KeyPrefix) -> Result<Self, StorageError> {
        let state = SplitState::decode(store.get(&SplitState::key(prefix))?)?;
        let mut log_end = 0;
        if let Some(attempt) = state.copying()
            && let Some(last) = store.scan(log_after(prefix, attempt, 0), Direction::Backward)?.next()
        {
            log_end = sequence_of(&last?.0)?;
        }
        Ok(Splitting { state, log_end })
    }

    pub fn store(&self, prefix: &KeyPrefix, batch: &mut Batch) -> Result<(), Malformed> {
        batch.put(SplitState::key(prefix), to_stored(&self.state)?);
        Ok(())
    }

    /// Appends written item keys to the split log, if a copy is in progress.
    pub fn record<'k>(
        &mut self,
        keys: impl Iterator<Item = &'k Bytes>,
        prefix: &KeyPrefix,
        batch: &mut Batch,
    ) -> Result<(), Malformed> {
        let Some(attempt) = self.state.copying() else { return Ok(()) };
        let keys: Vec<&Bytes> = keys.collect();
        if !keys.is_empty() {
            self.log_end += 1;
            batch.put(layout::split_log(prefix, attempt, self.log_end), to_stored(&keys)?);
        }
        Ok(())
    }

    /// Cancels the attempts up to this one. Returns false if the partition is already closed.
    pub fn abandon(&mut self, attempt: u64) -> bool {
        if self.state.is_closed() {
            return false;
        }
        if self.state.copying().is_some_and(|copying| copying <= attempt) {
            self.state.split = None;
        }
        self.state.abandoned = self.state.abandoned.max(attempt);
        true
    }
}
