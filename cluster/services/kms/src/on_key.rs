//! Operations about one key: it is found before the caller's rights are weighed, since its own policy decides.

use crate::conditions;
use crate::context::Context;
use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Plane, ResourcePolicy};
use breakwater_kms_contract::Key;
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer};
use serde_json::Value;
use std::future::Future;
use std::marker::PhantomData;
use std::sync::Arc;

pub trait OnKey: 'static {
    type Request: DeserializeOwned + Send + Sync + 'static;
    const NAME: &'static str;
    const ACTION: &'static str;
    const ACCESS: Access;
    /// CloudTrail calls what uses a key so, though IAM calls it a write.
    const READ_ONLY: bool = matches!(Self::ACCESS, Access::List | Access::Read);
    /// Whether it uses the key: then what this node has heard last of it is enough.
    const USES_KEY: bool = false;

    /// The key as the request names it.
    fn key(request: &Self::Request) -> &str;

    /// For requests that may leave it out.
    fn find(ctx: &Context, call: &Call, request: &Self::Request) -> Result<Arc<Key>, AwsError> {
        ctx.keys.named(&call.principal.account, Self::key(request))
    }

    /// The condition keys of this operation's own, of [`conditions::ALL`].
    fn conditions(_request: &Self::Request, _keys: &mut ConditionKeys) {}

    fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        key: Arc<Key>,
        request: Self::Request,
    ) -> impl Future<Output = Result<Value, AwsError>> + Send;
}

/// A request, and its key from when it was found.
pub struct Asked<R> {
    key: Option<Arc<Key>>,
    request: R,
}

impl<'de, R: Deserialize<'de>> Deserialize<'de> for Asked<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        R::deserialize(deserializer).map(|request| Asked { key: None, request })
    }
}

pub struct On<T>(PhantomData<T>);

/// A key's policy has to allow what is done with it, and may leave the rest to its account's IAM policies.
pub fn policy_of(key: &Key) -> ResourcePolicy {
    ResourcePolicy { policy: key.policy.clone(), must_allow: true }
}

impl<T: OnKey> Operation for On<T> {
    type Context = Context;
    type Request = Asked<T::Request>;
    type Response = Value;
    const NAME: &'static str = T::NAME;
    const ACTION: &'static str = T::ACTION;
    const ACCESS: Access = T::ACCESS;
    const PLANE: Plane = Plane::Control;
    const READ_ONLY: bool = T::READ_ONLY;
    const RESOURCE_TYPE: &'static str = "key";
    const CONDITION_KEYS: &'static [&'static str] = conditions::ALL;

    async fn prepare(ctx: &Arc<Context>, call: &Call, asked: &mut Self::Request) -> Result<(), AwsError> {
        if !T::USES_KEY {
            ctx.catch_up(call).await?;
        }
        let request = &asked.request;
        asked.key = Some(match T::find(ctx, call, request) {
            // Another node may have created or rotated the key just now.
            Err(e) if e.code == "NotFoundException" || e.code == "InvalidCiphertextException" => {
                ctx.make_managed(call, T::key(request)).await?;
                ctx.catch_up(call).await?;
                T::find(ctx, call, request)?
            }
            found => found?,
        });
        Ok(())
    }

    fn conditions(ctx: &Context, call: &Call, asked: &Self::Request, keys: &mut ConditionKeys) {
        if let Some(key) = &asked.key {
            conditions::of_key(ctx, call, key, T::key(&asked.request), keys);
        }
        T::conditions(&asked.request, keys);
    }

    fn resource_policy(_ctx: &Context, _call: &Call, asked: &Self::Request) -> Option<ResourcePolicy> {
        asked.key.as_deref().map(policy_of)
    }

    fn resources(_ctx: &Context, _call: &Call, asked: &Self::Request) -> Vec<Arn> {
        vec![Arn::raw(asked.key.as_ref().map_or_else(String::new, |key| key.arn.clone()))]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, asked: Self::Request) -> Result<Value, AwsError> {
        let key = asked.key.ok_or_else(|| AwsError::internal("the key was not looked for"))?;
        T::handle(ctx, call, key, asked.request).await
    }
}
