//! Inspector's keys in the control store, and access to it outside of a call. Filters have the kit's default keys.

use crate::prelude::*;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Entry, RangeRequest, Txn, prefix_end};
use serde::de::DeserializeOwned;
use std::time::Duration;
use tokio::time::Instant;

/// The small records that tasks follow.
pub const STATE: &str = "inspector2/state/";
/// `ACCOUNT` follows. The record exists while the account is enabled.
pub const ACCOUNTS: &str = "inspector2/state/account/";
/// The manifest of the imported feed.
pub const FEED: &[u8] = b"inspector2/state/feed";
/// `ACCOUNT/NODE` follows.
pub const SCANS: &str = "inspector2/state/scan/";
/// `ACCOUNT/KIND` follows. The record exists while an export runs.
pub const RUNNING_EXPORTS: &str = "inspector2/state/export/";
/// `ACCOUNT/ID` follows.
pub const EXPORTS: &str = "inspector2/export/";
/// `ACCOUNT/` and the first digits of the findings' ids follow.
pub const FINDINGS: &str = "inspector2/findings/";
/// `FEED/LAST_SOURCE NUMBER` follows.
pub const CHUNKS: &str = "inspector2/chunk/";
/// It holds the id of the feed that is being imported.
pub const IMPORT: &[u8] = b"inspector2/import";

const TIMEOUT: Duration = Duration::from_secs(10);
const PAGE_SIZE: usize = 500;

pub use breakwater_commands_contract::inventory::key;

pub fn deadline() -> Instant {
    Instant::now() + TIMEOUT
}

pub fn delete_prefix(prefix: Vec<u8>) -> Op {
    Op::DeleteRange { end: prefix_end(&prefix), start: prefix }
}

/// Holds if the key is as it was read.
pub fn unchanged(key: Vec<u8>, entry: Option<&Entry>) -> Compare {
    match entry {
        Some(entry) => Compare::ModRevision(key, entry.mod_revision),
        None => Compare::Absent(key),
    }
}

pub fn decode<T: DeserializeOwned>(entry: &Entry) -> Result<T, AwsError> {
    from_stored(&entry.value).map_err(AwsError::internal)
}

impl Context {
    pub(crate) async fn read<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, AwsError> {
        let entry = self.meta().get(key, deadline()).await.map_err(AwsError::unavailable)?;
        entry.as_ref().map(decode).transpose()
    }

    pub(crate) async fn read_entries(&self, prefix: &[u8]) -> Result<Vec<Entry>, AwsError> {
        let (mut range, mut all) = (RangeRequest::prefix(prefix, PAGE_SIZE), Vec::new());
        loop {
            let page = self.meta().range(range.clone(), deadline()).await.map_err(AwsError::unavailable)?;
            all.extend(page.entries);
            let Some(last) = all.last().filter(|_| page.more) else { return Ok(all) };
            range.start = [&last.key[..], &[0]].concat();
        }
    }

    pub(crate) async fn read_all<T: DeserializeOwned>(&self, prefix: &[u8]) -> Result<Vec<T>, AwsError> {
        self.read_entries(prefix).await?.iter().map(decode).collect()
    }

    /// Returns the revision of the change, or None if a comparison failed.
    pub(crate) async fn write(&self, compares: Vec<Compare>, ops: Vec<Op>) -> Result<Option<u64>, AwsError> {
        let txn = Txn { compares, success: ops, failure: vec![] };
        let outcome = self.meta().txn(txn, deadline()).await.map_err(AwsError::unavailable)?;
        Ok(outcome.succeeded.then_some(outcome.revision))
    }
}
