//! The control store as a group's state machine: hot state in memory, cold entries in the store, changes in the batch.

#[cfg(test)]
mod tests;

use crate::cold::{self, KIND_ENTRY, StoredEntries, corrupt, decode_entry, stored_key};
use crate::model::{Command, Entry, Event, LeaseId, RangeRequest, RangeResponse, Reply, Revision, decode, encode};
use crate::replica::KeyChange;
use crate::state::{REMEMBERED_MAX, Remembered, State, page};
use breakwater_consensus::{Applying, KeyPrefix, StateMachine};
use breakwater_storage::{Batch, Direction, Engine, KeyRange, StorageError};
use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard};
use std::sync::Arc;
use tokio::sync::watch;

const KIND_REMEMBERED: u8 = 2;
const KIND_LEASE: u8 = 3;
/// `revision, next lease, remembered next`.
const KIND_COUNTERS: u8 = 4;

/// The default holds all entries in memory.
#[derive(Default)]
pub struct MetaMachine {
    /// Where cold entries are read.
    store: Option<Arc<dyn Engine>>,
    state: RwLock<State>,
    revision: watch::Sender<Revision>,
    hot_revision: watch::Sender<Revision>,
    /// Once it is set, this replica applies and serves nothing.
    failure: watch::Sender<Option<StorageError>>,
}

impl MetaMachine {
    /// `store` must be the one that the group writes to.
    pub fn new(store: Arc<dyn Engine>) -> Self {
        MetaMachine { store: Some(store), ..MetaMachine::default() }
    }

    /// Returns when a failed read has stopped this replica.
    pub async fn failed(&self) -> StorageError {
        let mut failure = self.failure.subscribe();
        loop {
            if let Some(e) = failure.borrow_and_update().clone() {
                return e;
            }
            // The sender lives as long as `self`.
            let _ = failure.changed().await;
        }
    }

    fn stop(&self, e: &StorageError) {
        tracing::error!(error = %e, "failed to read the control store, stopping this replica");
        self.failure.send_modify(|failure| {
            failure.get_or_insert_with(|| e.clone());
        });
    }

    fn stop_if_corrupt(&self, e: &StorageError) {
        if e.is_corrupt() {
            self.stop(e);
        }
    }

    fn state(&self) -> Result<RwLockReadGuard<'_, State>, StorageError> {
        // In this order: a command that fails halfway stops the replica before it releases the lock.
        let state = self.state.read();
        match &*self.failure.borrow() {
            Some(e) => Err(StorageError::Stopped { reason: e.to_string() }),
            None => Ok(state),
        }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<(Revision, Option<Entry>), StorageError> {
        let state = self.state()?;
        Ok((state.revision, state.get(key).inspect_err(|e| self.stop_if_corrupt(e))?))
    }

    /// Blocks if the range has cold keys, but doesn't delay commands.
    fn range(&self, RangeRequest { start, end, limit }: &RangeRequest) -> Result<RangeResponse, StorageError> {
        let state = self.state()?;
        let revision = state.revision;
        let found = state.scan_stored(start, end).and_then(|scan| match scan {
            Some(scan) => {
                drop(state);
                page(scan, *limit)
            }
            None => state.range(start, end, *limit),
        });
        let (entries, more) = found.inspect_err(|e| self.stop_if_corrupt(e))?;
        Ok(RangeResponse { revision, entries, more })
    }

    /// The entries are those of the response's revision.
    pub(crate) async fn read(self: &Arc<Self>, range: RangeRequest) -> Result<RangeResponse, StorageError> {
        if range.limit > 0 && range.end.strip_suffix(&[0]) == Some(&range.start[..]) {
            let (revision, entry) = self.get(&range.start)?;
            return Ok(RangeResponse { revision, entries: entry.into_iter().collect(), more: false });
        }
        if !cold::overlaps(&range.start, &range.end) {
            return self.range(&range);
        }
        let machine = self.clone();
        let read = tokio::task::spawn_blocking(move || machine.range(&range)).await;
        read.map_err(|e| StorageError::Stopped { reason: e.to_string() })?
    }

    pub(crate) fn events(
        &self,
        prefix: &[u8],
        after: Revision,
        limit: usize,
    ) -> Result<Option<(Revision, Vec<Event>)>, StorageError> {
        Ok(self.state()?.events(prefix, after, limit))
    }

    pub(crate) fn changes(&self, prefix: &[u8], after: Revision) -> Option<(Revision, Vec<KeyChange>)> {
        self.state().ok()?.changes(prefix, after)
    }

