//! Reads: from requests to byte ranges.

use super::command::Command;
use super::current::{self, Current};
use super::feed::Step;
use super::page::{PAGE_BYTES_MAX, Reading, View};
use super::{Partition, layout, storage_error};
use crate::rpc::{
    GetRead, GotItem, Observed, PartitionError, PartitionRequest, PartitionResponse, QueryRead, ScanRead, StartKey,
};
use breakwater_consensus::KeyPrefix;
use breakwater_items::expression::RangeCondition;
use breakwater_items::key::{self, PrimaryKey};
use breakwater_items::schema::LocalIndex;
use breakwater_storage::{Direction, KeyRange, SnapshotView};
use bytes::Bytes;
use std::ops::Bound;

/// Snapshots that are installed one after the other while one request reads: not seen in nature.
const READS_MAX: usize = 8;

pub(super) const OUTSIDE: &str = "The provided starting key is outside query boundaries based on provided conditions";
pub(super) const NO_MATCH: &str = "The provided starting key does not match the range key predicate";
pub(super) const BAD_START: &str = "The provided starting key is invalid";

pub(super) fn invalid(message: &str) -> PartitionError {
    PartitionError::Validation(message.to_owned())
}

/// A replica's state as it was, whatever was written since.
pub struct Moment {
    pub(super) prefix: KeyPrefix,
    pub(super) view: Box<dyn SnapshotView>,
}

impl Partition {
    /// Answers a get, query or scan from what this replica has. Blocks on the store. For a consistent one the
    /// caller has confirmed leadership first.
    ///
    /// `prefix` says where the replica's state stands now: when it moves in the middle, because a snapshot was
    /// installed, what was read may be half deleted, and is read again.
    pub fn read(
        &self,
        prefix: impl Fn() -> KeyPrefix,
        request: &PartitionRequest,
    ) -> Result<PartitionResponse, PartitionError> {
        for _ in 0..READS_MAX {
            let at = prefix();
            let answer = self.read_view(&at, &View::Live(&**self.machine.store()), request);
            if prefix() == at {
                return answer;
            }
        }
        Err(PartitionError::NotApplied("snapshots are being installed".to_owned()))
    }

    /// The state as it is now.
    pub fn moment(&self, prefix: impl Fn() -> KeyPrefix) -> Result<Moment, PartitionError> {
        for _ in 0..READS_MAX {
            let at = prefix();
            let view = self.machine.store().snapshot().map_err(storage_error)?;
            if prefix() == at {
                return Ok(Moment { prefix: at, view });
            }
        }
        Err(PartitionError::NotApplied("snapshots are being installed".to_owned()))
    }

    /// As [`Partition::read`], from the state of then.
    pub fn read_past(&self, then: &Moment, request: &PartitionRequest) -> Result<PartitionResponse, PartitionError> {
        self.read_view(&then.prefix, &View::Moment(&*then.view), request)
    }

    fn read_view(
        &self,
        at: &KeyPrefix,
        view: &View<'_>,
        request: &PartitionRequest,
    ) -> Result<PartitionResponse, PartitionError> {
        match request {
            PartitionRequest::Get(get) => self.get(at, view, get).map(PartitionResponse::Get),
            PartitionRequest::Query(query) => self.query(at, view, query).map(PartitionResponse::Page),
            PartitionRequest::Scan(scan) => self.scan(at, view, scan).map(PartitionResponse::Page),
            PartitionRequest::QueryIndex(query) => self.query_index(at, view, query).map(PartitionResponse::IndexPage),
            PartitionRequest::ScanIndex(scan) => self.scan_index(at, view, scan).map(PartitionResponse::IndexPage),
            _ => Err(PartitionError::NotApplied("a write is not a read".to_owned())),
        }
    }

    /// Whether a command writes something that the request reads.
    pub fn is_changed_by(&self, request: &PartitionRequest, command: &Bytes) -> bool {
        // What can't be read here stops the replica when it is applied.
        let Ok(command) = self.machine.opened(command).and_then(|command| Command::decode(&command)) else {
            return true;
        };
        let begins = |key: &PrimaryKey| {
            let Ok(hash) = self.hash_of(key) else { return false };
            let key = key::item_key(hash, key);
            command.effects.iter().any(|effects| effects.key.starts_with(&key))
        };
        // What a transaction writes was replicated before.
        // And after a split, the children may have newer items.
        let commits =
            command.steps.iter().any(|step| matches!(step, Step::Unlock { commit: true, .. } | Step::Split(_)));
        match request {
            PartitionRequest::Get(_) | PartitionRequest::Query(_) | PartitionRequest::Scan(_) if commits => true,
            PartitionRequest::Get(get) => get.keys.iter().any(begins),
            PartitionRequest::Query(query) => {
                begins(&PrimaryKey { hash: query.key_condition.hash.clone(), range: None })
            }
            PartitionRequest::Scan(_) => !command.effects.is_empty(),
            PartitionRequest::QueryIndex(_) | PartitionRequest::ScanIndex(_) => !command.steps.is_empty(),
            _ => false,
        }
    }

