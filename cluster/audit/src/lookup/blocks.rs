//! Iterates over an account's events in one segment's blocks, newest first, decompressing each block on demand.

use super::{Found, Place, corrupt};
use crate::block::{self, SPAN_MS_MAX};
use crate::segments;
use breakwater_aws::Event;
use breakwater_consensus::KeyPrefix;
use breakwater_storage::{Direction, KeyRange, Scan, SnapshotView, StorageError};
use breakwater_types::AccountId;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// A block that has not been decompressed yet.
struct PendingBlock {
    to_ms: i64,
    arrival: u64,
}

pub(super) struct Blocks<'a> {
    view: &'a dyn SnapshotView,
    prefix: KeyPrefix,
    account: AccountId,
    times_ms: RangeInclusive<i64>,
    /// Only events before this time and id are returned.
    before: Option<(i64, u128)>,
    /// The block index, in descending order of each block's last event time.
    index: Scan,
    next: Option<PendingBlock>,
    /// Events from decompressed blocks. The arrival number separates events that were sent twice with one id.
    events: BTreeMap<(Place, u64), Event>,
}

impl<'a> Blocks<'a> {
    pub(super) fn new(
        view: &'a dyn SnapshotView,
        prefix: KeyPrefix,
        segment: u64,
        account: &AccountId,
        times_ms: RangeInclusive<i64>,
        before: Option<(i64, u128)>,
    ) -> Result<Self, StorageError> {
        let key = |ms: i64| prefix.key(&segments::block_key(segment, account, ms.max(0), 0));
        // A block that ends after the range may still contain events inside it.
        let end_ms = times_ms.end().saturating_add(SPAN_MS_MAX + 1);
        let index = view.scan(KeyRange::new(key(*times_ms.start()), key(end_ms)), Direction::Backward)?;
        let (account, events) = (account.clone(), BTreeMap::new());
        let mut blocks = Blocks { view, prefix, account, times_ms, before, index, next: None, events };
        blocks.find_next()?;
        Ok(blocks)
    }

    fn find_next(&mut self) -> Result<(), StorageError> {
        self.next = None;
        for found in self.index.by_ref() {
            let (key, from_ms) = found?;
            let damaged = || corrupt("invalid block index entry".to_owned());
            let (to_ms, arrival) = segments::end_of_block(&key).ok_or_else(damaged)?;
            let from_ms = <[u8; 8]>::try_from(&from_ms[..]).map_err(|_| damaged())?;
            if i64::from_be_bytes(from_ms) <= *self.times_ms.end() {
                self.next = Some(PendingBlock { to_ms, arrival });
                break;
            }
        }
        Ok(())
    }

    fn open(&mut self, arrival: u64) -> Result<(), StorageError> {
        let key = self.prefix.key(&segments::arrival_key(arrival));
        let block = self.view.get(&key)?.ok_or_else(|| corrupt("indexed block is missing".to_owned()))?;
        for (event, number) in block::open(&block).map_err(corrupt)?.into_iter().rev().zip(0..) {
            let unix_ms = event.unix_ms.max(0);
            let is_next = self.before.is_none_or(|before| (unix_ms, event.id) < before);
            if event.account == self.account && self.times_ms.contains(&unix_ms) && is_next {
                self.events.insert(((unix_ms, event.id, event.done), arrival - number), event);
            }
        }
        Ok(())
    }

    fn advance(&mut self) -> Result<Option<(Place, Found)>, StorageError> {
        while let Some(PendingBlock { to_ms, arrival }) = self.next {
            let newest = self.events.last_key_value();
            if newest.is_some_and(|(((ms, ..), _), _)| *ms > to_ms) {
                break;
            }
            self.open(arrival)?;
            self.find_next()?;
        }
        Ok(self.events.pop_last().map(|((place, _), event)| (place, Found::Opened(event))))
    }
}

impl Iterator for Blocks<'_> {
    type Item = Result<(Place, Found), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.advance().transpose()
    }
}
