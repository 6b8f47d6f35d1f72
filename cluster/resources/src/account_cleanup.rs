//! A service's part in the reset or the deletion of an account.
//!
//! A key belongs to the account whose id is its first path segment of twelve digits. Those keys, and the blobs that are
//! named that way, are deleted without the service's help. A service needs an [`AccountCleanup`] only for other records,
//! for records that stay, and for servers.
//!
//! A purge repeats its sweep and all cleanups until none of them has anything left to do. Each may be interrupted at
//! any point, and run again on another node.

use crate::store::Versioned;
use crate::task::TaskError;
use breakwater_blobs::{Blobs, deletion};
use breakwater_build::boxed;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Compare, Entry, MetaClient, Op, RangeRequest, Replica, Txn};
use breakwater_types::{AccountId, Scope};
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

const ACCOUNT_ID_BYTES: usize = 12;
const PAGE_SIZE: usize = 500;
const STORE_TIMEOUT: Duration = Duration::from_secs(10);
/// A host that responds but doesn't stop a server must not keep the account closed for ever.
const HOST_WAIT_MAX: Duration = Duration::from_secs(120);
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(500);

pub trait AccountCleanup: Send + Sync + 'static {
    /// The prefixes of keys that the sweep skips, because this service finds the account's records among them.
    fn own_prefixes(&self) -> Vec<Vec<u8>> {
        Vec::new()
    }

    /// Returns the writes that the sweep makes instead of deleting one of the account's keys. No writes retain it.
    fn replace(&self, _purge: &Purge, _entry: &Entry) -> Result<Option<Vec<Op>>, TaskError> {
        Ok(None)
    }

    /// Runs after the sweep. It removes what the sweep can't find, and returns when the account's servers are gone.
    fn clean<'a>(&'a self, _purge: &'a Purge) -> BoxFuture<'a, Result<(), TaskError>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// Splits a key into what precedes its account's id, and that id.
pub fn split_at_account(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut start = 0;
    for segment in key.split(|byte| *byte == b'/') {
        if segment.len() == ACCOUNT_ID_BYTES && segment.iter().all(u8::is_ascii_digit) {
            return Some((&key[..start], segment));
        }
        start += segment.len() + 1;
    }
    None
}

/// Returns the control store's key of a blob, or the prefix of the keys of blobs.
pub fn blob_key(name: &str) -> Vec<u8> {
    match deletion(name) {
        Op::Delete { key } => key,
        _ => Vec::new(),
    }
}

/// One attempt to empty an account.
pub struct Purge {
    pub scope: Scope,
    /// Otherwise the account is reset, and retains the credentials of its owner.
    pub is_deletion: bool,
    meta: MetaClient,
    guard: Compare,
    started: Instant,
    has_changed: AtomicBool,
}

impl Purge {
    /// `guard` must fail once the purge is over, so that a late write can't delete what the account creates afterwards.
    pub fn new(meta: MetaClient, scope: Scope, is_deletion: bool, guard: Compare) -> Purge {
        Purge { scope, is_deletion, meta, guard, started: Instant::now(), has_changed: AtomicBool::new(false) }
    }

    pub fn account(&self) -> &AccountId {
        &self.scope.account
    }

    pub fn owns(&self, key: &[u8]) -> bool {
        split_at_account(key).is_some_and(|(_, id)| id == self.account().as_str().as_bytes())
    }

    pub fn deadline(&self) -> Instant {
        Instant::now() + STORE_TIMEOUT
    }

    /// Returns the comparison that a transaction needs unless it goes through [`Purge::write`], and counts as a write.
    pub fn guard(&self) -> Compare {
        self.repeat();
        self.guard.clone()
    }

    /// Requests another round.
    pub fn repeat(&self) {
        self.has_changed.store(true, Ordering::Relaxed);
    }

    /// Whether anything was written, or a round requested, since the previous call.
    pub fn take_changed(&self) -> bool {
        self.has_changed.swap(false, Ordering::Relaxed)
    }

    /// This node's replica of the control store. It has all that was written before the round began.
    pub fn replica(&self) -> Result<&Replica, TaskError> {
        self.meta.replica().ok_or_else(|| TaskError::other("this node has no replica of the control store"))
    }

