//! CreateSecret, DescribeSecret, UpdateSecret.

use crate::context::DEFAULT_KEY_IDS;
use crate::prelude::*;
use crate::record::secret_key;
use crate::reencryption::AllowedVersion;
use crate::secret::{key_permission, placeholder_arn};
use crate::versions::{RequestValue, version_id};
use breakwater_meta::Compare;
use breakwater_resources::{request_tags, resource_tags, tagging};
use breakwater_types::formats;
use std::collections::BTreeMap;

/// Sets the condition keys of the members that CreateSecret and UpdateSecret share.
fn set_conditions([description, key_id, kind]: [&Option<String>; 3], key: Option<&Key>, keys: &mut ConditionKeys) {
    let values = [
        ("secretsmanager:Description", description.as_ref()),
        ("secretsmanager:KmsKeyArn", key_id.as_ref().and(key).map(|key| &key.arn)),
        ("secretsmanager:KmsKeyId", key_id.as_ref()),
        ("secretsmanager:Type", kind.as_ref()),
    ];
    for (name, value) in values {
        if let Some(value) = value {
            keys.set(name, value.as_str());
        }
    }
}

/// Returns the type to store, which needs all nodes to know the field.
fn storable_type(ctx: &Context, kind: Option<String>) -> Option<String> {
    kind.filter(|_| ctx.formats.active() >= formats::RECOVERY)
}

