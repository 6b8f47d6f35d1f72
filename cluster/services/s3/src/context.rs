//! What the operations share.

use crate::errors::{conflict, no_bucket, of_store};
use crate::prelude::*;
use crate::record::bucket_key;
use breakwater_blobs::Blobs;
use breakwater_build::boxed;
use breakwater_meta::{MetaClient, Txn};
use breakwater_resources::Store;
use breakwater_types::{Region, SharedClock};
use tokio::sync::Semaphore;

pub struct Context {
    pub meta: MetaClient,
    pub blobs: Arc<Blobs>,
    pub clock: SharedClock,
    pub region: Region,
    /// What copies have in memory, in KiB.
    pub copies: Arc<Semaphore>,
}

/// For [`Context::copies`]: a few of the largest.
pub const COPIES_KIB_MAX: usize = 256 << 10;

impl Context {
    pub fn store(&self) -> Store<'_> {
        Store { meta: &self.meta, conflict }
    }

    pub async fn find_bucket(&self, call: &Call, name: &str) -> Result<Option<Versioned<Bucket>>, AwsError> {
        let mut found = self.store().find::<Bucket>(call, bucket_key(name)).await?;
        if let Some(found) = &mut found {
            found.record.revision = found.revision;
        }
        Ok(found)
    }

    /// Changes a bucket's record, with the call's event.
    #[boxed]
    pub async fn change_bucket(
        &self,
        call: &Call,
        bucket: &Bucket,
        edit: &(dyn Fn(&mut Bucket) -> Result<(), AwsError> + Sync),
    ) -> Result<Value, AwsError> {
        let plan = || async {
            let found = self.find_bucket(call, &bucket.name).await?.filter(|found| found.record.id == bucket.id);
            let mut found = found.ok_or_else(|| no_bucket(&bucket.name))?;
            edit(&mut found.record)?;
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response: json!({}) })
        };
        self.store().commit(call, plan).await.map(|(response, _)| response)
    }

    /// False where a comparison failed.
    #[boxed]
    pub async fn write(&self, call: &Call, compares: Vec<Compare>, success: Vec<Op>) -> Result<bool, AwsError> {
        let txn = Txn { compares, success, failure: vec![] };
        self.meta.txn(txn, call.deadline).await.map(|outcome| outcome.succeeded).map_err(|e| of_store(&e))
    }
}
