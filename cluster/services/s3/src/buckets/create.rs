//! CreateBucket.

use super::DEFAULT_REGION;
use crate::acl::{AclHeaders, BucketAclHeaders, OWNERSHIP, Ownership, conflicts_with_ownership};
use crate::admission::admit;
use crate::attributes::{BUCKET_TAGS_MAX, tag_set};
use crate::conditions::{REQUEST_KEYS, set_keys, set_request_keys};
use crate::errors::invalid_value;
use crate::prelude::*;
use crate::record::{bucket_key, random_id};
use crate::settings::{PUBLIC_ACCESS, block_all_public_access};
use breakwater_resources::{Names, Tag, request_tags, system_tags};
use serde::de::IgnoredAny;

const KEYS: &[&str] = &["s3:locationconstraint", "s3:x-amz-bucket-namespace", "s3:x-amz-object-ownership"];
const ALL_KEYS: &Names = &Names::EMPTY
    .with_if(true, &["aws:RequestTag/${TagKey}", "aws:TagKeys"])
    .with_if(true, REQUEST_KEYS)
    .with_if(true, KEYS)
    .with_if(true, AclHeaders::KEYS)
    .with_if(true, BucketAclHeaders::KEYS);

fn is_valid_name(name: &str) -> bool {
    let is_edge = |byte: Option<&u8>| byte.is_some_and(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    let bytes = name.as_bytes();
    (3..=63).contains(&bytes.len())
        && bytes.iter().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b".-".contains(byte))
        && is_edge(bytes.first())
        && is_edge(bytes.last())
        && !name.contains("..")
        && name.parse::<std::net::Ipv4Addr>().is_err()
        && !name.starts_with("xn--")
        && !name.ends_with("-s3alias")
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Configuration {
    location_constraint: Option<String>,
    tags: Vec<Tag>,
    /// These two describe a directory bucket.
    bucket: Option<IgnoredAny>,
    location: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    bucket: String,
    #[serde(default, rename = "CreateBucketConfiguration")]
    configuration: Configuration,
    #[serde(default)]
    object_lock_enabled_for_bucket: bool,
    object_ownership: Option<String>,
    bucket_namespace: Option<String>,
    #[serde(flatten)]
    acl: BucketAclHeaders,
}

impl CreateRequest {
    fn check_location(&self, ctx: &Context, call: &Call) -> Result<(), AwsError> {
        let region = ctx.region.as_str();
        let location = match self.configuration.location_constraint.as_deref().filter(|name| !name.is_empty()) {
            Some(location) if location == region => return Ok(()),
            Some(location) => location,
            // Another service of the region calls, and creates the bucket in this Region.
            None if call.content.is_none() || region == DEFAULT_REGION => return Ok(()),
            None => "unspecified",
        };
        let message = format!(
            "The {location} location constraint is incompatible for the region specific endpoint this request was sent to."
        );
        Err(AwsError::client("IllegalLocationConstraintException", message))
    }

    /// Validates the request, and returns the bucket's record.
    fn new_bucket(&self, ctx: &Context, call: &Call) -> Result<Bucket, AwsError> {
        if !is_valid_name(&self.bucket) {
            let error = AwsError::client("InvalidBucketName", "The specified bucket is not valid.");
            return Err(error.with_extra("BucketName", json!(self.bucket)));
        }
        self.check_location(ctx, call)?;
        if self.bucket_namespace.as_ref().is_some_and(|namespace| namespace != "global") {
            return Err(errors::not_implemented("An account regional namespace"));
        }
        if self.configuration.bucket.or(self.configuration.location).is_some() {
            return Err(errors::not_implemented("A directory bucket"));
        }
        let ownership = self.object_ownership.as_deref().map_or(Ok(Ownership::BucketOwnerEnforced), |name| {
            let header = "x-amz-object-ownership";
            Ownership::parse(name)
                .ok_or_else(|| invalid_value(header, name, format!("Invalid {header} header: {name}")))
        })?;
        let settings = [(PUBLIC_ACCESS, block_all_public_access().to_string()), (OWNERSHIP, ownership.controls())];
        let mut bucket = Bucket {
            id: random_id(),
            name: self.bucket.clone(),
            account: call.scope.account.clone(),
            created_unix_ms: ctx.clock.unix_ms(),
            versioning: Versioning::Never,
            tags: system_tags(call).into_iter().chain(tag_set(&self.configuration.tags, BUCKET_TAGS_MAX)?).collect(),
            policy: None,
            settings: settings.map(|(member, value)| (member.to_owned(), value)).into(),
            principal_ids: BTreeMap::new(),
            revision: 0,
            account_blocks: Vec::new(),
        };
        let owner = bucket.owner_id();
        if let Some(acl) = self.acl.acl(&owner, &owner)?.filter(|acl| !acl.is_private()) {
            if !bucket.has_acls() {
                return Err(conflicts_with_ownership());
            }
            if acl.is_public() {
                let message = "Bucket cannot have public ACLs set with BlockPublicAccess enabled";
                return Err(AwsError::client("InvalidBucketAclWithBlockPublicAccessError", message));
            }
            bucket.set_acl(&acl);
        }
        if self.object_lock_enabled_for_bucket {
            bucket.versioning = Versioning::Enabled;
            bucket.enable_object_lock(None);
        }
        if bucket.has_acls() || bucket.has_object_lock() {
            ctx.check_upgraded()?;
        }
        Ok(bucket)
    }
}

pub struct CreateBucket;

impl Operation for CreateBucket {
    type Context = Context;
    type Request = CreateRequest;
    type Response = Value;
    const NAME: &'static str = "CreateBucket";
    const ACTION: &'static str = "s3:CreateBucket";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "bucket";
    const CONDITION_KEYS: &'static [&'static str] = ALL_KEYS.as_slice();
    const FURTHER_ACTIONS: &'static [&'static str] = &[
        "s3:PutBucketAcl",
        "s3:PutBucketObjectLockConfiguration",
        "s3:PutBucketOwnershipControls",
        "s3:PutBucketVersioning",
        "s3:TagResource",
    ];

    fn conditions(_ctx: &Context, call: &Call, request: &CreateRequest, keys: &mut ConditionKeys) {
        set_request_keys(keys, call.content.as_deref(), call.received_unix_ms, &call.scope.account);
        request_tags(keys, Some(&request.configuration.tags));
        let location = &request.configuration.location_constraint;
        set_keys(keys, KEYS, [location, &request.bucket_namespace, &request.object_ownership]);
        request.acl.set_keys(keys);
    }

    fn further_actions(request: &CreateRequest) -> Vec<&'static str> {
        let enables_acls = request.object_ownership.as_ref().is_some_and(|name| name != "BucketOwnerEnforced");
        let (is_locked, has_tags) = (request.object_lock_enabled_for_bucket, !request.configuration.tags.is_empty());
        let needed = [request.acl.is_shared(), is_locked, enables_acls, is_locked, has_tags];
        Self::FURTHER_ACTIONS
            .iter()
            .zip(needed)
            .filter(|(_, is_needed)| *is_needed)
            .map(|(action, _)| *action)
            .collect()
    }

    fn resources(_ctx: &Context, _call: &Call, request: &CreateRequest) -> Vec<Arn> {
        vec![Arn::raw(format!("arn:aws:s3:::{}", request.bucket))]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let bucket = request.new_bucket(ctx, call)?;
        let name = request.bucket;
        let response = json!({"Location": format!("/{name}"), "BucketArn": bucket.arn(None)});
        let plan = || async {
            if let Some(found) = ctx.find_bucket(call, &name).await? {
                let is_own = found.record.account == call.scope.account;
                let (code, message) = match is_own {
                    // In this Region, AWS lets the owner repeat the request. It must not appear to enable Object Lock.
                    true if ctx.region.as_str() == DEFAULT_REGION
                        && (found.record.has_object_lock() || !bucket.has_object_lock()) =>
                    {
                        return Ok(Change { compares: vec![], ops: vec![], response: response.clone() });
                    }
                    true => (
                        "BucketAlreadyOwnedByYou",
                        "Your previous request to create the named bucket succeeded and you already own it.",
                    ),
                    false => (
                        "BucketAlreadyExists",
                        "The requested bucket name is not available. The bucket namespace is shared by all users of the system. \
                         Please select a different name and try again.",
                    ),
                };
                return Err(AwsError::new(code, 409, message).with_extra("BucketName", json!(name)));
            }
            admit(ctx, call, None, &bucket).await?;
            let ops = vec![put(bucket_key(&name), &bucket)?, put(bucket.open_key(), &())?];
            Ok(Change { compares: vec![Compare::Absent(bucket_key(&name))], ops, response: response.clone() })
        };
        ctx.store().commit(call, plan).await.map(|(response, _)| response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_names_follow_the_rules_of_aws() {
        for good in ["abc", "my.bucket-1", "111122223333", &"a".repeat(63)] {
            assert!(is_valid_name(good), "{good}");
        }
        for bad in ["ab", "Abc", "a_b", "-ab", "ab-", "a..b", "10.0.0.1", "xn--a", &"a".repeat(64), "a/b"] {
            assert!(!is_valid_name(bad), "{bad}");
        }
    }
}
