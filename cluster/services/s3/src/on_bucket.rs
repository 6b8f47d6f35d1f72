//! The adapter for operations on a bucket or an object. It loads the bucket, and the object if there is one, before
//! authorization, because their owner, policy and tags decide the result.

use crate::errors::{invalid_request, no_bucket};
use crate::prelude::*;
use crate::{checksums, conditions, encryption, members, policies};
use breakwater_aws::{ConditionKeys, Decisions, OperationEntry, Part, ResourcePolicy};
use breakwater_resources::Names;
use serde::de::{DeserializeOwned, Deserializer};
use std::future::Future;
use std::marker::PhantomData;

const KEY_BYTES_MAX: usize = 1_024;

pub trait OnBucket: 'static {
    type Request: DeserializeOwned + Send + Sync + 'static;
    const NAME: &'static str;
    const ACTION: &'static str;
    const ACCESS: Access;
    const PLANE: Plane;
    const MEMBERS: &'static Members = &Members::BUCKET;
    /// Replaces the action if the request names a version.
    const VERSION_ACTION: Option<&'static str> = None;
    /// The other actions that a request may need, including [`OnBucket::VERSION_ACTION`].
    const FURTHER_ACTIONS: &'static [&'static str] = &[];
    /// Whether it acts on an existing object, whose tags are then `s3:ExistingObjectTag`. As at AWS, overwrites and
    /// deletions don't have that key.
    const LOADS_OBJECT: bool = false;
    /// Whether a missing object is reported as AccessDenied to a caller who may not list the bucket.
    const HIDES_MISSING_OBJECT: bool = false;
    /// Whether the request's tags go on a new object, which requires `s3:PutObjectTagging`.
    const TAGS_NEW_OBJECT: bool = false;

    /// The objects that the request's body names. Each is authorized separately.
    fn objects(_request: &Self::Request) -> Vec<ObjectName<'_>> {
        Vec::new()
    }

    fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<Self::Request>,
    ) -> impl Future<Output = Result<Value, AwsError>> + Send;
}

/// Returns the operation's line in the service's list.
pub const fn bucket_entry<T: OnBucket>() -> OperationEntry<Context> {
    let mut entry = breakwater_aws::entry::<Adapter<T>>();
    entry.other_members = T::MEMBERS.listed();
    entry
}

#[derive(Clone, Copy)]
pub struct ObjectName<'r> {
    pub key: &'r str,
    pub version: Option<&'r str>,
    /// The ETag that an entry of a batch requires.
    pub if_match: Option<&'r str>,
}

/// The request type of operations that read all their members from [`Input::members`].
#[derive(Deserialize)]
pub struct NoFields {}

/// The source of a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub bucket: String,
    pub key: String,
    pub version: Option<String>,
}

impl Source {
    /// Parses `bucket/key%20of%20it?versionId=x`, with or without a leading slash.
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

/// A bucket and one of its objects, as they were stored when the request arrived.
struct Target {
    bucket: Bucket,
    policy: Option<ResourcePolicy>,
    /// None if the operation loads no object. An error is returned only after authorization.
    object: Option<Result<Object, AwsError>>,
}

impl Target {
    #[breakwater_build::boxed]
    async fn load(
        ctx: &Context,
        call: &Call,
        operation: &'static str,
        name: &str,
        expected_owner: Option<&Value>,
        object: Option<(&str, Option<&str>)>,
    ) -> Result<Target, AwsError> {
        let bucket = ctx.find_bucket(call, name).await?.ok_or_else(|| no_bucket(name))?.record;
        members::check_owner(expected_owner.and_then(Value::as_str), &bucket)?;
        let object = match object {
            Some(object) => Some(ctx.version(call, &bucket, object).await),
            None => None,
        };
        Ok(Target { policy: policies::for_caller(call, &bucket, operation), bucket, object })
    }

