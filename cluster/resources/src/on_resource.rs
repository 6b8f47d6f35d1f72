//! Operations on one resource: its tags are looked up before the caller's rights are weighed, since policies may name them.

use crate::kind::Kind;
use crate::resources::{Resources, Tags};
use crate::{Tag, request_tags};
use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Part, Plane};
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer};
use serde_json::Value;
use std::future::Future;
use std::marker::PhantomData;
use std::sync::Arc;

pub const CONDITION_KEYS: &[&str] = &["aws:RequestTag/${TagKey}", "aws:ResourceTag/${TagKey}", "aws:TagKeys"];

pub trait OnResource: 'static {
    type Context: Resources;
    type Request: DeserializeOwned + Send + Sync + 'static;
    const NAME: &'static str;
    const ACTION: &'static str;
    const ACCESS: Access;
    const KIND: Kind;
    /// Actions on something else that a request may need.
    const FURTHER_ACTIONS: &'static [&'static str] = &[];
    /// Whether an ARN says itself of which kind the resource is.
    const ANY_KIND: bool = false;

    /// Another resource that it makes, or reads.
    fn makes(_request: &Self::Request) -> Option<(Kind, &str)> {
        None
    }

    /// Those of [`OnResource::FURTHER_ACTIONS`] that this one needs, each with its resource.
    fn further(_call: &Call, _request: &Self::Request) -> Vec<(&'static str, Arn)> {
        vec![]
    }

    /// The resource's name or ARN.
    fn named(request: &Self::Request) -> &str;

    fn tags(_request: &Self::Request) -> Option<&[Tag]> {
        None
    }

    fn tag_keys(_request: &Self::Request) -> Option<&[String]> {
        None
    }

    fn handle(
        ctx: &Arc<Self::Context>,
        call: &Call,
        request: Self::Request,
    ) -> impl Future<Output = Result<Value, AwsError>> + Send;
}

/// A request, with the tags that its resources have.
pub struct Asked<R> {
    tags: Tags,
    /// Of [`OnResource::makes`].
    other_tags: Tags,
    request: R,
}

impl<'de, R: Deserialize<'de>> Deserialize<'de> for Asked<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        R::deserialize(deserializer).map(|request| Asked { tags: Tags::new(), other_tags: Tags::new(), request })
    }
}

pub struct On<T>(PhantomData<T>);

fn kind_of<T: OnResource>(named: &str) -> Kind {
    Kind::of(T::Context::KINDS, named).filter(|_| T::ANY_KIND).unwrap_or(T::KIND)
}

fn conditions<T: OnResource>(request: &T::Request, resource_tags: &Tags, keys: &mut ConditionKeys) {
    request_tags(keys, T::tags(request));
    if let Some(names) = T::tag_keys(request) {
        keys.set_many("aws:TagKeys", names.to_vec());
    }
    for (name, value) in resource_tags {
        keys.set(format!("aws:ResourceTag/{name}"), value.as_str());
    }
}

impl<T: OnResource> Operation for On<T> {
    type Context = T::Context;
    type Request = Asked<T::Request>;
    type Response = Value;
    const NAME: &'static str = T::NAME;
    const ACTION: &'static str = T::ACTION;
    const ACCESS: Access = T::ACCESS;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = T::KIND.word;
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;
    const FURTHER_ACTIONS: &'static [&'static str] = T::FURTHER_ACTIONS;

    async fn prepare(ctx: &Arc<T::Context>, call: &Call, asked: &mut Self::Request) -> Result<(), AwsError> {
        let named = T::named(&asked.request);
        asked.tags = ctx.tags(call, kind_of::<T>(named), named).await?.unwrap_or_default();
        if let Some((kind, name)) = T::makes(&asked.request) {
            asked.other_tags = ctx.tags(call, kind, name).await?.unwrap_or_default();
        }
        Ok(())
    }

    fn conditions(_ctx: &T::Context, _call: &Call, asked: &Self::Request, keys: &mut ConditionKeys) {
        conditions::<T>(&asked.request, &asked.tags, keys);
    }

    /// The other resource is authorized with its own tags.
    fn parts<'r>(_ctx: &T::Context, call: &Call, asked: &'r Self::Request) -> Vec<Part<'r>> {
        let part = |(kind, name): (Kind, &str)| Part {
            action: T::ACTION,
            resource: kind.arn(&call.scope, name),
            conditions: Box::new(|keys| conditions::<T>(&asked.request, &asked.other_tags, keys)),
            policy: None,
            owner: None,
        };
        T::makes(&asked.request).map(part).into_iter().collect()
    }

    fn further_grants(_ctx: &T::Context, call: &Call, asked: &Self::Request) -> Vec<(&'static str, Arn)> {
        T::further(call, &asked.request)
    }

    fn resources(_ctx: &T::Context, call: &Call, asked: &Self::Request) -> Vec<Arn> {
        let named = T::named(&asked.request);
        vec![kind_of::<T>(named).arn(&call.scope, named)]
    }

    async fn handle(ctx: &Arc<T::Context>, call: &Call, asked: Self::Request) -> Result<Value, AwsError> {
        T::handle(ctx, call, asked.request).await
    }
}

/// The members of [`OnResource`] that an operation's name, request, access level and kind of resource give.
#[macro_export]
macro_rules! on_resource {
    ($service:literal, $name:ident, $request:ty, $access:expr, $kind:expr) => {
        type Context = Context;
        type Request = $request;
        const NAME: &'static str = stringify!($name);
        const ACTION: &'static str = concat!($service, ":", stringify!($name));
        const ACCESS: Access = $access;
        const KIND: Kind = $kind;
    };
}
