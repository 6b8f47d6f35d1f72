//! Encrypts the values that a partition stored before its table got a data key.
//!
//! The leader divides the partition's keys into consecutive ranges, and replicates an [`EncryptStep`] for each. From the
//! first step on a replica encrypts all that it writes, so no plaintext appears in a range that is done. A step changes
//! no value that readers see, and repeating one has no effect. It therefore needs no latches, and any phase allows it.

use super::Machine;
use crate::partition::layout;
use crate::partition::sealed::{Cipher, SealedStore};
use crate::partition::split::SplitState;
use breakwater_consensus::KeyPrefix;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_storage::{Batch, BatchOp, Direction, KeyRange, StorageError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The name of the state that holds the last step.
const LAST_STEP: &[u8] = b"encryption";
const MISSING_KEY: &str = "the replica doesn't have its table's data key yet";

/// A range of keys, without the group's prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptStep {
    start: Bytes,
    /// Exclusive. The last step has none.
    end: Option<Bytes>,
}

/// Returns the parts of `range` that are outside of all `gaps`, in order.
fn without(range: KeyRange, mut gaps: Vec<KeyRange>) -> Vec<KeyRange> {
    gaps.sort_by(|a, b| a.start.cmp(&b.start));
    let (mut parts, mut start) = (Vec::new(), Some(range.start));
    for gap in gaps {
        let Some(from) = start else { break };
        let end = range.end.clone().map_or(gap.start.clone(), |end| end.min(gap.start));
        start = gap.end.map(|end| end.max(from.clone()));
        parts.push(KeyRange { start: from, end: Some(end) });
    }
    parts.extend(start.map(|start| KeyRange { start, end: range.end }));
    parts.retain(|part| part.end.as_ref().is_none_or(|end| part.start < *end));
    parts
}

impl EncryptStep {
    /// Leaves out the garbage of splits, which each replica deletes in its own time.
    fn ranges(&self, prefix: &KeyPrefix, split: &SplitState) -> Vec<KeyRange> {
        let end = self.end.as_ref().map(|end| prefix.key(end)).or(prefix.range().end);
        without(KeyRange { start: prefix.key(&self.start), end }, split.garbage(prefix))
    }
}

impl Machine {
    /// Lets this replica read encrypted values. It writes them only once it has applied an [`EncryptStep`].
    pub fn add_key(&self, cipher: Arc<Cipher>) {
        self.keyed.get_or_init(|| (cipher.clone(), Arc::new(SealedStore { store: self.raw_store.clone(), cipher })));
    }

    pub fn has_key(&self) -> bool {
        self.keyed.get().is_some()
    }

    /// Whether this replica has stopped because it needed the key before it had it.
    pub fn has_missed_key(&self) -> bool {
        self.has_missed_key.load(Ordering::SeqCst)
    }

    /// The cipher for commands and values that are written now.
    pub(super) fn sealing(&self) -> Option<&Cipher> {
        self.keyed.get().filter(|_| self.seals.load(Ordering::SeqCst)).map(|(cipher, _)| &**cipher)
    }

    /// Returns the cipher. Without one the replica has to stop, which this records.
    pub(super) fn required_cipher(&self) -> Result<&Cipher, String> {
        self.keyed.get().map(|(cipher, _)| &**cipher).ok_or_else(|| {
            self.has_missed_key.store(true, Ordering::SeqCst);
            MISSING_KEY.to_owned()
        })
    }

    /// Resumes encrypting after a restart or a snapshot, if the state has seen a step.
    pub(super) fn load_encryption(&self, prefix: &KeyPrefix) -> Result<(), StorageError> {
        if self.raw_store.get(&layout::state(prefix, LAST_STEP))?.is_some() {
            self.required_cipher().map_err(StorageError::Invalid)?;
            self.seals.store(true, Ordering::SeqCst);
        }
        Ok(())
    }

    /// Returns the step for about this many of the next values and bytes, or `None` when all are encrypted. Blocks on the
    /// store.
    pub fn next_encrypt_step(
        &self,
        prefix: &KeyPrefix,
        (count_max, bytes_max): (usize, usize),
    ) -> Result<Option<EncryptStep>, StorageError> {
        let damaged = |what| StorageError::Corrupt { place: "the progress of encryption".to_owned(), what };
        let start = match self.store().get(&layout::state(prefix, LAST_STEP))? {
            Some(last) => from_stored::<EncryptStep>(&last).map_err(damaged)?.end,
            None => Some(Bytes::new()),
        };
        let Some(start) = start else { return Ok(None) };
        let rest = EncryptStep { start, end: None };
        let ranges = rest.ranges(prefix, &self.split.borrow());
        let (mut count, mut bytes) = (0, 0);
        for range in ranges {
            for entry in self.raw_store.scan(range, Direction::Forward)? {
                let (key, value) = entry?;
                if count >= count_max || bytes >= bytes_max {
                    let end = Some(Bytes::copy_from_slice(&key[prefix.as_bytes().len()..]));
                    return Ok(Some(EncryptStep { end, ..rest }));
                }
                (count, bytes) = (count + 1, bytes + value.len());
            }
        }
        Ok(Some(rest))
    }

    /// `batch` holds the writes of earlier commands, which the store doesn't have yet.
    pub(super) fn encrypt(&self, step: &EncryptStep, prefix: &KeyPrefix, batch: &mut Batch) -> Result<(), String> {
        let cipher = self.required_cipher()?;
        self.seals.store(true, Ordering::SeqCst);
        let ranges = step.ranges(prefix, &self.memory.lock().splitting.state);
        let mut values = BTreeMap::new();
        for range in &ranges {
            for entry in self.raw_store.scan(range.clone(), Direction::Forward).map_err(|e| e.to_string())? {
                let (key, value) = entry.map_err(|e| e.to_string())?;
                values.insert(key, value);
            }
        }
        let has =
            |range: &KeyRange, key: &[u8]| *key >= *range.start && range.end.as_deref().is_none_or(|end| key < end);
        for op in batch.ops().iter().filter(|op| ranges.iter().any(|range| has(range, op.key()))) {
            match op {
                BatchOp::Put { key, value } => values.insert(key.clone(), value.clone()),
                BatchOp::Delete { key } => values.remove(key),
            };
        }
        for (key, value) in values.into_iter().filter(|(_, value)| !value.is_empty() && !Cipher::is_sealed(value)) {
            batch.put(key, cipher.seal(&value));
        }
        batch.put(layout::state(prefix, LAST_STEP), cipher.seal(&to_stored(step)?));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_parts_have_each_key_outside_of_the_gaps_once(
            range: (u8, Option<u8>), gaps in prop::collection::vec(any::<(u8, Option<u8>)>(), 0..4), key: u8
        ) {
            let has = |(start, end): (u8, Option<u8>)| start <= key && end.is_none_or(|end| key < end);
            let keys = |(start, end): (u8, Option<u8>)| KeyRange { start: vec![start], end: end.map(|end| vec![end]) };
            let gaps: Vec<_> = gaps.into_iter().filter(|(start, end)| end.is_none_or(|end| *start <= end)).collect();
            let parts = without(keys(range), gaps.iter().copied().map(keys).collect());
            let found = parts.iter().filter(|part| has((part.start[0], part.end.as_ref().map(|end| end[0])))).count();
            prop_assert_eq!(found, usize::from(has(range) && !gaps.into_iter().any(has)));
        }
    }
}