fn must_be_name(name: &str) -> Result<(), AwsError> {
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || b"-/_+=.@!".contains(&b);
    match name.bytes().all(is_plain) && !name.is_empty() {
        true => Ok(()),
        false => Err(AwsError::validation(
            "Invalid name. Must be a valid name containing alphanumeric characters, or any of the following: -/_+=.@!",
        )),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    name: String,
    client_request_token: Option<String>,
    description: Option<String>,
    kms_key_id: Option<String>,
    secret_binary: Option<Blob>,
    secret_string: Option<String>,
    tags: Option<Vec<Tag>>,
    add_replica_regions: Option<Vec<Value>>,
    r#type: Option<String>,
    /// The secret that has the name already, if any.
    #[serde(skip)]
    existing: Option<Secret>,
    /// The key that `kms_key_id` names.
    #[serde(skip)]
    key: Option<Arc<Key>>,
}

pub struct CreateSecret;

impl Operation for CreateSecret {
    type Context = Context;
    type Request = CreateRequest;
    type Response = Value;
    const NAME: &'static str = "CreateSecret";
    const ACTION: &'static str = "secretsmanager:CreateSecret";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "secret";
    const CONDITION_KEYS: &'static [&'static str] = &[
        "aws:RequestTag/${TagKey}",
        "aws:ResourceTag/${TagKey}",
        "aws:TagKeys",
        "secretsmanager:Description",
        "secretsmanager:KmsKeyArn",
        "secretsmanager:KmsKeyId",
        "secretsmanager:Name",
        "secretsmanager:ResourceTag/${TagKey}",
        "secretsmanager:Type",
    ];
    const FURTHER_ACTIONS: &'static [&'static str] =
        &["kms:Decrypt", "kms:GenerateDataKey", "secretsmanager:TagResource"];

    fn validate(_call: &Call, request: &CreateRequest) -> Result<(), AwsError> {
        must_be_name(&request.name)?;
        if request.add_replica_regions.as_ref().is_some_and(|regions| !regions.is_empty()) {
            return Err(invalid_parameter("Replicas in other Regions are not available in this region yet."));
        }
        API.new_tags(request.tags.as_deref().unwrap_or_default()).map(drop)
    }

    fn conditions(_ctx: &Context, _call: &Call, request: &CreateRequest, keys: &mut ConditionKeys) {
        request_tags(keys, request.tags.as_deref());
        keys.set("secretsmanager:Name", request.name.as_str());
        set_conditions([&request.description, &request.kms_key_id, &request.r#type], request.key.as_deref(), keys);
        if let Some(existing) = &request.existing {
            resource_tags(keys, &existing.record.tags, API.tagging.condition_key);
        }
    }

    fn further_actions(request: &CreateRequest) -> Vec<&'static str> {
        tagging("secretsmanager:TagResource", request.tags.as_deref())
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut CreateRequest) -> Result<(), AwsError> {
        request.existing = ctx.find_secret(call, &request.name).await?;
        request.key = ctx.customer_key(call, &call.principal.account, request.kms_key_id.as_deref()).await?;
        Ok(())
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r CreateRequest) -> Vec<Part<'r>> {
        let Some(key) = &request.key else { return vec![] };
        ["kms:Decrypt", "kms:GenerateDataKey"]
            .into_iter()
            .filter_map(|action| key_permission(call, action, key, None))
            .collect()
    }

    fn resources(_ctx: &Context, call: &Call, request: &CreateRequest) -> Vec<Arn> {
        vec![placeholder_arn(call, &request.name)]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let (scope, store_key) = (&*call.scope, secret_key(&call.scope, &request.name));
        let mut record = SecretRecord {
            description: request.description,
            kms_key: request.kms_key_id.filter(|key| !key.is_empty()),
            tags: API.new_tags_of(call, request.tags.as_deref().unwrap_or_default())?,
            kind: storable_type(ctx, request.r#type),
            ..SecretRecord::new(request.name, ctx.clock.unix_ms())
        };
        let arn = record.arn(scope);
        let mut response = json!({"ARN": arn, "Name": record.name});
        let plaintext = RequestValue { text: request.secret_string, binary: request.secret_binary }.encoded()?;
        // A repeated request returns the secret that it created.
        if let (Some(secret), Some(plaintext), Some(token)) =
            (&request.existing, &plaintext, &request.client_request_token)
            && secret.record.deleted_unix_ms.is_none()
            && ctx.is_repeated(call, secret, token, plaintext).await?
        {
            return Ok(json!({"ARN": secret.arn, "Name": secret.record.name, "VersionId": token}));
        }
        let mut ops = Vec::new();
        if let Some(plaintext) = &plaintext {
            let version = version_id(request.client_request_token);
            response["VersionId"] = version.as_str().into();
            let of = (scope, &record.id, arn.as_str());
            let sealed = ctx.seal(call, of, record.kms_key.as_deref(), version, plaintext).await?;
            ops = record.add(scope, &sealed, &[])?;
        }
        ops.push(put(store_key.clone(), &record)?);
        ctx.commit(call, || async {
            if let Some(existing) = ctx.store().find::<SecretRecord>(call, store_key.clone()).await? {
                return Err(match existing.record.deleted_unix_ms {
                    Some(_) => invalid_request(
                        "You can't create this secret because a secret with this name is already scheduled for deletion.",
                    ),
                    None => {
                        let message = format!(
                            "The operation failed because the secret {} already exists.",
                            existing.record.name
                        );
                        AwsError::client("ResourceExistsException", message)
                    }
                });
            }
            Ok(Change { compares: vec![Compare::Absent(store_key.clone())], ops: ops.clone(), response: response.clone() })
        })
        .await
    }
}