    fn object(&self) -> Result<Object, AwsError> {
        self.object.clone().unwrap_or_else(|| Err(AwsError::internal("the operation loads no object")))
    }
}

/// A request, with the records that were loaded to authorize it.
pub struct Input<R> {
    target: Option<Target>,
    source_target: Option<Target>,
    may_list: bool,
    /// How the upload that the request adds to is encrypted, as members of its first request.
    upload_members: BTreeMap<String, String>,
    /// Empty for an operation on the bucket.
    pub key: String,
    pub version: Option<String>,
    pub source: Option<Source>,
    /// In the order of [`OnBucket::objects`].
    pub decisions: Decisions,
    pub members: Map<String, Value>,
    pub request: R,
}

impl<R> Input<R> {
    /// Returns the version that the request was authorized for. Reading it again could find one with other tags.
    pub fn object(&self) -> Result<Object, AwsError> {
        let target = self.target.as_ref().ok_or_else(|| AwsError::internal("the bucket wasn't loaded"))?;
        target.object().map_err(|e| if self.may_list || e.status != 404 { e } else { errors::denied() })
    }

    /// Like [`Input::object`], for the source of a copy.
    pub fn source_object(&self) -> Result<(Bucket, Object), AwsError> {
        let target = self.source_target.as_ref().ok_or_else(|| invalid_request("The request has no copy source."))?;
        Ok((target.bucket.clone(), target.object()?))
    }

    fn object_name(&self) -> Option<ObjectName<'_>> {
        (!self.key.is_empty()).then(|| ObjectName { key: &self.key, version: self.version.as_deref(), if_match: None })
    }

    fn source_name(&self) -> Option<ObjectName<'_>> {
        let source = self.source.as_ref()?;
        Some(ObjectName { key: &source.key, version: source.version.as_deref(), if_match: None })
    }
}

impl<'de, R: DeserializeOwned> Deserialize<'de> for Input<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let members = Map::deserialize(deserializer)?;
        let text = |name: &str| members.get(name).and_then(Value::as_str).map(str::to_owned);
        let source = text("CopySource").map(|source| {
            Source::parse(&source).ok_or_else(|| serde::de::Error::custom("CopySource must name a bucket and a key"))
        });
        let request = serde_json::from_value(Value::Object(members.clone())).map_err(serde::de::Error::custom)?;
        Ok(Input {
            target: None,
            source_target: None,
            may_list: true,
            upload_members: BTreeMap::new(),
            key: text("Key").unwrap_or_default(),
            version: text("VersionId"),
            source: source.transpose()?,
            decisions: Vec::new(),
            members,
            request,
        })
    }
}

struct Adapter<T>(PhantomData<T>);

impl<T: OnBucket> Adapter<T> {
    const KEYS: &'static Names = &conditions::keys_of::<T>();

    /// Builds the permission for an action on an object, or on the bucket if `object` is None.
    fn part<'r>(
        call: &Call,
        input: &'r Input<T::Request>,
        action: &'static str,
        target: &'r Target,
        object: Option<ObjectName<'r>>,
    ) -> Part<'r> {
        let (content, received_unix_ms) = (call.content.clone(), call.received_unix_ms);
        let conditions = move |keys: &mut ConditionKeys| {
            let listed = Self::KEYS.as_slice();
            conditions::set_request_keys(keys, content.as_deref(), received_unix_ms, &target.bucket.account);
            conditions::set_encryption_keys(keys, &input.upload_members);
            conditions::set_member_keys(keys, T::NAME, listed, &input.members);
            conditions::set_bucket_tags(keys, &target.bucket);
            let Some(ObjectName { version, if_match, .. }) = object else { return };
            for (key, value) in [(conditions::VERSION_ID, version), (conditions::IF_MATCH, if_match)] {
                if let Some(value) = value.filter(|_| listed.contains(&key)) {
                    keys.set(key, value);
                }
            }
            if let Some(Ok(object)) = &target.object {
                conditions::set_existing_object_tags(keys, &object.attributes.tags);
            }
        };
        Part {
            action,
            resource: Arn::raw(target.bucket.arn(object.map(|object| object.key))),
            conditions: Box::new(conditions),
            policy: target.policy.clone(),
            owner: Some(target.bucket.account.clone()),
        }
    }
}

