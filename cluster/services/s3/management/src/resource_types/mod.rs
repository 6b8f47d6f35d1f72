//! Buckets and their policies.

mod destinations;
mod items;
mod proposal;
mod settings;

use breakwater_descriptions::stack::{Calls, Drift, Effect, Existing, Id, Naming, Properties, Rules, StackType, Step};
use breakwater_descriptions::{ArnForm, Find, Form, Listing, ResourceType, ServiceDescription, Tagging, query};
use breakwater_types::Scope;
use items::BUCKET_ITEM;
use serde_json::{Value, json};
use settings::{DRIFT, ENFORCED, PUBLIC_ACCESS, bucket, complete, has_object_lock, lookup, update};

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[&BUCKET, &POLICY],
    schemas: &[include_str!("../../schemas.json")],
    undescribed: &[("object", "Objects are data.")],
    ..ServiceDescription::new("s3", "Amazon S3")
};

const BASE: ResourceType = ResourceType::of_service("s3", "s3");

fn defaults(properties: &Properties) -> Value {
    // Both ACLs grant all permissions to the owner and none to others.
    let acl = properties.get("AccessControl").and_then(Value::as_str).filter(|acl| *acl == "BucketOwnerFullControl");
    json!({
        "AbacStatus": "Disabled", "AccelerateConfiguration": {"AccelerationStatus": "Suspended"},
        "AccessControl": acl.unwrap_or("Private"), "BucketNamespace": "global", "ObjectLockEnabled": false,
        "BucketEncryption":
            {"ServerSideEncryptionConfiguration": [{"ServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]},
        "BucketEncryption/ServerSideEncryptionConfiguration/BucketKeyEnabled": false,
        "LifecycleConfiguration/TransitionDefaultMinimumObjectSize": "all_storage_classes_128K",
        "OwnershipControls": {"Rules": [{"ObjectOwnership": ENFORCED}]},
        "PublicAccessBlockConfiguration":
            {"BlockPublicAcls": true, "BlockPublicPolicy": true, "IgnorePublicAcls": true,
            "RestrictPublicBuckets": true},
        "VersioningConfiguration": {"Status": if has_object_lock(properties) { "Enabled" } else { "Suspended" }},
    })
}

const BUCKET: ResourceType = ResourceType {
    name: "AWS::S3::Bucket",
    arn: Some(ArnForm::new("bucket")),
    find: Some(Find::new("HeadBucket", "", |id| json!({"Bucket": id}))),
    listing: Some(Listing {
        id: "/Name",
        arn: "/BucketArn",
        created: "/CreationDate",
        ..Listing::new("Buckets", query("s3", "ListBuckets", "/Buckets/*"))
    }),
    tagging: Some(Tagging {
        form: Form::Set,
        tags_member: "Tagging",
        ..Tagging::with("PutBucketTagging", "DeleteBucketTagging", |id, _| json!({"Bucket": id}))
            .read_by("GetBucketTagging", "/TagSet/*")
    }),
    stack: Some(&BUCKET_STACK),
    config: Some(&BUCKET_ITEM),
    ..BASE
};

const BUCKET_STACK: StackType = StackType {
    naming: Some(Naming { property: "BucketName", chars_max: 63, is_lowercase: true }),
    calls: Calls {
        create: |properties| {
            let is_locked = has_object_lock(properties).then_some(true);
            Some((
                "CreateBucket",
                json!({"Bucket": properties.get("BucketName"), "ObjectLockEnabledForBucket": is_locked}),
            ))
        },
        complete,
        lookup,
        update,
        delete: |id, _, _| vec![("DeleteBucket", json!({"Bucket": id}))],
        ..Calls::NONE
    },
    attributes: |id, _| json!({"Arn": format!("arn:aws:s3:::{id}"), "DomainName": format!("{id}.s3.amazonaws.com")}),
    derived_attributes: |id, Scope { region, .. }| {
        let region = region.as_str();
        json!({"RegionalDomainName": format!("{id}.s3.{region}.amazonaws.com"),
            "DualStackDomainName": format!("{id}.s3.dualstack.{region}.amazonaws.com"),
            "WebsiteURL": format!("http://{id}.s3-website-{region}.amazonaws.com")})
    },
    rules: Rules {
        defaults,
        unordered: &[
            "LifecycleConfiguration/Rules",
            "LifecycleConfiguration/Rules/TagFilters",
            "ReplicationConfiguration/Rules",
        ],
        refused: &[
            "AbacStatus",
            "AccelerateConfiguration",
            "ObjectLockConfiguration/Rule/DefaultRetention/DefaultEventHold",
        ],
        ignored: &[
            "AnalyticsConfigurations",
            "BucketNamePrefix",
            "BucketNamespace",
            "DefaultStorageClass",
            "IntelligentTieringConfigurations",
            "InventoryConfigurations",
            "MetadataConfiguration",
            "MetadataTableConfiguration",
            "MetricsConfigurations",
        ],
        // Object Lock can't be disabled, and replacing the bucket would delete it.
        effect: |name, old, new| {
            let is_disabled = name.starts_with("ObjectLock") && has_object_lock(old) && !has_object_lock(new);
            is_disabled.then_some(Effect::Refused)
        },
        // Removing the property deleted the block, instead of restoring the default.
        is_uncertain: |name, old| name == PUBLIC_ACCESS && old.is_none(),
        ..Rules::NONE
    },
    drift: DRIFT,
    ..StackType::DEFAULT
};

fn policy(id: &str, properties: &Properties) -> Vec<Step> {
    vec![("PutBucketPolicy", json!({"Bucket": id, "Policy": properties.get("PolicyDocument")}))]
}

const POLICY: ResourceType = ResourceType { name: "AWS::S3::BucketPolicy", stack: Some(&POLICY_STACK), ..BASE };

const POLICY_STACK: StackType = StackType {
    id: Id::Given(|properties| properties.get("Bucket").and_then(Value::as_str).unwrap_or_default().to_owned()),
    identifiers: &["Bucket"],
    calls: Calls {
        existing: Some(Existing::new(
            |properties| vec![("GetBucketPolicy", json!({"Bucket": properties.get("Bucket")}))],
            |_, response| !response["Policy"].is_null(),
        )),
        create: |properties| policy(properties.get("Bucket")?.as_str()?, properties).pop(),
        update: |update| policy(update.id, &update.new.effective),
        delete: |id, _, _| vec![("DeleteBucketPolicy", json!({"Bucket": id}))],
        ..Calls::NONE
    },
    drift: Drift {
        find: Some((|target| bucket("GetBucketPolicy", target), "")),
        converted: |target| json!({"Bucket": target.id, "PolicyDocument": target.description["Policy"]}),
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};
