//! What a bucket can be set to.

use crate::about::{BUCKET_TAGS_MAX, tag_set, told_tags};
use crate::errors::absent;
use crate::lifecycle::{self, LIFECYCLE, SIZE};
use crate::objects::{Nothing, owners};
use crate::policies;
use crate::prelude::*;

pub const PUBLIC_ACCESS: &str = "PublicAccessBlockConfiguration";
pub const OWNERSHIP: &str = "OwnershipControls";
const ENCRYPTION: &str = "ServerSideEncryptionConfiguration";

/// What new buckets have.
pub fn closed() -> Value {
    json!({"BlockPublicAcls": true, "IgnorePublicAcls": true, "BlockPublicPolicy": true, "RestrictPublicBuckets": true})
}

fn not_set(code: &'static str, message: &'static str, bucket: &Bucket) -> AwsError {
    AwsError::new(code, 404, message).with_extra("BucketName", json!(bucket.name))
}

fn told(bucket: &Bucket, member: &'static str) -> Result<Option<Value>, AwsError> {
    let told = bucket.settings.get(member).map(|value| serde_json::from_str::<Value>(value)).transpose();
    Ok(told.map_err(AwsError::internal)?.map(|value| json!({ member: value })))
}

async fn keep(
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

async fn remove(ctx: &Context, call: &Call, bucket: &Bucket, member: &'static str) -> Result<Value, AwsError> {
    ctx.change_bucket(call, bucket, &|bucket| {
        bucket.settings.remove(member);
        Ok(())
    })
    .await
}

/// What an operation without members of its own looks at.
struct Setting<'a> {
    ctx: &'a Context,
    call: &'a Call,
    bucket: &'a Bucket,
    members: &'a Map<String, Value>,
}

