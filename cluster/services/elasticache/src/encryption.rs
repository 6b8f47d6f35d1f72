//! The data keys of caches and snapshots.
//!
//! A cache with encryption at rest has one data key, which its snapshots share unless a request names another KMS key.
//! Its hosts get that key through a grant, if the KMS key is a customer's. Snapshots have no grants: the caller is
//! authorized when one is created, copied or restored, and only control nodes use their keys.

use crate::prelude::*;
use crate::tasks::{CREATION_TIMEOUT_MS, grant_check};
use breakwater_build::boxed;
use breakwater_cache_contract::keys::WrappedKey;
use breakwater_meta::Txn;
use breakwater_service_keys::{Actor, Authority, DataKey, EncryptionContext, Key, ServiceCall};
use breakwater_types::AccountId;
use tokio::time::Instant;

fn context(resource_arn: &str) -> EncryptionContext {
    EncryptionContext::of(&[("aws:elasticache:arn", resource_arn)])
}

/// Whether KMS refused the key, as opposed to being unreachable.
pub fn is_refusal(error: &AwsError) -> bool {
    error.code == "InvalidKMSKeyFault"
}

fn from_kms(error: AwsError) -> AwsError {
    match error.status >= 500 || error.code.contains("Throttling") {
        true => error,
        false => AwsError::client("InvalidKMSKeyFault", format!("{}: {}", error.code, error.message)),
    }
}

/// Adds `KmsKeyId` to a description, if a request chose the key.
pub fn describe_key(description: &mut Value, key: Option<&WrappedKey>) {
    if let Some(key) = key.filter(|key| key.is_chosen) {
        description["KmsKeyId"] = key.key_arn.as_str().into();
    }
}

/// The service's own use of a key, which a caller was authorized for or which needs no permission.
fn as_service(account: &AccountId, deadline: Instant) -> Actor<'_> {
    Actor::Service(ServiceCall { authority: Authority::Earlier, account, deadline })
}

fn is_customer_managed(call: &Call, key: &Key) -> bool {
    key.record.service.as_deref() != Some(API.name) || key.account != call.scope.account
}

impl Context {
    /// Resolves a request's `KmsKeyId`. None selects the service's own key.
    pub async fn resolve_key(&self, call: &Call, key_id: Option<&str>) -> Result<Arc<Key>, AwsError> {
        self.require_upgrade("KmsKeyId")?;
        self.keys.resolve(&call.scope.account, key_id, call.deadline).await.map_err(from_kms)
    }

    /// Generates a data key for a resource.
    #[boxed]
    pub async fn new_data_key(&self, call: &Call, key: &Key, resource_arn: String) -> Result<WrappedKey, AwsError> {
        let (account, is_customer_managed) = (&call.scope.account, is_customer_managed(call, key));
        let actor = if is_customer_managed { Actor::Caller(call) } else { as_service(account, call.deadline) };
        let (_, wrapped) = self.keys.generate(actor, key, &context(&resource_arn)).await.map_err(from_kms)?;
        let (key_arn, account) = (key.arn.clone(), account.clone());
        Ok(WrappedKey { key_arn, wrapped, account, resource_arn, is_chosen: true, is_customer_managed })
    }

    /// Gives a new cache its data key, and the service a grant for it.
    #[boxed]
    pub async fn encrypt_cache(
        &self,
        call: &Call,
        (kind, key_id): (ResourceKind, Option<&str>),
        servers: &mut CacheRecord,
    ) -> Result<(), AwsError> {
        let key = self.resolve_key(call, key_id).await?;
        let arn = kind.arn(&call.scope, &servers.name).to_string();
        let data_key = WrappedKey { is_chosen: key_id.is_some(), ..self.new_data_key(call, &key, arn).await? };
        let context = context(&data_key.resource_arn);
        (servers.data_key, servers.saves_on_shutdown) = (Some(data_key), true);
        // This is stored first, so that the grant is retired if the cache is never created.
        let Some(check) = grant_check(servers, self.clock.unix_ms() + CREATION_TIMEOUT_MS) else { return Ok(()) };
        let txn = Txn { success: vec![check], ..Txn::default() };
        self.meta.txn(txn, call.deadline).await.map_err(AwsError::unavailable)?;
        self.keys.create_grant(call, &key, &context, &servers.id).await.map_err(from_kms)
    }

    /// Returns the KMS key of a data key, if it is enabled.
    pub async fn enabled_key(&self, key: &WrappedKey, deadline: Instant) -> Result<Arc<Key>, AwsError> {
        self.keys.resolve(&key.account, Some(&key.key_arn), deadline).await.map_err(from_kms)
    }

    /// Like [`Context::enabled_key`] for the key of a cache, which also needs its grant.
    pub async fn granted_key(&self, key: &WrappedKey, deadline: Instant) -> Result<Arc<Key>, AwsError> {
        let kms_key = self.enabled_key(key, deadline).await?;
        if key.is_customer_managed {
            self.keys.check_grant(&key.account, &key.key_arn, &context(&key.resource_arn)).map_err(from_kms)?;
        }
        Ok(kms_key)
    }

    async fn decrypt(&self, actor: Actor<'_>, kms_key: &Key, key: &WrappedKey) -> Result<DataKey, AwsError> {
        self.keys.decrypt(actor, kms_key, &context(&key.resource_arn), &key.wrapped).await.map_err(from_kms)
    }

    /// Fails unless the caller may read what is encrypted with a snapshot's key.
    #[boxed]
    pub async fn authorize_decryption(&self, call: &Call, key: Option<&WrappedKey>) -> Result<(), AwsError> {
        let Some(key) = key.filter(|key| key.is_customer_managed) else { return Ok(()) };
        let kms_key = self.enabled_key(key, call.deadline).await?;
        self.decrypt(Actor::Caller(call), &kms_key, key).await.map(drop)
    }

    /// Decrypts the data key of a cache, for its hosts.
    #[boxed]
    pub async fn cache_key(&self, key: &WrappedKey, deadline: Instant) -> Result<DataKey, AwsError> {
        let kms_key = self.granted_key(key, deadline).await?;
        let authority = if key.is_customer_managed { Authority::Grant } else { Authority::Earlier };
        self.decrypt(Actor::Service(ServiceCall { authority, account: &key.account, deadline }), &kms_key, key).await
    }

    /// Decrypts the data key of a snapshot, for work that a caller has requested.
    #[boxed]
    pub async fn snapshot_key(&self, key: &WrappedKey, deadline: Instant) -> Result<DataKey, AwsError> {
        let kms_key = self.enabled_key(key, deadline).await?;
        self.decrypt(as_service(&key.account, deadline), &kms_key, key).await
    }
}
