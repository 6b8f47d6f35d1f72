//! GenerateMac, VerifyMac.

use crate::prelude::*;
use breakwater_kms_contract::message::{KmsRequest, KmsResponse, Material};
use breakwater_kms_contract::unexpected;

fn material(key: &Key, operation: &str, algorithm: &str) -> Result<Material, AwsError> {
    key.must_be_usable(KeyUsage::GenerateVerifyMac, operation)?;
    let supported = key.record.spec.algorithms(KeyUsage::GenerateVerifyMac);
    if !supported.iter().any(|one| one.name() == algorithm) {
        let message = format!("Algorithm {algorithm} is incompatible with key spec {}.", key.record.spec.name());
        return Err(AwsError::client("InvalidKeyUsageException", message));
    }
    key.record.material(0).ok_or_else(|| AwsError::internal("the key has no material"))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GenerateRequest {
    message: Blob,
    key_id: String,
    mac_algorithm: String,
    dry_run: Option<bool>,
    grant_tokens: Option<Vec<String>>,
}

pub struct GenerateMac;

impl OnKey for GenerateMac {
    key_operation!(GenerateMac, GenerateRequest, Access::Write, uses_key);
    const CONDITION_KEYS: &'static [&'static str] = &["kms:MacAlgorithm"];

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
        match ctx.keys.nodes.call(&KmsRequest::Mac { with, message: request.message.0 }, call.deadline).await? {
            KmsResponse::Bytes(mac) => {
                Ok(json!({"KeyId": key.arn, "Mac": Blob::text(&mac.0), "MacAlgorithm": request.mac_algorithm}))
            }
            other => Err(unexpected(&other)),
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
    grant_tokens: Option<Vec<String>>,
}

pub struct VerifyMac;

impl OnKey for VerifyMac {
    key_operation!(VerifyMac, VerifyRequest, Access::Write, uses_key);
    const CONDITION_KEYS: &'static [&'static str] = &["kms:MacAlgorithm"];

    fn conditions(request: &VerifyRequest, keys: &mut ConditionKeys) {
        keys.set("kms:MacAlgorithm", request.mac_algorithm.as_str());
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: VerifyRequest) -> Result<Value, AwsError> {
        let with = material(&key, Self::NAME, &request.mac_algorithm)?;
        dry_run(request.dry_run)?;
        let kms_request = KmsRequest::VerifyMac { with, message: request.message.0, mac: request.mac.0 };
        match ctx.keys.nodes.call(&kms_request, call.deadline).await? {
            KmsResponse::Valid(true) => {
                Ok(json!({"KeyId": key.arn, "MacValid": true, "MacAlgorithm": request.mac_algorithm}))
            }
            KmsResponse::Valid(false) => Err(AwsError::client("KMSInvalidMacException", "")),
            other => Err(unexpected(&other)),
        }
    }
}
