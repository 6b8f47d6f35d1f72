//! The data keys of volumes and snapshots, and an account's defaults for encryption.

use super::required;
use crate::context::Context;
use crate::ec2_operation;
use crate::errors::unauthorized;
use crate::operation::{Ec2Operation, Invocation};
use crate::store::Store;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use breakwater_aws::AwsError;
use breakwater_build::boxed;
use breakwater_compute_contract::resource;
use breakwater_compute_contract::volumes::Encryption;
use breakwater_kms_contract::spec::{Algorithm, KeySpec, KeyUsage};
use breakwater_kms_contract::{EncryptionContext, Key};
use breakwater_resources::Blob;
use breakwater_types::AccountId;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::time::Instant;

const MANAGED_KEY_SERVICE: &str = "ebs";
const MANAGED_KEY_ALIAS: &str = "alias/aws/ebs";
const DATA_KEY_BYTES: usize = 32;
const DEFAULTS_ID: &str = "account";

#[derive(Serialize, Deserialize)]
struct EncryptionDefaults {
    id: String,
    account: AccountId,
    is_enabled: bool,
    /// None selects the AWS managed key.
    kms_key_arn: Option<String>,
}

resource!(EncryptionDefaults, "ebs-encryption-defaults");

fn defaults(store: &Store<'_>) -> Result<EncryptionDefaults, AwsError> {
    Ok(store.find(DEFAULTS_ID)?.unwrap_or_else(|| EncryptionDefaults {
        id: DEFAULTS_ID.to_owned(),
        account: store.account(),
        is_enabled: false,
        kms_key_arn: None,
    }))
}

pub fn is_on_by_default(store: &Store<'_>) -> Result<bool, AwsError> {
    Ok(defaults(store)?.is_enabled)
}

fn context(resource_id: &str) -> EncryptionContext {
    EncryptionContext::of(&[("aws:ebs:id", resource_id)])
}

/// Gives KMS's errors EC2's codes.
fn key_error(error: AwsError) -> AwsError {
    match &*error.code {
        "NotFoundException" => AwsError::client("InvalidKMSKey.NotFound", error.message),
        "DisabledException" | "KMSInvalidStateException" | "InvalidKeyUsageException" => {
            AwsError::client("InvalidKMSKey.InvalidState", error.message)
        }
        _ => unauthorized(error),
    }
}

/// Resolves a key that can wrap data keys. It sees a key that was disabled just before the call.
async fn usable_key(ctx: &Context, account: &AccountId, name: &str, deadline: Instant) -> Result<Arc<Key>, AwsError> {
    let keys = &ctx.parts.keys;
    if name == MANAGED_KEY_ALIAS || name == keys.alias_arn(account, "aws/ebs") {
        return keys.of_service(account, MANAGED_KEY_SERVICE, deadline).await;
    }
    keys.catch_up(deadline).await?;
    let key = keys.named(account, &name.chars().take(2_048).collect::<String>()).map_err(key_error)?;
    key.must_be_usable(KeyUsage::EncryptDecrypt, "GenerateDataKeyWithoutPlaintext").map_err(key_error)?;
    if key.record.spec != KeySpec::SymmetricDefault {
        return Err(AwsError::client("InvalidKMSKey.InvalidState", format!("{} is not a symmetric key.", key.arn)));
    }
    Ok(key)
}

/// Callers need no permission for their account's AWS managed key.
fn is_managed(key: &Key, account: &AccountId) -> bool {
    key.account == *account && key.record.service.as_deref() == Some(MANAGED_KEY_SERVICE)
}

/// KMS authorizes the caller with `kms:ViaService`, and records its own audit event.
async fn call_kms<R: DeserializeOwned>(op: &Invocation<'_>, name: &'static str, input: Value) -> Result<R, AwsError> {
    op.ctx.platform.clients("ec2.amazonaws.com").as_caller(op.call).call("kms", name, input).await.map_err(key_error)
}

/// Fails unless the caller may decrypt a data key, and its KMS key is enabled.
#[boxed]
pub async fn authorize_use(op: &Invocation<'_>, encryption: &Encryption) -> Result<(), AwsError> {
    let account = &op.call.scope.account;
    let key = usable_key(op.ctx, account, &encryption.kms_key_arn, op.call.deadline).await?;
    if is_managed(&key, account) || op.is_dry_run() {
        return Ok(());
    }
    let input = json!({
        "KeyId": key.arn,
        "CiphertextBlob": BASE64.encode(&encryption.wrapped_key),
        "EncryptionContext": context(&encryption.context_id).0,
    });
    call_kms::<IgnoredAny>(op, "Decrypt", input).await.map(drop)
}

async fn generate(op: &Invocation<'_>, key: &Key, resource_id: &str) -> Result<Encryption, AwsError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Generated {
        ciphertext_blob: Blob,
    }

    let context = context(resource_id);
    let wrapped_key = if op.is_dry_run() {
        Vec::new()
    } else if is_managed(key, &op.call.scope.account) {
        op.ctx.parts.keys.data_key(key, DATA_KEY_BYTES as u32, &context, op.call.deadline).await?.1
    } else {
        let input = json!({"KeyId": key.arn, "NumberOfBytes": DATA_KEY_BYTES, "EncryptionContext": context.0});
        call_kms::<Generated>(op, "GenerateDataKeyWithoutPlaintext", input).await?.ciphertext_blob.0
    };
    Ok(Encryption { kms_key_arn: key.arn.clone(), wrapped_key, context_id: resource_id.to_owned() })
}

/// What a request specifies about the encryption of a new volume or snapshot.
pub struct KeyRequest<'a> {
    pub resource_id: &'a str,
    pub is_encrypted: bool,
    pub kms_key_id: Option<&'a str>,
    /// The encryption of the snapshot that its contents come from.
    pub source: Option<&'a Encryption>,
}