/// Such an operation, as a function of it.
macro_rules! setting {
    ($name:ident, $access:expr, $action:literal, |$it:ident| $body:expr) => {
        pub struct $name;

        impl OnBucket for $name {
            type Request = Nothing;
            on_bucket!($name, $access, Plane::Control, $action);

            async fn handle(
                ctx: &Arc<Context>,
                call: &Call,
                bucket: Bucket,
                asked: Asked<Nothing>,
            ) -> Result<Value, AwsError> {
                let $it = Setting { ctx, call, bucket: &bucket, members: &asked.members };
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

setting!(PutBucketVersioning, Access::Write, "PutBucketVersioning", |it| {
    let wanted = it.members.get("VersioningConfiguration").unwrap_or(&Value::Null);
    let versioning = match wanted["Status"].as_str() {
        Some("Enabled") => Versioning::Enabled,
        Some("Suspended") => Versioning::Suspended,
        _ => {
            let message = "The Versioning element must be specified";
            return Err(AwsError::client("IllegalVersioningConfigurationException", message));
        }
    };
    if wanted["MFADelete"] == "Enabled" {
        return Err(absent("Deletion with an MFA device"));
    }
    it.ctx
        .change_bucket(it.call, it.bucket, &|changed| {
            changed.versioning = versioning;
            Ok(())
        })
        .await
});

setting!(GetBucketTagging, Access::Read, "GetBucketTagging", |it| match it.bucket.tags.is_empty() {
    true => Err(not_set("NoSuchTagSet", "The TagSet does not exist", it.bucket)),
    false => Ok(json!({"TagSet": told_tags(&it.bucket.tags)})),
});

setting!(PutBucketTagging, Access::Tagging, "PutBucketTagging", |it| {
    let tags = tag_set(it.members.get("Tagging").unwrap_or(&Value::Null), BUCKET_TAGS_MAX)?;
    it.ctx
        .change_bucket(it.call, it.bucket, &|changed| {
            changed.tags = tags.clone();
            Ok(())
        })
        .await
});

setting!(DeleteBucketTagging, Access::Tagging, "PutBucketTagging", |it| {
    it.ctx
        .change_bucket(it.call, it.bucket, &|changed| {
            changed.tags.clear();
            Ok(())
        })
        .await
});

setting!(GetBucketPolicy, Access::Read, "GetBucketPolicy", |it| match &it.bucket.policy {
    Some(policy) => Ok(json!({"Policy": policy})),
    None => Err(not_set("NoSuchBucketPolicy", "The bucket policy does not exist", it.bucket)),
});

setting!(GetBucketPolicyStatus, Access::Read, "GetBucketPolicyStatus", |it| match &it.bucket.policy {
    Some(policy) => Ok(json!({"PolicyStatus": {"IsPublic": policies::is_public(policy)}})),
    None => Err(not_set("NoSuchBucketPolicy", "The bucket policy does not exist", it.bucket)),
});

setting!(PutBucketPolicy, Access::PermissionsManagement, "PutBucketPolicy", |it| {
    let policy = it.members.get("Policy").and_then(Value::as_str).unwrap_or_default();
    policies::check(policy, it.bucket)?;
    it.ctx
        .change_bucket(it.call, it.bucket, &|changed| {
            changed.policy = Some(policy.to_owned());
            Ok(())
        })
        .await
});

setting!(DeleteBucketPolicy, Access::PermissionsManagement, "DeleteBucketPolicy", |it| {
    it.ctx
        .change_bucket(it.call, it.bucket, &|changed| {
            changed.policy = None;
            Ok(())
        })
        .await
});

setting!(GetBucketEncryption, Access::Read, "GetEncryptionConfiguration", |it| {
    let usual = json!({ENCRYPTION: {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}, "BucketKeyEnabled": false}]}});
    Ok(told(it.bucket, ENCRYPTION)?.unwrap_or(usual))
});

setting!(PutBucketEncryption, Access::Write, "PutEncryptionConfiguration", |it| {
    let rules = it.members.get(ENCRYPTION).and_then(|wanted| wanted["Rules"].as_array()).cloned().unwrap_or_default();
    let is_usual = |rule: &Value| rule["ApplyServerSideEncryptionByDefault"]["SSEAlgorithm"] == "AES256";
    if !rules.iter().all(is_usual) {
        return Err(absent("Encryption of objects under KMS keys"));
    }
    let has_key = |rule: &Value| {
        rule["ApplyServerSideEncryptionByDefault"]["KMSMasterKeyID"].as_str().is_some_and(|key| !key.is_empty())
    };
    if rules.iter().any(has_key) {
        let message = "a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms or aws:kms:dsse";
        return Err(errors::argument(message));
    }
    keep(it.ctx, it.call, it.bucket, it.members, ENCRYPTION).await
});

setting!(DeleteBucketEncryption, Access::Write, "PutEncryptionConfiguration", |it| {
    remove(it.ctx, it.call, it.bucket, ENCRYPTION).await
});

setting!(GetPublicAccessBlock, Access::Read, "GetBucketPublicAccessBlock", |it| {
    let message = "The public access block configuration was not found";
    told(it.bucket, PUBLIC_ACCESS)?.ok_or_else(|| not_set("NoSuchPublicAccessBlockConfiguration", message, it.bucket))
});

setting!(PutPublicAccessBlock, Access::PermissionsManagement, "PutBucketPublicAccessBlock", |it| {
    keep(it.ctx, it.call, it.bucket, it.members, PUBLIC_ACCESS).await
});

setting!(DeletePublicAccessBlock, Access::PermissionsManagement, "PutBucketPublicAccessBlock", |it| {
    remove(it.ctx, it.call, it.bucket, PUBLIC_ACCESS).await
});

setting!(GetBucketOwnershipControls, Access::Read, "GetBucketOwnershipControls", |it| {
    let message = "The bucket ownership controls were not found";
    told(it.bucket, OWNERSHIP)?.ok_or_else(|| not_set("OwnershipControlsNotFoundError", message, it.bucket))
});

setting!(PutBucketOwnershipControls, Access::Write, "PutBucketOwnershipControls", |it| {
    let rule = it.members.get(OWNERSHIP).map_or(&Value::Null, |wanted| &wanted["Rules"][0]["ObjectOwnership"]);
    if rule != "BucketOwnerEnforced" {
        return Err(absent("Access control lists (any other setting than BucketOwnerEnforced)"));
    }
    keep(it.ctx, it.call, it.bucket, it.members, OWNERSHIP).await
});

setting!(DeleteBucketOwnershipControls, Access::Write, "PutBucketOwnershipControls", |it| {
    remove(it.ctx, it.call, it.bucket, OWNERSHIP).await
});

setting!(GetBucketLifecycleConfiguration, Access::Read, "GetLifecycleConfiguration", |it| {
    let message = "The lifecycle configuration does not exist";
    let told =
        told(it.bucket, LIFECYCLE)?.ok_or_else(|| not_set("NoSuchLifecycleConfiguration", message, it.bucket))?;
    Ok(told[LIFECYCLE].clone())
});

setting!(PutBucketLifecycleConfiguration, Access::Write, "PutLifecycleConfiguration", |it| {
    let wanted = lifecycle::checked(it.members.get(LIFECYCLE).unwrap_or(&Value::Null), it.members.get(SIZE))?;
    let size = json!({SIZE: wanted[SIZE]});
    let members = Map::from_iter([(LIFECYCLE.to_owned(), wanted)]);
    keep(it.ctx, it.call, it.bucket, &members, LIFECYCLE).await.map(|_| size)
});

setting!(DeleteBucketLifecycle, Access::Write, "PutLifecycleConfiguration", |it| {
    remove(it.ctx, it.call, it.bucket, LIFECYCLE).await
});

setting!(GetBucketAcl, Access::Read, "GetBucketAcl", |it| Ok(owners(it.bucket)));
setting!(GetObjectAcl, Access::Read, "GetObjectAcl", |it| {
    let text = |name: &str| it.members.get(name).and_then(Value::as_str);
    it.ctx.version(it.call, it.bucket, (text("Key").unwrap_or_default(), text("VersionId"))).await?;
    Ok(owners(it.bucket))
});

// What the region doesn't have. Terraform's provider asks for all of it with every bucket.
setting!(GetBucketAccelerateConfiguration, Access::Read, "GetAccelerateConfiguration", |_it| Ok(json!({})));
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
