//! Operations that read and change a bucket's configuration.

use crate::attributes::{BUCKET_TAGS_MAX, describe_tags, tag_set};
use crate::encryption::{CONFIGURATION as ENCRYPTION, Rule};
use crate::errors::not_implemented;
use crate::lifecycle::{self, LIFECYCLE, SIZE};
use crate::objects::owner_acl;
use crate::policies;
use crate::prelude::*;
use breakwater_resources::resource_policies;

pub const PUBLIC_ACCESS: &str = "PublicAccessBlockConfiguration";
/// This setting exists only while attribute-based access control is enabled.
pub const ABAC: &str = "AbacStatus";
pub const OWNERSHIP: &str = "OwnershipControls";

/// The Block Public Access settings of new buckets.
pub fn block_all_public_access() -> Value {
    json!({"BlockPublicAcls": true, "IgnorePublicAcls": true, "BlockPublicPolicy": true, "RestrictPublicBuckets": true})
}

fn not_set(code: &'static str, message: &'static str, bucket: &Bucket) -> AwsError {
    AwsError::new(code, 404, message).with_extra("BucketName", json!(bucket.name))
}

fn stored_setting(bucket: &Bucket, member: &'static str) -> Result<Option<Value>, AwsError> {
    let stored = bucket.settings.get(member).map(|value| serde_json::from_str::<Value>(value)).transpose();
    Ok(stored.map_err(AwsError::internal)?.map(|value| json!({ member: value })))
}

async fn store_setting(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    members: &Map<String, Value>,
    member: &'static str,
) -> Result<Value, AwsError> {
    let value = members.get(member).cloned().unwrap_or_else(|| json!({})).to_string();
    ctx.change_bucket(call, bucket, &|bucket| {
        bucket.settings.insert(member.to_owned(), value.clone());
        Ok(())
    })
    .await
}

async fn remove_setting(ctx: &Context, call: &Call, bucket: &Bucket, member: &'static str) -> Result<Value, AwsError> {
    ctx.change_bucket(call, bucket, &|bucket| {
        bucket.settings.remove(member);
        Ok(())
    })
    .await
}

/// The arguments of an operation on a setting.
struct Setting<'a> {
    ctx: &'a Context,
    call: &'a Call,
    bucket: &'a Bucket,
    members: &'a Map<String, Value>,
}

