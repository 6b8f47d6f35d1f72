//! `SSESpecification`: the KMS key that encrypts a table's data key.

use super::errors::invalid;
use super::global_indexes::check_for;
use crate::node::{Context, key_context};
use crate::partition::Cipher;
use crate::tables::{EncryptionRecord, TableRecord};
use breakwater_aws::{AwsError, Call, Part};
use breakwater_kms_contract::spec::{Algorithm, KeyUsage};
use breakwater_kms_contract::{Key, Keys};
use breakwater_types::Scope;
use breakwater_types::formats::RECOVERY;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const INVALID: &str = "One or more parameter values were invalid: ";
const KMS_TIMEOUT: Duration = Duration::from_secs(5);
/// The permissions that the caller needs on a customer managed key.
pub const KEY_ACTIONS: &[&str] = &["kms:Decrypt", "kms:GenerateDataKey"];

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SseSpecification {
    enabled: Option<bool>,
    #[serde(rename = "SSEType")]
    sse_type: Option<String>,
    #[serde(rename = "KMSMasterKeyId")]
    kms_master_key_id: Option<String>,
}

impl SseSpecification {
    pub fn is_enabled(&self) -> bool {
        self.enabled.unwrap_or(false)
    }

    pub fn validate(&self) -> Result<(), AwsError> {
        if !self.is_enabled() && (self.kms_master_key_id.is_some() || self.sse_type.is_some()) {
            return Err(invalid(format!(
                "{INVALID}SSEType and KMSMasterKeyId can be specified only if SSE is enabled"
            )));
        }
        match self.sse_type.as_deref() {
            None | Some("KMS") => Ok(()),
            Some(_) => Err(invalid(format!("{INVALID}SSEType AES256 is not supported. Use KMS"))),
        }
    }
}

pub fn refused(e: AwsError) -> AwsError {
    match &*e.code {
        "NotFoundException" | "DisabledException" | "KMSInvalidStateException" | "InvalidKeyUsageException" => {
            invalid(format!("KMS validation error: {}", e.message))
        }
        _ => e,
    }
}

fn keys(ctx: &Context) -> Result<&Arc<Keys>, AwsError> {
    ctx.keys.get().ok_or_else(|| AwsError::unavailable("this node has no access to KMS"))
}

/// Returns the key that a request specifies: a customer managed key, or the account's AWS managed key for DynamoDB.
pub async fn chosen(
    ctx: &Context,
    call: &Call,
    given: Option<&SseSpecification>,
) -> Result<Option<Arc<Key>>, AwsError> {
    let Some(given) = given.filter(|given| given.is_enabled()) else { return Ok(None) };
    let (keys, account) = (keys(ctx)?, &call.scope.account);
    let key = match given.kms_master_key_id.as_deref() {
        Some(name) => keys.find(account, name, call.deadline).await.map_err(refused)?,
        None => keys.of_service(account, "dynamodb", call.deadline).await?,
    };
    key.must_be_usable(KeyUsage::EncryptDecrypt, "GenerateDataKey").map_err(refused)?;
    match key.record.public.is_empty() {
        true => Ok(Some(key)),
        false => Err(invalid(format!("KMS validation error: {} is not a symmetric key", key.arn))),
    }
}

pub fn permissions<'r>(call: &Call, table: &str, key: Option<&Arc<Key>>) -> Vec<Part<'r>> {
    let permission = |key: &Arc<Key>, action| {
        key.permission(action, "dynamodb", &call.principal.account, key_context(&call.scope, table))
    };
    key.into_iter().flat_map(|key| KEY_ACTIONS.iter().filter_map(|action| permission(key, action))).collect()
}

/// Generates the data key for a new table.
pub async fn new_record(ctx: &Context, call: &Call, table: &str, key: &Key) -> Result<EncryptionRecord, AwsError> {
    let (_, wrapped) = keys(ctx)?.data_key(key, 32, &key_context(&call.scope, table), call.deadline).await?;
    Ok(EncryptionRecord { key_arn: key.arn.clone(), wrapped, is_chosen: true, unusable_unix_ms: None })
}

