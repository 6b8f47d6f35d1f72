//! Creates, lists and deletes buckets. Their names are unique in the region, across accounts.

use crate::attributes::{BUCKET_TAGS_MAX, tag_set};
use crate::conditions::{REQUEST_KEYS, set_request_keys};
use crate::errors::{from_store, invalid_argument, no_bucket};
use crate::objects::canonical_id;
use crate::prelude::*;
use crate::record::{BUCKETS, Garbage, PendingDeletion, bucket_key, pending_key, random_id};
use crate::settings::{OWNERSHIP, PUBLIC_ACCESS, block_all_public_access};
use breakwater_aws::{ConditionKeys, OperationEntry, entry};
use breakwater_meta::RangeRequest;
use breakwater_resources::{Names, Tag, request_tags, tagging};

const PAGE_MAX: usize = 10_000;
/// The Region that a request without a location constraint means.
const DEFAULT_REGION: &str = "us-east-1";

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

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    bucket: String,
    #[serde(default)]
    create_bucket_configuration: Value,
    #[serde(default)]
    object_lock_enabled_for_bucket: bool,
    #[serde(rename = "ACL", default)]
    acl: Option<String>,
    object_ownership: Option<String>,
    bucket_namespace: Option<String>,
    grant_full_control: Option<String>,
    grant_read: Option<String>,
    #[serde(rename = "GrantReadACP")]
    grant_read_acp: Option<String>,
    grant_write: Option<String>,
    #[serde(rename = "GrantWriteACP")]
    grant_write_acp: Option<String>,
}

const CREATE_KEYS: &Names = &Names::EMPTY
    .with_if(true, &["aws:RequestTag/${TagKey}", "aws:TagKeys"])
    .with_if(true, REQUEST_KEYS)
    .with_if(true, &["s3:locationconstraint", "s3:x-amz-acl", "s3:x-amz-bucket-namespace", "s3:x-amz-object-ownership"])
    .with_if(true, &["s3:x-amz-grant-full-control", "s3:x-amz-grant-read", "s3:x-amz-grant-read-acp"])
    .with_if(true, &["s3:x-amz-grant-write", "s3:x-amz-grant-write-acp"]);

impl CreateRequest {
    fn tags(&self) -> Vec<Tag> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let tags = self.create_bucket_configuration["Tags"].as_array().into_iter().flatten();
        tags.map(|tag| Tag { key: text(&tag["Key"]), value: text(&tag["Value"]) }).collect()
    }

    /// Returns each grant with its condition key.
    fn grants(&self) -> [(&'static str, Option<&str>); 5] {
        [
            ("s3:x-amz-grant-full-control", self.grant_full_control.as_deref()),
            ("s3:x-amz-grant-read", self.grant_read.as_deref()),
            ("s3:x-amz-grant-read-acp", self.grant_read_acp.as_deref()),
            ("s3:x-amz-grant-write", self.grant_write.as_deref()),
            ("s3:x-amz-grant-write-acp", self.grant_write_acp.as_deref()),
        ]
    }
}

pub const fn create_entry() -> OperationEntry<Context> {
    let mut entry = entry::<CreateBucket>();
    entry.other_members.refused =
        &["GrantFullControl", "GrantRead", "GrantReadACP", "GrantWrite", "GrantWriteACP", "ObjectLockEnabledForBucket"];
    entry.other_members.is_refused_by_handler = true;
    entry
}

struct CreateBucket;