/// Describes a secret. `stages` is the response's member for the staging labels by version.
pub async fn describe(ctx: &Context, call: &Call, secret: &Secret, stages: &str) -> Result<Value, AwsError> {
    let record = &secret.record;
    let mut description = json!({
        "ARN": secret.arn,
        "Name": record.name,
        "CreatedDate": seconds(record.created_unix_ms),
        "LastChangedDate": seconds(record.changed_unix_ms),
    });
    let optional = [
        ("Description", &record.description),
        ("KmsKeyId", &record.kms_key),
        ("OwningService", &record.owner),
        ("Type", &record.kind),
    ];
    for (member, value) in optional {
        if let Some(value) = value {
            description[member] = value.as_str().into();
        }
    }
    if let Some(accessed) = record.accessed_unix_s {
        description["LastAccessedDate"] = accessed.into();
    }
    if let Some(deleted) = record.deleted_unix_ms {
        description["DeletedDate"] = seconds(deleted);
    }
    if !record.tags.is_empty() {
        description["Tags"] = API.describe_tags(&record.tags);
    }
    let staged = record.versions.iter().filter(|version| !version.stages.is_empty());
    let labels: BTreeMap<&String, &Vec<String>> = staged.map(|version| (&version.id, &version.stages)).collect();
    if !labels.is_empty() {
        description[stages] = json!(labels);
    }
    if let Some(rotation) = ctx.rotation(call, secret).await? {
        rotation.record.describe(&mut description);
    }
    Ok(description)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SecretRequest {
    pub secret_id: String,
}

pub struct DescribeSecret;

impl OnSecret for DescribeSecret {
    secret_operation!(DescribeSecret, SecretRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, secret: Secret, _: SecretRequest) -> Result<Value, AwsError> {
        describe(ctx, call, &secret, "VersionIdsToStages").await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateRequest {
    secret_id: String,
    client_request_token: Option<String>,
    description: Option<String>,
    kms_key_id: Option<String>,
    secret_binary: Option<Blob>,
    secret_string: Option<String>,
    r#type: Option<String>,
    /// The versions to encrypt again with `kms_key_id`.
    #[serde(skip)]
    reencrypted: Vec<AllowedVersion>,
}

pub struct UpdateSecret;

impl OnSecret for UpdateSecret {
    secret_operation!(UpdateSecret, UpdateRequest, Access::Write);
    const KEY_USE: KeyUse = KeyUse::Reencrypts;
    const CONDITION_KEYS: &'static [&'static str] =
        &["secretsmanager:Description", "secretsmanager:KmsKeyArn", "secretsmanager:KmsKeyId", "secretsmanager:Type"];

    fn kms_key(request: &UpdateRequest) -> Option<&str> {
        request.kms_key_id.as_deref()
    }

    fn set_reencrypted(request: &mut UpdateRequest, versions: Vec<AllowedVersion>) {
        request.reencrypted = versions;
    }

    fn conditions(request: &UpdateRequest, key: Option<&Key>, keys: &mut ConditionKeys) {
        set_conditions([&request.description, &request.kms_key_id, &request.r#type], key, keys);
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        secret: Secret,
        request: UpdateRequest,
    ) -> Result<Value, AwsError> {
        secret.must_not_be_deleted()?;
        secret.must_be_customer_managed()?;
        let key = request.kms_key_id.as_deref().or(secret.record.kms_key.as_deref());
        let mut response = secret.response();
        let plaintext = RequestValue { text: request.secret_string, binary: request.secret_binary }.encoded()?;
        let mut sealed = None;
        if let Some(plaintext) = &plaintext {
            let version = version_id(request.client_request_token);
            response["VersionId"] = version.as_str().into();
            if !ctx.is_repeated(call, &secret, &version, plaintext).await? {
                let of = (&secret.scope, &secret.record.id, secret.arn.as_str());
                sealed = Some(ctx.seal(call, of, key, version, plaintext).await?);
            }
        }
        let reencrypted = ctx.reencrypt(call, &secret, &request.reencrypted, key).await?;
        let (now, kind) = (ctx.clock.unix_ms(), storable_type(ctx, request.r#type));
        ctx.change(call, &secret, |record| {
            if request.kms_key_id.is_some() {
                record.must_have_versions_of(&secret.record)?;
            } else if sealed.is_some() {
                record.must_have_key_of(&secret.record)?;
            }
            if let Some(description) = &request.description {
                record.description = Some(description.clone());
            }
            if let Some(key) = &request.kms_key_id {
                record.kms_key = Some(key.clone()).filter(|key| !DEFAULT_KEY_IDS.contains(&key.as_str()));
            }
            record.kind = kind.clone().or(record.kind.take());
            record.changed_unix_ms = now;
            let mut ops = match &sealed {
                Some(sealed) => record.add(&secret.scope, sealed, &[crate::versions::CURRENT.to_owned()])?,
                None => vec![],
            };
            ops.extend(reencrypted.iter().filter_map(|version| record.add_key(version)));
            Ok((response.clone(), ops))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_names_are_refused() {
        assert!(must_be_name("Valid/_+=.@-Name!").is_ok());
        for bad in ["", "Inv Name", "ü", "a:b"] {
            assert!(must_be_name(bad).is_err(), "{bad}");
        }
    }
}
