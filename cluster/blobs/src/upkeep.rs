//! The chunks that this node may have to remove or repair. Pure, and bounded: what doesn't fit is left to a sweep.
//!
//! Nothing here proves that a chunk is garbage. The collector checks the catalogue before it removes one.

use crate::model::{Blob, ChunkId, ChunkRef};
use breakwater_meta::KeyChange;
use bytes::Bytes;
use std::collections::{HashMap, HashSet};
use std::time::Duration;
use tokio::time::Instant;

const CANDIDATES_MAX: usize = 100_000;
const REPAIRS_MAX: usize = 20_000;

/// A chunk that no blob is known to name.
#[derive(Debug)]
struct Candidate {
    /// The catalogue key of the only blob that can name it, if that is known.
    blob: Option<Bytes>,
    since: Instant,
    /// Its blob was deleted, so no put is about to name it.
    was_named: bool,
    unused_since: Option<Instant>,
    is_due: bool,
}

/// A chunk that a blob names, and that may be missing or damaged here.
#[derive(Clone, Debug)]
pub(crate) struct Repair {
    pub(crate) blob: Bytes,
    pub(crate) chunk: ChunkRef,
    pub(crate) since: Instant,
    /// A read found it missing, although the catalogue's changes didn't. More files may be gone.
    pub(crate) is_unexpected: bool,
    /// It isn't merely the last copy of a recent put.
    pub(crate) is_from_sweep: bool,
}

/// The result of asking all holders which chunks they are writing or reading.
pub(crate) struct Usage {
    pub(crate) asked_at: Instant,
    pub(crate) in_use: HashSet<ChunkId>,
    pub(crate) all_responded: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    candidates: HashMap<ChunkId, Candidate>,
    pub(crate) repairs: HashMap<ChunkId, Repair>,
    /// Repairs that didn't fit, since the last sweep began.
    pub(crate) dropped_repairs: usize,
    pub(crate) needs_sweep: bool,
    /// Counted by the last sweep, and adjusted for the changes since.
    pub(crate) blobs: usize,
}

impl Backlog {
    fn add_candidate(&mut self, id: ChunkId, blob: Option<Bytes>, was_named: bool, now: Instant) {
        if self.candidates.len() < CANDIDATES_MAX || self.candidates.contains_key(&id) {
            self.candidates.insert(id, Candidate { blob, since: now, was_named, unused_since: None, is_due: false });
        } else {
            self.needs_sweep = true;
        }
    }

    pub(crate) fn has_room_for_repairs(&self) -> bool {
        self.repairs.len() < REPAIRS_MAX / 2
    }

    pub(crate) fn add_repair(&mut self, repair: Repair) {
        if self.repairs.len() < REPAIRS_MAX {
            let is_from_sweep = repair.is_from_sweep;
            self.repairs.entry(repair.chunk.id).or_insert(repair).is_from_sweep |= is_from_sweep;
        } else {
            self.dropped_repairs += 1;
            self.needs_sweep = true;
        }
    }

    /// A chunk's file was written.
    pub(crate) fn stored(&mut self, id: ChunkId, blob: Option<Bytes>, now: Instant) {
        if self.repairs.remove(&id).is_none() {
            self.add_candidate(id, blob, false, now);
        }
    }

    /// A sweep found a chunk here and not in the catalogue.
    pub(crate) fn orphaned(&mut self, id: ChunkId, now: Instant) {
        if !self.candidates.contains_key(&id) {
            self.add_candidate(id, None, false, now);
        }
    }

    pub(crate) fn apply(&mut self, KeyChange { key, value, deleted }: KeyChange, now: Instant) {
        let is_created = value.is_some();
        self.blobs = if is_created { self.blobs + 1 } else { self.blobs.saturating_sub(1) };
        let Some(Ok(blob)) = value.or(deleted).map(|value| Blob::from_stored(&value)) else {
            self.needs_sweep = true;
            return;
        };
        for chunk in blob.chunks {
            if !is_created {
                self.repairs.remove(&chunk.id);
                self.add_candidate(chunk.id, Some(key.clone()), true, now);
            } else if self.candidates.remove(&chunk.id).is_none_or(|candidate| candidate.was_named) {
                self.add_repair(Repair {
                    blob: key.clone(),
                    chunk,
                    since: now,
                    is_unexpected: false,
                    is_from_sweep: false,
                });
            }
        }
    }

    /// Some of the catalogue's changes were missed. Candidates may have been named and read meanwhile, so they wait again.
    pub(crate) fn missed_changes(&mut self, now: Instant) {
        self.needs_sweep = true;
        for candidate in self.candidates.values_mut() {
            (candidate.since, candidate.unused_since, candidate.is_due) = (now, None, false);
        }
    }

    pub(crate) fn candidate_ids(&self) -> Vec<ChunkId> {
        self.candidates.keys().copied().collect()
    }