/// Declares an operation on a setting, with a closure as its handler.
macro_rules! setting {
    ($name:ident, $access:expr, $action:literal, $(members = $members:expr,)? |$it:ident| $body:expr) => {
        pub struct $name;

        impl OnBucket for $name {
            type Request = NoFields;
            on_bucket!($name, $access, Plane::Control, $action);
            $(const MEMBERS: &'static Members = &$members;)?

            async fn handle(
                ctx: &Arc<Context>,
                call: &Call,
                bucket: Bucket,
                input: Input<NoFields>,
            ) -> Result<Value, AwsError> {
                let $it = Setting { ctx, call, bucket: &bucket, members: &input.members };
                $body
            }
        }
    };
}

setting!(GetBucketVersioning, Access::Read, "GetBucketVersioning", |it| Ok(match it.bucket.versioning {
    Versioning::Never => json!({}),
    Versioning::Enabled => json!({"Status": "Enabled"}),
    Versioning::Suspended => json!({"Status": "Suspended"}),
}));

setting!(
    PutBucketVersioning,
    Access::Write,
    "PutBucketVersioning",
    members = Members::DOCUMENT.reads(&["VersioningConfiguration"]).ignores(&["MFA"]),
    |it| {
        let requested = it.members.get("VersioningConfiguration").unwrap_or(&Value::Null);
        let versioning = match requested["Status"].as_str() {
            Some("Enabled") => Versioning::Enabled,
            Some("Suspended") => Versioning::Suspended,
            _ => {
                let message = "The Versioning element must be specified";
                return Err(AwsError::client("IllegalVersioningConfigurationException", message));
            }
        };
        if requested["MFADelete"] == "Enabled" {
            return Err(not_implemented("MFA delete"));
        }
        it.ctx
            .change_bucket(it.call, it.bucket, &|changed| {
                changed.versioning = versioning;
                Ok(())
            })
            .await
    }
);

setting!(GetBucketAbac, Access::Read, "GetBucketAbac", |it| {
    Ok(stored_setting(it.bucket, ABAC)?.unwrap_or_else(|| json!({ABAC: {"Status": "Disabled"}})))
});

setting!(PutBucketAbac, Access::Write, "PutBucketAbac", members = Members::DOCUMENT.reads(&[ABAC]), |it| {
    match it.members.get(ABAC).and_then(|abac| abac["Status"].as_str()) {
        Some("Enabled") if !it.ctx.is_upgraded() => Err(AwsError::unavailable("the region still has older nodes")),
        Some("Enabled") => store_setting(it.ctx, it.call, it.bucket, it.members, ABAC).await,
        Some("Disabled") => remove_setting(it.ctx, it.call, it.bucket, ABAC).await,
        _ => Err(errors::malformed_xml()),
    }
});

/// As at AWS, the permission `s3:PutBucketTagging` doesn't extend to tags that control access.
fn check_tags_are_unlocked(bucket: &Bucket) -> Result<(), AwsError> {
    if bucket.settings.contains_key(ABAC) {
        let message = "The bucket has attribute-based access control (ABAC) enabled. Disable it to change the tags.";
        return Err(AwsError::client("BadRequest", message));
    }
    Ok(())
}

setting!(GetBucketTagging, Access::Read, "GetBucketTagging", |it| match it.bucket.tags.is_empty() {
    true => Err(not_set("NoSuchTagSet", "The TagSet does not exist", it.bucket)),
    false => Ok(json!({"TagSet": describe_tags(&it.bucket.tags)})),
});

setting!(
    PutBucketTagging,
    Access::Tagging,
    "PutBucketTagging",
    members = Members::DOCUMENT.reads(&["Tagging"]),
    |it| {
        let tags = tag_set(it.members.get("Tagging").unwrap_or(&Value::Null), BUCKET_TAGS_MAX)?;
        it.ctx
            .change_bucket(it.call, it.bucket, &|changed| {
                check_tags_are_unlocked(changed)?;
                changed.tags = tags.clone();
                Ok(())
            })
            .await
    }
);

setting!(DeleteBucketTagging, Access::Tagging, "PutBucketTagging", |it| {
    it.ctx
        .change_bucket(it.call, it.bucket, &|changed| {
            check_tags_are_unlocked(changed)?;
            changed.tags.clear();
            Ok(())
        })
        .await
});

setting!(GetBucketPolicy, Access::Read, "GetBucketPolicy", |it| match &it.bucket.policy {
    Some(policy) => {
        let policy = resource_policies::describe(&it.ctx.meta, it.call, policy, &it.bucket.principal_ids).await?;
        Ok(json!({"Policy": policy}))
    }
    None => Err(not_set("NoSuchBucketPolicy", "The bucket policy does not exist", it.bucket)),
});

setting!(GetBucketPolicyStatus, Access::Read, "GetBucketPolicyStatus", |it| match &it.bucket.policy {
    Some(policy) => Ok(json!({"PolicyStatus": {"IsPublic": resource_policies::is_public(policy)}})),
    None => Err(not_set("NoSuchBucketPolicy", "The bucket policy does not exist", it.bucket)),
});

setting!(
    PutBucketPolicy,
    Access::PermissionsManagement,
    "PutBucketPolicy",
    members = Members::DOCUMENT.reads(&["Policy"]).ignores(&["ConfirmRemoveSelfBucketAccess"]),
    |it| {
        let policy = it.members.get("Policy").and_then(Value::as_str).unwrap_or_default();
        policies::check(policy, it.bucket, it.ctx.is_upgraded())?;
        let invalid = |arn: String| {
            AwsError::client("MalformedPolicy", "Invalid principal in policy").with_extra("Detail", json!(arn))
        };
        let principal_ids = resource_policies::resolve(&it.ctx.meta, &it.ctx.formats, it.call, policy, invalid).await?;
        it.ctx
            .change_bucket(it.call, it.bucket, &|changed| {
                // Block Public Access may have been enabled since the first check.
                policies::check(policy, changed, it.ctx.is_upgraded())?;
                changed.policy = Some(policy.to_owned());
                changed.principal_ids = principal_ids.clone();
                Ok(())
            })
            .await
    }
);

setting!(DeleteBucketPolicy, Access::PermissionsManagement, "DeleteBucketPolicy", |it| {
    it.ctx
        .change_bucket(it.call, it.bucket, &|changed| {
            changed.policy = None;
            changed.principal_ids.clear();
            Ok(())
        })
        .await
});

setting!(GetBucketEncryption, Access::Read, "GetEncryptionConfiguration", |it| Ok(Rule::of(it.bucket)?.describe()));

setting!(
    PutBucketEncryption,
    Access::Write,
    "PutEncryptionConfiguration",
    members = Members::DOCUMENT.reads(&[ENCRYPTION]),
    |it| {
        let rule = Rule::parse(it.members.get(ENCRYPTION).unwrap_or(&Value::Null))?;
        if rule.is_kms() {
            it.ctx.check_upgraded()?;
        }
        it.ctx.change_bucket(it.call, it.bucket, &|changed| rule.store(changed)).await
    }
);

setting!(DeleteBucketEncryption, Access::Write, "PutEncryptionConfiguration", |it| {
    remove_setting(it.ctx, it.call, it.bucket, ENCRYPTION).await
});

setting!(GetPublicAccessBlock, Access::Read, "GetBucketPublicAccessBlock", |it| {
    let message = "The public access block configuration was not found";
    stored_setting(it.bucket, PUBLIC_ACCESS)?
        .ok_or_else(|| not_set("NoSuchPublicAccessBlockConfiguration", message, it.bucket))
});

setting!(
    PutPublicAccessBlock,
    Access::PermissionsManagement,
    "PutBucketPublicAccessBlock",
    members = Members::DOCUMENT.reads(&[PUBLIC_ACCESS]),
    |it| store_setting(it.ctx, it.call, it.bucket, it.members, PUBLIC_ACCESS).await
);

setting!(DeletePublicAccessBlock, Access::PermissionsManagement, "PutBucketPublicAccessBlock", |it| {
    remove_setting(it.ctx, it.call, it.bucket, PUBLIC_ACCESS).await
});

setting!(GetBucketOwnershipControls, Access::Read, "GetBucketOwnershipControls", |it| {
    let message = "The bucket ownership controls were not found";
    stored_setting(it.bucket, OWNERSHIP)?.ok_or_else(|| not_set("OwnershipControlsNotFoundError", message, it.bucket))
});

setting!(
    PutBucketOwnershipControls,
    Access::Write,
    "PutBucketOwnershipControls",
    members = Members::DOCUMENT.reads(&[OWNERSHIP]),
    |it| {
        let rule =
            it.members.get(OWNERSHIP).map_or(&Value::Null, |requested| &requested["Rules"][0]["ObjectOwnership"]);
        if rule != "BucketOwnerEnforced" {
            return Err(not_implemented("Object ownership other than BucketOwnerEnforced"));
        }
        store_setting(it.ctx, it.call, it.bucket, it.members, OWNERSHIP).await
    }
);

setting!(DeleteBucketOwnershipControls, Access::Write, "PutBucketOwnershipControls", |it| {
    remove_setting(it.ctx, it.call, it.bucket, OWNERSHIP).await
});

setting!(GetBucketLifecycleConfiguration, Access::Read, "GetLifecycleConfiguration", |it| {
    let message = "The lifecycle configuration does not exist";
    let stored = stored_setting(it.bucket, LIFECYCLE)?
        .ok_or_else(|| not_set("NoSuchLifecycleConfiguration", message, it.bucket))?;
    Ok(stored[LIFECYCLE].clone())
});

setting!(
    PutBucketLifecycleConfiguration,
    Access::Write,
    "PutLifecycleConfiguration",
    members = Members::BUCKET.reads(&[LIFECYCLE, SIZE]).ignores(&["ChecksumAlgorithm"]),
    |it| {
        let requested = lifecycle::validate(it.members.get(LIFECYCLE).unwrap_or(&Value::Null), it.members.get(SIZE))?;
        let size = json!({SIZE: requested[SIZE]});
        let members = Map::from_iter([(LIFECYCLE.to_owned(), requested)]);
        store_setting(it.ctx, it.call, it.bucket, &members, LIFECYCLE).await.map(|_| size)
    }
);

setting!(DeleteBucketLifecycle, Access::Write, "PutLifecycleConfiguration", |it| {
    remove_setting(it.ctx, it.call, it.bucket, LIFECYCLE).await
});

setting!(GetBucketAcl, Access::Read, "GetBucketAcl", |it| Ok(owner_acl(it.bucket)));

// The region lacks these features, so none is ever configured. Terraform's provider reads them for every bucket.
setting!(
    GetBucketAccelerateConfiguration,
    Access::Read,
    "GetAccelerateConfiguration",
    members = Members::BUCKET.ignores(&["RequestPayer"]),
    |_it| Ok(json!({}))
);
setting!(GetBucketLogging, Access::Read, "GetBucketLogging", |_it| Ok(json!({})));
setting!(GetBucketNotificationConfiguration, Access::Read, "GetBucketNotification", |_it| Ok(json!({})));
setting!(GetBucketRequestPayment, Access::Read, "GetBucketRequestPayment", |_it| {
    Ok(json!({"Payer": "BucketOwner"}))
});
setting!(GetBucketCors, Access::Read, "GetBucketCORS", |it| {
    Err(not_set("NoSuchCORSConfiguration", "The CORS configuration does not exist", it.bucket))
});
setting!(GetBucketWebsite, Access::Read, "GetBucketWebsite", |it| {
    let message = "The specified bucket does not have a website configuration";
    Err(not_set("NoSuchWebsiteConfiguration", message, it.bucket))
});
setting!(GetBucketReplication, Access::Read, "GetReplicationConfiguration", |it| {
    let message = "The replication configuration was not found";
    Err(not_set("ReplicationConfigurationNotFoundError", message, it.bucket))
});
setting!(GetObjectLockConfiguration, Access::Read, "GetBucketObjectLockConfiguration", |it| {
    let message = "Object Lock configuration does not exist for this bucket";
    Err(not_set("ObjectLockConfigurationNotFoundError", message, it.bucket))
});
