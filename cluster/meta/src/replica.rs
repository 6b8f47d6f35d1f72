//! Direct reads of a control node's own replica, for work that follows or scans many keys. They may be stale: wait for a
//! revision first where that matters.

use crate::machine::MetaMachine;
use crate::model::{Entry, RangeRequest, RangeResponse, Revision};
use breakwater_storage::StorageError;
use bytes::Bytes;
use std::sync::Arc;
use tokio::time::Instant;

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct KeyChange {
    pub key: Bytes,
    /// None if the key was deleted.
    pub value: Option<Bytes>,
    /// The value that a deletion removed. Only set for cold keys.
    pub deleted: Option<Bytes>,
}

#[derive(Clone)]
pub struct Replica(pub(crate) Arc<MetaMachine>);

impl Replica {
    /// Up to this revision, everything is applied.
    pub fn revision(&self) -> Revision {
        *self.0.revision().borrow()
    }

    /// Returns false if the revision isn't applied by the deadline.
    pub async fn wait_for(&self, revision: Revision, deadline: Instant) -> bool {
        let mut applied = self.0.revision();
        tokio::time::timeout_at(deadline, applied.wait_for(|r| *r >= revision)).await.is_ok_and(|r| r.is_ok())
    }

    /// May block for one read of the disk.
    pub fn get(&self, key: &[u8]) -> Result<Option<Entry>, StorageError> {
        self.0.get(key).map(|(_, entry)| entry)
    }

    pub async fn range(&self, range: RangeRequest) -> Result<RangeResponse, StorageError> {
        self.0.read(range).await
    }

    /// The changes under a prefix after a revision, in order, and the revision that they reach. None if the history no
    /// longer has all of them.
    pub fn changes(&self, prefix: &[u8], after: Revision) -> Option<(Revision, Vec<KeyChange>)> {
        self.0.changes(prefix, after)
    }
}
