//! Tracks this front door's recent writes, so that eventually consistent reads of them go to the leader.
//!
//! A follower may not have the log entry yet. A program that reads right after writing almost always uses one
//! connection, and so one front door. At AWS such reads are rarely stale.

use crate::rpc::{ItemWrite, PartitionRequest, WriteAction};
use crate::tables::TableRecord;
use breakwater_items::{AttributeValue, key};
use breakwater_types::{GroupId, stable_hash};
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::time::Instant;

/// This is far longer than a follower lags in an idle region.
const RECENT_MS: u64 = 100;
/// Two hashes with the same slot evict each other. That bounds memory, at the cost of an occasional stale read.
const SLOTS: usize = 4_096;
/// The lower bits of a slot hold a time in milliseconds, and the upper bits hold the hash.
const TIME_MASK: u64 = (1 << 24) - 1;

pub struct RecentWrites {
    slots: Vec<AtomicU64>,
    started: Instant,
}

impl RecentWrites {
    pub fn new() -> Self {
        RecentWrites { slots: (0..SLOTS).map(|_| AtomicU64::new(0)).collect(), started: Instant::now() }
    }

    fn now(&self) -> u64 {
        // The offset avoids 0, which marks an empty slot.
        (self.started.elapsed().as_millis() as u64 + RECENT_MS + 1) & TIME_MASK
    }

    fn slot(&self, hash: u64) -> &AtomicU64 {
        &self.slots[hash as usize % SLOTS]
    }

    /// Records the writes of a successful request.
    pub fn record(&self, table: &TableRecord, group: GroupId, request: &PartitionRequest) {
        let writes = match request {
            PartitionRequest::Write(write) => std::slice::from_ref(write),
            PartitionRequest::BatchWrite(writes) => writes,
            _ => return,
        };
        let now = self.now();
        self.set(hash_of_group(group), now);
        for hash in writes.iter().filter_map(|write| hash_key(table, write)).map(|value| hash_of(group, value)) {
            self.set(hash, now);
        }
    }

    /// Records an item that a transaction wrote.
    pub fn record_item(&self, group: GroupId, hash_key: &AttributeValue) {
        let now = self.now();
        self.set(hash_of_group(group), now);
        self.set(hash_of(group, hash_key), now);
    }

    fn set(&self, hash: u64, now: u64) {
        self.slot(hash).store(hash & !TIME_MASK | now, Ordering::Relaxed);
    }

    fn is_set(&self, hash: u64, now: u64) -> bool {
        let stored = self.slot(hash).load(Ordering::Relaxed);
        stored != 0 && stored & !TIME_MASK == hash & !TIME_MASK && now.wrapping_sub(stored) & TIME_MASK < RECENT_MS
    }

    /// Whether a read concerns something that was written recently.
    pub fn affect(&self, group: GroupId, request: &PartitionRequest) -> bool {
        let is_recent = |value: &AttributeValue| self.is_set(hash_of(group, value), self.now());
        match request {
            PartitionRequest::Get(get) => get.keys.iter().any(|key| is_recent(&key.hash)),
            PartitionRequest::Query(query) => is_recent(&query.key_condition.hash),
            PartitionRequest::Records(_) => self.is_written(group),
            _ => false,
        }
    }

    /// Whether anything was written to the partition recently.
    pub fn is_written(&self, group: GroupId) -> bool {
        self.is_set(hash_of_group(group), self.now())
    }
}

fn hash_of_group(group: GroupId) -> u64 {
    stable_hash(&group.0.to_be_bytes())
}

fn hash_of(group: GroupId, value: &AttributeValue) -> u64 {
    let mut bytes = group.0.to_be_bytes().to_vec();
    key::put_component(value, &mut bytes);
    stable_hash(&bytes)
}

fn hash_key<'w>(table: &TableRecord, write: &'w ItemWrite) -> Option<&'w AttributeValue> {
    match &write.action {
        WriteAction::Put { item } => item.get(&table.schema.key.hash.name),
        WriteAction::Update { key, .. } | WriteAction::Delete { key } => Some(&key.hash),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_recent_for_a_moment_in_its_own_partition() {
        let recent = RecentWrites::new();
        let hash = |group, name: &str| hash_of(GroupId(group), &AttributeValue::S(name.to_owned()));
        let a = hash(1_000, "a");
        assert!(!recent.is_set(a, 1));
        // The millisecond counter wraps around after a few hours.
        for now in [1, TIME_MASK] {
            recent.set(a, now);
            assert!(recent.is_set(a, now) && recent.is_set(a, (now + RECENT_MS - 1) & TIME_MASK));
            assert!(!recent.is_set(a, (now + RECENT_MS) & TIME_MASK));
            assert!(!recent.is_set(hash(1_001, "a"), now) && !recent.is_set(hash(1_000, "b"), now));
        }
    }
}
