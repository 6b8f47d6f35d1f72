//! Records of servers as a host acts on them: mirrored, and never older than what this host has read or written itself.

use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, MetaClient, MetaError, Mirror, Op, Txn};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PATIENCE: Duration = Duration::from_secs(3);

/// Records by their ids, each with its revision.
type Newest<T> = BTreeMap<String, (u64, Option<T>)>;

pub struct Records<T> {
    meta: MetaClient,
    /// A record's key is this with its id.
    prefix: &'static [u8],
    pub mirror: Arc<Mirror>,
    /// As this node has read or written them after its mirror heard of them: it must not act on older ones.
    newest: Mutex<Newest<T>>,
}

impl<T: Clone + Serialize + DeserializeOwned> Records<T> {
    pub fn new(meta: MetaClient, prefix: &'static [u8]) -> Self {
        Records { mirror: Mirror::start(meta.clone(), prefix.to_vec()), meta, prefix, newest: Mutex::default() }
    }

    fn key(&self, id: &str) -> Vec<u8> {
        [self.prefix, id.as_bytes()].concat()
    }

    /// As the mirror has them; what can't be read is left out.
    pub fn all(&self) -> Vec<T> {
        self.mirror.scan_prefix(self.prefix).iter().filter_map(|entry| from_stored(&entry.value).ok()).collect()
    }

    /// A record with its revision. None where it is gone.
    pub fn get(&self, id: &str) -> Result<Option<(u64, T)>, String> {
        let mirrored = self.mirror.get(&self.key(id));
        let seen = mirrored.as_ref().map_or(self.mirror.revision(), |entry| entry.mod_revision);
        let mut newest = self.newest.lock();
        if let Some((revision, record)) = newest.get(id) {
            if *revision > seen {
                return Ok(record.clone().map(|record| (*revision, record)));
            }
            newest.remove(id);
        }
        mirrored.map(|entry| Ok((entry.mod_revision, from_stored(&entry.value)?))).transpose()
    }

    /// Reads the record where it is certain.
    pub async fn read(&self, id: &str) -> Result<(), String> {
        let deadline = Instant::now() + PATIENCE;
        let revision = self.meta.revision(deadline).await.map_err(|e| e.to_string())?;
        let entry = self.meta.get(&self.key(id), deadline).await.map_err(|e| e.to_string())?;
        let read = match entry {
            Some(entry) => (entry.mod_revision, Some(from_stored(&entry.value)?)),
            None => (revision, None),
        };
        self.newest.lock().insert(id.to_owned(), read);
        Ok(())
    }

    /// As [`Records::write`], of several records: all are written, or none.
    pub async fn write_all(&self, all: &[(&str, u64, &T)]) -> Result<bool, MetaError> {
        let (mut compares, mut success) = (Vec::new(), Vec::new());
        for (id, revision, record) in all {
            let (at, value) = (self.key(id), to_stored(*record).map_err(MetaError::Invalid)?);
            compares.push(Compare::ModRevision(at.clone(), *revision));
            success.push(Op::put(at, value));
        }
        let done = self.meta.txn(Txn { compares, success, failure: vec![] }, Instant::now() + PATIENCE).await?;
        if done.succeeded {
            let written =
                all.iter().map(|(id, _, record)| ((*id).to_owned(), (done.revision, Some((*record).clone()))));
            self.newest.lock().extend(written);
        }
        Ok(done.succeeded)
    }

    /// Writes the record if it is still that of this revision. False where it was another one. An error leaves open whether it
    /// is written: then [`Records::read`] says what holds.
    pub async fn write(&self, id: &str, revision: u64, record: &T) -> Result<bool, MetaError> {
        self.write_all(&[(id, revision, record)]).await
    }
}
