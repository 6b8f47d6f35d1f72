//! CreateKey, DescribeKey, ListKeys, EnableKey, DisableKey, UpdateKeyDescription, GetPublicKey.

use crate::policies::NewPolicy;
use crate::prelude::*;
use crate::shapes::metadata;
use crate::tags::{Tag, validate_tags};
use breakwater_kms_contract::{default_policy, record};

pub struct CreateKey;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    policy: Option<String>,
    description: Option<String>,
    key_usage: Option<String>,
    customer_master_key_spec: Option<String>,
    key_spec: Option<String>,
    origin: Option<String>,
    custom_key_store_id: Option<String>,
    bypass_policy_lockout_safety_check: Option<bool>,
    tags: Option<Vec<Tag>>,
    multi_region: Option<bool>,
}

fn unsupported(what: &str) -> AwsError {
    AwsError::client("UnsupportedOperationException", format!("{what} is not available in this region yet"))
}

/// Returns the spec and the usage of a new key.
fn spec_and_usage(request: &CreateRequest) -> Result<(KeySpec, KeyUsage), AwsError> {
    let name = request.key_spec.as_deref().or(request.customer_master_key_spec.as_deref());
    let name = name.unwrap_or("SYMMETRIC_DEFAULT");
    let spec = KeySpec::of(name).ok_or_else(|| unsupported(&format!("The key spec {name}")))?;
    let usage = match request.key_usage.as_deref() {
        Some(name) => KeyUsage::of(name).ok_or_else(|| unsupported(&format!("The key usage {name}")))?,
        None if spec == KeySpec::SymmetricDefault => KeyUsage::EncryptDecrypt,
        None => {
            let message = "You must specify a KeyUsage value for all KMS keys except for symmetric encryption keys.";
            return Err(AwsError::validation(message));
        }
    };
    if !spec.usages().contains(&usage) {
        let message = format!("KeyUsage {} is not compatible with KeySpec {}", usage.name(), spec.name());
        return Err(AwsError::validation(message));
    }
    Ok((spec, usage))
}

impl Operation for CreateKey {
    type Context = Context;
    type Request = CreateRequest;
    type Response = Value;
    const NAME: &'static str = "CreateKey";
    const ACTION: &'static str = "kms:CreateKey";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "*";
    const CONDITION_KEYS: &'static [&'static str] = &[
        "aws:RequestTag/${TagKey}",
        "aws:TagKeys",
        "kms:BypassPolicyLockoutSafetyCheck",
        "kms:CallerAccount",
        "kms:CustomerMasterKeySpec",
        "kms:CustomerMasterKeyUsage",
        "kms:KeyOrigin",
        "kms:KeySpec",
        "kms:KeyUsage",
        "kms:MultiRegion",
    ];
    const FURTHER_ACTIONS: &'static [&'static str] = &["kms:TagResource"];

    fn validate(_call: &Call, request: &CreateRequest) -> Result<(), AwsError> {
        if request.custom_key_store_id.is_some() {
            return Err(unsupported("A custom key store"));
        }
        if request.multi_region == Some(true) {
            return Err(unsupported("A multi-Region key"));
        }
        match request.origin.as_deref() {
            None | Some("AWS_KMS") => {}
            Some(origin) => return Err(unsupported(&format!("The key origin {origin}"))),
        }
        spec_and_usage(request)?;
        validate_tags(request.tags.as_deref().unwrap_or_default()).map(|_| ())
    }

    fn conditions(_ctx: &Context, call: &Call, request: &CreateRequest, keys: &mut ConditionKeys) {
        keys.set("kms:CallerAccount", call.principal.account.as_str());
        if let Ok((spec, usage)) = spec_and_usage(request) {
            spec.set_conditions(usage, keys);
        }
        let bypass = request.bypass_policy_lockout_safety_check.unwrap_or(false);
        keys.set("kms:BypassPolicyLockoutSafetyCheck", bypass.to_string());
        crate::tags::conditions(request.tags.as_deref(), keys);
    }

    fn further_actions(request: &CreateRequest) -> Vec<&'static str> {
        match request.tags.as_deref() {
            None | Some([]) => vec![],
            Some(_) => vec!["kms:TagResource"],
        }
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &CreateRequest) -> Vec<Arn> {
        vec![Arn::any()]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let (spec, usage) = spec_and_usage(&request)?;
        let account = &call.principal.account;
        let mut record = ctx.keys.new_key(spec, usage, call.deadline).await?;
        let arn = ctx.keys.arn(account, &record.id);
        record.policy = request.policy.unwrap_or_else(|| default_policy(account));
        let bypasses_lockout_check = request.bypass_policy_lockout_safety_check == Some(true);
        let policy = NewPolicy { key_arn: &arn, document: &record.policy, bypasses_lockout_check };
        record.principal_ids = policy.validate(ctx, call).await?;
        record.description = request.description.unwrap_or_default();
        record.tags = validate_tags(request.tags.as_deref().unwrap_or_default())?;
        let store_key = record::key_key(account, &record.id);
        let response = json!({"KeyMetadata": metadata(account, &arn, &record)});
        let plan = || async {
            Ok(Change { compares: vec![], ops: vec![put(store_key.clone(), &record)?], response: response.clone() })
        };
        ctx.change(call, plan).await
    }
}

