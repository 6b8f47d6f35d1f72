//! What answers and requests are made of.

use breakwater_aws::{AwsError, Call};
use breakwater_kms_contract::Key;
use breakwater_kms_contract::record::{GrantRecord, MaterialRecord};
use breakwater_kms_contract::spec::KeySpec;
use breakwater_resources::{Page, seconds};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// Ends a request that only asks whether it would be allowed.
pub fn dry_run(asked: Option<bool>) -> Result<(), AwsError> {
    match asked {
        Some(true) => {
            let message = "The request would have succeeded, but the DryRun option is set.";
            Err(AwsError::client("DryRunOperationException", message))
        }
        _ => Ok(()),
    }
}

/// A page of a list, under `name`.
pub fn page(
    name: &str,
    all: Vec<(String, Value)>,
    marker: Option<&str>,
    limit: Option<usize>,
) -> Result<Value, AwsError> {
    let page = Page::of(all, marker, limit.unwrap_or(100))
        .ok_or_else(|| AwsError::client("InvalidMarkerException", "The marker is not valid."))?;
    let mut answer = json!({"Truncated": page.next.is_some()});
    if let Some(next) = page.next {
        answer["NextMarker"] = next.into();
    }
    answer[name] = page.items.into();
    Ok(answer)
}

pub fn material_id(material: &MaterialRecord) -> String {
    hex::encode(Sha256::digest(&material.sealed))
}

pub fn state(key: &Key) -> &'static str {
    match (key.record.deletion_unix_s, key.record.is_enabled) {
        (Some(_), _) => "PendingDeletion",
        (None, true) => "Enabled",
        (None, false) => "Disabled",
    }
}

/// KeyMetadata.
pub fn metadata(key: &Key) -> Value {
    let record = &key.record;
    let state = state(key);
    let algorithms: Vec<&str> = record.spec.algorithms(record.usage).iter().map(|one| one.name()).collect();
    let mut shown = json!({
        "AWSAccountId": key.account,
        "KeyId": record.id,
        "Arn": key.arn,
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
    shown[record.usage.algorithms_member()] = json!(algorithms);
    if let Some(deletion) = record.deletion_unix_s {
        shown["DeletionDate"] = deletion.into();
    }
    if let Some(newest) = record.materials.last().filter(|_| record.spec == KeySpec::SymmetricDefault) {
        shown["CurrentKeyMaterialId"] = material_id(newest).into();
    }
    shown
}

pub fn grant(ctx: &crate::Context, call: &Call, grant: &GrantRecord) -> Value {
    let mut shown = json!({
        "KeyId": ctx.keys.arn(&call.principal.account, &grant.key),
        "GrantId": grant.id,
        "Name": grant.name.as_deref().unwrap_or_default(),
        "CreationDate": seconds(grant.created_unix_ms),
        "GranteePrincipal": grant.grantee,
        "IssuingAccount": format!("arn:aws:iam::{}:root", grant.issuing_account),
        "Operations": grant.operations,
    });
    if let Some(retiring) = &grant.retiring {
        shown["RetiringPrincipal"] = retiring.as_str().into();
    }
    let constraints =
        [("EncryptionContextSubset", &grant.context_subset), ("EncryptionContextEquals", &grant.context_equals)];
    for (name, pairs) in constraints.into_iter().filter(|(_, pairs)| !pairs.is_empty()) {
        shown["Constraints"][name] = json!(pairs);
    }
    shown
}
