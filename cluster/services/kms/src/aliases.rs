//! CreateAlias, UpdateAlias, DeleteAlias, ListAliases.

use crate::conditions;
use crate::on_key::policy_of;
use crate::prelude::*;
use breakwater_aws::ResourcePolicy;
use breakwater_kms_contract::record;
use breakwater_meta::Compare;

/// The name without `alias/`.
fn checked(alias: &str) -> Result<&str, AwsError> {
    let Some(name) = alias.strip_prefix("alias/").filter(|name| !name.is_empty()) else {
        let message = "Alias must start with the prefix \"alias/\". Please see \
                       https://docs.aws.amazon.com/kms/latest/developerguide/kms-alias.html";
        return Err(AwsError::validation(message));
    };
    if name.starts_with("aws/") {
        return Err(AwsError::client("NotAuthorizedException", ""));
    }
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || b"/_-".contains(&b);
    match name.bytes().all(is_plain) {
        true => Ok(name),
        false => Err(AwsError::client("InvalidAliasNameException", "")),
    }
}

fn missing(ctx: &Context, call: &Call, name: &str) -> AwsError {
    let arn = ctx.keys.alias_arn(&call.principal.account, name);
    AwsError::client("NotFoundException", format!("Alias {arn} is not found."))
}

fn key_of(ctx: &Context, call: &Call, named: &str) -> Option<Arc<Key>> {
    ctx.keys.named(&call.principal.account, named).ok()
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AliasRequest {
    alias_name: String,
    target_key_id: String,
}

/// The caller needs the right for both, the alias and the key that it leads to.
fn resources(ctx: &Context, call: &Call, alias: &str, key: &str) -> Vec<Arn> {
    let key = key_of(ctx, call, key).map(|key| Arn::raw(key.arn.clone()));
    [Arn::raw(call.scope.arn("kms", alias))].into_iter().chain(key).collect()
}

/// The key must be the account's own, and there.
fn target(ctx: &Context, call: &Call, named: &str) -> Result<Arc<Key>, AwsError> {
    if named.contains("alias/") {
        return Err(AwsError::validation("Aliases must refer to keys. Not aliases"));
    }
    let key = ctx.keys.named(&call.principal.account, named)?;
    key.must_not_be_pending()?;
    Ok(key)
}

pub struct CreateAlias;

impl Operation for CreateAlias {
    type Context = Context;
    type Request = AliasRequest;
    type Response = Value;
    const NAME: &'static str = "CreateAlias";
    const ACTION: &'static str = "kms:CreateAlias";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "alias, key";
    const CONDITION_KEYS: &'static [&'static str] = conditions::ALL;

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut AliasRequest) -> Result<(), AwsError> {
        checked(&request.alias_name)?;
        ctx.catch_up(call).await
    }

    fn conditions(ctx: &Context, call: &Call, request: &AliasRequest, keys: &mut ConditionKeys) {
        if let Some(key) = key_of(ctx, call, &request.target_key_id) {
            conditions::of_key(ctx, call, &key, &request.target_key_id, keys);
        }
    }

    fn resource_policy(ctx: &Context, call: &Call, request: &AliasRequest) -> Option<ResourcePolicy> {
        key_of(ctx, call, &request.target_key_id).as_deref().map(policy_of)
    }

    fn resources(ctx: &Context, call: &Call, request: &AliasRequest) -> Vec<Arn> {
        resources(ctx, call, &request.alias_name, &request.target_key_id)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AliasRequest) -> Result<Value, AwsError> {
        let name = checked(&request.alias_name)?;
        let key = target(ctx, call, &request.target_key_id)?;
        let at = record::alias_key(&call.principal.account, name);
        let now = ctx.clock.unix_ms();
        let alias = AliasRecord { key: key.record.id, created_unix_ms: now, updated_unix_ms: now };
        ctx.change(call, || async {
            if ctx.store().find::<AliasRecord>(call, at.clone()).await?.is_some() {
                let arn = ctx.keys.alias_arn(&call.principal.account, name);
                let message = format!("An alias with the name {arn} already exists");
                return Err(AwsError::client("AlreadyExistsException", message));
            }
            let compares = vec![Compare::Absent(at.clone())];
            Ok(Change { compares, ops: vec![put(at.clone(), &alias)?], response: json!({}) })
        })
        .await
    }
}

pub struct UpdateAlias;

