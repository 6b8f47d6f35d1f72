//! Operations on one topic: its tags and its policy are looked up before the caller's rights are weighed.

use crate::context::{Context, parts};
use crate::record::{Place, Topic};
use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Plane, ResourcePolicy};
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaClient, MetaError};
use breakwater_policy::{Policy, Use};
use breakwater_resources::{Tag, request_tags};
use breakwater_types::Scope;
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer};
use serde_json::Value;
use std::future::Future;
use std::marker::PhantomData;
use std::sync::Arc;
use tokio::time::Instant;

const CONDITION_KEYS: &[&str] =
    &["aws:RequestTag/${TagKey}", "aws:ResourceTag/${TagKey}", "aws:TagKeys", "sns:Endpoint", "sns:Protocol"];
const NOBODY: &str =
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Principal":"*","Action":"*","Resource":"*"}}"#;

pub trait OnTopic: 'static {
    type Request: DeserializeOwned + Send + Sync + 'static;
    const NAME: &'static str;
    const ACTION: &'static str;
    const ACCESS: Access;
    const PLANE: Plane = Plane::Control;

    /// The topic's ARN, or that of a subscription to it.
    fn arn(call: &Call, request: &Self::Request) -> String;

    fn tags(_request: &Self::Request) -> Option<&[Tag]> {
        None
    }

    fn tag_keys(_request: &Self::Request) -> Option<&[String]> {
        None
    }

    /// The protocol and endpoint of a new subscription.
    fn subscriber(_request: &Self::Request) -> Option<(&str, &str)> {
        None
    }

    fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        request: Self::Request,
    ) -> impl Future<Output = Result<Value, AwsError>> + Send;
}

/// A request, with the rules of the topic that it is about.
pub struct Asked<R> {
    rules: TopicPermissions,
    request: R,
}

impl<'de, R: Deserialize<'de>> Deserialize<'de> for Asked<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        R::deserialize(deserializer).map(|request| Asked { rules: TopicPermissions::default(), request })
    }
}

/// What a topic itself adds to a decision about who may use it: its tags and its policy.
#[derive(Default)]
pub struct TopicPermissions {
    tags: Vec<(String, String)>,
    pub policy: Option<ResourcePolicy>,
}

impl TopicPermissions {
    fn of(topic: &Topic) -> Self {
        // One that can't be read denies everything.
        let parse = |document: &String| {
            Policy::parse(document, Use::Resource).or_else(|_| Policy::parse(NOBODY, Use::Resource)).ok()
        };
        let policy = topic.attributes.get("Policy").and_then(parse);
        TopicPermissions {
            tags: topic.tags.iter().map(|(name, value)| (format!("aws:ResourceTag/{name}"), value.clone())).collect(),
            policy: policy.map(|policy| ResourcePolicy { policy: Arc::new(policy), must_allow: false }),
        }
    }

    /// For callers outside of SNS's operations. None if the topic doesn't exist.
    pub async fn find(
        meta: &MetaClient,
        scope: &Scope,
        topic: &str,
        deadline: Instant,
    ) -> Result<Option<Self>, MetaError> {
        let entry = meta.get(&Place(scope).topic(topic), deadline).await?;
        let topic = entry.map(|entry| from_stored::<Topic>(&entry.value)).transpose().map_err(MetaError::Invalid)?;
        Ok(topic.as_ref().map(TopicPermissions::of))
    }

    pub fn conditions(&self, keys: &mut ConditionKeys) {
        for (name, value) in &self.tags {
            keys.set(name.clone(), value.as_str());
        }
    }
}

pub struct On<T>(PhantomData<T>);

impl<T: OnTopic> Operation for On<T> {
    type Context = Context;
    type Request = Asked<T::Request>;
    type Response = Value;
    const NAME: &'static str = T::NAME;
    const ACTION: &'static str = T::ACTION;
    const ACCESS: Access = T::ACCESS;
    const PLANE: Plane = T::PLANE;
    const RESOURCE_TYPE: &'static str = "topic";
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    async fn prepare(ctx: &Arc<Context>, call: &Call, asked: &mut Self::Request) -> Result<(), AwsError> {
        // What isn't an ARN of here is refused when the caller's rights are known.
        let arn = T::arn(call, &asked.request);
        if let Ok((name, _)) = parts(&call.scope, "TopicArn", &arn) {
            let found = ctx.store().find::<Topic>(call, Place(&call.scope).topic(name)).await?;
            asked.rules = found.map(|found| TopicPermissions::of(&found.record)).unwrap_or_default();
        }
        Ok(())
    }

    fn conditions(_ctx: &Context, _call: &Call, asked: &Self::Request, keys: &mut ConditionKeys) {
        request_tags(keys, T::tags(&asked.request));
        if let Some(names) = T::tag_keys(&asked.request) {
            keys.set_many("aws:TagKeys", names.to_vec());
        }
        asked.rules.conditions(keys);
        if let Some((protocol, endpoint)) = T::subscriber(&asked.request) {
            keys.set("sns:Protocol", protocol);
            keys.set("sns:Endpoint", endpoint);
        }
    }

    fn resource_policy(_ctx: &Context, _call: &Call, asked: &Self::Request) -> Option<ResourcePolicy> {
        asked.rules.policy.clone()
    }

    fn resources(_ctx: &Context, call: &Call, asked: &Self::Request) -> Vec<Arn> {
        // Policies name the topic of a subscription.
        let arn = T::arn(call, &asked.request);
        vec![Arn::raw(arn.split(':').take(6).collect::<Vec<_>>().join(":"))]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, asked: Self::Request) -> Result<Value, AwsError> {
        T::handle(ctx, call, asked.request).await
    }
}
