//! The store's state and what a command does to it. Writes nothing: it returns what must be written.

use crate::cold::{self, EntryScan, StoredEntries};
use crate::model::{Command, Compare, Entry, Event, LeaseId, Op, OpResponse, Reply, Revision, Txn, TxnOutcome};
use crate::replica::KeyChange;
use breakwater_storage::StorageError;
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};

/// Limits of one transaction, so that a log entry stays small.
const OPS_MAX: usize = 1_024;
/// No value is longer: a transaction that would store a longer one is refused.
pub const VALUE_BYTES_MAX: usize = 1 << 20;
pub(crate) const KEY_BYTES_MAX: usize = 2_048;
/// Request ids remembered. A caller gives up long before as many others have come.
pub(crate) const REMEMBERED_MAX: u64 = 4_096;
/// What one answer holds at most, but for its last revision: well below what the transport carries.
const ANSWER_BYTES_MAX: usize = 4 << 20;
/// Changes kept for watches; a watch that lags further lists anew.
const EVENTS_MAX: usize = 20_000;
const EVENTS_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Remembered {
    pub(crate) request_id: u128,
    pub(crate) reply: Reply,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) revision: Revision,
    /// Without the cold ones, unless `stored` is none.
    pub(crate) entries: BTreeMap<Vec<u8>, Entry>,
    pub(crate) stored: Option<StoredEntries>,
    /// The last revision that changed a hot key.
    pub(crate) hot_revision: Revision,
    pub(crate) leases: BTreeMap<LeaseId, u64>,
    pub(crate) next_lease: LeaseId,
    /// By slot; the slot of the next one is `remembered_next % REMEMBERED_MAX`.
    pub(crate) remembered: BTreeMap<u128, Reply>,
    pub(crate) remembered_order: VecDeque<u128>,
    pub(crate) remembered_next: u64,
    /// Each with the value that it deleted, if the key is cold.
    events: VecDeque<(Event, Option<Bytes>)>,
    events_bytes: usize,
    /// Watches that begin at this revision or later miss nothing.
    pub(crate) events_after: Revision,
}

/// What a command changed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    /// The new entry, or none where it was deleted.
    pub(crate) entries: BTreeMap<Vec<u8>, Option<Entry>>,
    pub(crate) leases: BTreeMap<LeaseId, Option<u64>>,
    /// Its slot too.
    pub(crate) remembered: Option<(u64, Remembered)>,
}

impl State {
    /// After an error the command is applied in part, and the state must not be used any more.
    pub(crate) fn apply(&mut self, command: Command) -> Result<(Reply, Changes), StorageError> {
        let mut changes = Changes::default();
        let reply = match command {
            Command::Txn { request_id, txn } => {
                if let Some(reply) = self.remembered.get(&request_id) {
                    return Ok((reply.clone(), changes));
                }
                let reply = match check(&txn) {
                    Err(why) => Reply::Invalid(why),
                    Ok(()) => Reply::Txn(self.txn(txn, &mut changes)?),
                };
                if !changes.entries.is_empty() {
                    changes.remembered = Some(self.remember(request_id, reply.clone()));
                }
                reply
            }
            Command::LeaseGrant { request_id, ttl_ms } => {
                if let Some(reply) = self.remembered.get(&request_id) {
                    return Ok((reply.clone(), changes));
                }
                self.next_lease += 1;
                let id = self.next_lease;
                self.leases.insert(id, ttl_ms);
                changes.leases.insert(id, Some(ttl_ms));
                let reply = Reply::Lease(id);
                changes.remembered = Some(self.remember(request_id, reply.clone()));
                reply
            }
            Command::Skip { count } => {
                self.revision += count;
                self.next_lease += count;
                self.hot_revision = self.revision;
                self.events_after = self.revision;
                self.events.clear();
                self.events_bytes = 0;
                Reply::Done
            }
            Command::LeaseRevoke { id } => {
                if self.leases.remove(&id).is_some() {
                    changes.leases.insert(id, None);
                    // Cold keys have no leases: the service refuses them.
                    let bound: Vec<_> =
                        self.entries.values().filter(|e| e.lease == Some(id)).map(|e| e.key.to_vec()).collect();
                    if !bound.is_empty() {
                        self.revision += 1;
                        for key in bound {
                            self.delete(key, &mut changes)?;
                        }
                    }
                }
                Reply::Done
            }
        };
        Ok((reply, changes))
    }

