//! Reads items in their stored encoding, for a split's children and for backups, and evaluates them in a child.

use super::command::{Change, Command, Effects, Indexed};
use super::consumers::expiry_second;
use super::current::{self, Current};
use super::feed::{Expiry, ExpiryConfig, FeedEffects};
use super::split::{self, FillPage, FillProgress, SplitState, SplitStep, attempt_of};
use super::{Moment, Partition, index_entries, layout, storage_error};
use crate::planted::SplitFault;
use crate::rpc::{DumpPage, PartitionError};
use crate::tables::PartitionRecord;
use breakwater_consensus::KeyPrefix;
use breakwater_items::key::{decode_item_key, hash_of_key};
use breakwater_storage::{Direction, KeyRange, StorageError};
use breakwater_types::formats::FEEDS;
use bytes::Bytes;
use std::collections::{BTreeMap, btree_map};

/// The approximate size of a page of items.
const PAGE_BYTES: usize = 1 << 20;
/// A split's pages are smaller, because clients' writes wait behind each one in the log, the network and the store.
const FILL_PAGE_BYTES: usize = 256 << 10;
/// The limit on the keys that one page of the split log is read for.
const LOG_KEYS_MAX: usize = 10_000;

/// The next page for a child.
pub struct NextPage {
    pub page: FillPage,
    /// Whether the child has everything with this page that the parent had when it was read.
    pub is_last: bool,
}

/// Items in key order, and whether their range ends with them.
type StoredItems = (Vec<(Bytes, Bytes)>, bool);

/// Reads about a page of items, from the key `start` up to the hash `hash_end`.
fn read_items(at: &Moment, start: &[u8], hash_end: u128, page_bytes: usize) -> Result<StoredItems, StorageError> {
    let head = layout::head(&at.prefix, None);
    let end = KeyRange::prefix(&[&head[..], &hash_end.to_be_bytes()].concat()).end;
    let (mut items, mut bytes) = (Vec::new(), 0);
    for item in at.view.scan(KeyRange { start: [&head[..], start].concat(), end }, Direction::Forward)? {
        if bytes >= page_bytes {
            return Ok((items, false));
        }
        let (key, value) = item?;
        bytes += key.len() + value.len();
        items.push((key.slice(head.len()..), value));
    }
    Ok((items, true))
}

fn next_items(at: &Moment, child: &PartitionRecord, last: &Bytes, page: &mut FillPage) -> Result<(), StorageError> {
    let start = if last.is_empty() { child.hash_start.to_be_bytes().to_vec() } else { [last, &[0][..]].concat() };
    let (items, is_end) = read_items(at, &start, child.hash_end, FILL_PAGE_BYTES)?;
    page.to = match items.last() {
        Some((key, _)) if !is_end => FillProgress::Items(key.clone()),
        _ => FillProgress::Log(0),
    };
    page.items = items.into_iter().map(|(key, value)| (key, Some(value))).collect();
    Ok(())
}

/// Reads the current values of the keys in the next records of the split log. A value may be newer than its record, and
/// is then sent again for a later one. Returns whether the log ends there.
fn next_changes(
    at: &Moment,
    child: &PartitionRecord,
    log: KeyRange,
    page: &mut FillPage,
) -> Result<bool, StorageError> {
    let owns = |key: &Bytes| hash_of_key(key).is_some_and(|hash| (child.hash_start..=child.hash_end).contains(&hash));
    let (mut items, mut bytes, mut keys_read, mut is_end) = (BTreeMap::new(), 0, 0, true);
    for record in at.view.scan(log, Direction::Forward)? {
        if bytes >= PAGE_BYTES || keys_read >= LOG_KEYS_MAX {
            is_end = false;
            break;
        }
        let (log_key, record) = record?;
        let keys = split::decode_keys(&record)?;
        keys_read += keys.len();
        for key in keys.into_iter().filter(|key| owns(key) && !SplitFault::LoseChanges.is_planted()) {
            if let btree_map::Entry::Vacant(slot) = items.entry(key) {
                let value = at.view.get(&layout::item(&at.prefix, slot.key()))?;
                bytes += slot.key().len() + value.as_ref().map_or(0, Bytes::len);
                slot.insert(value);
            }
        }
        page.to = FillProgress::Log(split::sequence_of(&log_key)?);
    }
    page.items = items.into_iter().collect();
    Ok(is_end)
}

impl Partition {
    /// Reads the page that continues a child's progress. Blocks on the store.
    pub fn next_page(
        &self,
        prefix: impl Fn() -> KeyPrefix,
        child: &PartitionRecord,
        from: FillProgress,
    ) -> Result<NextPage, PartitionError> {
        let at = self.moment(prefix)?;
        let state = at.view.get(&SplitState::key(&at.prefix)).and_then(SplitState::decode).map_err(storage_error)?;
        let is_parent = |split: &&split::Split| split.children.iter().any(|own| own.group == child.group);
        let Some(split) = state.split.as_ref().filter(is_parent).filter(|_| !state.is_finished()) else {
            return Err(PartitionError::NotApplied("the split is over".to_owned()));
        };
        // A change of the configuration cancels the split, so this is the same for every page that counts.
        let expiry = self.machine.feeding().config.expiry.clone();
        let mut page = FillPage { from: from.clone(), to: from.clone(), expiry, items: Vec::new() };
        let is_last = match &from {
            FillProgress::Items(last) => next_items(&at, child, last, &mut page).map(|()| false),
            FillProgress::Log(after) => {
                next_changes(&at, child, split::log_after(&at.prefix, attempt_of(&split.children), *after), &mut page)
            }
        };
        Ok(NextPage { is_last: is_last.map_err(storage_error)?, page })
    }

