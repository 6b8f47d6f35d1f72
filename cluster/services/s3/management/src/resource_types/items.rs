//! How AWS Config records a bucket.

use super::destinations::replication_entry;
use breakwater_descriptions::config::{ALARMS, ConfigType, Draft, Source, Target};
use breakwater_descriptions::json::{items, select};
use breakwater_descriptions::{Query, query};
use serde_json::{Map, Value, json};

const fn setting(operation: &'static str, path: &'static str) -> Query {
    query("s3", operation, path).with(|bucket| json!({"Bucket": bucket.id}))
}

const ACL: &str = "AccessControlList";
const CORS: &str = "BucketCrossOriginConfiguration";
const LOGGING: &str = "BucketLoggingConfiguration";
const REPLICATION: &str = "BucketReplicationConfiguration";
const WEBSITE: &str = "BucketWebsiteConfiguration";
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
        let kinds = [
            ("TopicConfiguration", "topicARN", "TopicArn"),
            ("QueueConfiguration", "queueARN", "QueueArn"),
            ("LambdaFunctionConfiguration", "functionARN", "LambdaFunctionArn"),
        ];
        let mut configurations = Map::new();
        for (kind, name, member) in kinds {
            for rule in select(notifications, &format!("/{kind}s/*")) {
                let configuration = json!({"type": kind.replace("Function", ""), name: rule[member], "events": rule["Events"], "filter": rule["Filter"]});
                configurations.insert(rule["Id"].as_str().unwrap_or_default().to_owned(), configuration);
            }
        }
        *notifications = json!({"configurations": configurations});
    }
}

/// A lifecycle rule's filter, in the form of the AWS SDK for Java.
fn predicate(filter: &Value) -> Value {
    let conditions = if filter["and"].is_object() { &filter["and"] } else { filter };
    let prefix = select(conditions, "/prefix").into_iter();
    let prefix = prefix.map(|prefix| json!({"type": "LifecyclePrefixPredicate", "prefix": prefix}));
    let tags = select(conditions, "/tag").into_iter().chain(items(&conditions["tags"]));
    let mut operands =
        Vec::from_iter(prefix.chain(tags.map(|tag| json!({"type": "LifecycleTagPredicate", "tag": tag}))));
    match operands.len() {
        0 | 1 => operands.pop().unwrap_or_default(),
        _ => json!({"type": "LifecycleAndOperator", "operands": operands}),
    }
}

/// In an item, a number of days that isn't set is -1.
fn complete_lifecycle_rule(rule: &mut Map<String, Value>) {
    let member = |name: &str, inner: &str| rule.get(name).and_then(|one| one.get(inner)).filter(|one| !one.is_null());
    let days = |name, inner| member(name, inner).cloned().unwrap_or_else(|| json!(-1));
    let flat = [
        ("expirationInDays", days("expiration", "days")),
        ("expirationDate", json!(member("expiration", "date"))),
        ("expiredObjectDeleteMarker", json!(member("expiration", "expiredObjectDeleteMarker") == Some(&json!(true)))),
        ("noncurrentVersionExpirationInDays", days("noncurrentVersionExpiration", "noncurrentDays")),
    ];
    rule.extend(flat.map(|(name, value)| (name.to_owned(), value)));
    if let Some(filter) = rule.get_mut("filter").filter(|filter| filter.is_object()) {
        filter["predicate"] = predicate(filter);
    }
}

fn website(website: &Value) -> Value {
    let rule = |rule: &Value| {
        let members = |name: &str, members: &[&str]| -> Value {
            members.iter().map(|member| (*member, rule[name][*member].clone())).collect()
        };
        let redirect = ["hostName", "httpRedirectCode", "protocol", "replaceKeyPrefixWith", "replaceKeyWith"];
        json!({"condition": members("condition", &["httpErrorCodeReturnedEquals", "keyPrefixEquals"]),
            "redirect": members("redirect", &redirect)})
    };
    let target = &website["redirectAllRequestsTo"];
    let target = target.is_object().then(|| json!({"hostName": target["hostName"], "protocol": target["protocol"]}));
    json!({"indexDocumentSuffix": website["indexDocument"]["suffix"], "errorDocument": website["errorDocument"]["key"],
        "redirectAllRequestsTo": target, "routingRules": items(&website["routingRules"]).map(rule).collect::<Value>()})
}

fn complete(draft: &mut Draft) {
    if let Some(entry) = draft.supplementary.get_mut(LOGGING) {
        *entry = json!({"destinationBucketName": entry["targetBucket"], "logFilePrefix": entry["targetPrefix"]});
    }
    if let Some(entry) = draft.supplementary.get_mut(REPLICATION) {
        *entry = replication_entry(entry);
    }
    // An item has these entries even if the feature is off.
    let off = [
        ("BucketAccelerateConfiguration", json!({"status": null})),
        (LOGGING, json!({"destinationBucketName": null, "logFilePrefix": null})),
        ("BucketPolicy", json!({"policyText": null})),
        ("IsRequesterPaysEnabled", json!(false)),
    ];
    for (entry, value) in off {
        draft.supplementary.entry(entry).or_insert(value);
    }
    draft.fill("BucketVersioningConfiguration", &json!({"status": "Off"}));
    for account in ["AccessControlList/owner", "AccessControlList/grantList/*/grantee"] {
        draft.fill(account, &json!({"displayName": null}));
    }
    draft.edit("BucketLifecycleConfiguration/rules/*", &complete_lifecycle_rule);
    draft.copy("BucketLifecycleConfiguration/rules/*/noncurrentVersionTransitions/*", &[("noncurrentDays", "days")]);
    draft.copy("BucketCrossOriginConfiguration/rules/*", &[("exposeHeaders", "exposedHeaders")]);
    if let Some(entry) = draft.supplementary.get_mut(WEBSITE) {
        *entry = website(entry);
    }
    let topics =
        draft.supplementary.get_mut(NOTIFICATIONS_ENTRY).and_then(|entry| entry["configurations"].as_object_mut());
    for topic in topics.into_iter().flat_map(Map::values_mut).filter(|topic| topic["filter"].is_object()) {
        topic["filter"]["s3KeyFilter"] = topic["filter"]["key"].clone();
    }
    if let Some(tags) = draft.supplementary.remove("Tags") {
        let tags: Value = items(&tags).filter_map(|tag| Some((tag["key"].as_str()?, tag["value"].clone()))).collect();
        draft.supplementary.insert("BucketTaggingConfiguration", json!({"tagSets": [{"tags": tags}]}));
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
        (
            Target::Entry(CORS),
            Source::Call(setting("GetBucketCors", "").map(|cors| json!({"Rules": cors["CORSRules"]}))),
        ),
        (Target::Entry(WEBSITE), Source::Call(setting("GetBucketWebsite", ""))),
        (Target::Entry(LOGGING), Source::Call(setting("GetBucketLogging", "/LoggingEnabled"))),
        (Target::Entry(REPLICATION), Source::Call(setting("GetBucketReplication", "/ReplicationConfiguration"))),
        // A change of an alarm isn't worth reading every bucket again, so this waits for the next scan.
        (Target::Entry("Alarms"), Source::Join(ALARMS, "/Dimensions/*/Value", "/Name")),
    ],
    adjust,
    complete,
    synonyms: &[
        ("sSEAlgorithm", "sseAlgorithm"),
        ("kMSMasterKeyID", "kmsMasterKeyID"),
        ("policy", "policyText"),
        ("iD", "id"),
    ],
    denial: Some(breakwater_s3::admission::denial),
    propose: Some(super::proposal::bucket),
    ..ConfigType::DEFAULT
};
