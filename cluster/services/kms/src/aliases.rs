//! CreateAlias, UpdateAlias, DeleteAlias, ListAliases.

use crate::on_key::{condition_keys, must_be_in_callers_account, permission};
use crate::prelude::*;
use breakwater_kms_contract::{SERVICES, record};
use breakwater_meta::Compare;
use breakwater_resources::{Names, Versioned};
use std::collections::BTreeMap;

const KEYS: &Names = &condition_keys(&[]);

/// Returns the name without `alias/`.
fn validate_name(alias: &str) -> Result<&str, AwsError> {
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

fn not_found(ctx: &Context, call: &Call, name: &str) -> AwsError {
    let arn = ctx.keys.alias_arn(&call.principal.account, name);
    AwsError::client("NotFoundException", format!("Alias {arn} is not found."))
}

/// The keys that an operation on an alias involves, resolved once for both authorization and the handler.
#[derive(Default)]
struct AliasKeys {
    /// The key that the alias refers to now.
    current: Option<Arc<Key>>,
    /// The key that it will refer to.
    target: Option<Arc<Key>>,
}

impl AliasKeys {
    async fn resolve(ctx: &Context, call: &Call, alias: &str, target: Option<&str>) -> Result<AliasKeys, AwsError> {
        validate_name(alias)?;
        ctx.catch_up(call).await?;
        let key = |key_id| ctx.keys.named(&call.principal.account, key_id).ok();
        Ok(AliasKeys { current: key(alias), target: target.and_then(key) })
    }

    /// The caller needs the action on the alias and on each key.
    fn permissions<'r>(&'r self, call: &Call, action: &'static str, alias: &'r str) -> Vec<Part<'r>> {
        let on_key = |key: &'r Arc<Key>| permission(call, action, (key, alias), |_| {});
        let resource = Arn::new(&call.scope, "kms", alias);
        let on_alias = match self.target.as_ref().or(self.current.as_ref()) {
            Some(key) => Part { resource, ..on_key(key) },
            None => Part { action, resource, conditions: Box::new(|_| {}), policy: None, owner: None },
        };
        [on_alias].into_iter().chain(self.target.iter().chain(&self.current).map(on_key)).collect()
    }

    /// Returns the alias if it still refers to the key that the caller was authorized for.
    async fn stored(&self, ctx: &Context, call: &Call, name: &str) -> Result<Versioned<AliasRecord>, AwsError> {
        let stored = ctx.store().find::<AliasRecord>(call, record::alias_key(&call.principal.account, name)).await?;
        let stored = stored.ok_or_else(|| not_found(ctx, call, name))?;
        let key = ctx.keys.get(&call.principal.account, &stored.record.key);
        match key.map(|key| key.record.id) == self.current.as_ref().map(|key| key.record.id) {
            true => Ok(stored),
            false => Err((Context::API.conflict)()),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AliasRequest {
    alias_name: String,
    target_key_id: String,
    #[serde(skip)]
    keys: AliasKeys,
}

impl AliasRequest {
    fn target(&self, ctx: &Context, call: &Call, action: &str) -> Result<&Key, AwsError> {
        if self.target_key_id.contains("alias/") {
            return Err(AwsError::validation("Aliases must refer to keys. Not aliases"));
        }
        let Some(key) = &self.keys.target else {
            // A key that has appeared since was not authorized.
            return Err(ctx
                .keys
                .named(&call.principal.account, &self.target_key_id)
                .err()
                .unwrap_or_else(Context::API.conflict));
        };
        must_be_in_callers_account(call, action, key)?;
        key.must_not_be_pending()?;
        Ok(key)
    }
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
    const CONDITION_KEYS: &'static [&'static str] = KEYS.as_slice();

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut AliasRequest) -> Result<(), AwsError> {
        let keys = AliasKeys::resolve(ctx, call, &request.alias_name, Some(&request.target_key_id)).await?;
        request.keys = AliasKeys { current: None, ..keys };
        Ok(())
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &AliasRequest) -> Vec<Arn> {
        Vec::new()
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r AliasRequest) -> Vec<Part<'r>> {
        request.keys.permissions(call, Self::ACTION, &request.alias_name)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AliasRequest) -> Result<Value, AwsError> {
        let name = validate_name(&request.alias_name)?;
        let key = request.target(ctx, call, Self::ACTION)?;
        let store_key = record::alias_key(&call.principal.account, name);
        let now = ctx.clock.unix_ms();
        let alias = AliasRecord { key: key.record.id, created_unix_ms: now, updated_unix_ms: now };
        ctx.change(call, || async {
            if ctx.store().find::<AliasRecord>(call, store_key.clone()).await?.is_some() {
                let arn = ctx.keys.alias_arn(&call.principal.account, name);
                let message = format!("An alias with the name {arn} already exists");
                return Err(AwsError::client("AlreadyExistsException", message));
            }
            let compares = vec![Compare::Absent(store_key.clone())];
            Ok(Change { compares, ops: vec![put(store_key.clone(), &alias)?], response: json!({}) })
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
    const CONDITION_KEYS: &'static [&'static str] = KEYS.as_slice();

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut AliasRequest) -> Result<(), AwsError> {
        request.keys = AliasKeys::resolve(ctx, call, &request.alias_name, Some(&request.target_key_id)).await?;
        Ok(())
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &AliasRequest) -> Vec<Arn> {
        Vec::new()
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r AliasRequest) -> Vec<Part<'r>> {
        request.keys.permissions(call, Self::ACTION, &request.alias_name)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AliasRequest) -> Result<Value, AwsError> {
        let name = validate_name(&request.alias_name)?;
        let key = request.target(ctx, call, Self::ACTION)?;
        if request.keys.current.as_ref().is_some_and(|current| current.record.usage != key.record.usage) {
            return Err(AwsError::validation("An alias can't be moved to a key with a different key usage."));
        }
        ctx.change(call, || async {
            let mut stored = request.keys.stored(ctx, call, name).await?;
            stored.record.key = key.record.id;
            stored.record.updated_unix_ms = ctx.clock.unix_ms();
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?], response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    alias_name: String,
    #[serde(skip)]
    keys: AliasKeys,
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
    const CONDITION_KEYS: &'static [&'static str] = KEYS.as_slice();

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut DeleteRequest) -> Result<(), AwsError> {
        request.keys = AliasKeys::resolve(ctx, call, &request.alias_name, None).await?;
        Ok(())
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &DeleteRequest) -> Vec<Arn> {
        Vec::new()
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r DeleteRequest) -> Vec<Part<'r>> {
        request.keys.permissions(call, Self::ACTION, &request.alias_name)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let name = validate_name(&request.alias_name)?;
        ctx.change(call, || async {
            let stored = request.keys.stored(ctx, call, name).await?;
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.delete()], response: json!({}) })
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

