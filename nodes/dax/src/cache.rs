//! A cluster node's cache of replies by item key or page key. It is bounded in size, and entries have a TTL.

use breakwater_dax_protocol::is_of_table;
use breakwater_types::BootInstant;
use bytes::Bytes;
use quick_cache::sync::Cache;
use quick_cache::{DefaultHashBuilder, Weighter};
use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The memory that an entry takes besides its key and reply.
const ENTRY_OVERHEAD_BYTES: usize = 128;
/// Keys hash to this many version counters. A write prevents concurrent reads of all keys with the same counter from
/// being cached.
const VERSION_COUNTERS: usize = 4_096;
/// An estimate, used only for the cache's initial capacity.
const TYPICAL_REPLY_BYTES: usize = 1_024;

#[derive(Clone)]
struct CachedReply {
    /// The encoded reply.
    reply: Bytes,
    expires: BootInstant,
}

#[derive(Clone)]
struct Weight;

impl Weighter<Vec<u8>, CachedReply> for Weight {
    fn weight(&self, key: &Vec<u8>, cached: &CachedReply) -> u64 {
        (key.len() + cached.reply.len() + ENTRY_OVERHEAD_BYTES) as u64
    }
}

pub struct ReplyCache {
    entries: Cache<Vec<u8>, CachedReply, Weight>,
    /// Each counter is incremented when a write to one of its keys starts or ends.
    versions: Box<[AtomicU64]>,
    hasher: DefaultHashBuilder,
    pub hits: AtomicU64,
    pub misses: AtomicU64,
}

/// A key's version at the start of a read. The reply is cached only if no write has changed the version since.
#[derive(Clone, Copy)]
pub struct Version(u64);

impl ReplyCache {
    pub fn new(bytes_max: usize) -> Self {
        ReplyCache {
            entries: Cache::with_weighter(bytes_max / TYPICAL_REPLY_BYTES, bytes_max as u64, Weight),
            versions: (0..VERSION_COUNTERS).map(|_| AtomicU64::new(0)).collect(),
            hasher: DefaultHashBuilder::default(),
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
        }
    }

    fn counter(&self, key: &[u8]) -> &AtomicU64 {
        &self.versions[self.hasher.hash_one(key) as usize % VERSION_COUNTERS]
    }

    pub fn get(&self, key: &Vec<u8>) -> Option<Bytes> {
        let found = self.hit(key, BootInstant::now());
        if found.is_none() {
            self.misses.fetch_add(1, Ordering::Relaxed);
        }
        found
    }

    /// Like [`get`](ReplyCache::get), but doesn't count a miss, for callers that fall back to `get`.
    pub fn hit(&self, key: &Vec<u8>, now: BootInstant) -> Option<Bytes> {
        let found = self.entries.get(key).filter(|cached| now < cached.expires)?;
        self.hits.fetch_add(1, Ordering::Relaxed);
        Some(found.reply)
    }

    /// Returns the key's version. Call it before reading the item from DynamoDB.
    pub fn version(&self, key: &[u8]) -> Version {
        Version(self.counter(key).load(Ordering::SeqCst))
    }

    pub fn put(&self, key: Vec<u8>, reply: Bytes, ttl: Duration, version: Version) {
        let current = self.counter(&key).load(Ordering::SeqCst);
        if current != version.0 || ttl.is_zero() {
            return;
        }
        self.entries.insert(key.clone(), CachedReply { reply, expires: BootInstant::now() + ttl });
        // A write may have started during the insert.
        if self.counter(&key).load(Ordering::SeqCst) != version.0 {
            self.entries.remove(&key);
        }
    }

    /// Call this before writing an item, and again afterwards, whatever the outcome.
    pub fn invalidate(&self, key: &Vec<u8>) {
        self.counter(key).fetch_add(1, Ordering::SeqCst);
        self.entries.remove(key);
    }

    fn bump_all_versions(&self) {
        for version in &*self.versions {
            version.fetch_add(1, Ordering::SeqCst);
        }
    }

    pub fn clear(&self) {
        self.bump_all_versions();
        self.entries.clear();
    }

    /// Invalidates all items of a table.
    pub fn invalidate_table(&self, table: &str) {
        self.bump_all_versions();
        self.entries.retain(|key, _| !is_of_table(key, table));
    }

    /// Returns the number of entries and their size in bytes.
    pub fn size(&self) -> (usize, u64) {
        (self.entries.len(), self.entries.weight())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(60);

    #[test]
    fn a_read_that_started_before_a_write_is_not_cached() {
        let (cache, key) = (ReplyCache::new(1 << 20), b"item".to_vec());
        let version = cache.version(&key);
        cache.put(key.clone(), Bytes::from_static(b"old"), TTL, version);
        assert_eq!(cache.get(&key).as_deref(), Some(&b"old"[..]));
        let slow = cache.version(&key);
        cache.invalidate(&key);
        assert_eq!(cache.get(&key), None);
        cache.put(key.clone(), Bytes::from_static(b"old"), TTL, slow);
        assert_eq!(cache.get(&key), None);
        cache.put(key.clone(), Bytes::from_static(b"new"), Duration::ZERO, cache.version(&key));
        assert_eq!(cache.get(&key), None);
    }

    #[test]
    fn a_reply_expires_while_the_machine_is_suspended() {
        let (cache, key) = (ReplyCache::new(1 << 20), b"item".to_vec());
        cache.put(key.clone(), Bytes::from_static(b"old"), TTL, cache.version(&key));
        BootInstant::simulate_suspension(TTL);
        assert_eq!(cache.get(&key), None);
    }

    #[test]
    fn the_cache_stays_within_its_size_limit() {
        let cache = ReplyCache::new(100_000);
        for n in 0..1_000_u32 {
            let key = n.to_be_bytes().to_vec();
            let version = cache.version(&key);
            cache.put(key, Bytes::from(vec![0; 1_000]), TTL, version);
        }
        let (entries, bytes) = cache.size();
        assert!(entries > 20 && bytes <= 100_000, "{entries}, {bytes}");
    }
}
