//! Cold keys: those that grow with users' data, and are therefore read from the store instead of being held in memory.
//!
//! Hot and cold entries are stored alike and behave alike. Replicas may disagree on which keys are cold.

use crate::model::{Entry, decode};
use breakwater_consensus::KeyPrefix;
use breakwater_storage::{Direction, Engine, KeyRange, Scan, SnapshotView, StorageError};
use std::collections::BTreeMap;
use std::iter::Peekable;
use std::sync::Arc;

pub(crate) const KIND_ENTRY: u8 = 1;

/// In ascending order: the catalogue of blobs, and S3's keys that begin with an account id.
const RANGES: [(&[u8], &[u8]); 2] = [(b"control/blobs/", b"control/blobs0"), (b"s3/0", b"s3/:")];

pub(crate) fn contains(key: &[u8]) -> bool {
    RANGES.iter().any(|(start, end)| (*start..*end).contains(&key))
}

pub(crate) fn overlaps(start: &[u8], end: &[u8]) -> bool {
    RANGES.iter().any(|(first, beyond)| start.max(first) < end.min(beyond))
}

/// The parts of the store that hold the hot entries.
pub(crate) fn hot_ranges(prefix: &KeyPrefix) -> Vec<KeyRange> {
    let mut start = stored_key(prefix, b"");
    let mut ranges = Vec::new();
    for (first, beyond) in RANGES {
        ranges.push(KeyRange { start, end: Some(stored_key(prefix, first)) });
        start = stored_key(prefix, beyond);
    }
    ranges.push(KeyRange { start, end: Some(prefix.key(&[KIND_ENTRY + 1])) });
    ranges
}

pub(crate) fn stored_key(prefix: &KeyPrefix, key: &[u8]) -> Vec<u8> {
    [prefix.as_bytes(), &[KIND_ENTRY], key].concat()
}

pub(crate) fn corrupt(what: &str) -> StorageError {
    StorageError::Corrupt { place: "control store".to_owned(), what: format!("its {what} can't be read") }
}

pub(crate) fn decode_entry(prefix: &KeyPrefix, stored_key: &[u8], value: &[u8]) -> Result<Entry, StorageError> {
    let entry: Entry = decode(value).map_err(|_| corrupt("entry"))?;
    match stored_key.get(prefix.as_bytes().len() + 1..) == Some(&entry.key[..]) {
        true => Ok(entry),
        false => Err(corrupt("entry under a foreign key")),
    }
}

/// All entries, hot ones too, as the store will have them once the current batch is written.
pub(crate) struct StoredEntries {
    store: Arc<dyn Engine>,
    prefix: KeyPrefix,
    /// The changes of the batch that is being applied. They hide the store's entries, so it doesn't matter to a reader
    /// whether the batch has been written yet.
    overlay: BTreeMap<Vec<u8>, Option<Entry>>,
}

impl StoredEntries {
    pub(crate) fn new(store: Arc<dyn Engine>, prefix: KeyPrefix) -> Self {
        StoredEntries { store, prefix, overlay: BTreeMap::new() }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Entry>, StorageError> {
        if let Some(changed) = self.overlay.get(key) {
            return Ok(changed.clone());
        }
        // No longer key can have been stored, and engines may panic over one.
        if key.len() > crate::state::KEY_BYTES_MAX {
            return Ok(None);
        }
        let key = stored_key(&self.prefix, key);
        self.store.get(&key)?.map(|value| decode_entry(&self.prefix, &key, &value)).transpose()
    }

    pub(crate) fn set(&mut self, key: Vec<u8>, entry: Option<Entry>) {
        self.overlay.insert(key, entry);
    }

    /// To be called once the batch is in the store.
    pub(crate) fn clear_overlay(&mut self) {
        self.overlay.clear();
    }

    /// The entries as they are now, whatever is applied while they are read. Requires `start <= end`.
    pub(crate) fn scan(&self, start: &[u8], end: &[u8]) -> Result<EntryScan, StorageError> {
        // Cutting a bound to one byte more than the longest key doesn't change which keys it admits.
        let bound = |key: &[u8]| stored_key(&self.prefix, &key[..key.len().min(crate::state::KEY_BYTES_MAX + 1)]);
        let view = self.store.snapshot()?;
        let stored = view.scan(KeyRange { start: bound(start), end: Some(bound(end)) }, Direction::Forward)?;
        let changed = self.overlay.range(start.to_vec()..end.to_vec());
        let overlay: Vec<_> = changed.map(|(key, entry)| (stored_key(&self.prefix, key), entry.clone())).collect();
        let (stored, overlay) = (stored.peekable(), overlay.into_iter().peekable());
        Ok(EntryScan { prefix: self.prefix, stored, overlay, _view: view })
    }
}

pub(crate) struct EntryScan {
    prefix: KeyPrefix,
    stored: Peekable<Scan>,
    overlay: Peekable<std::vec::IntoIter<(Vec<u8>, Option<Entry>)>>,
    _view: Box<dyn SnapshotView>,
}

impl Iterator for EntryScan {
    type Item = Result<Entry, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let changed = match self.stored.peek() {
                None => self.overlay.next(),
                Some(Ok((stored, _))) => self.overlay.next_if(|(key, _)| key[..] <= stored[..]),
                Some(Err(_)) => None,
            };
            let Some((key, entry)) = changed else {
                let stored = self.stored.next()?;
                return Some(stored.and_then(|(key, value)| decode_entry(&self.prefix, &key, &value)));
            };
            self.stored.next_if(|stored| stored.as_ref().is_ok_and(|(hidden, _)| *hidden == key));
            if let Some(entry) = entry {
                return Some(Ok(entry));
            }
        }
    }
}