/// A request that only names a key.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct KeyRequest {
    pub key_id: String,
}

pub struct DescribeKey;

impl OnKey for DescribeKey {
    key_operation!(DescribeKey, KeyRequest, Access::Read);
    const CROSS_ACCOUNT: bool = true;

    async fn handle(_: &Arc<Context>, _: &Call, key: Arc<Key>, _: KeyRequest) -> Result<Value, AwsError> {
        Ok(json!({"KeyMetadata": metadata(&key.account, &key.arn, &key.record)}))
    }
}

/// Fails for AWS managed keys, which clients can't change.
pub fn must_be_customer_managed(key: &Key) -> Result<(), AwsError> {
    match &key.record.service {
        None => Ok(()),
        Some(_) => {
            let message = format!("{} is an AWS managed key, which can't be changed.", key.arn);
            Err(AwsError::access_denied(message))
        }
    }
}

async fn enable(ctx: &Context, call: &Call, key: &Key, is_enabled: bool) -> Result<Value, AwsError> {
    must_be_customer_managed(key)?;
    key.must_not_be_pending()?;
    ctx.change_key(call, key, |record| {
        record.is_enabled = is_enabled;
        Ok(json!({}))
    })
    .await
}

pub struct EnableKey;

impl OnKey for EnableKey {
    key_operation!(EnableKey, KeyRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, _: KeyRequest) -> Result<Value, AwsError> {
        enable(ctx, call, &key, true).await
    }
}

pub struct DisableKey;

impl OnKey for DisableKey {
    key_operation!(DisableKey, KeyRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, _: KeyRequest) -> Result<Value, AwsError> {
        enable(ctx, call, &key, false).await
    }
}

pub struct UpdateKeyDescription;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescriptionRequest {
    key_id: String,
    description: String,
}

impl OnKey for UpdateKeyDescription {
    key_operation!(UpdateKeyDescription, DescriptionRequest, Access::Write);

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        key: Arc<Key>,
        request: DescriptionRequest,
    ) -> Result<Value, AwsError> {
        must_be_customer_managed(&key)?;
        key.must_not_be_pending()?;
        ctx.change_key(call, &key, |record| {
            record.description.clone_from(&request.description);
            Ok(json!({}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PublicKeyRequest {
    key_id: String,
    grant_tokens: Option<Vec<String>>,
}

pub struct GetPublicKey;

impl OnKey for GetPublicKey {
    key_operation!(GetPublicKey, PublicKeyRequest, Access::Read, uses_key);

    async fn handle(_: &Arc<Context>, _: &Call, key: Arc<Key>, _: PublicKeyRequest) -> Result<Value, AwsError> {
        key.must_be_enabled()?;
        let record = &key.record;
        if record.public.is_empty() {
            let message = format!("{} key spec is {}, which has no public key.", key.arn, record.spec.name());
            return Err(AwsError::client("UnsupportedOperationException", message));
        }
        let algorithms: Vec<&str> = record.spec.algorithms(record.usage).iter().map(|one| one.name()).collect();
        let mut response = json!({
            "KeyId": key.arn,
            "PublicKey": Blob::text(&record.public),
            "CustomerMasterKeySpec": record.spec.name(),
            "KeySpec": record.spec.name(),
            "KeyUsage": record.usage.name(),
        });
        response[record.usage.algorithms_member()] = json!(algorithms);
        Ok(response)
    }
}

pub struct ListKeys;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    limit: Option<usize>,
    marker: Option<String>,
}

impl ResourceOperation for ListKeys {
    operation!(ListKeys, ListRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        ctx.catch_up(call).await?;
        let account = &call.principal.account;
        let prefix = record::keys_prefix(account);
        let all = ctx.keys.mirror.scan_prefix(&prefix);
        let ids = all.iter().filter_map(|entry| std::str::from_utf8(entry.key.get(prefix.len()..)?).ok());
        let items = ids.map(|id| {
            let arn = call.scope.arn("kms", &format!("key/{id}"));
            (id.to_owned(), json!({"KeyId": id, "KeyArn": arn}))
        });
        page("Keys", items.collect(), request.marker.as_deref(), request.limit)
    }
}
