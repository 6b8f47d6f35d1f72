//! What the operations share.

use breakwater_aws::{AwsError, Call};
use breakwater_kms_contract::Keys;
use breakwater_meta::MetaClient;
use breakwater_resources::{Change, Store};
use breakwater_types::SharedClock;
use serde_json::Value;
use std::future::Future;
use std::sync::Arc;

pub struct Context {
    pub keys: Arc<Keys>,
    pub meta: MetaClient,
    pub clock: SharedClock,
}

fn conflict() -> AwsError {
    AwsError::client(
        "TooManyUpdates",
        "There are concurrent updates for a resource that supports one update at a time.",
    )
}

impl Context {
    pub fn store(&self) -> Store<'_> {
        Store { meta: &self.meta, conflict }
    }

    pub async fn commit<'p, F>(&self, call: &Call, plan: impl FnMut() -> F + Send) -> Result<Value, AwsError>
    where
        F: Future<Output = Result<Change<Value>, AwsError>> + Send + 'p,
    {
        self.store().commit(call, plan).await.map(|(response, _)| response)
    }
}