    pub(crate) fn leases(&self) -> Vec<(LeaseId, u64)> {
        self.state.read().leases.iter().map(|(id, ttl)| (*id, *ttl)).collect()
    }

    pub(crate) fn revision(&self) -> watch::Receiver<Revision> {
        self.revision.subscribe()
    }

    /// Changes only when a hot key does.
    pub(crate) fn hot_revision(&self) -> watch::Receiver<Revision> {
        self.hot_revision.subscribe()
    }
}

fn kind_range(prefix: &KeyPrefix, kind: u8) -> KeyRange {
    KeyRange { start: prefix.key(&[kind]), end: Some(prefix.key(&[kind + 1])) }
}

impl StateMachine for MetaMachine {
    fn open(&self, store: &dyn Engine, prefix: &KeyPrefix) -> Result<(), StorageError> {
        let mut state = State::default();
        if let Some(counters) = store.get(&prefix.key(&[KIND_COUNTERS]))? {
            (state.revision, state.next_lease, state.remembered_next) =
                decode(&counters).map_err(|_| corrupt("counters"))?;
        }
        state.events_after = state.revision;
        state.hot_revision = state.revision;
        state.stored = self.store.clone().map(|store| StoredEntries::new(store, *prefix));
        let in_memory = match state.stored {
            Some(_) => cold::hot_ranges(prefix),
            None => vec![kind_range(prefix, KIND_ENTRY)],
        };
        for range in in_memory {
            for found in store.scan(range, Direction::Forward)? {
                let (key, value) = found?;
                let entry = decode_entry(prefix, &key, &value)?;
                state.entries.insert(entry.key.to_vec(), entry);
            }
        }
        for found in store.scan(kind_range(prefix, KIND_LEASE), Direction::Forward)? {
            let (_, value) = found?;
            let (id, ttl_ms) = decode(&value).map_err(|_| corrupt("lease"))?;
            state.leases.insert(id, ttl_ms);
        }
        let mut remembered = Vec::new();
        for found in store.scan(kind_range(prefix, KIND_REMEMBERED), Direction::Forward)? {
            let (_, value) = found?;
            let slot: (u64, Remembered) = decode(&value).map_err(|_| corrupt("request"))?;
            remembered.push(slot);
        }
        // Oldest first: the slot that comes next is the oldest.
        let next = state.remembered_next % REMEMBERED_MAX;
        remembered.sort_by_key(|(slot, _)| (slot + REMEMBERED_MAX - next) % REMEMBERED_MAX);
        for (_, Remembered { request_id, reply }) in remembered {
            state.remembered_order.push_back(request_id);
            state.remembered.insert(request_id, reply);
        }
        let revision = state.revision;
        *self.state.write() = state;
        self.revision.send_replace(revision);
        self.hot_revision.send_replace(revision);
        Ok(())
    }

    fn apply(&self, _at: Applying, command: &Bytes, prefix: &KeyPrefix, batch: &mut Batch) -> Result<Bytes, String> {
        let command: Command = decode(command)?;
        let mut state = self.state.write();
        if let Some(e) = &*self.failure.borrow() {
            return Err(e.to_string());
        }
        let (reply, changes) = state.apply(command).inspect_err(|e| self.stop(e)).map_err(|e| e.to_string())?;
        for (key, entry) in changes.entries {
            let stored = stored_key(prefix, &key);
            match entry {
                Some(entry) => batch.put(stored, encode(&entry)?),
                None => batch.delete(stored),
            }
        }
        for (id, ttl_ms) in changes.leases {
            let stored = prefix.key(&[&[KIND_LEASE], &id.to_be_bytes()[..]].concat());
            match ttl_ms {
                Some(ttl_ms) => batch.put(stored, encode(&(id, ttl_ms))?),
                None => batch.delete(stored),
            }
        }
        if let Some((slot, remembered)) = changes.remembered {
            let stored = prefix.key(&[&[KIND_REMEMBERED], &slot.to_be_bytes()[..]].concat());
            batch.put(stored, encode(&(slot, remembered))?);
        }
        let counters = (state.revision, state.next_lease, state.remembered_next);
        batch.put(prefix.key(&[KIND_COUNTERS]), encode(&counters)?);
        Ok(encode::<Reply>(&reply)?.into())
    }

    fn applied(&self, _last_index: u64) {
        let (revision, hot_revision) = {
            let mut state = self.state.write();
            if let Some(stored) = &mut state.stored {
                stored.clear_overlay();
            }
            (state.revision, state.hot_revision)
        };
        self.revision.send_replace(revision);
        self.hot_revision.send_if_modified(|sent| std::mem::replace(sent, hot_revision) != hot_revision);
    }
}