    /// A candidate is due once it has been unused at every check for `unused_for`, or a candidate for `unnamed_for`.
    pub(crate) fn record_usage(&mut self, usage: &Usage, unused_for: Duration, unnamed_for: Duration) {
        let at = usage.asked_at;
        for (id, candidate) in self.candidates.iter_mut().filter(|(_, candidate)| candidate.since < at) {
            let is_unused = !usage.in_use.contains(id) && (usage.all_responded || candidate.was_named);
            candidate.unused_since = is_unused.then(|| candidate.unused_since.unwrap_or(at));
            candidate.is_due = candidate.unused_since.is_some_and(|since| at - since >= unused_for)
                || at - candidate.since >= unnamed_for;
        }
    }

    /// The candidates that are due, each with its blob if that is known.
    pub(crate) fn due(&self) -> impl Iterator<Item = (ChunkId, Option<&Bytes>)> {
        let due = self.candidates.iter().filter(|(_, candidate)| candidate.is_due);
        due.map(|(id, candidate)| (*id, candidate.blob.as_ref()))
    }

    /// Returns false, and keeps the candidate, if it has been used or deleted again since it was due.
    pub(crate) fn take_if_due(&mut self, id: ChunkId) -> bool {
        self.candidates.get(&id).is_some_and(|candidate| candidate.is_due) && self.candidates.remove(&id).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Bytes = Bytes::from_static(b"blob");
    const ID: ChunkId = ChunkId(1);

    fn change(is_created: bool) -> KeyChange {
        let chunks = vec![ChunkRef { id: ID, bytes: 1, sha256: [0; 32] }];
        let blob = Blob { bytes: 1, sha256: [0; 32], created_unix_ms: 0, metadata: Default::default(), chunks };
        let value = Bytes::from(blob.to_stored().unwrap());
        KeyChange { key: KEY, value: is_created.then(|| value.clone()), deleted: (!is_created).then_some(value) }
    }

    fn is_due_at(backlog: &mut Backlog, asked_at: Instant, is_in_use: bool, all_responded: bool) -> bool {
        let usage = Usage { asked_at, in_use: is_in_use.then_some(ID).into_iter().collect(), all_responded };
        backlog.record_usage(&usage, Duration::from_secs(10), Duration::from_secs(3_600));
        backlog.due().next().is_some()
    }

    fn clock() -> impl Fn(u64) -> Instant {
        let start = Instant::now();
        move |seconds| start + Duration::from_secs(seconds)
    }

    #[test]
    fn a_put_leaves_no_work_whether_its_copy_or_its_entry_arrives_first() {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        backlog.stored(ID, Some(KEY), now);
        backlog.apply(change(true), now);
        assert!(backlog.candidates.is_empty() && backlog.repairs.is_empty());
        backlog.apply(change(true), now);
        assert_eq!(backlog.repairs.len(), 1);
        backlog.stored(ID, Some(KEY), now);
        assert!(backlog.candidates.is_empty() && backlog.repairs.is_empty() && !backlog.needs_sweep);
    }

    #[test]
    fn a_use_or_a_deletion_starts_the_wait_again() {
        let (mut backlog, at) = (Backlog::default(), clock());
        backlog.orphaned(ID, at(0));
        assert!(!is_due_at(&mut backlog, at(1), false, true) && !is_due_at(&mut backlog, at(11), true, true));
        assert!(!is_due_at(&mut backlog, at(12), false, true) && is_due_at(&mut backlog, at(22), false, true));
        backlog.apply(change(false), at(23));
        assert!(!backlog.take_if_due(ID));
        assert!(!is_due_at(&mut backlog, at(24), false, true) && is_due_at(&mut backlog, at(34), false, true));
        backlog.missed_changes(at(35));
        assert!(!backlog.take_if_due(ID) && backlog.needs_sweep);
    }

    #[test]
    fn an_unreachable_holder_may_be_about_to_name_a_new_chunk() {
        let (mut backlog, at) = (Backlog::default(), clock());
        backlog.stored(ID, Some(KEY), at(0));
        assert!(!is_due_at(&mut backlog, at(1), false, false) && !is_due_at(&mut backlog, at(3_599), false, false));
        assert!(is_due_at(&mut backlog, at(3_600), false, false));
        backlog.apply(change(false), at(3_601));
        assert!(!is_due_at(&mut backlog, at(3_602), false, false) && is_due_at(&mut backlog, at(3_612), false, false));
    }

    #[test]
    fn what_does_not_fit_is_left_to_a_sweep() {
        let (mut backlog, now) = (Backlog::default(), Instant::now());
        (0..CANDIDATES_MAX as u128).for_each(|id| backlog.orphaned(ChunkId(id), now));
        assert!(!backlog.needs_sweep);
        backlog.orphaned(ChunkId(u128::MAX), now);
        assert!(backlog.needs_sweep && backlog.candidates.len() == CANDIDATES_MAX);
    }
}