    fn remember(&mut self, request_id: u128, reply: Reply) -> (u64, Remembered) {
        let slot = self.remembered_next % REMEMBERED_MAX;
        self.remembered_next += 1;
        self.remembered_order.push_back(request_id);
        self.remembered.insert(request_id, reply.clone());
        if self.remembered_order.len() as u64 > REMEMBERED_MAX
            && let Some(old) = self.remembered_order.pop_front()
        {
            self.remembered.remove(&old);
        }
        (slot, Remembered { request_id, reply })
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Entry>, StorageError> {
        match &self.stored {
            Some(stored) if cold::contains(key) => stored.get(key),
            _ => Ok(self.entries.get(key).cloned()),
        }
    }

    fn holds(&self, compare: &Compare) -> Result<bool, StorageError> {
        Ok(match compare {
            Compare::Exists(key) => self.get(key)?.is_some(),
            Compare::Absent(key) => self.get(key)?.is_none(),
            Compare::ModRevision(key, revision) => self.get(key)?.map_or(0, |e| e.mod_revision) == *revision,
            Compare::Value(key, value) => self.get(key)?.is_some_and(|e| e.value == value[..]),
        })
    }

    fn txn(&mut self, txn: Txn, changes: &mut Changes) -> Result<TxnOutcome, StorageError> {
        let mut succeeded = true;
        for compare in &txn.compares {
            succeeded = succeeded && self.holds(compare)?;
        }
        let ops = if succeeded { txn.success } else { txn.failure };
        let writes = ops.iter().any(|op| matches!(op, Op::Put { .. } | Op::Delete { .. } | Op::DeleteRange { .. }));
        if writes {
            self.revision += 1;
        }
        let responses = ops.into_iter().map(|op| self.op(op, changes)).collect::<Result<_, _>>()?;
        if writes && changes.entries.is_empty() {
            // Only deletions of what isn't there: no change, no revision.
            self.revision -= 1;
        }
        Ok(TxnOutcome { succeeded, revision: self.revision, responses })
    }

    fn op(&mut self, op: Op, changes: &mut Changes) -> Result<OpResponse, StorageError> {
        Ok(match op {
            Op::Put { key, value, lease } => {
                let create_revision = self.get(&key)?.map_or(self.revision, |e| e.create_revision);
                let lease = lease.filter(|id| self.leases.contains_key(id));
                let entry = Entry {
                    key: key.clone().into(),
                    value: value.into(),
                    create_revision,
                    mod_revision: self.revision,
                    lease,
                };
                self.event(&key, Some(entry.clone()), None);
                self.set(key, Some(entry), changes);
                OpResponse::Done
            }
            Op::Delete { key } => OpResponse::Deleted(u64::from(self.delete(key, changes)?)),
            Op::DeleteRange { start, end } => {
                let keys: Vec<_> = match self.scan_stored(&start, &end)? {
                    Some(scan) => scan.map(|entry| Ok(entry?.key.to_vec())).collect::<Result<_, StorageError>>()?,
                    None => self.in_memory(&start, &end).map(|e| e.key.to_vec()).collect(),
                };
                let n = keys.len() as u64;
                for key in keys {
                    self.delete(key, changes)?;
                }
                OpResponse::Deleted(n)
            }
            Op::Get { key } => OpResponse::Entry(self.get(&key)?),
            Op::Range { start, end, limit } => {
                let (entries, more) = self.range(&start, &end, limit)?;
                OpResponse::Range { entries, more }
            }
        })
    }

    fn set(&mut self, key: Vec<u8>, entry: Option<Entry>, changes: &mut Changes) {
        let is_cold = cold::contains(&key);
        if !is_cold {
            self.hot_revision = self.revision;
        }
        if !is_cold || self.stored.is_none() {
            match &entry {
                Some(entry) => self.entries.insert(key.clone(), entry.clone()),
                None => self.entries.remove(&key),
            };
        }
        if let Some(stored) = &mut self.stored {
            stored.set(key.clone(), entry.clone());
        }
        changes.entries.insert(key, entry);
    }

    fn delete(&mut self, key: Vec<u8>, changes: &mut Changes) -> Result<bool, StorageError> {
        let Some(deleted) = self.get(&key)? else { return Ok(false) };
        self.event(&key, None, cold::contains(&key).then_some(deleted.value));
        self.set(key, None, changes);
        Ok(true)
    }

    fn event(&mut self, key: &[u8], entry: Option<Entry>, deleted: Option<Bytes>) {
        let bytes = |(event, deleted): &(Event, Option<Bytes>)| event.bytes() + deleted.as_ref().map_or(0, Bytes::len);
        let new = (Event { revision: self.revision, key: Bytes::copy_from_slice(key), entry }, deleted);
        self.events_bytes += bytes(&new);
        self.events.push_back(new);
        while (self.events.len() > EVENTS_MAX || self.events_bytes > EVENTS_BYTES_MAX)
            && let Some(old) = self.events.pop_front()
        {
            self.events_bytes -= bytes(&old);
            self.events_after = old.0.revision;
        }
    }

    fn in_memory(&self, start: &[u8], end: &[u8]) -> impl Iterator<Item = &Entry> {
        // A range that ends before it starts is empty, where BTreeMap would panic.
        let end = if start <= end { end } else { start };
        self.entries.range(start.to_vec()..end.to_vec()).map(|(_, entry)| entry)
    }

    /// None if all of the range is in memory.
    pub(crate) fn scan_stored(&self, start: &[u8], end: &[u8]) -> Result<Option<EntryScan>, StorageError> {
        self.stored.as_ref().filter(|_| cold::overlaps(start, end)).map(|stored| stored.scan(start, end)).transpose()
    }

    pub(crate) fn range(&self, start: &[u8], end: &[u8], limit: usize) -> Result<(Vec<Entry>, bool), StorageError> {
        match self.scan_stored(start, end)? {
            Some(scan) => page(scan, limit),
            None => page(self.in_memory(start, end).cloned().map(Ok), limit),
        }
    }

    /// None where they aren't all kept any more.
    fn events_since(&self, after: Revision) -> Option<impl Iterator<Item = &(Event, Option<Bytes>)>> {
        let start = self.events.partition_point(|(event, _)| event.revision <= after);
        (self.events_after..=self.revision).contains(&after).then(|| self.events.range(start..))
    }

    pub(crate) fn changes(&self, prefix: &[u8], after: Revision) -> Option<(Revision, Vec<KeyChange>)> {
        let events = self.events_since(after)?.filter(|(event, _)| event.key.starts_with(prefix));
        let changes = events.map(|(event, deleted)| KeyChange {
            key: event.key.clone(),
            value: event.entry.as_ref().map(|entry| entry.value.clone()),
            deleted: deleted.clone(),
        });
        Some((self.revision, changes.collect()))
    }

    /// Changes of keys with this prefix after a revision, at most about `limit` (a revision isn't torn apart), and
    /// the revision up to which they are complete. None where they aren't kept any more.
    pub(crate) fn events(&self, prefix: &[u8], after: Revision, limit: usize) -> Option<(Revision, Vec<Event>)> {
        let mut found: Vec<Event> = Vec::new();
        let mut bytes = 0;
        for (event, _) in self.events_since(after)? {
            if (found.len() >= limit || bytes >= ANSWER_BYTES_MAX)
                && found.last().is_some_and(|last| last.revision != event.revision)
            {
                let complete = event.revision - 1;
                return Some((complete, found));
            }
            if event.key.starts_with(prefix) {
                bytes += weight(&event.key, event.entry.as_ref());
                found.push(event.clone());
            }
        }
        Some((self.revision, found))
    }
}

/// As many as there may be, and whether there are more. One at least, however large.
pub(crate) fn page(
    all: impl Iterator<Item = Result<Entry, StorageError>>,
    limit: usize,
) -> Result<(Vec<Entry>, bool), StorageError> {
    let mut entries: Vec<Entry> = Vec::new();
    let mut bytes = 0;
    for entry in all {
        let entry = entry?;
        bytes += weight(&entry.key, Some(&entry));
        if entries.len() >= limit || (bytes > ANSWER_BYTES_MAX && !entries.is_empty()) {
            return Ok((entries, true));
        }
        entries.push(entry);
    }
    Ok((entries, false))
}

/// About what an entry takes in an answer.
fn weight(key: &[u8], entry: Option<&Entry>) -> usize {
    64 + 2 * key.len() + entry.map_or(0, |e| e.value.len())
}

fn check(txn: &Txn) -> Result<(), String> {
    if txn.compares.len() + txn.success.len() + txn.failure.len() > OPS_MAX {
        return Err(format!("a transaction of more than {OPS_MAX} parts"));
    }
    for op in txn.success.iter().chain(&txn.failure) {
        if let Op::Put { key, value, .. } = op {
            if key.is_empty() || key.len() > KEY_BYTES_MAX {
                return Err(format!("a key of {} bytes", key.len()));
            }
            if value.len() > VALUE_BYTES_MAX {
                return Err(format!("a value of {} bytes", value.len()));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn txn(state: &mut State, id: u128, txn: Txn) -> TxnOutcome {
        match state.apply(Command::Txn { request_id: id, txn }).unwrap().0 {
            Reply::Txn(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    fn put(key: &str, value: &str) -> Txn {
        Txn { success: vec![Op::put(key, value)], ..Txn::default() }
    }

    #[test]
    fn a_repeated_request_is_done_once() {
        let mut state = State::default();
        let create = Txn { compares: vec![Compare::Absent(b"a".to_vec())], ..put("a", "1") };
        let first = txn(&mut state, 7, create.clone());
        assert!(first.succeeded);
        assert_eq!(txn(&mut state, 7, create.clone()), first);
        assert!(!txn(&mut state, 8, create).succeeded);
        assert_eq!(state.revision, 1);
    }

    #[test]
    fn watches_see_every_change_once_and_in_order() {
        let mut state = State::default();
        for n in 0..10u128 {
            txn(&mut state, n, put(&format!("k{n}"), "v"));
        }
        txn(&mut state, 99, Txn { success: vec![Op::Delete { key: b"k3".to_vec() }], ..Txn::default() });
        let mut after = 0;
        let mut seen = Vec::new();
        loop {
            let (revision, events) = state.events(b"k", after, 3).unwrap();
            seen.extend(events.iter().map(|e| e.revision));
            if revision == after {
                break;
            }
            after = revision;
        }
        assert_eq!(seen, (1..=11).collect::<Vec<_>>());
        assert_eq!(state.events(b"x", 0, 3).unwrap(), (11, vec![]));
        assert!(state.events(b"k", 12, 3).is_none(), "a revision that hasn't been");
    }

    #[test]
    fn a_watch_that_lags_too_far_is_told() {
        let mut state = State::default();
        for n in 0..(EVENTS_MAX as u128 + 10) {
            txn(&mut state, n, put("k", "v"));
        }
        assert!(state.events(b"k", 5, 10).is_none());
        assert!(state.events(b"k", 10, 10).is_some());
    }

    #[test]
    fn what_is_kept_for_watches_is_bounded_by_bytes_too() {
        let mut state = State::default();
        let megabyte = "v".repeat(1 << 20);
        for n in 0..100 {
            txn(&mut state, n, put("k", &megabyte));
        }
        assert!(state.events_bytes <= EVENTS_BYTES_MAX);
        assert!(state.events(b"k", 5, 10).is_none());
        assert!(state.events(b"k", 95, 10).is_some());
    }

    #[test]
    fn large_answers_are_cut_and_go_on() {
        let mut state = State::default();
        let value = vec![7; VALUE_BYTES_MAX];
        for n in 0..20u128 {
            let put = Op::put(format!("k{n:02}"), value.clone());
            txn(&mut state, n, Txn { success: vec![put], ..Txn::default() });
        }
        let (mut start, mut keys, mut pages) = (b"k".to_vec(), Vec::new(), 0);
        loop {
            let (entries, more) = state.range(&start, b"l", usize::MAX).unwrap();
            assert!(entries.iter().map(|e| weight(&e.key, Some(e))).sum::<usize>() <= ANSWER_BYTES_MAX);
            keys.extend(entries.iter().map(|e| e.key.clone()));
            pages += 1;
            let Some(last) = keys.last().filter(|_| more) else { break };
            start = [&last[..], &[0]].concat();
        }
        assert_eq!(keys.len(), 20);
        assert!(pages > 4);
        let (mut after, mut seen) = (0, Vec::new());
        while after < state.revision {
            let (revision, events) = state.events(b"k", after, usize::MAX).unwrap();
            assert!(events.len() <= 5 && revision > after);
            seen.extend(events.iter().map(|e| e.revision));
            after = revision;
        }
        assert_eq!(seen, (1..=20).collect::<Vec<_>>());
    }

    #[test]
    fn a_revoked_lease_takes_its_keys_along() {
        let mut state = State::default();
        let (reply, _) = state.apply(Command::LeaseGrant { request_id: 1, ttl_ms: 1_000 }).unwrap();
        assert_eq!(reply, Reply::Lease(1));
        let bound = Op::Put { key: b"a".to_vec(), value: vec![], lease: Some(1) };
        txn(&mut state, 2, Txn { success: vec![bound, Op::put("b", "")], ..Txn::default() });
        let (_, changes) = state.apply(Command::LeaseRevoke { id: 1 }).unwrap();
        assert_eq!(changes.entries.keys().collect::<Vec<_>>(), [b"a"]);
        assert!(state.entries.contains_key(&b"b"[..]));
    }

    #[test]
    fn deleting_nothing_changes_no_revision() {
        let mut state = State::default();
        txn(&mut state, 1, put("a", "1"));
        let outcome = txn(&mut state, 2, Txn { success: vec![Op::Delete { key: b"zz".to_vec() }], ..Txn::default() });
        assert_eq!((outcome.revision, state.revision), (1, 1));
    }
}