/// Re-encrypts the table's data key with another KMS key, or generates one if the table has none. `key` is `None` if the
/// table returns to DynamoDB's default key, which descriptions omit.
pub async fn changed(
    ctx: &Context,
    call: &Call,
    table: &TableRecord,
    key: Option<&Arc<Key>>,
) -> Result<EncryptionRecord, AwsError> {
    let Some(before) = &table.encryption else {
        let key = key.ok_or_else(|| invalid(format!("{INVALID}Table is already encrypted by default")))?;
        check_for(ctx, "Giving an existing table a KMS key", RECOVERY)?;
        return new_record(ctx, call, &table.name, key).await;
    };
    let keys = keys(ctx)?;
    let to = match key {
        Some(key) => key.clone(),
        None => keys.of_service(&call.scope.account, "dynamodb", call.deadline).await?,
    };
    if before.is_chosen == key.is_some() && before.key_arn == to.arn {
        return Err(invalid(format!("{INVALID}Table is already encrypted by given KMSMasterKeyId")));
    }
    let from = keys.find(&call.scope.account, &before.key_arn, call.deadline).await.map_err(refused)?;
    from.must_be_enabled().map_err(refused)?;
    let (algorithm, context) = (Algorithm::SymmetricDefault, key_context(&call.scope, &table.name));
    let opening = Keys::decrypt_request(&from, algorithm, &context, &before.wrapped)?;
    let wrapped = keys.re_encrypt(opening, &to, algorithm, &context, call.deadline).await?;
    Ok(EncryptionRecord { key_arn: to.arn.clone(), wrapped, is_chosen: key.is_some(), unusable_unix_ms: None })
}

/// Returns the KMS key that wraps a data key, or `None` if it no longer exists.
pub async fn key_of(ctx: &Context, call: &Call, record: &EncryptionRecord) -> Result<Option<Arc<Key>>, AwsError> {
    match keys(ctx)?.find(&call.scope.account, &record.key_arn, call.deadline).await {
        Err(e) if e.code == "NotFoundException" => Ok(None),
        found => found.map(Some),
    }
}

/// Decrypts the data key of a table, if it has one. Only control nodes can.
pub async fn data_key(
    ctx: &Context,
    scope: &Scope,
    table: &str,
    record: Option<&EncryptionRecord>,
) -> Result<Option<Arc<Cipher>>, AwsError> {
    let Some(record) = record else { return Ok(None) };
    let (keys, deadline) = (keys(ctx)?, Instant::now() + KMS_TIMEOUT);
    let key = keys.find(&scope.account, &record.key_arn, deadline).await?;
    key.must_be_enabled()?;
    let context = key_context(scope, table);
    let secret = keys.decrypt(&key, Algorithm::SymmetricDefault, &context, &record.wrapped, deadline).await?;
    Ok(Some(Arc::new(Cipher::new(&secret.0).ok_or_else(|| AwsError::internal("not a data key"))?)))
}

/// Whether the table's KMS key is currently unusable.
pub fn is_inaccessible(table: &TableRecord) -> bool {
    table.encryption.as_ref().is_some_and(|encryption| encryption.unusable_unix_ms.is_some())
}

/// Fails if the table's KMS key is currently unusable.
pub fn must_be_accessible(table: &TableRecord) -> Result<(), AwsError> {
    match table.encryption.as_ref().filter(|encryption| encryption.unusable_unix_ms.is_some()) {
        None => Ok(()),
        Some(encryption) => Err(AwsError::client(
            "AccessDeniedException",
            format!(
                "KMS key access denied error: {} is disabled, pending deletion or gone (Service: AWSKMS; Status Code: 400; \
                 Error Code: DisabledException)",
                encryption.key_arn
            ),
        )),
    }
}

/// Returns the `SSEDescription`.
pub fn description(encryption: &EncryptionRecord, is_encrypting: bool) -> Value {
    let status = if is_encrypting { "UPDATING" } else { "ENABLED" };
    let mut description = json!({"Status": status, "SSEType": "KMS", "KMSMasterKeyArn": encryption.key_arn});
    if let Some(at) = encryption.unusable_unix_ms {
        description["InaccessibleEncryptionDateTime"] = super::shapes::seconds(at).into();
    }
    description
}