impl ResourceOperation for ListAliases {
    operation!(ListAliases, ListRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        ctx.catch_up(call).await?;
        let account = &call.principal.account;
        let of_key = request.key_id.as_deref().map(|id| ctx.keys.named(account, id)).transpose()?;
        let matches = |alias: &AliasRecord| of_key.as_ref().is_none_or(|key| key.record.id == alias.key);
        let all = ctx.keys.aliases(account).into_iter().filter(|(_, alias)| matches(alias));
        let items = all.map(|(name, alias)| {
            let description = json!({
                "AliasName": format!("alias/{name}"),
                "AliasArn": ctx.keys.alias_arn(account, &name),
                "TargetKeyId": alias.key,
                "CreationDate": seconds(alias.created_unix_ms),
                "LastUpdatedDate": seconds(alias.updated_unix_ms),
            });
            (name, description)
        });
        let mut items: BTreeMap<String, Value> = items.collect();
        // As at AWS, the alias of an AWS managed key is listed without a target until the key's first use.
        for name in SERVICES.iter().filter(|_| of_key.is_none()).map(|service| format!("aws/{service}")) {
            let unused = json!({"AliasName": format!("alias/{name}"), "AliasArn": ctx.keys.alias_arn(account, &name)});
            items.entry(name).or_insert(unused);
        }
        page("Aliases", items.into_iter().collect(), request.marker.as_deref(), request.limit)
    }
}
