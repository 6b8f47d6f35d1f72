//! CreateGrant, ListGrants, ListRetirableGrants, RetireGrant, RevokeGrant.

use crate::on_key::{condition_keys, permission, unresolved};
use crate::prelude::*;
use crate::shapes;
use breakwater_aws::ResourcePolicy;
use breakwater_kms_contract::record;
use breakwater_meta::Compare;
use breakwater_policy::{Policy, Use};
use breakwater_resources::{Names, resource_policies};
use breakwater_types::AccountId;
use std::collections::BTreeMap;
use uuid::Uuid;

/// AWS's quota for one key.
const GRANTS_MAX: usize = 50_000;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Constraints {
    encryption_context_subset: Option<BTreeMap<String, String>>,
    encryption_context_equals: Option<BTreeMap<String, String>>,
}

impl Constraints {
    /// The constraints count as the encryption context of CreateGrant. A parent grant restricts its children by these
    /// keys.
    fn set_conditions(&self, keys: &mut ConditionKeys) {
        let mut context = EncryptionContext::default();
        let kinds = [
            ("EncryptionContextSubset", &self.encryption_context_subset),
            ("EncryptionContextEquals", &self.encryption_context_equals),
        ];
        for (kind, pairs) in kinds {
            if let Some(pairs) = pairs.as_ref().filter(|pairs| !pairs.is_empty()) {
                keys.set("kms:GrantConstraintType", kind);
                context.0.extend(pairs.clone());
            }
        }
        context.set_conditions(keys);
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    key_id: String,
    grantee_principal: String,
    retiring_principal: Option<String>,
    operations: Vec<String>,
    constraints: Option<Constraints>,
    name: Option<String>,
    dry_run: Option<bool>,
}

fn invalid_principal(name: String) -> AwsError {
    AwsError::client("InvalidArnException", format!("ARN does not refer to a valid principal: {name}"))
}

/// Accepts the ARN of an AWS principal, or a service's name.
fn must_be_principal(name: &str) -> Result<(), AwsError> {
    let is_service = name.ends_with(".amazonaws.com");
    let document = json!({"Version": "2012-10-17", "Statement": {
        "Effect": "Allow", "Principal": {"AWS": name}, "Action": "kms:Encrypt", "Resource": "*"}});
    let is_arn = name.starts_with("arn:") && Policy::parse(&document.to_string(), Use::Resource).is_ok();
    match is_service || is_arn {
        true => Ok(()),
        false => Err(invalid_principal(name.to_owned())),
    }
}

fn token(key: &Uuid, grant: &str) -> String {
    Blob::text(format!("{key}/{grant}").as_bytes())
}

pub struct CreateGrant;

impl OnKey for CreateGrant {
    key_operation!(CreateGrant, CreateRequest, Access::PermissionsManagement);
    const CROSS_ACCOUNT: bool = true;
    const CONDITION_KEYS: &'static [&'static str] = &[
        CONTEXT,
        CONTEXT_KEYS,
        "kms:GrantConstraintType",
        "kms:GrantIsForAWSResource",
        "kms:GrantOperations",
        "kms:GranteePrincipal",
        "kms:RetiringPrincipal",
    ];

