//! Operations on a bucket or on an object in it: the bucket is looked up first, since its policy and its owner decide who may.

use crate::errors::{no_bucket, request};
use crate::prelude::*;
use crate::{checksums, options, policies};
use breakwater_aws::{ConditionKeys, Decisions, Part, ResourcePolicy};
use serde::de::{DeserializeOwned, Deserializer};
use std::future::Future;
use std::marker::PhantomData;

const CONDITION_KEYS: &[&str] = &{
    let mut names = [""; policies::KEYS.len()];
    let mut at = 0;
    while at < names.len() {
        names[at] = policies::KEYS[at].0;
        at += 1;
    }
    names
};
const KEY_BYTES_MAX: usize = 1_024;
const LIST: &str = "s3:ListBucket";
const TAG: &str = "s3:PutObjectTagging";

pub trait OnBucket: 'static {
    type Request: DeserializeOwned + Send + Sync + 'static;
    const NAME: &'static str;
    const ACTION: &'static str;
    const ACCESS: Access;
    const PLANE: Plane;
    /// In place of the action where the request names a version.
    const OF_VERSION: Option<&'static str> = None;
    /// Further actions: those of [`OnBucket::OF_VERSION`], and those that copies and reads need.
    const FURTHER: &'static [&'static str] = &[];
    /// Whether who may not list the bucket isn't told that an object is missing.
    const HIDES: bool = false;
    /// Whether tags in the request are those of a new object, which takes a right of its own.
    const TAGS: bool = false;

    /// Keys in the request's body: each is allowed or refused by itself.
    fn keys(_request: &Self::Request) -> Vec<(&str, Option<&str>)> {
        Vec::new()
    }

    fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        asked: Asked<Self::Request>,
    ) -> impl Future<Output = Result<Value, AwsError>> + Send;
}

/// Where a copy comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub bucket: String,
    pub key: String,
    pub version: Option<String>,
}

impl Source {
    /// As `bucket/key%20of%20it?versionId=x`, with or without a slash before it.
    fn parse(text: &str) -> Option<Source> {
        let (path, version) = match text.rsplit_once("?versionId=") {
            Some((path, version)) => (path, Some(version.to_owned())),
            None => (text, None),
        };
        let path = decoded(path)?;
        let (bucket, key) = path.strip_prefix('/').unwrap_or(&path).split_once('/')?;
        (!bucket.is_empty() && !key.is_empty()).then(|| Source { bucket: bucket.into(), key: key.into(), version })
    }
}

pub fn decoded(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [first, more @ ..] = rest {
        rest = more;
        match (first, more) {
            (b'%', [high, low, after @ ..]) => {
                let digit = |byte: &u8| char::from(*byte).to_digit(16).map(|digit| digit as u8);
                bytes.push(digit(high)? << 4 | digit(low)?);
                rest = after;
            }
            _ => bytes.push(*first),
        }
    }
    String::from_utf8(bytes).ok()
}

/// A request, with what had to be looked up to weigh the caller's rights.
pub struct Asked<R> {
    name: String,
    owner: Option<String>,
    bucket: Option<Bucket>,
    /// The policy of the bucket, and that of the source's.
    policies: [Option<ResourcePolicy>; 2],
    limits: BTreeMap<&'static str, String>,
    /// Empty where the bucket is meant.
    pub key: String,
    pub version: Option<String>,
    pub source: Option<Source>,
    pub source_bucket: Option<Bucket>,
    pub may_list: bool,
    /// In the order of [`OnBucket::keys`].
    pub decisions: Decisions,
    pub members: Map<String, Value>,
    pub request: R,
}

impl<'de, R: DeserializeOwned> Deserialize<'de> for Asked<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let members = Map::deserialize(deserializer)?;
        let text = |name: &str| members.get(name).and_then(Value::as_str).map(str::to_owned);
        let told = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let limits = policies::KEYS.iter().filter_map(|(key, member)| Some((*key, told(members.get(*member)?))));
        let limits = limits.collect();
        let source = text("CopySource").map(|source| {
            Source::parse(&source).ok_or_else(|| serde::de::Error::custom("CopySource is no bucket and key"))
        });
        let request = serde_json::from_value(Value::Object(members.clone())).map_err(serde::de::Error::custom)?;
        Ok(Asked {
            name: text("Bucket").unwrap_or_default(),
            owner: text("ExpectedBucketOwner"),
            bucket: None,
            policies: [None, None],
            limits,
            key: text("Key").unwrap_or_default(),
            version: text("VersionId"),
            source: source.transpose()?,
            source_bucket: None,
            may_list: true,
            decisions: Vec::new(),
            members,
            request,
        })
    }
}

pub struct On<T>(PhantomData<T>);

fn part<'r, R>(
    asked: &'r Asked<R>,
    action: &'static str,
    bucket: &Bucket,
    policy: usize,
    key: Option<&str>,
) -> Part<'r> {
    let conditions = move |keys: &mut ConditionKeys| {
        for (name, value) in &asked.limits {
            keys.set(*name, value.as_str());
        }
    };
    Part {
        action,
        resource: Arn::raw(bucket.arn(key)),
        conditions: Box::new(conditions),
        policy: asked.policies[policy].clone(),
        owner: Some(bucket.account.clone()),
    }
}

