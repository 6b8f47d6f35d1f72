//! One service's access to KMS.

use crate::data_key::DataKey;
use crate::service_call::{Authority, KeyUse, ServiceCall, grantee};
use breakwater_aws::{AwsError, Call, Recorder};
use breakwater_build::boxed;
use breakwater_kms_contract::record::{GrantRecord, alias_key, grant_key, grants_prefix, key_key};
use breakwater_kms_contract::spec::{Algorithm, KeySpec, KeyUsage};
use breakwater_kms_contract::{EncryptionContext, Key, Keys};
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaClient, Op, Txn};
use breakwater_resources::{Blob, Clients, Platform};
use breakwater_types::{AccountId, Region, SharedClock};
use futures::future::BoxFuture;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::time::Instant;

const KEY_NAME_CHARS_MAX: usize = 2_048;

/// On whose behalf a key is used. KMS records an audit event either way.
#[derive(Clone, Copy)]
pub enum Actor<'a> {
    /// KMS authorizes the call's principal, with `kms:ViaService`.
    Caller(&'a Call),
    Service(ServiceCall<'a>),
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DataKeyResponse {
    plaintext: Blob,
    ciphertext_blob: Option<Blob>,
}

#[derive(Clone)]
pub struct ServiceKeys {
    pub keys: Arc<Keys>,
    service: &'static str,
    clients: Clients,
    recorder: Arc<dyn Recorder>,
    meta: MetaClient,
    region: Region,
    clock: SharedClock,
}

impl ServiceKeys {
    /// `principal` is the service's, as `rds.amazonaws.com`.
    pub fn new(platform: &Platform, keys: Arc<Keys>, principal: &'static str) -> ServiceKeys {
        ServiceKeys {
            keys,
            service: principal.trim_end_matches(".amazonaws.com"),
            clients: platform.clients(principal),
            recorder: platform.recorder.clone(),
            meta: platform.meta.clone(),
            region: platform.region.clone(),
            clock: platform.clock.clone(),
        }
    }

    /// Resolves a key's id, alias or ARN; None selects the service's AWS managed key. It fails unless the key is
    /// enabled and symmetric, and sees every change that was made before the call. It checks no permission.
    #[boxed]
    pub async fn resolve(
        &self,
        account: &AccountId,
        name: Option<&str>,
        deadline: Instant,
    ) -> Result<Arc<Key>, AwsError> {
        let alias = format!("aws/{}", self.service);
        let is_managed =
            |name: &str| name.strip_prefix("alias/") == Some(&alias) || name == self.keys.alias_arn(account, &alias);
        let Some(name) = name.filter(|name| !is_managed(name)) else {
            return self.keys.of_service(account, self.service, deadline).await;
        };
        self.keys.catch_up(deadline).await?;
        self.usable(account, name)
    }

    /// Like [`Self::resolve`], for every request of a data plane. It sees every earlier change of the key and its alias,
    /// but not of its grants. It reads just those records, because catching up waits for the mirror's next response
    /// whenever anything else in the control store has changed.
    #[boxed]
    pub async fn resolve_without_grants(
        &self,
        account: &AccountId,
        name: Option<&str>,
        deadline: Instant,
    ) -> Result<Arc<Key>, AwsError> {
        let Some((name, key)) = name.and_then(|name| Some((name, self.keys.named(account, name).ok()?))) else {
            return self.resolve(account, name, deadline).await;
        };
        let alias = name.split_once("alias/").map(|(_, alias)| alias_key(&key.account, alias));
        for record in alias.into_iter().chain([key_key(&key.account, &key.record.id)]) {
            let stored = self.meta.get(&record, deadline).await.map_err(AwsError::unavailable)?;
            if stored.map(|entry| entry.mod_revision) != self.keys.mirror.get(&record).map(|entry| entry.mod_revision) {
                return self.resolve(account, Some(name), deadline).await;
            }
        }
        self.usable(account, name)
    }

    fn usable(&self, account: &AccountId, name: &str) -> Result<Arc<Key>, AwsError> {
        let key = self.keys.named(account, &name.chars().take(KEY_NAME_CHARS_MAX).collect::<String>())?;
        key.must_be_usable(KeyUsage::EncryptDecrypt, "GenerateDataKey")?;
        if key.record.spec != KeySpec::SymmetricDefault {
            return Err(AwsError::client("InvalidKeyUsageException", format!("{} is not a symmetric key.", key.arn)));
        }
        Ok(key)
    }

    /// Returns a new data key, in plaintext and wrapped.
    pub fn generate<'a>(
        &'a self,
        actor: Actor<'a>,
        key: &'a Key,
        context: &'a EncryptionContext,
    ) -> BoxFuture<'a, Result<(DataKey, Vec<u8>), AwsError>> {
        Box::pin(async move {
            match actor {
                Actor::Caller(call) => {
                    let input = json!({"KeyId": key.arn, "KeySpec": "AES_256", "EncryptionContext": context.0});
                    let response: DataKeyResponse =
                        self.clients.as_caller(call).call("kms", "GenerateDataKey", input).await?;
                    let wrapped = response.ciphertext_blob.ok_or_else(|| AwsError::internal("no wrapped data key"))?;
                    Ok((DataKey::new(response.plaintext.0)?, wrapped.0))
                }
                Actor::Service(call) => {
                    let generate = self.keys.data_key(key, DataKey::BYTES as u32, context, call.deadline);
                    let (plain, wrapped) =
                        self.audited(self.key_use(call, "GenerateDataKey", key, context), generate).await?;
                    Ok((DataKey::new(plain.0.clone())?, wrapped))
                }
            }
        })
    }

    /// Unwraps a data key. `key` comes from [`Self::resolve`].
    pub fn decrypt<'a>(
        &'a self,
        actor: Actor<'a>,
        key: &'a Key,
        context: &'a EncryptionContext,
        wrapped: &'a [u8],
    ) -> BoxFuture<'a, Result<DataKey, AwsError>> {
        Box::pin(async move {
            match actor {
                Actor::Caller(call) => {
                    let input = json!({"KeyId": key.arn, "CiphertextBlob": Blob::text(wrapped), "EncryptionContext": context.0});
                    let response: DataKeyResponse = self.clients.as_caller(call).call("kms", "Decrypt", input).await?;
                    DataKey::new(response.plaintext.0)
                }
                Actor::Service(call) => {
                    let decrypt = self.keys.decrypt(key, Algorithm::SymmetricDefault, context, wrapped, call.deadline);
                    DataKey::new(self.audited(self.key_use(call, "Decrypt", key, context), decrypt).await?.0.clone())
                }
            }
        })
    }

    /// Lets the service generate and decrypt data keys with this context. As at AWS, the caller needs `kms:DescribeKey`
    /// and `kms:CreateGrant`. Repeating the call with the same name adds no grant.
    #[boxed]
    pub async fn create_grant(
        &self,
        call: &Call,
        key: &Key,
        context: &EncryptionContext,
        name: &str,
    ) -> Result<(), AwsError> {
        let (client, service) = (self.clients.as_caller(call), grantee(self.service, &self.region));
        client.call::<IgnoredAny>("kms", "DescribeKey", json!({"KeyId": key.arn})).await?;
        let input: Value = json!({
            "KeyId": key.arn,
            "Name": name,
            "GranteePrincipal": service,
            "RetiringPrincipal": service,
            "Operations": ["Decrypt", "GenerateDataKey"],
            "Constraints": {"EncryptionContextSubset": context.0},
        });
        client.call::<IgnoredAny>("kms", "CreateGrant", input).await.map(drop)
    }

    /// Deletes the service's grants of this name, if there are any.
    #[boxed]
    pub async fn retire_grants(
        &self,
        account: &AccountId,
        key_arn: &str,
        name: &str,
        deadline: Instant,
    ) -> Result<(), AwsError> {
        self.keys.catch_up(deadline).await?;
        let Ok(key) = self.keys.named(account, key_arn) else { return Ok(()) };
        let service = grantee(self.service, &self.region);
        for entry in self.keys.mirror.scan_prefix(&grants_prefix(&key.account, &key.record.id)) {
            let Ok(grant) = from_stored::<GrantRecord>(&entry.value) else { continue };
            if grant.grantee != service || grant.name.as_deref() != Some(name) {
                continue;
            }
            let success = vec![Op::Delete { key: grant_key(&key.account, &key.record.id, &grant.id) }];
            let txn = Txn { compares: vec![], success, failure: vec![] };
            self.meta.txn(txn, deadline).await.map_err(AwsError::unavailable)?;
            let call = ServiceCall { authority: Authority::Earlier, account, deadline };
            let context = EncryptionContext(grant.context_subset);
            if let Err(error) = self.record(&self.key_use(call, "RetireGrant", &key, &context), None).await {
                tracing::warn!(key = key.arn, %error, "failed to record the event of a retired grant");
            }
        }
        Ok(())
    }

    /// Whether the key is enabled and the service has a grant for this context, by this node's mirror. It calls no
    /// kms-node and records no event, so tasks can poll it. Confirm a failure after [`Keys::catch_up`].
    pub fn check_grant(&self, account: &AccountId, key_arn: &str, context: &EncryptionContext) -> Result<(), AwsError> {
        let key = self.keys.named(account, key_arn)?;
        key.must_be_enabled()?;
        let call = ServiceCall { authority: Authority::Grant, account, deadline: Instant::now() };
        self.key_use(call, "Decrypt", &key, context).authorize()
    }

    fn key_use<'a>(
        &'a self,
        call: ServiceCall<'a>,
        operation: &'static str,
        key: &'a Key,
        context: &'a EncryptionContext,
    ) -> KeyUse<'a> {
        KeyUse { call, service: self.service, region: &self.region, operation, key, context }
    }

    /// Runs `work` if the use is allowed, and returns its result once the event is stored.
    async fn audited<T>(
        &self,
        usage: KeyUse<'_>,
        work: impl Future<Output = Result<T, AwsError>>,
    ) -> Result<T, AwsError> {
        let result = match usage.authorize().and_then(|()| usage.key.must_be_enabled()) {
            Ok(()) => work.await,
            Err(error) => Err(error),
        };
        if result.as_ref().is_err_and(|error| error.status >= 500) {
            return result;
        }
        self.record(&usage, result.as_ref().err()).await?;
        result
    }

    async fn record(&self, usage: &KeyUse<'_>, error: Option<&AwsError>) -> Result<(), AwsError> {
        if !self.recorder.is_active() {
            return Ok(());
        }
        self.recorder.record(usage.events(self.clock.unix_ms(), error), usage.call.deadline).await
    }
}
