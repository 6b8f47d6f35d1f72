//! Operations that read and change a bucket's configuration.

use crate::attributes::{TaggingRequest, describe_tags};
use crate::encryption::{CONFIGURATION as ENCRYPTION, Rule};
use crate::errors::not_implemented;
use crate::lifecycle::{self, LIFECYCLE, SIZE};
use crate::policies;
use crate::prelude::*;
use crate::replication::REPLICATION;
use breakwater_aws::content::{Body, ContentResponse};
use breakwater_resources::{is_system_tag, resource_policies};
use serde::Serialize;

pub const PUBLIC_ACCESS: &str = "PublicAccessBlockConfiguration";
/// This setting exists only while attribute-based access control is enabled.
pub const ABAC: &str = "AbacStatus";
const ACCELERATION: &str = "AccelerateConfiguration";

/// The Block Public Access settings of new buckets.
pub fn block_all_public_access() -> Value {
    json!({"BlockPublicAcls": true, "IgnorePublicAcls": true, "BlockPublicPolicy": true, "RestrictPublicBuckets": true})
}

pub fn not_set(code: &'static str, message: &'static str, bucket: &Bucket) -> AwsError {
    AwsError::new(code, 404, message).with_extra("BucketName", json!(bucket.name))
}

pub fn stored_setting(bucket: &Bucket, member: &'static str) -> Result<Option<Value>, AwsError> {
    let stored = bucket.settings.get(member).map(|value| serde_json::from_str::<Value>(value)).transpose();
    Ok(stored.map_err(AwsError::internal)?.map(|value| json!({ member: value })))
}

pub async fn store_setting(
    ctx: &Arc<Context>,
    call: &Call,
    bucket: &Bucket,
    member: &'static str,
    value: &Value,
) -> Result<Value, AwsError> {
    let value = value.to_string();
    ctx.change_bucket(call, bucket, &|bucket| {
        bucket.settings.insert(member.to_owned(), value.clone());
        Ok(())
    })
    .await
}

pub async fn remove_setting(
    ctx: &Arc<Context>,
    call: &Call,
    bucket: &Bucket,
    member: &'static str,
) -> Result<Value, AwsError> {
    ctx.change_bucket(call, bucket, &|bucket| {
        bucket.settings.remove(member);
        Ok(())
    })
    .await
}

/// AWS's status for some operations is 204, although its model has 200.
fn respond_no_content(call: &Call) {
    let (status, body) = (Some(http::StatusCode::NO_CONTENT), Body::Whole(Default::default()));
    crate::objects::respond(call, ContentResponse { status, content_type: None, body });
}

/// The arguments of an operation on a setting.
pub struct Setting<'a, R> {
    pub ctx: &'a Arc<Context>,
    pub call: &'a Call,
    pub bucket: &'a Bucket,
    pub request: &'a R,
}

/// Declares an operation on a setting, with a closure as its handler. One with a `request` has a document as its body.
macro_rules! setting {
    ($name:ident, $access:expr, $action:literal, |$it:ident| $body:expr) => {
        setting!($name, $access, $action, request = NoFields, other = Other::NONE, |$it| $body);
    };
    ($name:ident, $access:expr, $action:literal, request = $request:ty, |$it:ident| $body:expr) => {
        setting!($name, $access, $action, request = $request, other = Other::DOCUMENT, |$it| $body);
    };
    ($name:ident, $access:expr, $action:literal, request = $request:ty, other = $other:expr, |$it:ident| $body:expr) => {
        pub struct $name;

        impl OnBucket for $name {
            type Request = $request;
            on_bucket!($name, $access, Plane::Control, $action);
            const OTHER_MEMBERS: Other = $other;

            async fn handle(
                ctx: &Arc<Context>,
                call: &Call,
                bucket: Bucket,
                input: Input<$request>,
            ) -> Result<Value, AwsError> {
                let $it = $crate::settings::Setting { ctx, call, bucket: &bucket, request: &input.request };
                $body
            }
        }
    };
}

pub(crate) use setting;

