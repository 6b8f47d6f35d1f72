//! The state that operations and tasks share.

use crate::admission::admit;
use crate::errors::{conflict, from_store, no_bucket};
use crate::logging::LogBuffer;
use crate::memory::Transfers;
use crate::notifications::Notifier;
use crate::prelude::*;
use crate::record::bucket_key;
use crate::replication::Peers;
use breakwater_aws::{Authorizer, OperationEntry};
use breakwater_blobs::Blobs;
use breakwater_build::boxed;
use breakwater_meta::{MetaClient, Txn};
use breakwater_resources::{Clients, Platform, Store};
use breakwater_service_keys::{DataKeyCache, Keys, ServiceKeys};
use breakwater_types::{Formats, Region, SharedClock, formats};
use std::sync::OnceLock;

pub struct Context {
    /// All of S3's.
    pub(crate) operations: &'static [OperationEntry<Context>],
    pub meta: MetaClient,
    pub blobs: Arc<Blobs>,
    pub clock: SharedClock,
    pub region: Region,
    pub formats: Arc<Formats>,
    pub(crate) transfers: Transfers,
    pub keys: ServiceKeys,
    pub bucket_keys: DataKeyCache,
    pub notifier: Notifier,
    pub(crate) authorizer: Arc<dyn Authorizer>,
    pub(crate) clients: Clients,
    pub access_logs: Arc<LogBuffer>,
    pub(crate) peers: OnceLock<Box<dyn Peers>>,
}

impl Context {
    pub fn new(
        platform: &Platform,
        keys: Arc<Keys>,
        sns: Arc<breakwater_sns::Context>,
        operations: &'static [OperationEntry<Context>],
    ) -> Context {
        let keys = ServiceKeys::new(platform, keys, "s3.amazonaws.com");
        Context {
            operations,
            meta: platform.meta.clone(),
            blobs: platform.blobs.clone(),
            clock: platform.clock.clone(),
            region: platform.region.clone(),
            formats: platform.formats.clone(),
            transfers: Default::default(),
            bucket_keys: DataKeyCache::new(keys.clone()),
            keys,
            notifier: Notifier::new(platform, sns),
            authorizer: platform.authorizer.clone(),
            clients: platform.clients("s3.amazonaws.com"),
            access_logs: Arc::default(),
            peers: Default::default(),
        }
    }

    pub fn store(&self) -> Store<'_> {
        Store { meta: &self.meta, conflict }
    }

    /// Whether every node understands ABAC, repeated Sids in policies, all condition keys, and encrypted objects.
    pub fn is_upgraded(&self) -> bool {
        self.formats.active() >= formats::RECOVERY
    }

    pub fn check_upgraded(&self) -> Result<(), AwsError> {
        if self.is_upgraded() { Ok(()) } else { Err(AwsError::unavailable("the region still has older nodes")) }
    }

    /// Fails while some node would ignore archive classes, access logging or replication.
    pub fn check_newest_format(&self) -> Result<(), AwsError> {
        if self.formats.active() < formats::INTEGRITY {
            return Err(AwsError::unavailable("the region still has older nodes"));
        }
        Ok(())
    }

    pub async fn find_bucket(&self, call: &Call, name: &str) -> Result<Option<Versioned<Bucket>>, AwsError> {
        let mut found = self.store().find::<Bucket>(call, bucket_key(name)).await?;
        if let Some(found) = &mut found {
            found.record.revision = found.revision;
            self.load_account_blocks(call, &mut found.record).await?;
        }
        Ok(found)
    }

    /// Updates a bucket's record, in one transaction with the call's audit event.
    pub async fn change_bucket(
        self: &Arc<Self>,
        call: &Call,
        bucket: &Bucket,
        edit: &(dyn Fn(&mut Bucket) -> Result<(), AwsError> + Sync),
    ) -> Result<Value, AwsError> {
        let plan = || async {
            let found = self.find_bucket(call, &bucket.name).await?.filter(|found| found.record.id == bucket.id);
            let mut found = found.ok_or_else(|| no_bucket(&bucket.name))?;
            let before = found.record.clone();
            edit(&mut found.record)?;
            admit(self, call, Some(&before), &found.record).await?;
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response: json!({}) })
        };
        self.store().commit(call, plan).await.map(|(response, _)| response)
    }

    /// Commits a transaction. Returns false if a comparison failed.
    #[boxed]
    pub async fn write(&self, call: &Call, compares: Vec<Compare>, success: Vec<Op>) -> Result<bool, AwsError> {
        let txn = Txn { compares, success, failure: vec![] };
        self.meta.txn(txn, call.deadline).await.map(|outcome| outcome.succeeded).map_err(|e| from_store(&e))
    }
}
