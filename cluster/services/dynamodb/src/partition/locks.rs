//! Locks on the items of a prepared transaction, held until it commits or aborts.
//!
//! A lock is replicated together with the transaction's effects on this partition, which were evaluated under the
//! latches of its keys, so a new leader has it too. A commit applies the effects unchanged, because no other write can
//! modify the items in between. Requests never wait for a lock: they fail with a conflict.

use super::layout;
use breakwater_consensus::KeyPrefix;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_storage::{Direction, Engine, StorageError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// A transaction's prepared state in one partition. It is stored, so new fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    /// The transaction's id, which is random and different for each attempt.
    pub id: u128,
    /// The key of the transaction's decision in the ledger.
    pub token: String,
    /// The locked item keys, including those of condition checks.
    pub keys: Vec<Bytes>,
    /// A [`super::command::Command`] with the effects.
    pub command: Bytes,
}

/// A held lock, and the time since boot at which this replica first saw it.
#[derive(Clone, Debug)]
pub struct HeldLock {
    pub lock: Arc<Lock>,
    pub since_ns: i64,
}

#[derive(Default)]
pub struct Locks {
    held: BTreeMap<u128, HeldLock>,
    by_key: HashMap<Bytes, u128>,
    /// Locks released by the batch that is being applied. They stay visible until it is stored, because a reader that
    /// finds no lock must find the new values.
    released: Vec<u128>,
}

impl Locks {
    pub fn load(store: &dyn Engine, prefix: &KeyPrefix, now_ns: i64) -> Result<Self, StorageError> {
        let mut locks = Locks::default();
        for entry in store.scan(layout::locks_all(prefix), Direction::Forward)? {
            let (_, value) = entry?;
            let damaged = |what| StorageError::Corrupt { place: "lock".to_owned(), what };
            locks.hold(from_stored(&value).map_err(damaged)?, now_ns);
        }
        Ok(locks)
    }

    pub fn stored(lock: &Lock) -> Result<Vec<u8>, String> {
        to_stored(lock)
    }

    pub fn hold(&mut self, lock: Lock, since_ns: i64) {
        for key in &lock.keys {
            // The key is copied, because a slice would keep the whole command in memory.
            self.by_key.insert(Bytes::copy_from_slice(key), lock.id);
        }
        self.held.insert(lock.id, HeldLock { lock: Arc::new(lock), since_ns });
    }

    /// Released locks count as gone, so replicas get the same result however they batch the log.
    pub fn is_empty(&self) -> bool {
        self.held.len() == self.released.len()
    }

    /// Returns the lock of an undecided transaction.
    pub fn get(&self, id: u128) -> Option<&HeldLock> {
        self.held.get(&id).filter(|_| !self.released.contains(&id))
    }

    /// Returns the lock on an item.
    pub fn holder(&self, key: &[u8]) -> Option<&HeldLock> {
        self.by_key.get(key).and_then(|id| self.held.get(id))
    }

    /// Releases a lock. It is removed once the batch is in the store.
    pub fn release(&mut self, id: u128) {
        self.released.push(id);
    }

    pub fn applied(&mut self) {
        for id in std::mem::take(&mut self.released) {
            if let Some(held) = self.held.remove(&id) {
                for key in &held.lock.keys {
                    // The next transaction may have locked the key already.
                    if self.by_key.get(key) == Some(&id) {
                        self.by_key.remove(key);
                    }
                }
            }
        }
    }

    /// Returns the locks that were already held at this time since boot.
    pub fn older_than(&self, ns: i64) -> Vec<HeldLock> {
        self.held.values().filter(|held| held.since_ns <= ns).cloned().collect()
    }
}

/// The time of the last deletion in each bucket of keys. A missing item has no timestamp of its own, and an item that
/// was created and deleted between two reads must not look as if it never existed.
pub struct Removals([u64; 256]);

impl Removals {
    pub fn new(hlc: u64) -> Self {
        Removals([hlc; 256])
    }

    fn bucket(key: &[u8]) -> usize {
        // Keys begin with a hash of 16 bytes. After splits, all keys of a partition may share its first byte.
        key.get(15).copied().unwrap_or_default().into()
    }

    pub fn record(&mut self, key: &[u8], hlc: u64) {
        let last = &mut self.0[Self::bucket(key)];
        *last = (*last).max(hlc);
    }

    pub fn last(&self, key: &[u8]) -> u64 {
        self.0[Self::bucket(key)]
    }
}

impl Default for Removals {
    fn default() -> Self {
        Removals::new(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_lock_stays_until_its_batch_is_stored() {
        let (a, b) = (Bytes::from_static(b"a"), Bytes::from_static(b"b"));
        let lock = Lock { id: 7, token: "t".to_owned(), keys: vec![a.clone(), b.clone()], command: Bytes::new() };
        let mut locks = Locks::default();
        locks.hold(lock, 10);
        assert_eq!((locks.older_than(9).len(), locks.older_than(10).len()), (0, 1));
        locks.release(7);
        assert!(locks.get(7).is_none() && locks.holder(&b).is_some(), "decided, but not in the store");
        locks.applied();
        assert!(locks.holder(&a).is_none() && locks.is_empty());
    }

    #[test]
    fn one_batch_can_release_an_item_and_lock_it_again() {
        let key = Bytes::from_static(b"a");
        let lock = |id| Lock { id, token: "t".to_owned(), keys: vec![key.clone()], command: Bytes::new() };
        let mut locks = Locks::default();
        locks.hold(lock(1), 10);
        locks.release(1);
        assert!(locks.is_empty(), "released in the log, though not yet in the store");
        locks.hold(lock(2), 11);
        locks.applied();
        assert_eq!(locks.holder(&key).map(|held| held.lock.id), Some(2));
        assert!(!locks.is_empty());
    }
}
