//! CreateGrant, ListGrants, ListRetirableGrants, RetireGrant, RevokeGrant.

use crate::conditions;
use crate::prelude::*;
use crate::shapes;
use breakwater_aws::ResourcePolicy;
use breakwater_kms_contract::record;
use breakwater_meta::Compare;
use breakwater_policy::{Policy, Use};
use std::collections::BTreeMap;
use uuid::Uuid;

/// AWS's, for one key.
const GRANTS_MAX: usize = 50_000;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Constraints {
    encryption_context_subset: Option<BTreeMap<String, String>>,
    encryption_context_equals: Option<BTreeMap<String, String>>,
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

/// An ARN, or a service's name.
fn must_be_principal(name: &str) -> Result<(), AwsError> {
    let is_service = name.ends_with(".amazonaws.com");
    let document = json!({"Version": "2012-10-17", "Statement": {
        "Effect": "Allow", "Principal": {"AWS": name}, "Action": "kms:Encrypt", "Resource": "*"}});
    let is_arn = name.starts_with("arn:") && Policy::parse(&document.to_string(), Use::Resource).is_ok();
    match is_service || is_arn {
        true => Ok(()),
        false => {
            Err(AwsError::client("InvalidArnException", format!("ARN does not refer to a valid principal: {name}")))
        }
    }
}

fn token(key: &Uuid, grant: &str) -> String {
    Blob::text(format!("{key}/{grant}").as_bytes())
}

pub struct CreateGrant;

impl OnKey for CreateGrant {
    type Request = CreateRequest;
    const NAME: &'static str = "CreateGrant";
    const ACTION: &'static str = "kms:CreateGrant";
    const ACCESS: Access = Access::PermissionsManagement;

    fn key(request: &CreateRequest) -> &str {
        &request.key_id
    }

    fn conditions(request: &CreateRequest, keys: &mut ConditionKeys) {
        keys.set_many("kms:GrantOperations", request.operations.clone());
        keys.set("kms:GranteePrincipal", request.grantee_principal.as_str());
        if let Some(retiring) = &request.retiring_principal {
            keys.set("kms:RetiringPrincipal", retiring.as_str());
        }
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: CreateRequest) -> Result<Value, AwsError> {
        key.must_be_enabled()?;
        must_be_principal(&request.grantee_principal)?;
        request.retiring_principal.as_deref().map(must_be_principal).transpose()?;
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
        };
        let prefix = record::grants_prefix(&key.account, &key.record.id);
        ctx.change(call, || async {
            let all: Vec<GrantRecord> = ctx.store().all(call, &prefix).await?;
            // As AWS: the same request with the same name finds the grant that it made.
            let same = |one: &&GrantRecord| {
                one.name.is_some()
                    && GrantRecord { id: grant.id.clone(), created_unix_ms: grant.created_unix_ms, ..(*one).clone() }
                        == grant
            };
            let made = all.iter().find(same);
            let id = made.map_or(&grant.id, |made| &made.id);
            let response = json!({"GrantId": id, "GrantToken": token(&key.record.id, id)});
            if made.is_some() {
                return Ok(Change { compares: vec![], ops: vec![], response });
            }
            if all.len() >= GRANTS_MAX {
                let message = format!("{} has {GRANTS_MAX} grants, which is the limit.", key.arn);
                return Err(AwsError::client("LimitExceededException", message));
            }
            let at = record::grant_key(&key.account, &key.record.id, &grant.id);
            Ok(Change { compares: vec![Compare::Absent(at.clone())], ops: vec![put(at, &grant)?], response })
        })
        .await
    }
}

fn grants_of(ctx: &Context, prefix: &[u8]) -> Vec<GrantRecord> {
    let all = ctx.keys.mirror.scan_prefix(prefix);
    all.iter().filter_map(|entry| breakwater_meta::records::from_stored(&entry.value).ok()).collect()
}

