//! What the ACLs of a bucket and an object say about a caller's action.
//!
//! <https://docs.aws.amazon.com/AmazonS3/latest/userguide/acl-overview.html#acl-access-policy-permission-mapping>

use super::{PUT_OBJECT, PUT_OBJECT_ACL, caller_id};
use crate::policies::{PublicAccess, blocks};
use crate::prelude::*;
use crate::record::{Acl, Grantee, Permission, Upload};
use std::collections::BTreeSet;

const DELETE_OBJECT: &str = "s3:DeleteObject";
/// No valid batch is larger.
const KEYS_MAX: usize = 1_000;

/// How a grant names the caller. One to an account still needs that account's IAM policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    Account,
    Everyone,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AclAccess {
    pub grant: Option<Reach>,
    /// Whether the object's owner isn't the bucket's. The bucket's policy can then deny access, but not allow it.
    pub is_foreign_object: bool,
}

impl AclAccess {
    pub const COUNT: usize = 6;

    pub fn index(self) -> usize {
        self.grant.map_or(0, |reach| reach as usize + 1) * 2 + usize::from(self.is_foreign_object)
    }
}

/// A caller with a grant of WRITE on another account's bucket, by its canonical id. None if the request is unsigned.
#[derive(Clone, Debug)]
pub struct Writer(Option<String>);

impl Writer {
    /// The grant covers a key that is free or holds an object of the caller.
    pub fn may_replace(&self, current: Option<&Object>) -> bool {
        let is_own = |object: &Object| object.acl.as_ref().is_some_and(|acl| self.0.as_ref() == Some(&acl.owner));
        current.filter(|object| !object.is_marker).is_none_or(is_own)
    }
}

/// A bucket's ACL, for one caller.
pub struct Acls {
    bucket: Acl,
    /// The caller's canonical id. None if the request is unsigned.
    caller: Option<String>,
    ignores_public: bool,
    /// The request's keys that are free or hold an object of the caller. A grant of WRITE covers only these.
    writable_keys: BTreeSet<String>,
    owns_upload: bool,
}

impl Acls {
    /// Returns None while the bucket's ACLs are disabled.
    pub fn for_caller(call: &Call, bucket: &Bucket) -> Result<Option<Acls>, AwsError> {
        if !bucket.has_acls() {
            return Ok(None);
        }
        Ok(Some(Acls {
            bucket: bucket.acl()?,
            caller: caller_id(call),
            ignores_public: blocks(bucket, PublicAccess::IgnorePublicAcls),
            writable_keys: BTreeSet::new(),
            owns_upload: false,
        }))
    }

    /// Reads who owns the objects and the upload that a request names, if the caller's grant depends on that.
    #[breakwater_build::boxed]
    pub async fn load_owners(
        &mut self,
        ctx: &Context,
        call: &Call,
        bucket: &Bucket,
        action: &str,
        keys: &[&str],
        upload: Option<(&str, &str)>,
    ) -> Result<(), AwsError> {
        let Some(reach) = self.reach(&self.bucket, Permission::Write) else { return Ok(()) };
        let is_bucket_owner = self.is_caller(&self.bucket.owner);
        if is_bucket_owner && reach == Reach::Account {
            return Ok(());
        }
        if let Some((key, id)) = upload {
            let found = ctx.store().find::<Upload>(call, bucket.upload(key, id)).await?;
            // The handler reports a missing upload.
            self.owns_upload = found.is_none_or(|found| self.is_initiator(&found.record));
            if !self.owns_upload {
                return Ok(());
            }
        }
        if ![PUT_OBJECT, DELETE_OBJECT].contains(&action) {
            return Ok(());
        }
        let writer = Writer(self.caller.clone());
        for key in keys.iter().take(KEYS_MAX) {
            let current = ctx.current(call, bucket, key).await?.map(|found| found.record);
            if is_bucket_owner || writer.may_replace(current.as_ref()) {
                self.writable_keys.insert((*key).to_owned());
            }
        }
        Ok(())
    }

    /// Returns the caller if its access to a key may depend on who owns the key's object.
    pub fn writer(&self, key: &str) -> Option<Writer> {
        (self.writable_keys.contains(key) && !self.is_caller(&self.bucket.owner)).then(|| Writer(self.caller.clone()))
    }

    fn is_caller(&self, id: &str) -> bool {
        self.caller.as_deref() == Some(id)
    }

    fn is_initiator(&self, upload: &Upload) -> bool {
        // The ARN of an anonymous principal has no account.
        upload.initiator.as_deref().is_some_and(|arn| arn.split(':').nth(4).map(super::canonical_id) == self.caller)
    }

