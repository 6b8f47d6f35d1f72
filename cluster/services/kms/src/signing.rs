//! Sign, Verify.

use crate::prelude::*;
use breakwater_kms_contract::message::{KmsRequest, KmsResponse};

fn wrong_answer() -> AwsError {
    AwsError::internal("a kms-node gave the answer to another question")
}

/// The algorithm, and whether the message is a digest already.
fn checked(key: &Key, name: &str, message: &Blob, kind: Option<&str>) -> Result<(Algorithm, bool), AwsError> {
    let can = key.record.spec.algorithms(KeyUsage::SignVerify);
    let algorithm = Algorithm::of(name).filter(|algorithm| can.contains(algorithm)).ok_or_else(|| {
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
}

pub struct Sign;

impl OnKey for Sign {
    type Request = SignRequest;
    const NAME: &'static str = "Sign";
    const ACTION: &'static str = "kms:Sign";
    const ACCESS: Access = Access::Write;
    const READ_ONLY: bool = true;
    const USES_KEY: bool = true;

    fn key(request: &SignRequest) -> &str {
        &request.key_id
    }

    fn conditions(request: &SignRequest, keys: &mut ConditionKeys) {
        conditions(&request.signing_algorithm, request.message_type.as_deref(), keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: SignRequest) -> Result<Value, AwsError> {
        key.must_be_usable(KeyUsage::SignVerify, Self::NAME)?;
        let name = &request.signing_algorithm;
        let (algorithm, is_digest) = checked(&key, name, &request.message, request.message_type.as_deref())?;
        dry_run(request.dry_run)?;
        let with = key.record.material(0).ok_or_else(wrong_answer)?;
        let question = KmsRequest::Sign { with, algorithm, message: request.message.0, is_digest };
        match ctx.keys.nodes.ask(&question, call.deadline).await? {
            KmsResponse::Bytes(signature) => {
                Ok(json!({"KeyId": key.arn, "Signature": Blob::text(&signature.0), "SigningAlgorithm": name}))
            }
            _ => Err(wrong_answer()),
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
}

pub struct Verify;

impl OnKey for Verify {
    type Request = VerifyRequest;
    const NAME: &'static str = "Verify";
    const ACTION: &'static str = "kms:Verify";
    const ACCESS: Access = Access::Write;
    const READ_ONLY: bool = true;
    const USES_KEY: bool = true;

    fn key(request: &VerifyRequest) -> &str {
        &request.key_id
    }

    fn conditions(request: &VerifyRequest, keys: &mut ConditionKeys) {
        conditions(&request.signing_algorithm, request.message_type.as_deref(), keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: VerifyRequest) -> Result<Value, AwsError> {
        key.must_be_usable(KeyUsage::SignVerify, Self::NAME)?;
        let name = &request.signing_algorithm;
        let (algorithm, is_digest) = checked(&key, name, &request.message, request.message_type.as_deref())?;
        dry_run(request.dry_run)?;
        let with = key.record.material(0).ok_or_else(wrong_answer)?;
        let (message, signature) = (request.message.0, request.signature.0);
        let question = KmsRequest::Verify { with, algorithm, message, is_digest, signature };
        match ctx.keys.nodes.ask(&question, call.deadline).await? {
            KmsResponse::Valid(true) => Ok(json!({"KeyId": key.arn, "SignatureValid": true, "SigningAlgorithm": name})),
            KmsResponse::Valid(false) => Err(AwsError::client("KMSInvalidSignatureException", "")),
            _ => Err(wrong_answer()),
        }
    }
}