impl<T: OnBucket> Operation for On<T> {
    type Context = Context;
    type Request = Asked<T::Request>;
    type Response = Value;
    const NAME: &'static str = T::NAME;
    const ACTION: &'static str = T::ACTION;
    const ACCESS: Access = T::ACCESS;
    const PLANE: Plane = T::PLANE;
    const RESOURCE_TYPE: &'static str = "bucket, object";
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;
    const FURTHER_ACTIONS: &'static [&'static str] = T::FURTHER;

    fn validate(_call: &Call, asked: &Self::Request) -> Result<(), AwsError> {
        let keys = T::keys(&asked.request).into_iter().map(|(key, _)| key);
        for key in keys.chain([&*asked.key]) {
            if key.len() > KEY_BYTES_MAX {
                return Err(AwsError::client("KeyTooLongError", "Your key is too long"));
            }
            if key.contains('\0') {
                return Err(request("A key can't contain the character NUL."));
            }
        }
        Ok(())
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, asked: &mut Self::Request) -> Result<(), AwsError> {
        let found = ctx.find_bucket(call, &asked.name).await?.ok_or_else(|| no_bucket(&asked.name))?.record;
        options::check_owner(asked.owner.as_deref(), &found)?;
        if let Some(source) = &asked.source {
            let found = ctx.find_bucket(call, &source.bucket).await?.ok_or_else(|| no_bucket(&source.bucket))?.record;
            asked.policies[1] = policies::of(call, &found, T::NAME);
            let owner = asked.members.get("ExpectedSourceBucketOwner").and_then(Value::as_str);
            options::check_owner(owner, &found)?;
            asked.source_bucket = Some(found);
        }
        asked.policies[0] = policies::of(call, &found, T::NAME);
        asked.bucket = Some(found);
        Ok(())
    }

    fn parts<'r>(_ctx: &Context, _call: &Call, asked: &'r Self::Request) -> Vec<Part<'r>> {
        let Some(bucket) = &asked.bucket else { return Vec::new() };
        let action = |version: Option<&str>| T::OF_VERSION.filter(|_| version.is_some()).unwrap_or(T::ACTION);
        let keys = T::keys(&asked.request);
        if !keys.is_empty() {
            let of = |(key, version): (&str, _)| part(asked, action(version), bucket, 0, Some(key));
            return keys.into_iter().map(of).collect();
        }
        let key = Some(&*asked.key).filter(|key| !key.is_empty());
        let mut all = vec![part(asked, action(asked.version.as_deref()), bucket, 0, key)];
        if let (Some(source), Some(bucket)) = (&asked.source, &asked.source_bucket) {
            let read = if source.version.is_some() { "s3:GetObjectVersion" } else { "s3:GetObject" };
            all.push(part(asked, read, bucket, 1, Some(&source.key)));
        }
        if T::TAGS && asked.members.contains_key("Tagging") {
            all.push(part(asked, TAG, bucket, 0, key));
        }
        if T::HIDES {
            all.push(part(asked, LIST, bucket, 0, None));
        }
        all
    }

    fn decided(asked: &mut Self::Request, mut decisions: Decisions) -> Result<(), AwsError> {
        if decisions.is_empty() {
            return Err(AwsError::internal("nothing was asked of the authorizer"));
        }
        if !T::keys(&asked.request).is_empty() {
            asked.decisions = decisions;
            return Ok(());
        }
        if T::HIDES {
            asked.may_list = decisions.pop().is_some_and(|decision| decision.is_ok());
        }
        decisions.into_iter().collect()
    }

    fn resources(_ctx: &Context, _call: &Call, _asked: &Self::Request) -> Vec<Arn> {
        // All that is asked for stands in the parts.
        Vec::new()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, mut asked: Self::Request) -> Result<Value, AwsError> {
        let bucket = asked.bucket.take().ok_or_else(|| AwsError::internal("a bucket that wasn't looked up"))?;
        options::check(&asked.members)?;
        checksums::check_document(call, T::NAME == "CompleteMultipartUpload").await?;
        T::handle(ctx, call, bucket, asked).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_of_copies_are_decoded() {
        let parse = |text| Source::parse(text).map(|s| (s.bucket, s.key, s.version.unwrap_or_default()));
        let is = |bucket: &str, key: &str, version: &str| Some((bucket.to_owned(), key.to_owned(), version.to_owned()));
        assert_eq!(parse("/b/a/c%20d%2B+"), is("b", "a/c d++", ""));
        assert_eq!(parse("b/k?versionId=3"), is("b", "k", "3"));
        assert_eq!(parse("b%2Fk%3FversionId=3"), is("b", "k?versionId=3", ""));
        for wrong in ["", "b", "/b/", "//k", "b/%ff"] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