impl Operation for UpdateAlias {
    type Context = Context;
    type Request = AliasRequest;
    type Response = Value;
    const NAME: &'static str = "UpdateAlias";
    const ACTION: &'static str = "kms:UpdateAlias";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "alias, key";
    const CONDITION_KEYS: &'static [&'static str] = conditions::ALL;

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut AliasRequest) -> Result<(), AwsError> {
        checked(&request.alias_name)?;
        ctx.catch_up(call).await
    }

    fn conditions(ctx: &Context, call: &Call, request: &AliasRequest, keys: &mut ConditionKeys) {
        CreateAlias::conditions(ctx, call, request, keys);
    }

    fn resource_policy(ctx: &Context, call: &Call, request: &AliasRequest) -> Option<ResourcePolicy> {
        CreateAlias::resource_policy(ctx, call, request)
    }

    fn resources(ctx: &Context, call: &Call, request: &AliasRequest) -> Vec<Arn> {
        let before = key_of(ctx, call, &request.alias_name).map(|key| Arn::raw(key.arn.clone()));
        resources(ctx, call, &request.alias_name, &request.target_key_id).into_iter().chain(before).collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AliasRequest) -> Result<Value, AwsError> {
        let name = checked(&request.alias_name)?;
        let key = target(ctx, call, &request.target_key_id)?;
        let at = record::alias_key(&call.principal.account, name);
        ctx.change(call, || async {
            let found = ctx.store().find::<AliasRecord>(call, at.clone()).await?;
            let mut found = found.ok_or_else(|| missing(ctx, call, name))?;
            if let Some(before) = ctx.keys.get(&key.account, &found.record.key)
                && before.record.usage != key.record.usage
            {
                let message = "An alias can't move to a key of another usage.";
                return Err(AwsError::validation(message));
            }
            found.record.key = key.record.id;
            found.record.updated_unix_ms = ctx.clock.unix_ms();
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    alias_name: String,
}

pub struct DeleteAlias;

impl Operation for DeleteAlias {
    type Context = Context;
    type Request = DeleteRequest;
    type Response = Value;
    const NAME: &'static str = "DeleteAlias";
    const ACTION: &'static str = "kms:DeleteAlias";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "alias, key";
    const CONDITION_KEYS: &'static [&'static str] = conditions::ALL;

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut DeleteRequest) -> Result<(), AwsError> {
        checked(&request.alias_name)?;
        ctx.catch_up(call).await
    }

    fn conditions(ctx: &Context, call: &Call, request: &DeleteRequest, keys: &mut ConditionKeys) {
        if let Some(key) = key_of(ctx, call, &request.alias_name) {
            conditions::of_key(ctx, call, &key, &request.alias_name, keys);
        }
    }

    fn resource_policy(ctx: &Context, call: &Call, request: &DeleteRequest) -> Option<ResourcePolicy> {
        key_of(ctx, call, &request.alias_name).as_deref().map(policy_of)
    }

    fn resources(ctx: &Context, call: &Call, request: &DeleteRequest) -> Vec<Arn> {
        resources(ctx, call, &request.alias_name, &request.alias_name)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let name = checked(&request.alias_name)?;
        let at = record::alias_key(&call.principal.account, name);
        ctx.change(call, || async {
            let found = ctx.store().find::<AliasRecord>(call, at.clone()).await?;
            let found = found.ok_or_else(|| missing(ctx, call, name))?;
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.delete()], response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    key_id: Option<String>,
    limit: Option<usize>,
    marker: Option<String>,
}

pub struct ListAliases;

impl Operation for ListAliases {
    type Context = Context;
    type Request = ListRequest;
    type Response = Value;
    const NAME: &'static str = "ListAliases";
    const ACTION: &'static str = "kms:ListAliases";
    const ACCESS: Access = Access::List;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "*";

    fn resources(_ctx: &Context, _call: &Call, _request: &ListRequest) -> Vec<Arn> {
        vec![Arn::raw("*".to_owned())]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        ctx.catch_up(call).await?;
        let account = &call.principal.account;
        let of_key = request.key_id.as_deref().map(|id| ctx.keys.named(account, id)).transpose()?;
        let is_asked = |alias: &AliasRecord| of_key.as_ref().is_none_or(|key| key.record.id == alias.key);
        let all = ctx.aliases(account).into_iter().filter(|(_, alias)| is_asked(alias));
        let shown = all.map(|(name, alias)| {
            let shown = json!({
                "AliasName": format!("alias/{name}"),
                "AliasArn": ctx.keys.alias_arn(account, &name),
                "TargetKeyId": alias.key,
                "CreationDate": seconds(alias.created_unix_ms),
                "LastUpdatedDate": seconds(alias.updated_unix_ms),
            });
            (name, shown)
        });
        page("Aliases", shown.collect(), request.marker.as_deref(), request.limit)
    }
}