    /// Items of one moment, each with what tells whether it changes. The caller has confirmed leadership.
    pub fn observe(
        &self,
        prefix: impl Fn() -> KeyPrefix,
        keys: &[PrimaryKey],
    ) -> Result<Vec<Observed>, PartitionError> {
        let item_keys = keys.iter().map(|key| self.item_key(key)).collect::<Result<Vec<_>, _>>()?;
        // Locks before values: who finds no lock finds what was decided.
        let before = |key: &Bytes| (self.machine.holder(key).is_some(), self.machine.last_removal(key));
        let known: Vec<(bool, u64)> = item_keys.iter().map(before).collect();
        let moment = self.moment(prefix)?;
        let one = |(key, (is_locked, removal)): (&Bytes, (bool, u64))| {
            let stored = moment.view.get(&layout::item(&moment.prefix, key)).map_err(storage_error)?;
            let Some(stored) = stored else {
                // Something went meanwhile, perhaps this.
                let is_locked = is_locked || self.machine.last_removal(key) != removal;
                return Ok(Observed { item: None, size_bytes: 0, stamp: removal, is_locked });
            };
            let found = Current::read(&stored)?;
            let size_bytes = found.size_bytes as u32;
            Ok(Observed { item: Some(found.item), size_bytes, stamp: found.hlc, is_locked })
        };
        item_keys.iter().zip(known).map(one).collect()
    }

    fn get(&self, prefix: &KeyPrefix, view: &View<'_>, get: &GetRead) -> Result<Vec<GotItem>, PartitionError> {
        let one = |primary: &PrimaryKey| {
            current::check_key(self.schema(), primary)?;
            let key = key::item_key(self.hash_of(primary)?, primary);
            let stored = view.get(&layout::item(prefix, &key)).map_err(storage_error)?;
            let Some(stored) = stored else { return Ok(GotItem { item: None, size_bytes: 0 }) };
            let found = Current::read(&stored)?;
            let item = match &get.projection {
                Some(projection) => projection.project(&found.item),
                None => found.item,
            };
            Ok(GotItem { item: Some(item), size_bytes: found.size_bytes as u32 })
        };
        get.keys.iter().map(one).collect()
    }

    /// The index that is named, and that the table has.
    fn index(&self, ordinal: Option<u8>) -> Result<Option<&LocalIndex>, PartitionError> {
        let Some(ordinal) = ordinal else { return Ok(None) };
        let index = self.schema().local_indexes.get(usize::from(ordinal));
        index.map(Some).ok_or_else(|| invalid("The table does not have the specified index"))
    }

    /// Stored key of the item or index entry at which a page ended.
    fn start_bytes(
        &self,
        prefix: &KeyPrefix,
        ordinal: Option<u8>,
        start: &StartKey,
    ) -> Result<(u128, Vec<u8>), PartitionError> {
        current::check_key(self.schema(), &start.key).map_err(|_| invalid(BAD_START))?;
        let hash = key::partition_hash(&self.descriptor().salt, &start.key.hash);
        let key = match (self.index(ordinal)?, &start.index_sort) {
            (None, None) => key::item_key(hash, &start.key),
            (Some(index), Some(sort)) if index.range.key_type.matches(sort) => key::index_key(hash, &start.key, sort),
            _ => return Err(invalid(BAD_START)),
        };
        Ok((hash, [layout::head(prefix, ordinal), key].concat()))
    }

    fn query(
        &self,
        prefix: &KeyPrefix,
        view: &View<'_>,
        query: &QueryRead,
    ) -> Result<crate::rpc::Page, PartitionError> {
        let index = self.index(query.index)?;
        let condition = &query.key_condition;
        let collection = PrimaryKey { hash: condition.hash.clone(), range: None };
        let hash = self.hash_of(&collection)?;
        let base = [layout::head(prefix, query.index), key::item_key(hash, &collection)].concat();
        let mut range = match &condition.range {
            Some(condition) => condition_range(&base, condition),
            None => KeyRange::prefix(&base),
        };
        if let Some(start) = &query.exclusive_start {
            let (_, bytes) = self.start_bytes(prefix, query.index, start)?;
            if start.key.hash != condition.hash {
                return Err(invalid(OUTSIDE));
            }
            let sort = if index.is_some() { start.index_sort.as_ref() } else { start.key.range.as_ref() };
            if let (Some(condition), Some(sort)) = (&condition.range, sort)
                && !condition.matches(sort)
            {
                return Err(invalid(NO_MATCH));
            }
            go_on(&mut range, query.forward, bytes);
        }
        let reading = Reading {
            range,
            direction: if query.forward { Direction::Forward } else { Direction::Backward },
            index: query.index,
            filter: query.filter.as_ref(),
            projection: query.projection.as_ref(),
            select: query.select,
            limit: query.limit,
            bytes_max: PAGE_BYTES_MAX,
        };
        self.read_page(prefix, view, reading)
    }

