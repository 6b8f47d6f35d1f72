//! A cache of parsed SAML metadata, so that each revision of a provider is parsed once.

use breakwater_aws::{AwsError, Call};
use breakwater_federation::saml::Metadata;
use breakwater_iam::Context;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use tokio::sync::Semaphore;

/// Each entry takes a few kilobytes.
const ENTRIES_MAX: usize = 1_000;
/// The number of concurrent loads. A document may be half a megabyte.
const READING_MAX: usize = 2;

static CACHE: LazyLock<Mutex<RevisionCache<Metadata>>> = LazyLock::new(|| Mutex::new(RevisionCache::new(ENTRIES_MAX)));
static READING: Semaphore = Semaphore::const_new(READING_MAX);

/// A least-recently-used cache that holds one revision of each key.
struct RevisionCache<T> {
    max: usize,
    /// A counter of lookups, which orders the entries for eviction.
    lookups: u64,
    entries: HashMap<Vec<u8>, CacheEntry<T>>,
}

struct CacheEntry<T> {
    revision: u64,
    last_used: u64,
    value: Arc<T>,
}

impl<T> RevisionCache<T> {
    fn new(max: usize) -> RevisionCache<T> {
        RevisionCache { max, lookups: 0, entries: HashMap::new() }
    }

    fn get(&mut self, key: &[u8], revision: u64) -> Option<Arc<T>> {
        self.lookups += 1;
        let entry = self.entries.get_mut(key).filter(|entry| entry.revision == revision)?;
        entry.last_used = self.lookups;
        Some(entry.value.clone())
    }

    fn insert(&mut self, key: Vec<u8>, revision: u64, value: Arc<T>) {
        if self.entries.len() >= self.max && !self.entries.contains_key(&key) {
            let oldest = self.entries.iter().min_by_key(|(_, entry)| entry.last_used).map(|(key, _)| key.clone());
            oldest.and_then(|oldest| self.entries.remove(&oldest));
        }
        self.entries.insert(key, CacheEntry { revision, last_used: self.lookups, value });
    }
}

/// Returns the metadata stored at `key`. `revision` is that of the provider's record, which changes with it.
pub async fn metadata(
    ctx: &Context,
    call: &Call,
    key: Vec<u8>,
    revision: u64,
) -> Result<Option<Arc<Metadata>>, AwsError> {
    let cache = || CACHE.lock().get(&key, revision);
    if let Some(metadata) = cache() {
        return Ok(Some(metadata));
    }
    let permit = READING.acquire().await.map_err(AwsError::internal)?;
    // A concurrent call may have loaded it.
    if let Some(metadata) = cache() {
        return Ok(Some(metadata));
    }
    let Some(stored) = ctx.find::<String>(call, key.clone()).await? else { return Ok(None) };
    let parsed = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        Metadata::parse(&stored.record)
    });
    let metadata = Arc::new(parsed.await.map_err(AwsError::internal)?.map_err(AwsError::internal)?);
    CACHE.lock().insert(key, revision, metadata.clone());
    Ok(Some(metadata))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_match_by_revision_and_the_least_recently_used_is_evicted() {
        let mut cache = RevisionCache::new(2);
        assert_eq!(cache.get(b"a", 1), None);
        cache.insert(b"a".to_vec(), 1, Arc::new("a1"));
        cache.insert(b"b".to_vec(), 1, Arc::new("b1"));
        assert_eq!(cache.get(b"a", 1).as_deref(), Some(&"a1"));
        // A different revision is a cache miss.
        assert_eq!(cache.get(b"a", 2), None);
        cache.insert(b"a".to_vec(), 2, Arc::new("a2"));
        assert_eq!(cache.get(b"a", 1), None);
        assert_eq!(cache.get(b"a", 2).as_deref(), Some(&"a2"));
        cache.insert(b"c".to_vec(), 1, Arc::new("c1"));
        assert_eq!(cache.get(b"b", 1), None);
        assert_eq!(cache.get(b"a", 2).as_deref(), Some(&"a2"));
        assert_eq!(cache.get(b"c", 1).as_deref(), Some(&"c1"));
    }
}