    /// Reads a key from [`Purge::replica`].
    pub fn get(&self, key: &[u8]) -> Result<Option<Entry>, TaskError> {
        self.replica()?.get(key).map_err(TaskError::other)
    }

    /// Visits the entries under a prefix in [`Purge::replica`].
    #[boxed]
    pub async fn scan(&self, prefix: &[u8], visit: &mut (dyn FnMut(&Entry) + Send)) -> Result<(), TaskError> {
        let mut range = RangeRequest::prefix(prefix, PAGE_SIZE);
        loop {
            let page = self.replica()?.range(range.clone()).await.map_err(TaskError::other)?;
            page.entries.iter().for_each(&mut *visit);
            let Some(last) = page.entries.last().filter(|_| page.more) else { return Ok(()) };
            range.start = [&last.key[..], &[0]].concat();
        }
    }

    /// Returns the records under a prefix that `select` accepts. An unreadable record has no known owner, so it is skipped.
    pub async fn find<T: DeserializeOwned + Send>(
        &self,
        prefix: &[u8],
        select: impl Fn(&T) -> bool + Sync,
    ) -> Result<Vec<Versioned<T>>, TaskError> {
        let mut found = Vec::new();
        let mut visit = |entry: &Entry| {
            let record = from_stored(&entry.value).ok().filter(&select);
            found.extend(record.map(|record| Versioned {
                key: entry.key.to_vec(),
                revision: entry.mod_revision,
                record,
            }));
        };
        self.scan(prefix, &mut visit).await?;
        Ok(found)
    }

    /// Writes in one transaction, and returns whether the comparisons held.
    #[boxed]
    pub async fn write(&self, mut compares: Vec<Compare>, ops: Vec<Op>) -> Result<bool, TaskError> {
        compares.push(self.guard());
        let txn = Txn { compares, success: ops, failure: Vec::new() };
        Ok(self.meta.txn(txn, self.deadline()).await?.succeeded)
    }

    /// Makes any number of writes, in order. It fails if the purge is over.
    #[boxed]
    pub async fn write_all(&self, ops: Vec<Op>) -> Result<(), TaskError> {
        for batch in ops.chunks(PAGE_SIZE) {
            if !self.write(Vec::new(), batch.to_vec()).await? {
                return Err(TaskError::other("the request for the purge was completed or replaced"));
            }
        }
        Ok(())
    }

    #[boxed]
    pub async fn delete_blobs(&self, blobs: &Blobs, prefix: &str) -> Result<(), TaskError> {
        let mut after = None::<String>;
        loop {
            let page = blobs.list(prefix, after.as_deref(), PAGE_SIZE, self.deadline()).await;
            let mut page = page.map_err(TaskError::other)?;
            self.write_all(page.iter().map(|blob| deletion(&blob.key)).collect()).await?;
            if page.len() < PAGE_SIZE {
                return Ok(());
            }
            after = page.pop().map(|blob| blob.key);
        }
    }

    /// Sleeps until the next poll of a host. Returns false if the purge has waited long enough, and should go on: a host
    /// stops a server that has no record by itself.
    #[boxed]
    pub async fn wait(&self) -> bool {
        let waited = self.started.elapsed();
        tokio::time::sleep((waited / 8).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)).await;
        if waited < HOST_WAIT_MAX {
            // Other tasks write about a server until it is gone.
            self.repeat();
        }
        waited < HOST_WAIT_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_account_id_in_a_key_is_its_owner() {
        let split = |key: &'static str| split_at_account(key.as_bytes());
        let id = &b"111122223333"[..];
        assert_eq!(split("aws/111122223333/us-east-1/sns/topic/444455556666"), Some((&b"aws/"[..], id)));
        assert_eq!(split("control/root-user/111122223333"), Some((&b"control/root-user/"[..], id)));
        for key in ["s3/bucket/.111122223333", "iam/111122223333x/a", "ssm/expiry/0111122223333/a", ""] {
            assert_eq!(split(key), None, "{key}");
        }
        assert!(blob_key("sql/").ends_with(b"/sql/"));
    }
}
