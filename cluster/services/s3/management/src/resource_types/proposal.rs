//! The bucket that a stack would create from CloudFormation's properties, for AWS Config's proactive rules.

use super::settings::{PUBLIC_ACCESS, complete, has_object_lock};
use breakwater_aws::Proposed;
use breakwater_descriptions::proposal::{is_true, name, number};
use breakwater_s3::acl::{canned, canonical_id};
use breakwater_s3::admission::BUCKET_TYPE;
use breakwater_s3::encryption::Rule;
use breakwater_s3::settings::block_all_public_access;
use breakwater_types::Scope;
use serde_json::{Value, json};

/// The operations of a stack, each with the one that reads its setting, and the part of the request that it returns.
const SETTINGS: [(&str, &str, &str); 10] = [
    ("PutBucketCors", "GetBucketCors", "/CORSConfiguration"),
    ("PutBucketEncryption", "GetBucketEncryption", ""),
    ("PutBucketLifecycleConfiguration", "GetBucketLifecycleConfiguration", "/LifecycleConfiguration"),
    ("PutBucketLogging", "GetBucketLogging", "/BucketLoggingStatus"),
    ("PutBucketNotificationConfiguration", "GetBucketNotificationConfiguration", "/NotificationConfiguration"),
    ("PutBucketReplication", "GetBucketReplication", ""),
    ("PutBucketVersioning", "GetBucketVersioning", "/VersioningConfiguration"),
    ("PutBucketWebsite", "GetBucketWebsite", "/WebsiteConfiguration"),
    ("PutObjectLockConfiguration", "GetObjectLockConfiguration", ""),
    ("PutPublicAccessBlock", "GetPublicAccessBlock", ""),
];

/// Templates may write numbers and flags as strings, and a request has no null members.
fn normalize(value: &mut Value) {
    if let Value::Object(members) = value {
        members.retain(|_, member| !member.is_null());
        for (name, member) in members {
            match name.as_str() {
                "BucketKeyEnabled" => *member = is_true(member).into(),
                "Days" | "NoncurrentDays" | "NewerNoncurrentVersions" | "Priority" => *member = number(member).into(),
                _ => normalize(member),
            }
        }
    }
    value.as_array_mut().into_iter().flatten().for_each(normalize);
}

pub fn bucket(scope: &Scope, properties: &Value) -> Proposed {
    let name = name(&properties["BucketName"]);
    let mut given = properties.as_object().cloned().unwrap_or_default();
    let mut block = block_all_public_access();
    for (flag, value) in block.as_object_mut().into_iter().flatten().filter(|_| given.contains_key(PUBLIC_ACCESS)) {
        *value = is_true(&properties[PUBLIC_ACCESS][flag]).into();
    }
    given.insert(PUBLIC_ACCESS.to_owned(), block);
    let mut bucket = Proposed::new(BUCKET_TYPE, json!({"Name": name, "BucketArn": format!("arn:aws:s3:::{name}")}));
    let versioning = if has_object_lock(&given) { json!({"Status": "Enabled"}) } else { json!({}) };
    bucket.settings.extend([("GetBucketVersioning", versioning), ("GetBucketEncryption", Rule::default().describe())]);
    let owner = canonical_id(scope.account.as_str());
    let acl = |name| canned(name, &owner, &owner).ok().map(|acl| ("GetBucketAcl", acl.describe_grants(false)));
    bucket.settings.extend(acl("private"));
    let mut steps = complete(name, &given);
    steps.iter_mut().for_each(|(_, request)| normalize(request));
    for (operation, request) in &steps {
        bucket.settings.extend(request["ACL"].as_str().and_then(acl));
        let Some((_, read, pointer)) = SETTINGS.iter().find(|(write, ..)| write == operation) else { continue };
        let response = request.pointer(pointer).filter(|response| response.is_object());
        bucket.settings.extend(response.map(|response| (*read, response.clone())));
    }
    bucket
}