fn shown(ctx: &Context, call: &Call, grants: impl Iterator<Item = GrantRecord>) -> Vec<(String, Value)> {
    grants.map(|grant| (grant.id.clone(), shapes::grant(ctx, call, &grant))).collect()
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
    type Request = ListRequest;
    const NAME: &'static str = "ListGrants";
    const ACTION: &'static str = "kms:ListGrants";
    const ACCESS: Access = Access::List;

    fn key(request: &ListRequest) -> &str {
        &request.key_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: ListRequest) -> Result<Value, AwsError> {
        let all = grants_of(ctx, &record::grants_prefix(&key.account, &key.record.id)).into_iter().filter(|grant| {
            request.grant_id.as_ref().is_none_or(|id| *id == grant.id)
                && request.grantee_principal.as_ref().is_none_or(|arn| *arn == grant.grantee)
        });
        page("Grants", shown(ctx, call, all), request.marker.as_deref(), request.limit)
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

impl Operation for ListRetirableGrants {
    type Context = Context;
    type Request = RetirableRequest;
    type Response = Value;
    const NAME: &'static str = "ListRetirableGrants";
    const ACTION: &'static str = "kms:ListRetirableGrants";
    const ACCESS: Access = Access::List;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "*";

    fn resources(_ctx: &Context, _call: &Call, _request: &RetirableRequest) -> Vec<Arn> {
        vec![Arn::raw("*".to_owned())]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RetirableRequest) -> Result<Value, AwsError> {
        ctx.catch_up(call).await?;
        let all = grants_of(ctx, &record::all_grants_prefix(&call.principal.account));
        let all = all.into_iter().filter(|grant| grant.retiring.as_ref() == Some(&request.retiring_principal));
        page("Grants", shown(ctx, call, all), request.marker.as_deref(), request.limit)
    }
}

async fn end(ctx: &Context, call: &Call, key: &Key, id: &str) -> Result<Value, AwsError> {
    let at = record::grant_key(&key.account, &key.record.id, id);
    ctx.change(call, || async {
        let found = ctx.store().find::<GrantRecord>(call, at.clone()).await?;
        let found = found.ok_or_else(|| no_such_grant(id))?;
        Ok(Change { compares: vec![found.unchanged()], ops: vec![found.delete()], response: json!({}) })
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
    type Request = RevokeRequest;
    const NAME: &'static str = "RevokeGrant";
    const ACTION: &'static str = "kms:RevokeGrant";
    const ACCESS: Access = Access::PermissionsManagement;

    fn key(request: &RevokeRequest) -> &str {
        &request.key_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: RevokeRequest) -> Result<Value, AwsError> {
        dry_run(request.dry_run)?;
        end(ctx, call, &key, &request.grant_id).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RetireRequest {
    grant_token: Option<String>,
    key_id: Option<String>,
    grant_id: Option<String>,
    dry_run: Option<bool>,
}

impl RetireRequest {
    /// The key and the grant that are meant.
    fn grant(&self, ctx: &Context, call: &Call) -> Result<(Arc<Key>, GrantRecord), AwsError> {
        let account = &call.principal.account;
        let (key, id) = match (&self.grant_token, &self.key_id, &self.grant_id) {
            (Some(token), None, None) => {
                let text = serde_json::from_value::<Blob>(json!(token)).ok().and_then(|b| String::from_utf8(b.0).ok());
                let parts = text.as_ref().and_then(|text| text.split_once('/'));
                let (key, id) = parts.ok_or_else(|| AwsError::client("InvalidGrantTokenException", ""))?;
                (ctx.keys.named(account, key)?, id.to_owned())
            }
            (None, Some(key), Some(id)) => (ctx.keys.named(account, key)?, id.clone()),
            _ => {
                let message = "Either GrantToken, or KeyId and GrantId must be specified.";
                return Err(AwsError::validation(message));
            }
        };
        let entry = ctx.keys.mirror.get(&record::grant_key(&key.account, &key.record.id, &id));
        let grant = entry.and_then(|entry| breakwater_meta::records::from_stored(&entry.value).ok());
        Ok((key, grant.ok_or_else(|| no_such_grant(&id))?))
    }
}

pub struct RetireGrant;

impl Operation for RetireGrant {
    type Context = Context;
    type Request = RetireRequest;
    type Response = Value;
    const NAME: &'static str = "RetireGrant";
    const ACTION: &'static str = "kms:RetireGrant";
    const ACCESS: Access = Access::PermissionsManagement;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "key";
    const CONDITION_KEYS: &'static [&'static str] = conditions::ALL;

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut RetireRequest) -> Result<(), AwsError> {
        ctx.catch_up(call).await?;
        request.grant(ctx, call).map(|_| ())
    }

    fn conditions(ctx: &Context, call: &Call, request: &RetireRequest, keys: &mut ConditionKeys) {
        if let Ok((key, _)) = request.grant(ctx, call) {
            conditions::of_key(ctx, call, &key, "", keys);
        }
    }

    /// The key's policy, and that of this grant: who may retire it stands there.
    fn resource_policy(ctx: &Context, call: &Call, request: &RetireRequest) -> Option<ResourcePolicy> {
        let (key, grant) = request.grant(ctx, call).ok()?;
        let mut policy = (*key.policy).clone();
        let grantee = grant.operations.iter().any(|one| one == "RetireGrant").then_some(grant.grantee);
        for principal in grant.retiring.into_iter().chain(grantee) {
            let statement = json!({"Effect": "Allow", "Principal": {"AWS": principal}, "Action": "kms:RetireGrant", "Resource": "*"});
            let document = json!({"Version": "2012-10-17", "Statement": statement}).to_string();
            if let Ok(own) = Policy::parse(&document, Use::Resource) {
                policy.statements.extend(own.statements);
            }
        }
        Some(ResourcePolicy { policy: Arc::new(policy), must_allow: true })
    }

    fn resources(ctx: &Context, call: &Call, request: &RetireRequest) -> Vec<Arn> {
        vec![Arn::raw(request.grant(ctx, call).map(|(key, _)| key.arn.clone()).unwrap_or_default())]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RetireRequest) -> Result<Value, AwsError> {
        let (key, grant) = request.grant(ctx, call)?;
        dry_run(request.dry_run)?;
        end(ctx, call, &key, &grant.id).await
    }
}
