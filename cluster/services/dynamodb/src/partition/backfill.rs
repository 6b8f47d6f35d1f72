//! Reads existing items in batches to backfill a new consumer. The caller holds the latches of their keys.

use super::consumers::of_backfill;
use super::current::Current;
use super::feed::{FeedChange, FeedContext};
use super::{Partition, layout, storage_error};
use crate::rpc::PartitionError;
use breakwater_consensus::KeyPrefix;
use breakwater_items::key;
use breakwater_storage::{Direction, KeyRange};
use bytes::Bytes;

impl Partition {
    /// Returns the item keys after `last`, for about `bytes_max` bytes of items. There is at least one if any item
    /// remains.
    pub fn keys_after(
        &self,
        prefix: &KeyPrefix,
        last: &[u8],
        (count_max, bytes_max): (usize, usize),
    ) -> Result<Vec<Bytes>, PartitionError> {
        let head = layout::head(prefix, None);
        let start = [&head[..], last, &[0][..usize::from(!last.is_empty())]].concat();
        let range = KeyRange { start, end: KeyRange::prefix(&head).end };
        let (mut keys, mut bytes) = (Vec::new(), 0);
        for item in self.machine.store().scan(range, Direction::Forward).map_err(storage_error)? {
            let (key, value) = item.map_err(storage_error)?;
            keys.push(Bytes::copy_from_slice(&key[head.len()..]));
            bytes += value.len();
            if keys.len() >= count_max || bytes >= bytes_max {
                break;
            }
        }
        Ok(keys)
    }

    /// Returns the backfill changes for those of the items that the consumer doesn't have yet.
    pub fn backfill_changes(
        &self,
        prefix: &KeyPrefix,
        feeding: &FeedContext,
        consumer: u32,
        keys: &[Bytes],
    ) -> Result<Vec<FeedChange>, PartitionError> {
        let mut changes = Vec::new();
        for item_key in keys {
            let stored = self.machine.store().get(&layout::item(prefix, item_key)).map_err(storage_error)?;
            let Some(stored) = stored else { continue };
            let old = Current::read(&stored)?;
            if feeding.has_item(consumer, item_key, old.hlc) {
                continue;
            }
            let unreadable = || PartitionError::Stopped("an item's key can't be read".to_owned());
            let (_, primary) = key::decode_item_key(item_key).ok_or_else(unreadable)?;
            if let Some(fed) = of_backfill(&feeding.config, consumer, &self.schema().key, &primary, &old) {
                changes.push(FeedChange::unchanged(item_key.clone(), old.hlc, stored, fed));
            }
        }
        Ok(changes)
    }
}