    /// In a child, derives the step that stores a page. All earlier pages must be in the store. Blocks on the store.
    pub fn evaluate_fill(&self, prefix: &KeyPrefix, page: &FillPage) -> Result<SplitStep, PartitionError> {
        let mut effects = Vec::with_capacity(page.items.len());
        for (key, value) in &page.items {
            let old = match page.from {
                // Each item is copied only once.
                FillProgress::Items(_) => None,
                FillProgress::Log(_) => self.machine.store().get(&layout::item(prefix, key)).map_err(storage_error)?,
            };
            effects.extend(self.replace_item(key, old.as_ref(), value.as_ref(), page.expiry.as_ref())?);
        }
        let command = Command { effects, config: 1, ..Command::default() }.encode(FEEDS);
        Ok(SplitStep::Fill { from: page.from.clone(), to: page.to.clone(), command })
    }

    /// Returns the effects of replacing one stored item by another, which keeps its version and hybrid time.
    fn replace_item(
        &self,
        key: &Bytes,
        old: Option<&Bytes>,
        new: Option<&Bytes>,
        expiry: Option<&ExpiryConfig>,
    ) -> Result<Option<Effects>, PartitionError> {
        let change = match (old, new) {
            _ if old == new => return Ok(None),
            (None, Some(value)) => Change::Insert(value.clone()),
            (Some(_), Some(value)) => Change::Modify(value.clone()),
            (_, None) => Change::Remove,
        };
        let (old, new) = (old.map(Current::read).transpose()?, new.map(Current::read).transpose()?);
        let (item_version, hlc) = new.as_ref().map_or((0, 0), |new| (new.version, new.hlc));
        let size = |item: &Option<Current>| item.as_ref().map_or(0, |item| item.size_bytes as i64);
        let bytes_delta = size(&new) - size(&old);
        let (old, new) = (old.map(|old| old.item), new.map(|new| new.item));
        let mut indexed = None;
        if self.descriptor.index.is_none() && !self.schema().local_indexes.is_empty() {
            let unreadable = || PartitionError::Stopped("an item's key can't be read".to_owned());
            let (hash, primary) = decode_item_key(key).ok_or_else(unreadable)?;
            let stamp = (item_version, hlc);
            let changes = index_entries::changes(self.schema(), hash, &primary, old.as_ref(), new.as_ref(), stamp)?;
            let collection_key_length = current::collection_key_length(&primary);
            indexed = Some(Indexed { collection_key_length, entries: changes.entries });
        }
        let expiry = expiry.and_then(|expiry| {
            let [before, now] = [&old, &new].map(|item| expiry_second(item.as_ref()?, &expiry.attribute));
            (before != now).then_some(Expiry { consumer: expiry.number, before, now })
        });
        let fed = expiry.map(|expiry| FeedEffects { expiry: Some(expiry), ..FeedEffects::default() });
        let (key, answer) = (key.clone(), Bytes::new());
        Ok(Some(Effects { request_id: 0, hlc, item_version, key, change, bytes_delta, indexed, answer, fed }))
    }

    /// Reads a page of stored items from `start` on. Blocks on the store.
    pub fn dump(&self, prefix: impl Fn() -> KeyPrefix, start: &[u8]) -> Result<DumpPage, PartitionError> {
        let owned = self.descriptor.hash_start..=self.descriptor.hash_end;
        if !hash_of_key(start).is_some_and(|hash| owned.contains(&hash)) {
            return Err(PartitionError::WrongPartition);
        }
        let (items, is_end) =
            read_items(&self.moment(prefix)?, start, *owned.end(), PAGE_BYTES).map_err(storage_error)?;
        let next = match items.last() {
            Some((key, _)) if !is_end => Some([key, &[0][..]].concat()),
            _ => owned.end().checked_add(1).map(|hash| hash.to_be_bytes().to_vec()),
        };
        Ok(DumpPage { items, next: next.map(Bytes::from) })
    }

    /// Returns the lowest and the highest hash of the stored items, or `None` if there are none. Blocks on the store.
    pub fn stored_hashes(&self, prefix: &KeyPrefix) -> Result<Option<(u128, u128)>, PartitionError> {
        let head = layout::head(prefix, None);
        let outermost = |direction| {
            let item = self.machine.store().scan(KeyRange::prefix(&head), direction)?.next().transpose()?;
            Ok(item.and_then(|(key, _)| hash_of_key(&key[head.len()..])))
        };
        let first = outermost(Direction::Forward).map_err(storage_error)?;
        Ok(first.zip(outermost(Direction::Backward).map_err(storage_error)?))
    }

    /// Deletes the split logs of cancelled attempts, and all items once a split is finished. Nothing reads these again,
    /// so each replica deletes them by itself, outside the Raft log. Blocks on the store.
    pub fn delete_split_garbage(&self, prefix: &KeyPrefix) -> Result<(), StorageError> {
        let store = self.machine.store();
        let ranges = SplitState::decode(store.get(&SplitState::key(prefix))?)?.garbage(prefix);
        if !ranges.is_empty() {
            // After a crash, the items must not be gone from a store that doesn't have this state yet.
            store.sync()?;
        }
        ranges.into_iter().try_for_each(|range| store.delete_range(range))
    }
}
