//! Removing a blob: from the catalogue now, its chunks later.

use crate::blobs::Blobs;
use crate::error::BlobError;
use crate::model::{catalogue_key, check_key};
use breakwater_build::boxed;
use breakwater_meta::{Compare, Op, Txn};
use tokio::time::Instant;

/// Removes a blob within a transaction of the caller's.
pub fn deletion(key: &str) -> Op {
    Op::Delete { key: catalogue_key(key) }
}

impl Blobs {
    /// Whether there was one. Its chunks are removed by their holders as soon as no node is reading them.
    #[boxed]
    pub async fn delete(&self, key: &str, deadline: Instant) -> Result<bool, BlobError> {
        check_key(key)?;
        let key = catalogue_key(key);
        let compares = vec![Compare::Exists(key.clone())];
        let txn = Txn { compares, success: vec![Op::Delete { key }], failure: vec![] };
        Ok(self.meta.txn(txn, deadline).await?.succeeded)
    }
}
