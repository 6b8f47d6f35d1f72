//! What a cluster's node remembers: answers by the item's or the page's key, for a time and within a bound.

use breakwater_dax_protocol::is_of_table;
use bytes::Bytes;
use quick_cache::sync::Cache;
use quick_cache::{DefaultHashBuilder, Weighter};
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Of an entry beside its key and its answer.
const OVERHEAD: usize = 128;
/// Writes of items with the same number of this many end each other's reads: then those aren't kept.
const MARKS: usize = 4_096;
/// A guess for the first size of tables.
const ANSWER_BYTES: usize = 1_024;

#[derive(Clone)]
struct Kept {
    /// As clients get it.
    answer: Bytes,
    until: Instant,
}

#[derive(Clone)]
struct Weight;

impl Weighter<Vec<u8>, Kept> for Weight {
    fn weight(&self, key: &Vec<u8>, kept: &Kept) -> u64 {
        (key.len() + kept.answer.len() + OVERHEAD) as u64
    }
}

pub struct Answers {
    kept: Cache<Vec<u8>, Kept, Weight>,
    /// How many writes of items with this number have begun or ended.
    marks: Box<[AtomicU64]>,
    hasher: DefaultHashBuilder,
    pub hits: AtomicU64,
    pub misses: AtomicU64,
}

/// An item's mark as a read began. The answer is kept only if the mark is still the same: a write changes it.
#[derive(Clone, Copy)]
pub struct Mark(u64);

impl Answers {
    pub fn new(bytes_max: usize) -> Self {
        Answers {
            kept: Cache::with_weighter(bytes_max / ANSWER_BYTES, bytes_max as u64, Weight),
            marks: (0..MARKS).map(|_| AtomicU64::new(0)).collect(),
            hasher: DefaultHashBuilder::default(),
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
        }
    }

    fn marked(&self, key: &[u8]) -> &AtomicU64 {
        &self.marks[self.hasher.hash_one(key) as usize % MARKS]
    }

    pub fn get(&self, key: &Vec<u8>) -> Option<Bytes> {
        let found = self.hit(key, Instant::now());
        if found.is_none() {
            self.misses.fetch_add(1, Ordering::Relaxed);
        }
        found
    }

    /// The same where [`get`](Answers::get) follows if it has none.
    pub fn hit(&self, key: &Vec<u8>, now: Instant) -> Option<Bytes> {
        let found = self.kept.get(key).filter(|kept| now < kept.until)?;
        self.hits.fetch_add(1, Ordering::Relaxed);
        Some(found.answer)
    }

    /// Before an item is read elsewhere.
    pub fn mark(&self, key: &[u8]) -> Mark {
        Mark(self.marked(key).load(Ordering::SeqCst))
    }

    pub fn put(&self, key: Vec<u8>, answer: Bytes, ttl: Duration, mark: Mark) {
        let current = self.marked(&key).load(Ordering::SeqCst);
        if current != mark.0 || ttl.is_zero() {
            return;
        }
        self.kept.insert(key.clone(), Kept { answer, until: Instant::now() + ttl });
        // A write may have begun while it was put there.
        if self.marked(&key).load(Ordering::SeqCst) != mark.0 {
            self.kept.remove(&key);
        }
    }

    /// Before an item is written, and again afterwards, whatever the outcome is.
    pub fn forget(&self, key: &Vec<u8>) {
        self.marked(key).fetch_add(1, Ordering::SeqCst);
        self.kept.remove(key);
    }

    fn end_reads(&self) {
        for mark in &*self.marks {
            mark.fetch_add(1, Ordering::SeqCst);
        }
    }

    pub fn clear(&self) {
        self.end_reads();
        self.kept.clear();
    }

    /// All items of a table.
    pub fn forget_table(&self, table: &str) {
        self.end_reads();
        self.kept.retain(|key, _| !is_of_table(key, table));
    }

    /// Entries, and their bytes.
    pub fn size(&self) -> (usize, u64) {
        (self.kept.len(), self.kept.weight())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(60);

    #[test]
    fn what_was_read_before_a_write_is_not_kept() {
        let (answers, key) = (Answers::new(1 << 20), b"item".to_vec());
        let mark = answers.mark(&key);
        answers.put(key.clone(), Bytes::from_static(b"old"), TTL, mark);
        assert_eq!(answers.get(&key).as_deref(), Some(&b"old"[..]));
        let slow = answers.mark(&key);
        answers.forget(&key);
        assert_eq!(answers.get(&key), None);
        answers.put(key.clone(), Bytes::from_static(b"old"), TTL, slow);
        assert_eq!(answers.get(&key), None);
        answers.put(key.clone(), Bytes::from_static(b"new"), Duration::ZERO, answers.mark(&key));
        assert_eq!(answers.get(&key), None);
    }

    #[test]
    fn it_stays_within_its_bound() {
        let answers = Answers::new(100_000);
        for n in 0..1_000_u32 {
            let key = n.to_be_bytes().to_vec();
            let mark = answers.mark(&key);
            answers.put(key, Bytes::from(vec![0; 1_000]), TTL, mark);
        }
        let (entries, bytes) = answers.size();
        assert!(entries > 20 && bytes <= 100_000, "{entries}, {bytes}");
    }
}
