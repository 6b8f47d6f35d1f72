//! GenerateMac, VerifyMac.

use crate::prelude::*;
use breakwater_kms_contract::message::{KmsRequest, KmsResponse, Material};

fn wrong_answer() -> AwsError {
    AwsError::internal("a kms-node gave the answer to another question")
}

fn material(key: &Key, operation: &str, algorithm: &str) -> Result<Material, AwsError> {
    key.must_be_usable(KeyUsage::GenerateVerifyMac, operation)?;
    let can = key.record.spec.algorithms(KeyUsage::GenerateVerifyMac);
    if !can.iter().any(|known| known.name() == algorithm) {
        let message = format!("Algorithm {algorithm} is incompatible with key spec {}.", key.record.spec.name());
        return Err(AwsError::client("InvalidKeyUsageException", message));
    }
    key.record.material(0).ok_or_else(wrong_answer)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GenerateRequest {
    message: Blob,
    key_id: String,
    mac_algorithm: String,
    dry_run: Option<bool>,
}

pub struct GenerateMac;

impl OnKey for GenerateMac {
    type Request = GenerateRequest;
    const NAME: &'static str = "GenerateMac";
    const ACTION: &'static str = "kms:GenerateMac";
    const ACCESS: Access = Access::Write;
    const READ_ONLY: bool = true;
    const USES_KEY: bool = true;

    fn key(request: &GenerateRequest) -> &str {
        &request.key_id
    }

    fn conditions(request: &GenerateRequest, keys: &mut ConditionKeys) {
        keys.set("kms:MacAlgorithm", request.mac_algorithm.as_str());
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        key: Arc<Key>,
        request: GenerateRequest,
    ) -> Result<Value, AwsError> {
        let with = material(&key, Self::NAME, &request.mac_algorithm)?;
        dry_run(request.dry_run)?;
        match ctx.keys.nodes.ask(&KmsRequest::Mac { with, message: request.message.0 }, call.deadline).await? {
            KmsResponse::Bytes(mac) => {
                Ok(json!({"KeyId": key.arn, "Mac": Blob::text(&mac.0), "MacAlgorithm": request.mac_algorithm}))
            }
            _ => Err(wrong_answer()),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VerifyRequest {
    message: Blob,
    key_id: String,
    mac_algorithm: String,
    mac: Blob,
    dry_run: Option<bool>,
}

pub struct VerifyMac;

impl OnKey for VerifyMac {
    type Request = VerifyRequest;
    const NAME: &'static str = "VerifyMac";
    const ACTION: &'static str = "kms:VerifyMac";
    const ACCESS: Access = Access::Write;
    const READ_ONLY: bool = true;
    const USES_KEY: bool = true;

    fn key(request: &VerifyRequest) -> &str {
        &request.key_id
    }

    fn conditions(request: &VerifyRequest, keys: &mut ConditionKeys) {
        keys.set("kms:MacAlgorithm", request.mac_algorithm.as_str());
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: VerifyRequest) -> Result<Value, AwsError> {
        let with = material(&key, Self::NAME, &request.mac_algorithm)?;
        dry_run(request.dry_run)?;
        let question = KmsRequest::VerifyMac { with, message: request.message.0, mac: request.mac.0 };
        match ctx.keys.nodes.ask(&question, call.deadline).await? {
            KmsResponse::Valid(true) => {
                Ok(json!({"KeyId": key.arn, "MacValid": true, "MacAlgorithm": request.mac_algorithm}))
            }
            KmsResponse::Valid(false) => Err(AwsError::client("KMSInvalidMacException", "")),
            _ => Err(wrong_answer()),
        }
    }
}