    /// The owner always has access, whatever the grants are.
    fn reach(&self, acl: &Acl, permission: Permission) -> Option<Reach> {
        let grants =
            acl.grants.iter().filter(|grant| [permission, Permission::FullControl].contains(&grant.permission));
        let reaches = grants.filter_map(|grant| match &grant.grantee {
            Grantee::Account(id) => self.is_caller(id).then_some(Reach::Account),
            _ if self.ignores_public => None,
            Grantee::AllUsers => Some(Reach::Everyone),
            Grantee::AuthenticatedUsers => self.caller.is_some().then_some(Reach::Everyone),
            Grantee::LogDelivery => None,
        });
        reaches.chain(self.is_caller(&acl.owner).then_some(Reach::Account)).max()
    }

    /// `object` is None if the operation loads no object, and `Some(None)` if the object is missing.
    pub fn access(&self, action: &str, key: &str, object: Option<Option<&Object>>) -> AclAccess {
        let on_bucket =
            |permission| AclAccess { grant: self.reach(&self.bucket, permission), is_foreign_object: false };
        let permission = match action {
            "s3:ListBucket" | "s3:ListBucketMultipartUploads" | "s3:ListBucketVersions" => {
                return on_bucket(Permission::Read);
            }
            "s3:GetBucketAcl" => return on_bucket(Permission::ReadAcl),
            "s3:PutBucketAcl" => return on_bucket(Permission::WriteAcl),
            PUT_OBJECT | DELETE_OBJECT | PUT_OBJECT_ACL if object.is_none() && self.writable_keys.contains(key) => {
                return on_bucket(Permission::Write);
            }
            "s3:AbortMultipartUpload" | "s3:ListMultipartUploadParts" if self.owns_upload => {
                return on_bucket(Permission::Write);
            }
            "s3:GetObject" | "s3:GetObjectAttributes" | "s3:GetObjectVersion" | "s3:GetObjectVersionAttributes" => {
                Permission::Read
            }
            "s3:GetObjectAcl" | "s3:GetObjectVersionAcl" => Permission::ReadAcl,
            PUT_OBJECT_ACL | "s3:PutObjectVersionAcl" => Permission::WriteAcl,
            _ => return AclAccess::default(),
        };
        match object {
            Some(Some(Object { acl: Some(acl), .. })) => {
                AclAccess { grant: self.reach(acl, permission), is_foreign_object: acl.owner != self.bucket.owner }
            }
            // A caller who may list the bucket may learn that an object is missing.
            Some(None) => on_bucket(Permission::Read),
            _ => AclAccess::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Grant;

    fn acl(owner: &str, grantee: Grantee, permission: Permission) -> Acl {
        Acl { owner: owner.to_owned(), grants: vec![Grant { grantee, permission }] }
    }

    fn acls(bucket: Acl, caller: Option<&str>, ignores_public: bool) -> Acls {
        let writable_keys = BTreeSet::from(["free".to_owned()]);
        Acls { bucket, caller: caller.map(str::to_owned), ignores_public, writable_keys, owns_upload: false }
    }

    #[test]
    fn groups_match_their_members_unless_public_acls_are_ignored() {
        for (group, caller, ignores_public, expected) in [
            (Grantee::AllUsers, None, false, Some(Reach::Everyone)),
            (Grantee::AllUsers, Some("other"), true, None),
            (Grantee::AuthenticatedUsers, None, false, None),
            (Grantee::AuthenticatedUsers, Some("other"), false, Some(Reach::Everyone)),
            (Grantee::Account("other".to_owned()), Some("other"), true, Some(Reach::Account)),
            (Grantee::LogDelivery, Some("other"), false, None),
        ] {
            let acls = acls(acl("owner", group.clone(), Permission::Read), caller, ignores_public);
            assert_eq!(acls.access("s3:ListBucket", "", None).grant, expected, "{group:?} {caller:?}");
            assert_eq!(acls.access("s3:GetBucketAcl", "", None).grant, None);
        }
    }

    #[test]
    fn full_control_of_a_bucket_extends_to_no_existing_object_or_setting() {
        let acls = acls(acl("owner", Grantee::AllUsers, Permission::FullControl), Some("other"), false);
        let object = Object::new(Default::default());
        assert_eq!(acls.access(PUT_OBJECT, "free", None).grant, Some(Reach::Everyone));
        for action in [PUT_OBJECT, DELETE_OBJECT, "s3:DeleteObjectVersion", "s3:PutBucketPolicy", "s3:DeleteBucket"] {
            assert_eq!(acls.access(action, "taken", None).grant, None, "{action}");
        }
        for action in ["s3:GetObject", PUT_OBJECT_ACL] {
            assert_eq!(acls.access(action, "free", Some(Some(&object))).grant, None, "{action}");
        }
    }

    #[test]
    fn the_owner_of_a_bucket_has_no_grant_on_an_object_of_another_account() {
        let object = Object { acl: Some(Acl::private("writer".to_owned())), ..Object::new(Default::default()) };
        let access = |caller| {
            acls(Acl::private("owner".to_owned()), Some(caller), false).access("s3:GetObject", "k", Some(Some(&object)))
        };
        assert_eq!(access("owner"), AclAccess { grant: None, is_foreign_object: true });
        assert_eq!(access("writer"), AclAccess { grant: Some(Reach::Account), is_foreign_object: true });
    }
}
