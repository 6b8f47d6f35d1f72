//! How AWS Config records a bucket.

use breakwater_descriptions::config::{ALARMS, ConfigType, Draft, Source, Target};
use breakwater_descriptions::json::select;
use breakwater_descriptions::{Query, query};
use serde_json::{Value, json};

const fn setting(operation: &'static str, path: &'static str) -> Query {
    query("s3", operation, path).with(|bucket| json!({"Bucket": bucket.id}))
}

const ACL: &str = "AccessControlList";
const NOTIFICATIONS_ENTRY: &str = "BucketNotificationConfiguration";

/// In an item, a group is named by the end of its URI.
fn grant(grant: &Value) -> Value {
    let grantee = match grant["Grantee"]["URI"].as_str() {
        Some(uri) => json!(uri.rsplit('/').next()),
        None => json!({"id": grant["Grantee"]["ID"]}),
    };
    let permission = match grant["Permission"].as_str() {
        Some("READ") => "Read",
        Some("READ_ACP") => "ReadAcp",
        Some("WRITE") => "Write",
        Some("WRITE_ACP") => "WriteAcp",
        _ => "FullControl",
    };
    json!({"grantee": grantee, "permission": permission})
}

/// Converts the entries whose form in an item differs from that of the API.
fn adjust(draft: &mut Draft) {
    if let Some(acl) = draft.supplementary.get_mut(ACL) {
        let grants: Value = select(acl, "/Grants/*").into_iter().map(grant).collect();
        *acl = json!({"grantList": grants, "owner": {"id": acl["Owner"]["ID"]}});
    }
    if let Some(notifications) = draft.supplementary.get_mut(NOTIFICATIONS_ENTRY) {
        let topics = select(notifications, "/TopicConfigurations/*").into_iter().map(|topic| {
            let configuration = json!({"type": "TopicConfiguration", "topicARN": topic["TopicArn"],
                "events": topic["Events"], "filter": topic["Filter"]});
            (topic["Id"].as_str().unwrap_or_default().to_owned(), configuration)
        });
        *notifications = json!({"configurations": topics.collect::<Value>()});
    }
}

pub const BUCKET_ITEM: ConfigType = ConfigType {
    supplementary: &[
        ("BucketVersioningConfiguration", setting("GetBucketVersioning", "")),
        ("PublicAccessBlockConfiguration", setting("GetPublicAccessBlock", "/PublicAccessBlockConfiguration")),
        ("ServerSideEncryptionConfiguration", setting("GetBucketEncryption", "/ServerSideEncryptionConfiguration")),
        ("BucketPolicy", setting("GetBucketPolicy", "")),
    ],
    is_original: true,
    extras: &[
        (Target::Entry("BucketLifecycleConfiguration"), Source::Call(setting("GetBucketLifecycleConfiguration", ""))),
        (Target::Entry(ACL), Source::Call(setting("GetBucketAcl", ""))),
        (Target::Entry(NOTIFICATIONS_ENTRY), Source::Call(setting("GetBucketNotificationConfiguration", ""))),
        (
            Target::Entry("ObjectLockConfiguration"),
            Source::Call(setting("GetObjectLockConfiguration", "/ObjectLockConfiguration")),
        ),
        // A change of an alarm isn't worth reading every bucket again, so this waits for the next scan.
        (Target::Entry("Alarms"), Source::Join(ALARMS, "/Dimensions/*/Value", "/Name")),
    ],
    adjust,
    synonyms: &[
        ("sSEAlgorithm", "sseAlgorithm"),
        ("kMSMasterKeyID", "kmsMasterKeyID"),
        ("policy", "policyText"),
        ("iD", "id"),
    ],
    ..ConfigType::DEFAULT
};