    fn conditions(request: &CreateRequest, keys: &mut ConditionKeys) {
        keys.set_many("kms:GrantOperations", request.operations.clone());
        keys.set("kms:GranteePrincipal", request.grantee_principal.as_str());
        if let Some(retiring) = &request.retiring_principal {
            keys.set("kms:RetiringPrincipal", retiring.as_str());
        }
        if let Some(constraints) = &request.constraints {
            constraints.set_conditions(keys);
        }
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: CreateRequest) -> Result<Value, AwsError> {
        key.must_be_enabled()?;
        must_be_principal(&request.grantee_principal)?;
        request.retiring_principal.as_deref().map(must_be_principal).transpose()?;
        let principals: Vec<&String> = request.retiring_principal.iter().chain([&request.grantee_principal]).collect();
        let document = json!({"Statement": {"Principal": {"AWS": principals}}}).to_string();
        let principal_ids =
            resource_policies::resolve(&ctx.meta, &ctx.formats, call, &document, invalid_principal).await?;
        dry_run(request.dry_run)?;
        let constraints = request.constraints.unwrap_or_default();
        let grant = GrantRecord {
            id: hex::encode(rand::random::<[u8; 32]>()),
            key: key.record.id,
            name: request.name,
            created_unix_ms: ctx.clock.unix_ms(),
            issuing_account: call.principal.account.to_string(),
            grantee: request.grantee_principal,
            retiring: request.retiring_principal,
            operations: request.operations,
            context_subset: constraints.encryption_context_subset.unwrap_or_default(),
            context_equals: constraints.encryption_context_equals.unwrap_or_default(),
            principal_ids,
        };
        let prefix = record::grants_prefix(&key.account, &key.record.id);
        ctx.change(call, || async {
            let all: Vec<GrantRecord> = ctx.store().all(call, &prefix).await?;
            // As at AWS, a repeated request with a name returns the grant that it created.
            let is_same = |one: &&GrantRecord| {
                let mut one =
                    GrantRecord { id: grant.id.clone(), created_unix_ms: grant.created_unix_ms, ..(*one).clone() };
                // Earlier releases stored no ids.
                if one.principal_ids.is_empty() {
                    one.principal_ids.clone_from(&grant.principal_ids);
                }
                one.name.is_some() && one == grant
            };
            let existing = all.iter().find(is_same);
            let id = existing.map_or(&grant.id, |existing| &existing.id);
            let response = json!({"GrantId": id, "GrantToken": token(&key.record.id, id)});
            if existing.is_some() {
                return Ok(Change { compares: vec![], ops: vec![], response });
            }
            if all.len() >= GRANTS_MAX {
                let message = format!("{} has {GRANTS_MAX} grants, which is the limit.", key.arn);
                return Err(AwsError::client("LimitExceededException", message));
            }
            let store_key = record::grant_key(&key.account, &key.record.id, &grant.id);
            Ok(Change {
                compares: vec![Compare::Absent(store_key.clone())],
                ops: vec![put(store_key, &grant)?],
                response,
            })
        })
        .await
    }
}

fn grants_of(ctx: &Context, prefix: &[u8]) -> Vec<GrantRecord> {
    let all = ctx.keys.mirror.scan_prefix(prefix);
    all.iter().filter_map(|entry| breakwater_meta::records::from_stored(&entry.value).ok()).collect()
}

fn describe_all(ctx: &Context, owner: &AccountId, grants: impl Iterator<Item = GrantRecord>) -> Vec<(String, Value)> {
    grants.map(|grant| (grant.id.clone(), shapes::grant(&ctx.keys.arn(owner, &grant.key), &grant))).collect()
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    key_id: String,
    grant_id: Option<String>,
    grantee_principal: Option<String>,
    limit: Option<usize>,
    marker: Option<String>,
}

pub struct ListGrants;

impl OnKey for ListGrants {
    key_operation!(ListGrants, ListRequest, Access::List);
    const CROSS_ACCOUNT: bool = true;

    async fn handle(ctx: &Arc<Context>, _: &Call, key: Arc<Key>, request: ListRequest) -> Result<Value, AwsError> {
        let all = grants_of(ctx, &record::grants_prefix(&key.account, &key.record.id)).into_iter().filter(|grant| {
            request.grant_id.as_ref().is_none_or(|id| *id == grant.id)
                && request.grantee_principal.as_ref().is_none_or(|arn| *arn == grant.grantee)
        });
        page("Grants", describe_all(ctx, &key.account, all), request.marker.as_deref(), request.limit)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RetirableRequest {
    retiring_principal: String,
    limit: Option<usize>,
    marker: Option<String>,
}

pub struct ListRetirableGrants;

impl ResourceOperation for ListRetirableGrants {
    operation!(ListRetirableGrants, RetirableRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RetirableRequest) -> Result<Value, AwsError> {
        ctx.catch_up(call).await?;
        let all = grants_of(ctx, &record::all_grants_prefix(&call.principal.account));
        let all = all.into_iter().filter(|grant| grant.retiring.as_ref() == Some(&request.retiring_principal));
        page("Grants", describe_all(ctx, &call.principal.account, all), request.marker.as_deref(), request.limit)
    }
}

async fn delete_grant(ctx: &Context, call: &Call, key: &Key, id: &str) -> Result<Value, AwsError> {
    let store_key = record::grant_key(&key.account, &key.record.id, id);
    ctx.change(call, || async {
        let stored = ctx.store().find::<GrantRecord>(call, store_key.clone()).await?;
        let stored = stored.ok_or_else(|| no_such_grant(id))?;
        Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.delete()], response: json!({}) })
    })
    .await
}

