//! The servers' records on a host: mirrored, but never older than what this host has read or written itself.

use crate::SupervisorError;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, MetaClient, MetaError, Mirror, Op, Txn};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const STORE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a persistent failure waits for its record to change. The cause may also be elsewhere, as a missing package
/// is.
const PERSISTENT_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Records by their ids, each with its revision.
type Newest<T> = BTreeMap<String, (u64, Option<T>)>;

pub struct Records<T> {
    meta: MetaClient,
    /// A record's key is this prefix plus its id.
    prefix: &'static [u8],
    pub mirror: Arc<Mirror>,
    /// Records that this node has read or written directly, until the mirror catches up. It must not act on older
    /// versions.
    newest: Mutex<Newest<T>>,
}

impl<T: Clone + Serialize + DeserializeOwned> Records<T> {
    pub fn new(meta: MetaClient, prefix: &'static [u8]) -> Self {
        Records { mirror: Mirror::start(meta.clone(), prefix.to_vec()), meta, prefix, newest: Mutex::default() }
    }

    fn key(&self, id: &str) -> Vec<u8> {
        [self.prefix, id.as_bytes()].concat()
    }

    /// Returns the mirrored records, skipping unreadable ones.
    pub fn all(&self) -> Vec<T> {
        self.mirror.scan_prefix(self.prefix).iter().filter_map(|entry| from_stored(&entry.value).ok()).collect()
    }

    /// Returns a record with its revision, or None if it doesn't exist.
    pub fn get(&self, id: &str) -> Result<Option<(u64, T)>, SupervisorError> {
        let mirrored = self.mirror.get(&self.key(id));
        let mirror_revision = mirrored.as_ref().map_or(self.mirror.revision(), |entry| entry.mod_revision);
        let mut newest = self.newest.lock();
        if let Some((revision, record)) = newest.get(id) {
            if *revision > mirror_revision {
                return Ok(record.clone().map(|record| (*revision, record)));
            }
            newest.remove(id);
        }
        mirrored
            .map(|entry| Ok((entry.mod_revision, from_stored(&entry.value).map_err(SupervisorError::Codec)?)))
            .transpose()
    }

    /// The current revision of a record, or None if it is missing or unreadable.
    pub fn revision(&self, id: &str) -> Option<u64> {
        self.get(id).ok().flatten().map(|(revision, _)| revision)
    }

    /// Waits before the retry of a persistent failure: until the record no longer has this revision, but at most a few
    /// seconds.
    pub async fn wait_for_change(&self, id: &str, revision: Option<u64>) {
        let mut changed = self.mirror.changed();
        let change = async { while self.revision(id) == revision && changed.changed().await.is_ok() {} };
        let _ = tokio::time::timeout(PERSISTENT_RETRY_DELAY, change).await;
    }

    /// Refreshes a record with a linearizable read.
    pub async fn read(&self, id: &str) -> Result<(), SupervisorError> {
        let deadline = Instant::now() + STORE_TIMEOUT;
        let revision = self.meta.revision(deadline).await?;
        let entry = self.meta.get(&self.key(id), deadline).await?;
        let read = match entry {
            Some(entry) => (entry.mod_revision, Some(from_stored(&entry.value).map_err(SupervisorError::Codec)?)),
            None => (revision, None),
        };
        self.newest.lock().insert(id.to_owned(), read);
        Ok(())
    }

    /// Like [`Records::write`], but writes several records atomically.
    pub async fn write_all(&self, all: &[(&str, u64, &T)]) -> Result<bool, MetaError> {
        let (mut compares, mut success) = (Vec::new(), Vec::new());
        for (id, revision, record) in all {
            let (key, value) = (self.key(id), to_stored(*record).map_err(MetaError::Invalid)?);
            compares.push(Compare::ModRevision(key.clone(), *revision));
            success.push(Op::put(key, value));
        }
        let response =
            self.meta.txn(Txn { compares, success, failure: vec![] }, Instant::now() + STORE_TIMEOUT).await?;
        if response.succeeded {
            let written =
                all.iter().map(|(id, _, record)| ((*id).to_owned(), (response.revision, Some((*record).clone()))));
            self.newest.lock().extend(written);
        }
        Ok(response.succeeded)
    }

    /// Writes the record if it still has this revision, and returns false otherwise. After an error the outcome is
    /// unknown, and [`Records::read`] resolves it.
    pub async fn write(&self, id: &str, revision: u64, record: &T) -> Result<bool, MetaError> {
        self.write_all(&[(id, revision, record)]).await
    }
}