/// The document of PutBucketVersioning and PutBucketAbac.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Status {
    status: Option<String>,
    #[serde(rename = "MFADelete")]
    mfa_delete: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VersioningRequest {
    versioning_configuration: Status,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AbacRequest {
    abac_status: Status,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PolicyRequest {
    policy: String,
}

/// The configuration is stored as it was sent, once [`Rule::parse`] has accepted it.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct EncryptionRequest {
    server_side_encryption_configuration: Value,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PublicAccessBlock {
    block_public_acls: bool,
    ignore_public_acls: bool,
    block_public_policy: bool,
    restrict_public_buckets: bool,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PublicAccessRequest {
    public_access_block_configuration: PublicAccessBlock,
}

/// The configuration is stored as it was sent, once [`lifecycle::validate`] has accepted it.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct LifecycleRequest {
    lifecycle_configuration: Value,
    transition_default_minimum_object_size: Option<String>,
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
    request = VersioningRequest,
    other = Other { ignored: &["ChecksumAlgorithm", "MFA"], ..Other::DOCUMENT },
    |it| {
        let requested = &it.request.versioning_configuration;
        let versioning = match requested.status.as_deref() {
            Some("Enabled") => Versioning::Enabled,
            Some("Suspended") => Versioning::Suspended,
            Some(_) => return Err(errors::malformed_xml()),
            None => {
                let message = "The Versioning element must be specified";
                return Err(AwsError::client("IllegalVersioningConfigurationException", message));
            }
        };
        if requested.mfa_delete.as_deref() == Some("Enabled") {
            return Err(not_implemented("MFA delete"));
        }
        it.ctx
            .change_bucket(it.call, it.bucket, &|changed| {
                if changed.has_object_lock() && versioning != Versioning::Enabled {
                    let message = "An Object Lock configuration is present on this bucket, so the versioning state \
                                   cannot be changed.";
                    return Err(AwsError::new("InvalidBucketState", 409, message));
                }
                if changed.settings.contains_key(REPLICATION) && versioning != Versioning::Enabled {
                    let message = "A replication configuration is present on this bucket, so you cannot change the \
                                   versioning state. To change the versioning state, first delete the replication \
                                   configuration.";
                    return Err(AwsError::new("InvalidBucketState", 409, message));
                }
                changed.versioning = versioning;
                Ok(())
            })
            .await
    }
);

setting!(GetBucketAbac, Access::Read, "GetBucketAbac", |it| {
    Ok(stored_setting(it.bucket, ABAC)?.unwrap_or_else(|| json!({ABAC: {"Status": "Disabled"}})))
});

setting!(PutBucketAbac, Access::Write, "PutBucketAbac", request = AbacRequest, |it| {
    match it.request.abac_status.status.as_deref() {
        Some("Enabled") if !it.ctx.is_upgraded() => Err(AwsError::unavailable("the region still has older nodes")),
        Some("Enabled") => store_setting(it.ctx, it.call, it.bucket, ABAC, &json!({"Status": "Enabled"})).await,
        Some("Disabled") => remove_setting(it.ctx, it.call, it.bucket, ABAC).await,
        _ => Err(errors::malformed_xml()),
    }
});

/// As at AWS, the permission `s3:PutBucketTagging` doesn't extend to tags that control access.
fn check_tags_are_unlocked(bucket: &Bucket) -> Result<(), AwsError> {
    if bucket.settings.contains_key(ABAC) {
        let message = "The bucket has attribute-based access control (ABAC) enabled. Use TagResource and UntagResource \
                       to change its tags.";
        return Err(AwsError::client("BadRequest", message));
    }
    Ok(())
}

setting!(GetBucketTagging, Access::Read, "GetBucketTagging", |it| match it.bucket.tags.is_empty() {
    true => Err(not_set("NoSuchTagSet", "The TagSet does not exist", it.bucket)),
    false => Ok(json!({"TagSet": describe_tags(&it.bucket.tags)})),
});

setting!(PutBucketTagging, Access::Tagging, "PutBucketTagging", request = TaggingRequest, |it| {
    let tags = it.request.bucket_tags(it.call, &it.bucket.tags)?;
    it.ctx
        .change_bucket(it.call, it.bucket, &|changed| {
            check_tags_are_unlocked(changed)?;
            changed.tags.retain(|key, _| is_system_tag(key));
            changed.tags.extend(tags.clone());
            Ok(())
        })
        .await
        .inspect(|_| respond_no_content(it.call))
});

setting!(DeleteBucketTagging, Access::Tagging, "PutBucketTagging", |it| {
    it.ctx
        .change_bucket(it.call, it.bucket, &|changed| {
            check_tags_are_unlocked(changed)?;
            changed.tags.retain(|key, _| is_system_tag(key));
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
    Some(policy) => Ok(json!({"PolicyStatus": {"IsPublic": policies::is_public(policy)}})),
    None => Err(not_set("NoSuchBucketPolicy", "The bucket policy does not exist", it.bucket)),
});

setting!(
    PutBucketPolicy,
    Access::PermissionsManagement,
    "PutBucketPolicy",
    request = PolicyRequest,
    other = Other { ignored: &["ChecksumAlgorithm", "ConfirmRemoveSelfBucketAccess"], ..Other::DOCUMENT },
    |it| {
        let policy = it.request.policy.as_str();
        policies::check(policy, it.bucket, it.ctx.operations, it.ctx.is_upgraded())?;
        let invalid = |arn: String| {
            AwsError::client("MalformedPolicy", "Invalid principal in policy").with_extra("Detail", json!(arn))
        };
        let principal_ids = resource_policies::resolve(&it.ctx.meta, &it.ctx.formats, it.call, policy, invalid).await?;
        it.ctx
            .change_bucket(it.call, it.bucket, &|changed| {
                // Block Public Access may have been enabled since the first check.
                policies::check(policy, changed, it.ctx.operations, it.ctx.is_upgraded())?;
                changed.policy = Some(policy.to_owned());
                changed.principal_ids = principal_ids.clone();
                Ok(())
            })
            .await
            .inspect(|_| respond_no_content(it.call))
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

setting!(PutBucketEncryption, Access::Write, "PutEncryptionConfiguration", request = EncryptionRequest, |it| {
    let rule = Rule::parse(&it.request.server_side_encryption_configuration)?;
    if rule.is_kms() {
        it.ctx.check_upgraded()?;
    }
    it.ctx.change_bucket(it.call, it.bucket, &|changed| rule.store(changed)).await
});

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
    request = PublicAccessRequest,
    |it| {
        let configuration = json!(it.request.public_access_block_configuration);
        store_setting(it.ctx, it.call, it.bucket, PUBLIC_ACCESS, &configuration).await
    }
);

setting!(DeletePublicAccessBlock, Access::PermissionsManagement, "PutBucketPublicAccessBlock", |it| {
    remove_setting(it.ctx, it.call, it.bucket, PUBLIC_ACCESS).await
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
    request = LifecycleRequest,
    other = Other { read: &[], ..Other::DOCUMENT },
    |it| {
        let size = it.request.transition_default_minimum_object_size.as_deref();
        let requested = lifecycle::validate(&it.request.lifecycle_configuration, size)?;
        if lifecycle::uses_archive(&requested) {
            it.ctx.check_newest_format()?;
        }
        store_setting(it.ctx, it.call, it.bucket, LIFECYCLE, &requested).await?;
        Ok(json!({SIZE: requested[SIZE]}))
    }
);

setting!(DeleteBucketLifecycle, Access::Write, "PutLifecycleConfiguration", |it| {
    remove_setting(it.ctx, it.call, it.bucket, LIFECYCLE).await
});

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AccelerateRequest {
    accelerate_configuration: Status,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Payment {
    payer: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PaymentRequest {
    request_payment_configuration: Payment,
}

// The region lacks acceleration and Requester Pays, so they can only be disabled.
setting!(
    GetBucketAccelerateConfiguration,
    Access::Read,
    "GetAccelerateConfiguration",
    request = NoFields,
    other = Other::PAYER,
    |it| Ok(if it.bucket.settings.contains_key(ACCELERATION) { json!({"Status": "Suspended"}) } else { json!({}) })
);

setting!(
    PutBucketAccelerateConfiguration,
    Access::Write,
    "PutAccelerateConfiguration",
    request = AccelerateRequest,
    other = Other { read: &[], ..Other::DOCUMENT },
    |it| match it.request.accelerate_configuration.status.as_deref() {
        Some("Suspended") => store_setting(it.ctx, it.call, it.bucket, ACCELERATION, &json!("Suspended")).await,
        Some("Enabled") => Err(not_implemented("Transfer acceleration")),
        _ => Err(errors::malformed_xml()),
    }
);

setting!(GetBucketRequestPayment, Access::Read, "GetBucketRequestPayment", |_it| {
    Ok(json!({"Payer": "BucketOwner"}))
});

setting!(PutBucketRequestPayment, Access::Write, "PutBucketRequestPayment", request = PaymentRequest, |it| {
    match &*it.request.request_payment_configuration.payer {
        "BucketOwner" => Ok(json!({})),
        "Requester" => Err(not_implemented("Requester Pays")),
        _ => Err(errors::malformed_xml()),
    }
});