impl<T: OnBucket> Operation for Adapter<T> {
    type Context = Context;
    type Request = Input<T::Request>;
    type Response = Value;
    const NAME: &'static str = T::NAME;
    const ACTION: &'static str = T::ACTION;
    const ACCESS: Access = T::ACCESS;
    const PLANE: Plane = T::PLANE;
    const RESOURCE_TYPE: &'static str =
        if T::MEMBERS.has("Key") || T::MEMBERS.has("Delete") { "object" } else { "bucket" };
    const CONDITION_KEYS: &'static [&'static str] = Self::KEYS.as_slice();
    const FURTHER_ACTIONS: &'static [&'static str] = T::FURTHER_ACTIONS;

    fn validate(_call: &Call, input: &Self::Request) -> Result<(), AwsError> {
        let keys = T::objects(&input.request).into_iter().map(|object| object.key);
        for key in keys.chain([&*input.key]) {
            if key.len() > KEY_BYTES_MAX {
                return Err(AwsError::client("KeyTooLongError", "Your key is too long"));
            }
            if key.contains('\0') {
                return Err(invalid_request("A key can't contain the character NUL."));
            }
        }
        Ok(())
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, input: &mut Self::Request) -> Result<(), AwsError> {
        let name = input.members.get("Bucket").and_then(Value::as_str).unwrap_or_default();
        let object = T::LOADS_OBJECT.then(|| (&*input.key, input.version.as_deref()));
        let owner = input.members.get("ExpectedBucketOwner");
        let target = Target::load(ctx, call, T::NAME, name, owner, object).await?;
        if conditions::adds_to_upload::<T>() {
            let id = input.members.get("UploadId").and_then(Value::as_str).unwrap_or_default();
            input.upload_members = ctx.policy_members(call, &target.bucket, (&input.key, id)).await?;
        }
        input.target = Some(target);
        if let Some(Source { bucket, key, version }) = input.source.as_ref().filter(|_| T::MEMBERS.has("CopySource")) {
            let (owner, object) = (input.members.get("ExpectedSourceBucketOwner"), Some((&**key, version.as_deref())));
            input.source_target = Some(Target::load(ctx, call, T::NAME, bucket, owner, object).await?);
        }
        Ok(())
    }

    fn parts<'r>(_ctx: &Context, call: &Call, input: &'r Self::Request) -> Vec<Part<'r>> {
        let Some(target) = &input.target else { return Vec::new() };
        let own_part = |object: Option<ObjectName<'r>>| {
            let has_version = object.is_some_and(|object| object.version.is_some());
            Self::part(call, input, T::VERSION_ACTION.filter(|_| has_version).unwrap_or(T::ACTION), target, object)
        };
        let objects = T::objects(&input.request);
        if !objects.is_empty() {
            return objects.into_iter().map(Some).map(own_part).collect();
        }
        let mut parts = vec![own_part(input.object_name())];
        if let Some((source, object)) = input.source_target.as_ref().zip(input.source_name()) {
            let action = if object.version.is_some() { "s3:GetObjectVersion" } else { "s3:GetObject" };
            parts.push(Self::part(call, input, action, source, Some(object)));
        }
        if T::TAGS_NEW_OBJECT && input.members.contains_key("Tagging") {
            parts.push(Self::part(call, input, "s3:PutObjectTagging", target, input.object_name()));
        }
        if T::HIDES_MISSING_OBJECT {
            parts.push(Self::part(call, input, "s3:ListBucket", target, None));
        }
        parts
    }

    fn decided(input: &mut Self::Request, mut decisions: Decisions) -> Result<(), AwsError> {
        if decisions.is_empty() {
            return Err(AwsError::internal("the request wasn't authorized for any resource"));
        }
        if !T::objects(&input.request).is_empty() {
            input.decisions = decisions;
            return Ok(());
        }
        if T::HIDES_MISSING_OBJECT {
            input.may_list = decisions.pop().is_some_and(|decision| decision.is_ok());
        }
        decisions.into_iter().collect()
    }

    /// Every resource is a part, because each has its own owner, policy and tags.
    fn resources(_ctx: &Context, _call: &Call, _input: &Self::Request) -> Vec<Arn> {
        Vec::new()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, mut input: Self::Request) -> Result<Value, AwsError> {
        let bucket =
            input.target.as_ref().ok_or_else(|| AwsError::internal("the bucket wasn't loaded"))?.bucket.clone();
        T::MEMBERS.apply(&mut input.members)?;
        checksums::check_document(call, T::NAME == "CompleteMultipartUpload").await?;
        let key_digest = input.members.get("SSECustomerKeyMD5").cloned();
        Ok(encryption::add_key_digest(T::handle(ctx, call, bucket, input).await?, key_digest))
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
        for invalid in ["", "b", "/b/", "//k", "b/%ff"] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }
}
