//! The operations on ACLs and ownership controls.

use super::request::PutAclRequest;
use super::{ACL, AclHeaders, BucketAclHeaders, OWNERSHIP, Ownership, conflicts_with_ownership};
use crate::notifications::EventType;
use crate::prelude::*;
use crate::record::Acl;
use crate::settings::{not_set, setting, stored_setting};

setting!(GetBucketAcl, Access::Read, "GetBucketAcl", |it| Ok(it.bucket.acl()?.describe(it.call, it.bucket)));

pub struct PutBucketAcl;

impl OnBucket for PutBucketAcl {
    type Request = PutAclRequest;
    on_bucket!(PutBucketAcl, Access::PermissionsManagement, Plane::Control);
    const OTHER_MEMBERS: Other = Other::DOCUMENT;
    const CONDITION_KEYS: &[&[&str]] = &[AclHeaders::KEYS, BucketAclHeaders::KEYS];

    fn set_keys(request: &PutAclRequest, _now_unix_ms: i64, keys: &mut ConditionKeys) {
        request.headers.set_keys(keys);
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<PutAclRequest>,
    ) -> Result<Value, AwsError> {
        ctx.change_bucket(call, &bucket, &|changed| {
            let acl = input.request.acl(&changed.owner_id(), changed)?;
            changed.set_acl(&acl);
            Ok(())
        })
        .await
    }
}

pub struct GetObjectAcl;

impl OnBucket for GetObjectAcl {
    type Request = NoFields;
    on_bucket!(GetObjectAcl, Access::Read, Plane::Control);
    const SUBJECT: Subject = Subject::Version;
    const OTHER_MEMBERS: Other = Other::PAYER;
    const LOADS_OBJECT: bool = true;
    const VERSION_ACTION: Option<&'static str> = Some("s3:GetObjectVersionAcl");

    async fn handle(
        _ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        Ok(bucket.object_acl(input.object()?.acl.as_ref()).describe(call, &bucket))
    }
}

pub struct PutObjectAcl;

impl OnBucket for PutObjectAcl {
    type Request = PutAclRequest;
    on_bucket!(PutObjectAcl, Access::PermissionsManagement, Plane::Data);
    const SUBJECT: Subject = Subject::Version;
    const OTHER_MEMBERS: Other = Other::OBJECT_DOCUMENT;
    const CONDITION_KEYS: &[&[&str]] = &[AclHeaders::KEYS, BucketAclHeaders::KEYS];
    const LOADS_OBJECT: bool = true;
    const VERSION_ACTION: Option<&'static str> = Some("s3:PutObjectVersionAcl");

    fn set_keys(request: &PutAclRequest, _now_unix_ms: i64, keys: &mut ConditionKeys) {
        request.headers.set_keys(keys);
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<PutAclRequest>,
    ) -> Result<Value, AwsError> {
        let object = input.object().map_err(errors::for_update)?;
        let edit = |object: &mut Object| {
            let acl = input.request.acl(&bucket.object_acl(object.acl.as_ref()).owner, &bucket)?;
            object.acl = (acl != Acl::private(bucket.owner_id())).then_some(acl);
            Ok(())
        };
        ctx.update_version(
            call,
            &bucket,
            (&input.key, input.version.as_deref()),
            object,
            Some(EventType::AclPut),
            &edit,
        )
        .await?;
        Ok(json!({}))
    }
}

setting!(GetBucketOwnershipControls, Access::Read, "GetBucketOwnershipControls", |it| {
    let message = "The bucket ownership controls were not found";
    stored_setting(it.bucket, OWNERSHIP)?.ok_or_else(|| not_set("OwnershipControlsNotFoundError", message, it.bucket))
});

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct OwnershipRule {
    object_ownership: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct OwnershipControls {
    rules: Vec<OwnershipRule>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct OwnershipRequest {
    ownership_controls: OwnershipControls,
}

setting!(PutBucketOwnershipControls, Access::Write, "PutBucketOwnershipControls", request = OwnershipRequest, |it| {
    let [rule] = &it.request.ownership_controls.rules[..] else { return Err(errors::malformed_xml()) };
    let ownership = Ownership::parse(&rule.object_ownership).ok_or_else(errors::malformed_xml)?;
    if ownership != Ownership::BucketOwnerEnforced {
        it.ctx.check_upgraded()?;
    }
    it.ctx
        .change_bucket(it.call, it.bucket, &|changed| {
            if ownership == Ownership::BucketOwnerEnforced {
                if !changed.acl()?.is_private() {
                    return Err(conflicts_with_ownership());
                }
                changed.settings.remove(ACL);
            }
            changed.settings.insert(OWNERSHIP.to_owned(), ownership.controls());
            Ok(())
        })
        .await
});

setting!(DeleteBucketOwnershipControls, Access::Write, "PutBucketOwnershipControls", |it| {
    it.ctx
        .change_bucket(it.call, it.bucket, &|changed| {
            if it.ctx.is_upgraded() {
                let acl = changed.acl()?;
                changed.set_acl(&acl);
            }
            changed.settings.remove(OWNERSHIP);
            Ok(())
        })
        .await
});