impl Operation for CreateBucket {
    type Context = Context;
    type Request = CreateRequest;
    type Response = Value;
    const NAME: &'static str = "CreateBucket";
    const ACTION: &'static str = "s3:CreateBucket";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "bucket";
    const CONDITION_KEYS: &'static [&'static str] = CREATE_KEYS.as_slice();
    const FURTHER_ACTIONS: &'static [&'static str] = &["s3:TagResource"];

    fn conditions(_ctx: &Context, call: &Call, request: &CreateRequest, keys: &mut ConditionKeys) {
        set_request_keys(keys, call.content.as_deref(), call.received_unix_ms, &call.scope.account);
        request_tags(keys, Some(&request.tags()));
        let values = [
            ("s3:locationconstraint", request.create_bucket_configuration["LocationConstraint"].as_str()),
            ("s3:x-amz-acl", request.acl.as_deref()),
            ("s3:x-amz-bucket-namespace", request.bucket_namespace.as_deref()),
            ("s3:x-amz-object-ownership", request.object_ownership.as_deref()),
        ];
        for (key, value) in values.into_iter().chain(request.grants()) {
            if let Some(value) = value {
                keys.set(key, value);
            }
        }
    }

    fn further_actions(request: &CreateRequest) -> Vec<&'static str> {
        tagging("s3:TagResource", Some(&request.tags()))
    }

    fn resources(_ctx: &Context, _call: &Call, request: &CreateRequest) -> Vec<Arn> {
        vec![Arn::raw(format!("arn:aws:s3:::{}", request.bucket))]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let has_grants = request.grants().iter().any(|(_, grant)| grant.is_some());
        let name = request.bucket;
        if !is_valid_name(&name) {
            let error = AwsError::client("InvalidBucketName", "The specified bucket is not valid.");
            return Err(error.with_extra("BucketName", json!(name)));
        }
        let location = match request.create_bucket_configuration["LocationConstraint"].as_str() {
            Some(location) => location,
            // Another service of the region calls, and creates the bucket in this Region.
            None if call.content.is_none() => ctx.region.as_str(),
            None => DEFAULT_REGION,
        };
        if location != ctx.region.as_str() {
            let message = format!(
                "The {location} location constraint is incompatible for the region specific endpoint this request was sent to."
            );
            return Err(AwsError::client("IllegalLocationConstraintException", message));
        }
        if request.object_lock_enabled_for_bucket {
            return Err(errors::not_implemented("Object Lock"));
        }
        if request.object_ownership.is_some_and(|ownership| ownership != "BucketOwnerEnforced") {
            return Err(errors::not_implemented("Object ownership other than BucketOwnerEnforced"));
        }
        if request.bucket_namespace.is_some_and(|namespace| namespace != "global") {
            return Err(errors::not_implemented("An account regional namespace"));
        }
        if ["Bucket", "Location"].iter().any(|member| !request.create_bucket_configuration[member].is_null()) {
            return Err(errors::not_implemented("A directory bucket"));
        }
        if request.acl.is_some_and(|acl| acl != "private") || has_grants {
            let message = "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting";
            return Err(AwsError::client("InvalidBucketAclWithObjectOwnership", message));
        }
        let tags = json!({"TagSet": request.create_bucket_configuration["Tags"]});
        let settings = [
            (PUBLIC_ACCESS, block_all_public_access()),
            (OWNERSHIP, json!({"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]})),
        ];
        let bucket = Bucket {
            id: random_id(),
            name: name.clone(),
            account: call.scope.account.clone(),
            created_unix_ms: ctx.clock.unix_ms(),
            versioning: Versioning::Never,
            tags: tag_set(&tags, BUCKET_TAGS_MAX)?,
            policy: None,
            settings: settings.map(|(member, value)| (member.to_owned(), value.to_string())).into(),
            principal_ids: BTreeMap::new(),
            revision: 0,
        };
        let response = json!({"Location": format!("/{name}"), "BucketArn": bucket.arn(None)});
        let plan = || async {
            if let Some(found) = ctx.find_bucket(call, &name).await? {
                let is_own = found.record.account == call.scope.account;
                let (code, message) = match is_own {
                    // In this Region, AWS lets the owner repeat the request.
                    true if ctx.region.as_str() == DEFAULT_REGION => {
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
            let ops = vec![put(bucket_key(&name), &bucket)?, put(bucket.open_key(), &())?];
            Ok(Change { compares: vec![Compare::Absent(bucket_key(&name))], ops, response: response.clone() })
        };
        ctx.store().commit(call, plan).await.map(|(response, _)| response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[derive(Default)]
pub struct ListRequest {
    prefix: String,
    max_buckets: Option<usize>,
    continuation_token: Option<String>,
    bucket_region: Option<String>,
}

pub struct ListBuckets;

impl Operation for ListBuckets {
    type Context = Context;
    type Request = ListRequest;
    type Response = Value;
    const NAME: &'static str = "ListBuckets";
    const ACTION: &'static str = "s3:ListAllMyBuckets";
    const ACCESS: Access = Access::List;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "*";
    const CONDITION_KEYS: &'static [&'static str] = REQUEST_KEYS;

    fn conditions(_ctx: &Context, call: &Call, _request: &ListRequest, keys: &mut ConditionKeys) {
        set_request_keys(keys, call.content.as_deref(), call.received_unix_ms, &call.scope.account);
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &ListRequest) -> Vec<Arn> {
        vec![Arn::any()]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let limit = request.max_buckets.unwrap_or(PAGE_MAX);
        if !(1..=PAGE_MAX).contains(&limit) {
            return Err(invalid_argument("Argument max-buckets must be an integer between 1 and 10000"));
        }
        let mut all: Vec<Bucket> = ctx.store().all(call, BUCKETS.as_bytes()).await?;
        all.retain(|bucket| bucket.account == call.scope.account && bucket.name.starts_with(&request.prefix));
        if request.bucket_region.is_some_and(|region| region != ctx.region.as_str()) {
            all.clear();
        }
        if let Some(after) = request.continuation_token {
            all.retain(|bucket| bucket.name > after);
        }
        let is_truncated = all.len() > limit;
        all.truncate(limit);
        let descriptions = all.iter().map(|bucket| {
            json!({"Name": bucket.name, "CreationDate": seconds(bucket.created_unix_ms),
                   "BucketRegion": ctx.region.as_str(), "BucketArn": bucket.arn(None)})
        });
        let owner = json!({"ID": canonical_id(call.scope.account.as_str())});
        let mut response = json!({"Buckets": descriptions.collect::<Value>(), "Owner": owner});
        if !request.prefix.is_empty() {
            response["Prefix"] = json!(request.prefix);
        }
        if let Some(last) = all.last().filter(|_| is_truncated) {
            response["ContinuationToken"] = json!(last.name);
        }
        Ok(response)
    }
}

pub struct HeadBucket;

impl OnBucket for HeadBucket {
    type Request = NoFields;
    on_bucket!(HeadBucket, Access::List, Plane::Control, "ListBucket");

    async fn handle(
        ctx: &Arc<Context>,
        _call: &Call,
        bucket: Bucket,
        _input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        Ok(json!({"BucketRegion": ctx.region.as_str(), "BucketArn": bucket.arn(None)}))
    }
}

pub struct GetBucketLocation;

impl OnBucket for GetBucketLocation {
    type Request = NoFields;
    on_bucket!(GetBucketLocation, Access::Read, Plane::Control);

    async fn handle(
        ctx: &Arc<Context>,
        _call: &Call,
        _bucket: Bucket,
        _input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let region = Some(ctx.region.as_str()).filter(|region| *region != DEFAULT_REGION).unwrap_or_default();
        Ok(json!({"LocationConstraint": region}))
    }
}

async fn is_empty(ctx: &Context, call: &Call, bucket: &Bucket) -> Result<bool, AwsError> {
    for prefix in [bucket.objects(), bucket.all_versions()] {
        let page = ctx.meta.range(RangeRequest::prefix(&prefix, 1), call.deadline).await.map_err(|e| from_store(&e))?;
        if !page.entries.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

pub struct DeleteBucket;

impl OnBucket for DeleteBucket {
    type Request = NoFields;
    on_bucket!(DeleteBucket, Access::Write, Plane::Control);

    /// The bucket first stops accepting objects, so that it is still empty when its record is deleted.
    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        _input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let not_empty = || {
            let message = "The bucket you tried to delete is not empty";
            AwsError::new("BucketNotEmpty", 409, message).with_extra("BucketName", json!(bucket.name))
        };
        if !is_empty(ctx, call, &bucket).await? {
            return Err(not_empty());
        }
        let open = bucket.open_key();
        ctx.write(call, vec![], vec![Op::Delete { key: open.clone() }]).await?;
        if !is_empty(ctx, call, &bucket).await? {
            let compares = vec![Compare::Exists(bucket_key(&bucket.name))];
            ctx.write(call, compares, vec![put(open, &())?]).await?;
            return Err(not_empty());
        }
        let uploads =
            PendingDeletion { not_before_unix_ms: 0, garbage: Garbage::Uploads { bucket: bucket.id.clone() } };
        let plan = || async {
            let found = ctx.find_bucket(call, &bucket.name).await?.filter(|found| found.record.id == bucket.id);
            let found = found.ok_or_else(|| no_bucket(&bucket.name))?;
            if !is_empty(ctx, call, &bucket).await? {
                return Err(not_empty());
            }
            let ops = vec![found.delete(), put(pending_key(&bucket.account, &bucket.id), &uploads)?];
            Ok(Change { compares: vec![found.unchanged(), Compare::Absent(open.clone())], ops, response: json!({}) })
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
