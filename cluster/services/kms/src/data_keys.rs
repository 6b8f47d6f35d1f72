//! GenerateDataKey, GenerateDataKeyPair, their variants without plaintext, and GenerateRandom.

use crate::encryption::conditions;
use crate::prelude::*;
use breakwater_kms_contract::message::{KmsRequest, KmsResponse};
use breakwater_kms_contract::unexpected;

const LENGTH_MAX: u32 = 1_024;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DataKeyRequest {
    key_id: String,
    encryption_context: Option<EncryptionContext>,
    number_of_bytes: Option<u32>,
    key_spec: Option<String>,
    dry_run: Option<bool>,
    grant_tokens: Option<Vec<String>>,
}

async fn data_key(
    ctx: &Context,
    call: &Call,
    key: &Key,
    request: DataKeyRequest,
    operation: &str,
) -> Result<(Vec<u8>, Value), AwsError> {
    key.must_be_usable(KeyUsage::EncryptDecrypt, operation)?;
    must_be_symmetric(key)?;
    let bytes = match (request.key_spec.as_deref(), request.number_of_bytes) {
        (Some("AES_256"), None) => 32,
        (Some("AES_128"), None) => 16,
        (None, Some(bytes)) if (1..=LENGTH_MAX).contains(&bytes) => bytes,
        _ => {
            let message = "Please specify either number of bytes or key spec.";
            return Err(AwsError::validation(message));
        }
    };
    dry_run(request.dry_run)?;
    let context = request.encryption_context.unwrap_or_default();
    let (plain, sealed) = ctx.keys.data_key(key, bytes, &context, call.deadline).await?;
    Ok((plain.0.clone(), json!({"CiphertextBlob": Blob::text(&sealed), "KeyId": key.arn})))
}

fn must_be_symmetric(key: &Key) -> Result<(), AwsError> {
    match key.record.spec {
        KeySpec::SymmetricDefault => Ok(()),
        spec => {
            let message = format!("{} key spec is {} which is not valid for this operation.", key.arn, spec.name());
            Err(AwsError::client("InvalidKeyUsageException", message))
        }
    }
}

pub struct GenerateDataKey;

impl OnKey for GenerateDataKey {
    key_operation!(GenerateDataKey, DataKeyRequest, Access::Write, uses_key);
    const CONDITION_KEYS: &'static [&'static str] = &["kms:EncryptionAlgorithm", CONTEXT, CONTEXT_KEYS];

    fn conditions(request: &DataKeyRequest, keys: &mut ConditionKeys) {
        conditions(None, request.encryption_context.as_ref(), keys);
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        key: Arc<Key>,
        request: DataKeyRequest,
    ) -> Result<Value, AwsError> {
        let (plain, mut response) = data_key(ctx, call, &key, request, Self::NAME).await?;
        response["Plaintext"] = Blob::text(&plain).into();
        Ok(response)
    }
}

pub struct GenerateDataKeyWithoutPlaintext;

