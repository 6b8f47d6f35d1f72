//! Parts of responses that several operations share.

use breakwater_aws::AwsError;
use breakwater_kms_contract::record::{GrantRecord, KeyRecord, MaterialRecord};
use breakwater_kms_contract::spec::KeySpec;
use breakwater_resources::{Page, seconds};
use breakwater_types::AccountId;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// Fails with AWS's error for a successful dry run, if the request is one.
pub fn dry_run(is_dry_run: Option<bool>) -> Result<(), AwsError> {
    match is_dry_run {
        Some(true) => {
            let message = "The request would have succeeded, but the DryRun option is set.";
            Err(AwsError::client("DryRunOperationException", message))
        }
        _ => Ok(()),
    }
}

/// Builds the response for a page of a list, with its items under `name`.
pub fn page(
    name: &str,
    all: Vec<(String, Value)>,
    marker: Option<&str>,
    limit: Option<usize>,
) -> Result<Value, AwsError> {
    let page = Page::of(all, marker, limit.unwrap_or(100))
        .ok_or_else(|| AwsError::client("InvalidMarkerException", "The marker is not valid."))?;
    let mut response = json!({"Truncated": page.next.is_some()});
    if let Some(next) = page.next {
        response["NextMarker"] = next.into();
    }
    response[name] = page.items.into();
    Ok(response)
}

pub fn material_id(material: &MaterialRecord) -> String {
    hex::encode(Sha256::digest(&material.sealed))
}

fn state(record: &KeyRecord) -> &'static str {
    match (record.deletion_unix_s, record.is_enabled) {
        (Some(_), _) => "PendingDeletion",
        (None, true) => "Enabled",
        (None, false) => "Disabled",
    }
}

/// Returns a key's `KeyMetadata`.
pub fn metadata(account: &AccountId, arn: &str, record: &KeyRecord) -> Value {
    let state = state(record);
    let algorithms: Vec<&str> = record.spec.algorithms(record.usage).iter().map(|one| one.name()).collect();
    let mut description = json!({
        "AWSAccountId": account,
        "KeyId": record.id,
        "Arn": arn,
        "CreationDate": seconds(record.created_unix_ms),
        "Enabled": state == "Enabled",
        "Description": record.description,
        "KeyUsage": record.usage.name(),
        "KeyState": state,
        "Origin": "AWS_KMS",
        "KeyManager": if record.service.is_some() { "AWS" } else { "CUSTOMER" },
        "CustomerMasterKeySpec": record.spec.name(),
        "KeySpec": record.spec.name(),
        "MultiRegion": false,
    });
    description[record.usage.algorithms_member()] = json!(algorithms);
    if let Some(deletion) = record.deletion_unix_s {
        description["DeletionDate"] = deletion.into();
    }
    if let Some(newest) = record.materials.last().filter(|_| record.spec == KeySpec::SymmetricDefault) {
        description["CurrentKeyMaterialId"] = material_id(newest).into();
    }
    description
}

pub fn grant(key_arn: &str, grant: &GrantRecord) -> Value {
    let mut description = json!({
        "KeyId": key_arn,
        "GrantId": grant.id,
        "Name": grant.name.as_deref().unwrap_or_default(),
        "CreationDate": seconds(grant.created_unix_ms),
        "GranteePrincipal": grant.grantee,
        "IssuingAccount": format!("arn:aws:iam::{}:root", grant.issuing_account),
        "Operations": grant.operations,
    });
    if let Some(retiring) = &grant.retiring {
        description["RetiringPrincipal"] = retiring.as_str().into();
    }
    let constraints =
        [("EncryptionContextSubset", &grant.context_subset), ("EncryptionContextEquals", &grant.context_equals)];
    for (name, pairs) in constraints.into_iter().filter(|(_, pairs)| !pairs.is_empty()) {
        description["Constraints"][name] = json!(pairs);
    }
    description
}