fn no_such_grant(id: &str) -> AwsError {
    AwsError::client("NotFoundException", format!("Grant {id} does not exist"))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RevokeRequest {
    key_id: String,
    grant_id: String,
    dry_run: Option<bool>,
}

pub struct RevokeGrant;

impl OnKey for RevokeGrant {
    key_operation!(RevokeGrant, RevokeRequest, Access::PermissionsManagement);
    const CROSS_ACCOUNT: bool = true;

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: RevokeRequest) -> Result<Value, AwsError> {
        dry_run(request.dry_run)?;
        delete_grant(ctx, call, &key, &request.grant_id).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RetireRequest {
    grant_token: Option<String>,
    key_id: Option<String>,
    grant_id: Option<String>,
    dry_run: Option<bool>,
    #[serde(skip)]
    resolved: Option<(Arc<Key>, GrantRecord)>,
}

impl RetireRequest {
    fn resolve(&self, ctx: &Context, call: &Call) -> Result<(Arc<Key>, GrantRecord), AwsError> {
        let account = &call.principal.account;
        let (key, id) = match (&self.grant_token, &self.key_id, &self.grant_id) {
            (Some(token), None, None) => {
                let text = Blob::read(token).and_then(|blob| String::from_utf8(blob.0).ok());
                let parts = text.as_ref().and_then(|text| text.split_once('/'));
                let (key_id, id) = parts.ok_or_else(|| AwsError::client("InvalidGrantTokenException", ""))?;
                let key = key_id.parse().ok().and_then(|key_id| ctx.keys.in_any_account(account, &key_id));
                (key.map_or_else(|| ctx.keys.named(account, key_id), Ok)?, id.to_owned())
            }
            (None, Some(key), Some(id)) => (ctx.keys.named(account, key)?, id.clone()),
            _ => return Err(AwsError::validation("Either GrantToken, or KeyId and GrantId must be specified.")),
        };
        let entry = ctx.keys.mirror.get(&record::grant_key(&key.account, &key.record.id, &id));
        let grant = entry.and_then(|entry| breakwater_meta::records::from_stored(&entry.value).ok());
        Ok((key, grant.ok_or_else(|| no_such_grant(&id))?))
    }
}

pub struct RetireGrant;

const RETIRE_KEYS: &Names = &condition_keys(&[]);

impl Operation for RetireGrant {
    type Context = Context;
    type Request = RetireRequest;
    type Response = Value;
    const NAME: &'static str = "RetireGrant";
    const ACTION: &'static str = "kms:RetireGrant";
    const ACCESS: Access = Access::PermissionsManagement;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "key";
    const CONDITION_KEYS: &'static [&'static str] = RETIRE_KEYS.as_slice();

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut RetireRequest) -> Result<(), AwsError> {
        ctx.catch_up(call).await?;
        request.resolved = Some(request.resolve(ctx, call)?);
        Ok(())
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &RetireRequest) -> Vec<Arn> {
        Vec::new()
    }

    /// Besides the key policy, the grant itself names principals that may retire it.
    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r RetireRequest) -> Vec<Part<'r>> {
        let Some((key, grant)) = &request.resolved else { return Vec::new() };
        let mut policy = (*key.policy).clone();
        policy.statements.extend(grant.retire_statements());
        let policy = Some(ResourcePolicy { policy: Arc::new(policy), must_allow: true });
        let key_id = request.key_id.as_deref().unwrap_or_default();
        vec![Part { policy, ..permission(call, Self::ACTION, (key, key_id), |_| {}) }]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RetireRequest) -> Result<Value, AwsError> {
        let (key, grant) = request.resolved.ok_or_else(unresolved)?;
        dry_run(request.dry_run)?;
        delete_grant(ctx, call, &key, &grant.id).await
    }
}