impl OnKey for GenerateDataKeyWithoutPlaintext {
    key_operation!(GenerateDataKeyWithoutPlaintext, DataKeyRequest, Access::Write, uses_key);
    const CONDITION_KEYS: &'static [&'static str] = &["kms:EncryptionAlgorithm", CONTEXT, CONTEXT_KEYS];

    fn conditions(request: &DataKeyRequest, keys: &mut ConditionKeys) {
        conditions(None, request.encryption_context.as_ref(), keys);
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        key: Arc<Key>,
        request: DataKeyRequest,
    ) -> Result<Value, AwsError> {
        data_key(ctx, call, &key, request, Self::NAME).await.map(|(_, response)| response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PairRequest {
    key_id: String,
    encryption_context: Option<EncryptionContext>,
    key_pair_spec: String,
    dry_run: Option<bool>,
    grant_tokens: Option<Vec<String>>,
}

async fn pair(
    ctx: &Context,
    call: &Call,
    key: &Key,
    request: PairRequest,
    operation: &str,
) -> Result<(Vec<u8>, Value), AwsError> {
    key.must_be_usable(KeyUsage::EncryptDecrypt, operation)?;
    must_be_symmetric(key)?;
    let is_pair = |spec: &KeySpec| spec.usages().contains(&KeyUsage::SignVerify);
    let name = &request.key_pair_spec;
    let spec = KeySpec::of(name).filter(is_pair).ok_or_else(|| {
        let message = format!("The key pair spec {name} is not available in this region yet");
        AwsError::client("UnsupportedOperationException", message)
    })?;
    dry_run(request.dry_run)?;
    let context = request.encryption_context.unwrap_or_default();
    let (private, sealed, public) = ctx.keys.data_key_pair(key, spec, &context, call.deadline).await?;
    let response = json!({
        "PrivateKeyCiphertextBlob": Blob::text(&sealed),
        "PublicKey": Blob::text(&public),
        "KeyId": key.arn,
        "KeyPairSpec": spec.name(),
    });
    Ok((private.0.clone(), response))
}

fn pair_conditions(request: &PairRequest, keys: &mut ConditionKeys) {
    conditions(None, request.encryption_context.as_ref(), keys);
    keys.set("kms:DataKeyPairSpec", request.key_pair_spec.as_str());
}

pub struct GenerateDataKeyPair;

impl OnKey for GenerateDataKeyPair {
    key_operation!(GenerateDataKeyPair, PairRequest, Access::Write, uses_key);
    const CONDITION_KEYS: &'static [&'static str] =
        &["kms:DataKeyPairSpec", "kms:EncryptionAlgorithm", CONTEXT, CONTEXT_KEYS];

    fn conditions(request: &PairRequest, keys: &mut ConditionKeys) {
        pair_conditions(request, keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: PairRequest) -> Result<Value, AwsError> {
        let (private, mut response) = pair(ctx, call, &key, request, Self::NAME).await?;
        response["PrivateKeyPlaintext"] = Blob::text(&private).into();
        Ok(response)
    }
}

pub struct GenerateDataKeyPairWithoutPlaintext;

impl OnKey for GenerateDataKeyPairWithoutPlaintext {
    key_operation!(GenerateDataKeyPairWithoutPlaintext, PairRequest, Access::Write, uses_key);
    const CONDITION_KEYS: &'static [&'static str] =
        &["kms:DataKeyPairSpec", "kms:EncryptionAlgorithm", CONTEXT, CONTEXT_KEYS];

    fn conditions(request: &PairRequest, keys: &mut ConditionKeys) {
        pair_conditions(request, keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: PairRequest) -> Result<Value, AwsError> {
        pair(ctx, call, &key, request, Self::NAME).await.map(|(_, response)| response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RandomRequest {
    number_of_bytes: Option<u32>,
    custom_key_store_id: Option<String>,
}

pub struct GenerateRandom;

impl Operation for GenerateRandom {
    type Context = Context;
    type Request = RandomRequest;
    type Response = Value;
    const NAME: &'static str = "GenerateRandom";
    const ACTION: &'static str = "kms:GenerateRandom";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const READ_ONLY: bool = true;
    const RESOURCE_TYPE: &'static str = "*";

    fn resources(_ctx: &Context, _call: &Call, _request: &RandomRequest) -> Vec<Arn> {
        vec![Arn::any()]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RandomRequest) -> Result<Value, AwsError> {
        if let Some(id) = &request.custom_key_store_id {
            let message = format!("The custom key store {id} does not exist.");
            return Err(AwsError::client("CustomKeyStoreNotFoundException", message));
        }
        let bytes = request.number_of_bytes.ok_or_else(|| AwsError::validation("NumberOfBytes is required."))?;
        match ctx.keys.nodes.call(&KmsRequest::Random { bytes }, call.deadline).await? {
            KmsResponse::Bytes(random) => Ok(json!({"Plaintext": Blob::text(&random.0)})),
            other => Err(unexpected(&other)),
        }
    }
}
