//! Sign, Verify.

use crate::prelude::*;
use breakwater_kms_contract::message::{KmsRequest, KmsResponse};
use breakwater_kms_contract::unexpected;

/// Returns the algorithm, and whether the message is a digest.
fn validate(key: &Key, name: &str, message: &Blob, kind: Option<&str>) -> Result<(Algorithm, bool), AwsError> {
    let supported = key.record.spec.algorithms(KeyUsage::SignVerify);
    let algorithm = Algorithm::of(name).filter(|algorithm| supported.contains(algorithm)).ok_or_else(|| {
        let message = format!("Algorithm {name} is incompatible with key spec {}.", key.record.spec.name());
        AwsError::client("InvalidKeyUsageException", message)
    })?;
    match kind.unwrap_or("RAW") {
        "RAW" => Ok((algorithm, false)),
        "DIGEST" if message.0.len() == algorithm.digest_bytes() => Ok((algorithm, true)),
        "DIGEST" => Err(AwsError::validation(format!("Digest is invalid length for algorithm {name}."))),
        other => Err(AwsError::validation(format!("MessageType {other} is not valid for algorithm {name}."))),
    }
}

fn conditions(algorithm: &str, kind: Option<&str>, keys: &mut ConditionKeys) {
    keys.set("kms:SigningAlgorithm", algorithm);
    keys.set("kms:MessageType", kind.unwrap_or("RAW"));
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SignRequest {
    key_id: String,
    message: Blob,
    message_type: Option<String>,
    signing_algorithm: String,
    dry_run: Option<bool>,
    grant_tokens: Option<Vec<String>>,
}

pub struct Sign;

impl OnKey for Sign {
    key_operation!(Sign, SignRequest, Access::Write, uses_key);
    const CONDITION_KEYS: &'static [&'static str] = &["kms:MessageType", "kms:SigningAlgorithm"];

    fn conditions(request: &SignRequest, keys: &mut ConditionKeys) {
        conditions(&request.signing_algorithm, request.message_type.as_deref(), keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: SignRequest) -> Result<Value, AwsError> {
        key.must_be_usable(KeyUsage::SignVerify, Self::NAME)?;
        let name = &request.signing_algorithm;
        let (algorithm, is_digest) = validate(&key, name, &request.message, request.message_type.as_deref())?;
        dry_run(request.dry_run)?;
        let with = key.record.material(0).ok_or_else(|| AwsError::internal("the key has no material"))?;
        let kms_request = KmsRequest::Sign { with, algorithm, message: request.message.0, is_digest };
        match ctx.keys.nodes.call(&kms_request, call.deadline).await? {
            KmsResponse::Bytes(signature) => {
                Ok(json!({"KeyId": key.arn, "Signature": Blob::text(&signature.0), "SigningAlgorithm": name}))
            }
            other => Err(unexpected(&other)),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VerifyRequest {
    key_id: String,
    message: Blob,
    message_type: Option<String>,
    signature: Blob,
    signing_algorithm: String,
    dry_run: Option<bool>,
    grant_tokens: Option<Vec<String>>,
}

pub struct Verify;

impl OnKey for Verify {
    key_operation!(Verify, VerifyRequest, Access::Write, uses_key);
    const CONDITION_KEYS: &'static [&'static str] = &["kms:MessageType", "kms:SigningAlgorithm"];

    fn conditions(request: &VerifyRequest, keys: &mut ConditionKeys) {
        conditions(&request.signing_algorithm, request.message_type.as_deref(), keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: VerifyRequest) -> Result<Value, AwsError> {
        key.must_be_usable(KeyUsage::SignVerify, Self::NAME)?;
        let name = &request.signing_algorithm;
        let (algorithm, is_digest) = validate(&key, name, &request.message, request.message_type.as_deref())?;
        dry_run(request.dry_run)?;
        let with = key.record.material(0).ok_or_else(|| AwsError::internal("the key has no material"))?;
        let (message, signature) = (request.message.0, request.signature.0);
        let kms_request = KmsRequest::Verify { with, algorithm, message, is_digest, signature };
        match ctx.keys.nodes.call(&kms_request, call.deadline).await? {
            KmsResponse::Valid(true) => Ok(json!({"KeyId": key.arn, "SignatureValid": true, "SigningAlgorithm": name})),
            KmsResponse::Valid(false) => Err(AwsError::client("KMSInvalidSignatureException", "")),
            other => Err(unexpected(&other)),
        }
    }
}
