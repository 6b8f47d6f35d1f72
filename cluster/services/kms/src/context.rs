//! What KMS's operations share: changes of records, and keys that AWS's services make for themselves.

use breakwater_aws::{AwsError, Call};
use breakwater_build::boxed;
use breakwater_kms_contract::record::{self, AliasRecord, KeyRecord};
use breakwater_kms_contract::{Key, Keys, SERVICES};
use breakwater_meta::MetaClient;
use breakwater_resources::{Change, Store, Versioned};
use breakwater_types::{AccountId, SharedClock};
use serde_json::Value;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

pub struct Context {
    pub keys: Arc<Keys>,
    pub meta: MetaClient,
    pub clock: SharedClock,
}

/// How long a change waits to be seen by this node itself.
const SEEN: Duration = Duration::from_millis(500);

fn conflict() -> AwsError {
    AwsError::new("KMSInternalException", 500, "Others change the same key all the time. Please retry.")
}

impl Context {
    pub fn store(&self) -> Store<'_> {
        Store { meta: &self.meta, conflict }
    }

    /// Ends when this node has heard what was written before the call: another node may have made the key just now.
    #[boxed]
    pub async fn catch_up(&self, call: &Call) -> Result<(), AwsError> {
        self.keys.catch_up(call.deadline).await
    }

    /// Does what `plan` says, with the call's event. Ends when this node has heard of it.
    pub async fn change<'p, F>(&self, call: &Call, plan: impl FnMut() -> F + Send) -> Result<Value, AwsError>
    where
        F: Future<Output = Result<Change<Value>, AwsError>> + Send + 'p,
    {
        let (response, revision) = self.store().commit(call, plan).await?;
        self.keys.mirror.wait_for(revision, call.deadline.min(Instant::now() + SEEN)).await;
        Ok(response)
    }

    /// Changes a key's record; `edit` gives the response.
    pub async fn change_key(
        &self,
        call: &Call,
        key: &Key,
        edit: impl Fn(&mut KeyRecord) -> Result<Value, AwsError> + Sync,
    ) -> Result<Value, AwsError> {
        self.change(call, || async {
            let mut found = self.record(call, key).await?;
            let response = edit(&mut found.record)?;
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response })
        })
        .await
    }

    async fn record(&self, call: &Call, key: &Key) -> Result<Versioned<KeyRecord>, AwsError> {
        let found = self.store().find(call, record::key_key(&key.account, &key.record.id)).await?;
        found.ok_or_else(|| AwsError::client("NotFoundException", format!("Key '{}' does not exist", key.arn)))
    }

    /// `alias/…` of all aliases that lead to a key.
    pub fn aliases_of(&self, key: &Key) -> Vec<String> {
        let of_key = self.aliases(&key.account).into_iter().filter(|(_, alias)| alias.key == key.record.id);
        of_key.map(|(name, _)| format!("alias/{name}")).collect()
    }

    /// Names, without `alias/`, in order.
    pub fn aliases(&self, account: &AccountId) -> Vec<(String, AliasRecord)> {
        let prefix = record::aliases_prefix(account);
        let all = self.keys.mirror.scan_prefix(&prefix);
        let named = all.iter().filter_map(|entry| {
            let name = String::from_utf8(entry.key.get(prefix.len()..)?.to_vec()).ok()?;
            Some((name, breakwater_meta::records::from_stored(&entry.value).ok()?))
        });
        named.collect()
    }

    /// Makes the key of an AWS service where the request names it by its alias and it isn't there yet.
    #[boxed]
    pub async fn make_managed(&self, call: &Call, named: &str) -> Result<(), AwsError> {
        let resource = named.rsplit(':').next().unwrap_or_default();
        match resource.strip_prefix("alias/aws/").filter(|service| SERVICES.contains(service)) {
            Some(service) => self.keys.of_service(&call.principal.account, service, call.deadline).await.map(|_| ()),
            None => Ok(()),
        }
    }
}
