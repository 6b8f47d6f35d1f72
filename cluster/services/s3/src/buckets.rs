//! Creates, lists and deletes buckets. Their names are unique in the region, across accounts.

use crate::about::{BUCKET_TAGS_MAX, tag_set};
use crate::errors::{argument, no_bucket, of_store};
use crate::objects::{Nothing, canonical_id};
use crate::prelude::*;
use crate::record::{BUCKETS, Left, Pending, bucket_key, pending_key, random_id};
use crate::settings::{OWNERSHIP, PUBLIC_ACCESS, closed};
use breakwater_meta::RangeRequest;

const LISTED_MAX: usize = 10_000;
/// Where requests name no place.
const FIRST_REGION: &str = "us-east-1";

fn is_name(name: &str) -> bool {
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

    fn resources(_ctx: &Context, _call: &Call, request: &CreateRequest) -> Vec<Arn> {
        vec![Arn::raw(format!("arn:aws:s3:::{}", request.bucket))]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let name = request.bucket;
        if !is_name(&name) {
            let error = AwsError::client("InvalidBucketName", "The specified bucket is not valid.");
            return Err(error.with_extra("BucketName", json!(name)));
        }
        let place = match request.create_bucket_configuration["LocationConstraint"].as_str() {
            Some(place) => place,
            // A service of the region asks: it makes buckets where it is.
            None if call.content.is_none() => ctx.region.as_str(),
            None => FIRST_REGION,
        };
        if place != ctx.region.as_str() {
            let message = format!(
                "The {place} location constraint is incompatible for the region specific endpoint this request was sent to."
            );
            return Err(AwsError::client("IllegalLocationConstraintException", message));
        }
        if request.object_lock_enabled_for_bucket {
            return Err(errors::absent("Object Lock"));
        }
        if request.object_ownership.is_some_and(|ownership| ownership != "BucketOwnerEnforced") {
            return Err(errors::absent("Access control lists (any other setting than BucketOwnerEnforced)"));
        }
        if request.bucket_namespace.is_some_and(|namespace| namespace != "global") {
            return Err(errors::absent("An account's own namespace of buckets"));
        }
        if ["Bucket", "Location"].iter().any(|member| !request.create_bucket_configuration[member].is_null()) {
            return Err(errors::absent("A directory bucket"));
        }
        let grants = [
            request.grant_full_control,
            request.grant_read,
            request.grant_read_acp,
            request.grant_write,
            request.grant_write_acp,
        ];
        if request.acl.is_some_and(|acl| acl != "private") || grants.iter().any(Option::is_some) {
            let message = "Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting";
            return Err(AwsError::client("InvalidBucketAclWithObjectOwnership", message));
        }
        let tags = json!({"TagSet": request.create_bucket_configuration["Tags"]});
        let settings =
            [(PUBLIC_ACCESS, closed()), (OWNERSHIP, json!({"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}))];
        let bucket = Bucket {
            id: random_id(),
            name: name.clone(),
            account: call.scope.account.clone(),
            created_unix_ms: ctx.clock.unix_ms(),
            versioning: Versioning::Never,
            tags: tag_set(&tags, BUCKET_TAGS_MAX)?,
            policy: None,
            settings: settings.map(|(member, value)| (member.to_owned(), value.to_string())).into(),
            revision: 0,
        };
        let response = json!({"Location": format!("/{name}"), "BucketArn": bucket.arn(None)});
        let plan = || async {
            if let Some(found) = ctx.find_bucket(call, &name).await? {
                let is_own = found.record.account == call.scope.account;
                let (code, message) = match is_own {
                    // As AWS, for scripts that create it each time.
                    true if ctx.region.as_str() == FIRST_REGION => {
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

    fn resources(_ctx: &Context, _call: &Call, _request: &ListRequest) -> Vec<Arn> {
        vec![Arn::any()]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let most = request.max_buckets.unwrap_or(LISTED_MAX);
        if !(1..=LISTED_MAX).contains(&most) {
            return Err(argument("Argument max-buckets must be an integer between 1 and 10000"));
        }
        let mut all: Vec<Bucket> = ctx.store().all(call, BUCKETS.as_bytes()).await?;
        all.retain(|bucket| bucket.account == call.scope.account && bucket.name.starts_with(&request.prefix));
        if request.bucket_region.is_some_and(|region| region != ctx.region.as_str()) {
            all.clear();
        }
        if let Some(after) = request.continuation_token {
            all.retain(|bucket| bucket.name > after);
        }
        let more = all.len() > most;
        all.truncate(most);
        let told = all.iter().map(|bucket| {
            json!({"Name": bucket.name, "CreationDate": seconds(bucket.created_unix_ms), "BucketRegion": ctx.region.as_str(),
                   "BucketArn": bucket.arn(None)})
        });
        let mut response =
            json!({"Buckets": told.collect::<Value>(), "Owner": {"ID": canonical_id(call.scope.account.as_str())}});
        if !request.prefix.is_empty() {
            response["Prefix"] = json!(request.prefix);
        }
        if let Some(last) = all.last().filter(|_| more) {
            response["ContinuationToken"] = json!(last.name);
        }
        Ok(response)
    }
}

pub struct HeadBucket;

impl OnBucket for HeadBucket {
    type Request = Nothing;
    on_bucket!(HeadBucket, Access::List, Plane::Control, "ListBucket");

    async fn handle(
        ctx: &Arc<Context>,
        _call: &Call,
        bucket: Bucket,
        _asked: Asked<Nothing>,
    ) -> Result<Value, AwsError> {
        Ok(json!({"BucketRegion": ctx.region.as_str(), "BucketArn": bucket.arn(None)}))
    }
}

pub struct GetBucketLocation;

impl OnBucket for GetBucketLocation {
    type Request = Nothing;
    on_bucket!(GetBucketLocation, Access::Read, Plane::Control);

    async fn handle(
        ctx: &Arc<Context>,
        _call: &Call,
        _bucket: Bucket,
        _asked: Asked<Nothing>,
    ) -> Result<Value, AwsError> {
        let region = Some(ctx.region.as_str()).filter(|region| *region != FIRST_REGION).unwrap_or_default();
        Ok(json!({"LocationConstraint": region}))
    }
}

async fn is_empty(ctx: &Context, call: &Call, bucket: &Bucket) -> Result<bool, AwsError> {
    for prefix in [bucket.objects(), bucket.all_versions()] {
        let page = ctx.meta.range(RangeRequest::prefix(&prefix, 1), call.deadline).await.map_err(|e| of_store(&e))?;
        if !page.entries.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

pub struct DeleteBucket;

impl OnBucket for DeleteBucket {
    type Request = Nothing;
    on_bucket!(DeleteBucket, Access::Write, Plane::Control);

    /// First the bucket takes no more objects, so that it is still empty when it goes.
    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        _asked: Asked<Nothing>,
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
        let uploads = Pending { not_before_unix_ms: 0, left: Left::Uploads { bucket: bucket.id.clone() } };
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
    fn names_are_those_that_aws_takes() {
        for good in ["abc", "my.bucket-1", "111122223333", &"a".repeat(63)] {
            assert!(is_name(good), "{good}");
        }
        for bad in ["ab", "Abc", "a_b", "-ab", "ab-", "a..b", "10.0.0.1", "xn--a", &"a".repeat(64), "a/b"] {
            assert!(!is_name(bad), "{bad}");
        }
    }
}