    fn scan(&self, prefix: &KeyPrefix, view: &View<'_>, scan: &ScanRead) -> Result<crate::rpc::Page, PartitionError> {
        self.index(scan.index)?;
        let head = layout::head(prefix, scan.index);
        let Some(mut range) = self.owned(&head, scan.hash_range) else { return Ok(crate::rpc::Page::default()) };
        if let Some(start) = &scan.exclusive_start {
            let (hash, bytes) = self.start_bytes(prefix, scan.index, start)?;
            let owned = self.descriptor.hash_start..=self.descriptor.hash_end;
            if !owned.contains(&hash) || !(scan.hash_range.0..=scan.hash_range.1).contains(&hash) {
                // A start in another partition: the router's map and ours differ.
                return Err(PartitionError::WrongPartition);
            }
            go_on(&mut range, true, bytes);
        }
        let reading = Reading {
            range,
            direction: Direction::Forward,
            index: scan.index,
            filter: scan.filter.as_ref(),
            projection: scan.projection.as_ref(),
            select: scan.select,
            limit: scan.limit,
            bytes_max: u64::from(scan.bytes_max).min(PAGE_BYTES_MAX),
        };
        self.read_page(prefix, view, reading)
    }

    /// Keys that begin with `head` and one of these hashes, as far as the partition owns them.
    pub(super) fn owned(&self, head: &[u8], (first, last): (u128, u128)) -> Option<KeyRange> {
        let (first, last) = (first.max(self.descriptor.hash_start), last.min(self.descriptor.hash_end));
        (first <= last).then(|| KeyRange {
            start: [head, &first.to_be_bytes()].concat(),
            end: KeyRange::prefix(&[head, &last.to_be_bytes()].concat()).end,
        })
    }

    fn read_page(
        &self,
        prefix: &KeyPrefix,
        view: &View<'_>,
        reading: Reading<'_>,
    ) -> Result<crate::rpc::Page, PartitionError> {
        let index = reading.index;
        let (mut page, last) = match view {
            // An entry and its item must be of one moment, or the item may be gone when it is fetched.
            View::Live(store) if self.fetches(&reading) => {
                let now = store.snapshot().map_err(storage_error)?;
                self.page(prefix, &View::Moment(&*now), reading)?
            }
            view => self.page(prefix, view, reading)?,
        };
        page.last_evaluated = last.map(|last| self.start_key(index, &last)).transpose()?;
        Ok(page)
    }
}

/// Leaves out what came before, the start key included.
pub(super) fn go_on(range: &mut KeyRange, forward: bool, mut start: Vec<u8>) {
    if forward {
        start.push(0);
        if start > range.start {
            range.start = start;
        }
    } else if range.end.as_ref().is_none_or(|end| start < *end) {
        range.end = Some(start);
    }
}

/// The keys after `base` whose next component the condition allows.
pub(super) fn condition_range(base: &[u8], condition: &RangeCondition) -> KeyRange {
    let with = |value| {
        let mut key = base.to_vec();
        key::put_component(value, &mut key);
        key
    };
    if let Some(prefix) = condition.prefix() {
        // Without the two bytes that end a string: what goes on after it begins with it.
        let mut start = with(prefix);
        start.truncate(start.len().saturating_sub(2).max(base.len()));
        return KeyRange::prefix(&start);
    }
    let all = KeyRange::prefix(base);
    // Components are self-delimiting: what begins with one has that very value there.
    let after = |value| KeyRange::prefix(&with(value)).end;
    let (lower, upper) = condition.bounds();
    KeyRange {
        start: match lower {
            Bound::Included(value) => with(value),
            Bound::Excluded(value) => after(value).unwrap_or_else(|| with(value)),
            Bound::Unbounded => all.start,
        },
        end: match upper {
            Bound::Included(value) => after(value),
            Bound::Excluded(value) => Some(with(value)),
            Bound::Unbounded => all.end,
        },
    }
}
