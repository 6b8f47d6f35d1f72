//! Declares operations on one key. The key is resolved before authorization, which depends on its policy, grants and
//! tags.

use crate::context::Context;
use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Part, Plane};
use breakwater_kms_contract::Key;
use breakwater_resources::Names;
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer};
use serde_json::Value;
use std::marker::PhantomData;
use std::sync::Arc;

pub const CONTEXT: &str = "kms:EncryptionContext:${EncryptionContextKey}";
pub const CONTEXT_KEYS: &str = "kms:EncryptionContextKeys";

/// Returns the condition keys that [`permission`] sets, followed by an operation's own.
pub const fn condition_keys(own: &[&'static str]) -> Names {
    let common = &[
        "aws:ResourceTag/${TagKey}",
        "kms:CallerAccount",
        "kms:CustomerMasterKeySpec",
        "kms:CustomerMasterKeyUsage",
        "kms:KeyOrigin",
        "kms:KeySpec",
        "kms:KeyUsage",
        "kms:MultiRegion",
        "kms:RequestAlias",
        "kms:ResourceAliases",
        "kms:ViaService",
    ];
    Names::EMPTY.with_if(true, common).with_if(true, own)
}

pub trait OnKey: 'static {
    type Request: DeserializeOwned + Send + Sync + 'static;
    const NAME: &'static str;
    const ACTION: &'static str;
    const ACCESS: Access;
    /// Whether the operation uses the key's material. It then works with this node's mirror without waiting for it, and
    /// CloudTrail calls it read-only.
    const USES_KEY: bool = false;
    /// Whether a key policy or a grant can allow the operation to another account.
    const CROSS_ACCOUNT: bool = Self::USES_KEY;
    /// The keys that [`Self::conditions`] sets.
    const CONDITION_KEYS: &'static [&'static str] = &[];

    /// The key as the request names it.
    fn key_id(request: &Self::Request) -> &str;

    /// A grant token makes a new grant effective at once, so the node then waits for its mirror.
    fn has_grant_tokens(_request: &Self::Request) -> bool {
        false
    }

    fn find(ctx: &Context, call: &Call, request: &Self::Request) -> Result<Arc<Key>, AwsError> {
        ctx.keys.named(&call.principal.account, Self::key_id(request))
    }

    fn conditions(_request: &Self::Request, _keys: &mut ConditionKeys) {}

    fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        key: Arc<Key>,
        request: Self::Request,
    ) -> impl Future<Output = Result<Value, AwsError>> + Send;
}

/// Writes the required items of [`OnKey`]. The request has `key_id`, and with `uses_key` also `grant_tokens`.
macro_rules! key_operation {
    ($name:ident, $request:ty, $access:expr) => {
        type Request = $request;
        const NAME: &'static str = stringify!($name);
        const ACTION: &'static str = concat!("kms:", stringify!($name));
        const ACCESS: Access = $access;

        fn key_id(request: &$request) -> &str {
            &request.key_id
        }
    };
    ($name:ident, $request:ty, $access:expr, uses_key) => {
        key_operation!($name, $request, $access);
        const USES_KEY: bool = true;

        fn has_grant_tokens(request: &$request) -> bool {
            request.grant_tokens.as_ref().is_some_and(|tokens| !tokens.is_empty())
        }
    };
}
pub(crate) use key_operation;

/// Returns the permission for an action on a key. `key_id` is the key as the request names it.
pub fn permission<'r>(
    call: &Call,
    action: &'static str,
    (key, key_id): (&'r Key, &'r str),
    own_conditions: impl Fn(&mut ConditionKeys) + 'r,
) -> Part<'r> {
    let caller = call.principal.account.clone();
    let via = call.provenance.called_via.and_then(|service| service.strip_suffix(".amazonaws.com"));
    let conditions = Box::new(move |keys: &mut ConditionKeys| {
        key.set_conditions(&caller, via, keys);
        if let Some(alias) = key_id.rsplit(':').next().filter(|resource| resource.starts_with("alias/")) {
            keys.set("kms:RequestAlias", alias);
        }
        if action == "kms:CreateGrant" {
            // Stacks and runbooks also call on a principal's behalf, but with requests that the principal wrote.
            let is_for_resource = matches!(via, Some("elasticache" | "rds"));
            keys.set("kms:GrantIsForAWSResource", is_for_resource.to_string());
        }
        own_conditions(keys);
    });
    Part { action, resource: Arn::raw(key.arn.clone()), conditions, policy: Some(key.resource_policy()), owner: None }
}

/// Fails if the key belongs to another account, whatever its policy allows.
pub fn must_be_in_callers_account(call: &Call, action: &str, key: &Key) -> Result<(), AwsError> {
    if key.account == call.principal.account {
        return Ok(());
    }
    let (caller, key) = (&call.principal.arn, &key.arn);
    Err(AwsError::access_denied(format!(
        "User: {caller} is not authorized to perform: {action} on resource: {key} because this operation can't be used \
         across accounts"
    )))
}

/// A request with its key, which is resolved once for both authorization and the handler.
pub struct Prepared<R> {
    key: Option<Arc<Key>>,
    request: R,
}

impl<'de, R: Deserialize<'de>> Deserialize<'de> for Prepared<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        R::deserialize(deserializer).map(|request| Prepared { key: None, request })
    }
}

pub struct On<T>(PhantomData<T>);

impl<T: OnKey> On<T> {
    const KEYS: &'static Names = &condition_keys(T::CONDITION_KEYS);
}

impl<T: OnKey> Operation for On<T> {
    type Context = Context;
    type Request = Prepared<T::Request>;
    type Response = Value;
    const NAME: &'static str = T::NAME;
    const ACTION: &'static str = T::ACTION;
    const ACCESS: Access = T::ACCESS;
    const PLANE: Plane = Plane::Control;
    const READ_ONLY: bool = T::USES_KEY || matches!(T::ACCESS, Access::List | Access::Read);
    const RESOURCE_TYPE: &'static str = "key";
    const CONDITION_KEYS: &'static [&'static str] = Self::KEYS.as_slice();

    async fn prepare(ctx: &Arc<Context>, call: &Call, prepared: &mut Self::Request) -> Result<(), AwsError> {
        let request = &prepared.request;
        if !T::USES_KEY || T::has_grant_tokens(request) {
            ctx.catch_up(call).await?;
        }
        let key = match T::find(ctx, call, request) {
            // Another node may have just created or rotated the key.
            Err(e) if e.code == "NotFoundException" || e.code == "InvalidCiphertextException" => {
                ctx.create_if_managed(call, T::key_id(request)).await?;
                ctx.catch_up(call).await?;
                T::find(ctx, call, request)?
            }
            result => result?,
        };
        if !T::CROSS_ACCOUNT {
            must_be_in_callers_account(call, T::ACTION, &key)?;
        }
        prepared.key = Some(key);
        Ok(())
    }

    fn resources(_ctx: &Context, _call: &Call, _prepared: &Self::Request) -> Vec<Arn> {
        Vec::new()
    }

    fn parts<'r>(_ctx: &Context, call: &Call, Prepared { key, request }: &'r Self::Request) -> Vec<Part<'r>> {
        let conditions = |keys: &mut ConditionKeys| T::conditions(request, keys);
        key.iter().map(|key| permission(call, T::ACTION, (key, T::key_id(request)), conditions)).collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, prepared: Self::Request) -> Result<Value, AwsError> {
        T::handle(ctx, call, prepared.key.ok_or_else(unresolved)?, prepared.request).await
    }
}

pub fn unresolved() -> AwsError {
    AwsError::internal("the request's key was not resolved")
}