/// Under the same KMS key as its source, a resource shares the source's data key, as at AWS. That keeps its snapshots
/// incremental.
pub async fn for_new_resource(
    op: &Invocation<'_>,
    store: &Store<'_>,
    request: KeyRequest<'_>,
) -> Result<Option<Encryption>, AwsError> {
    let defaults = defaults(store)?;
    if !request.is_encrypted && !defaults.is_enabled && request.source.is_none() {
        let message = "The parameter [KmsKeyId] requires the parameter Encrypted to be set.";
        return request.kms_key_id.map_or(Ok(None), |_| Err(AwsError::client("InvalidParameterDependency", message)));
    }
    if let Some(source) = request.source {
        authorize_use(op, source).await?;
    }
    let inherited = request.source.map(|source| source.kms_key_arn.as_str());
    let name = request.kms_key_id.or(inherited).or(defaults.kms_key_arn.as_deref()).unwrap_or(MANAGED_KEY_ALIAS);
    let key = usable_key(op.ctx, &op.call.scope.account, name, op.call.deadline).await?;
    match request.source.filter(|source| source.kms_key_arn == key.arn) {
        Some(source) => Ok(Some(source.clone())),
        None => generate(op, &key, request.resource_id).await.map(Some),
    }
}

/// Decrypts a data key for a host. It is a client error if the KMS key is disabled or deleted.
#[boxed]
pub async fn data_key(
    ctx: &Context,
    account: &AccountId,
    encryption: &Encryption,
    deadline: Instant,
) -> Result<[u8; DATA_KEY_BYTES], AwsError> {
    let key = usable_key(ctx, account, &encryption.kms_key_arn, deadline).await?;
    let (algorithm, context) = (Algorithm::SymmetricDefault, context(&encryption.context_id));
    let plaintext = ctx.parts.keys.decrypt(&key, algorithm, &context, &encryption.wrapped_key, deadline).await?;
    plaintext.0.as_slice().try_into().map_err(|_| AwsError::internal("a data key has the wrong length"))
}

#[derive(Deserialize)]
pub struct EmptyRequest {}

async fn set_enabled(op: &Invocation<'_>, is_enabled: bool) -> Result<Value, AwsError> {
    op.transact(|store| {
        store.put(&EncryptionDefaults { is_enabled, ..defaults(store)? })?;
        Ok(json!({"EbsEncryptionByDefault": is_enabled}))
    })
    .await
}

async fn set_default_key(op: &Invocation<'_>, name: &str) -> Result<Value, AwsError> {
    let account = &op.call.scope.account;
    let key = usable_key(op.ctx, account, name, op.call.deadline).await?;
    op.transact(|store| {
        let kms_key_arn = (!is_managed(&key, account)).then(|| key.arn.clone());
        store.put(&EncryptionDefaults { kms_key_arn, ..defaults(store)? })?;
        Ok(json!({"KmsKeyId": key.arn}))
    })
    .await
}

pub struct EnableEbsEncryptionByDefault;

impl Ec2Operation for EnableEbsEncryptionByDefault {
    ec2_operation!(EnableEbsEncryptionByDefault, EmptyRequest, Write);

    async fn handle(op: &Invocation<'_>, _: &EmptyRequest) -> Result<Value, AwsError> {
        set_enabled(op, true).await
    }
}

pub struct DisableEbsEncryptionByDefault;

impl Ec2Operation for DisableEbsEncryptionByDefault {
    ec2_operation!(DisableEbsEncryptionByDefault, EmptyRequest, Write);

    async fn handle(op: &Invocation<'_>, _: &EmptyRequest) -> Result<Value, AwsError> {
        set_enabled(op, false).await
    }
}

pub struct GetEbsEncryptionByDefault;

impl Ec2Operation for GetEbsEncryptionByDefault {
    ec2_operation!(GetEbsEncryptionByDefault, EmptyRequest, Read);

    async fn handle(op: &Invocation<'_>, _: &EmptyRequest) -> Result<Value, AwsError> {
        Ok(json!({"EbsEncryptionByDefault": is_on_by_default(&op.read().await?)?}))
    }
}

pub struct GetEbsDefaultKmsKeyId;

impl Ec2Operation for GetEbsDefaultKmsKeyId {
    ec2_operation!(GetEbsDefaultKmsKeyId, EmptyRequest, Read);

    async fn handle(op: &Invocation<'_>, _: &EmptyRequest) -> Result<Value, AwsError> {
        let arn = defaults(&op.read().await?)?.kms_key_arn;
        Ok(json!({"KmsKeyId": arn.as_deref().unwrap_or(MANAGED_KEY_ALIAS)}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyDefaultKeyRequest {
    #[serde(default)]
    kms_key_id: String,
}

pub struct ModifyEbsDefaultKmsKeyId;

impl Ec2Operation for ModifyEbsDefaultKmsKeyId {
    ec2_operation!(ModifyEbsDefaultKmsKeyId, ModifyDefaultKeyRequest, Write);

    async fn handle(op: &Invocation<'_>, request: &ModifyDefaultKeyRequest) -> Result<Value, AwsError> {
        set_default_key(op, required(&request.kms_key_id, "KmsKeyId")?).await
    }
}

pub struct ResetEbsDefaultKmsKeyId;

impl Ec2Operation for ResetEbsDefaultKmsKeyId {
    ec2_operation!(ResetEbsDefaultKmsKeyId, EmptyRequest, Write);

    async fn handle(op: &Invocation<'_>, _: &EmptyRequest) -> Result<Value, AwsError> {
        set_default_key(op, MANAGED_KEY_ALIAS).await
    }
}
