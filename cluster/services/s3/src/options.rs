//! Refuses request members that guard or change data and that the region doesn't implement, so that none is ignored.

use crate::checksums;
use crate::errors::{absent, argument, request, unimplemented_header};
use crate::prelude::*;

/// Members, with their headers, that AWS implements only for directory buckets.
const DIRECTORY_BUCKETS_ONLY: &[(&str, &str)] = &[
    ("IfMatchInitiatedTime", "x-amz-if-match-initiated-time"),
    ("IfMatchLastModifiedTime", "x-amz-if-match-last-modified-time"),
    ("IfMatchSize", "x-amz-if-match-size"),
    ("WriteOffsetBytes", "x-amz-write-offset-bytes"),
];

/// Runs before the handler of every operation on a bucket or an object.
pub fn check(members: &Map<String, Value>) -> Result<(), AwsError> {
    let text = |name: &str| members.get(name).and_then(Value::as_str).filter(|text| !text.is_empty());
    let has_prefix = |prefix: &str| members.keys().any(|name| name.starts_with(prefix));
    if let Some((_, header)) = DIRECTORY_BUCKETS_ONLY.iter().find(|(member, _)| members.contains_key(*member)) {
        return Err(unimplemented_header(header));
    }
    if text("ServerSideEncryption").is_some_and(|encryption| encryption != "AES256") {
        return Err(absent("Encryption of objects under KMS keys"));
    }
    if text("SSEKMSKeyId").or(text("SSEKMSEncryptionContext")).is_some() {
        let message = "Server Side Encryption with AWS KMS managed key requires HTTP header x-amz-server-side-encryption : aws:kms";
        return Err(argument(message).with_extra("ArgumentName", json!("x-amz-server-side-encryption")));
    }
    if has_prefix("SSECustomer") || has_prefix("CopySourceSSECustomer") {
        return Err(absent("Encryption of objects under keys of the client's"));
    }
    if text("ACL").is_some_and(|acl| !["private", "bucket-owner-full-control"].contains(&acl)) || has_prefix("Grant") {
        return Err(AwsError::client("AccessControlListNotSupported", "The bucket does not allow ACLs"));
    }
    if has_prefix("ObjectLock") {
        return Err(request("Bucket is missing Object Lock Configuration"));
    }
    if members.contains_key("BypassGovernanceRetention") {
        let error = argument("x-amz-bypass-governance-retention is only applicable to Object Lock enabled buckets.");
        return Err(error.with_extra("ArgumentName", json!("x-amz-bypass-governance-retention")));
    }
    checksums::check_supported(members)
}

/// Compares `ExpectedBucketOwner` or `ExpectedSourceBucketOwner` with the bucket's account.
pub fn check_owner(expected: Option<&str>, bucket: &Bucket) -> Result<(), AwsError> {
    let Some(expected) = expected else { return Ok(()) };
    if expected.len() != 12 || !expected.bytes().all(|byte| byte.is_ascii_digit()) {
        let message =
            format!("The value of the expected bucket owner parameter must be an AWS Account ID... [{expected}]");
        return Err(AwsError::client("InvalidBucketOwnerAWSAccountID", message));
    }
    if expected == bucket.account.as_str() { Ok(()) } else { Err(errors::denied()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_that_are_not_implemented_are_refused() {
        for (member, value, code) in [
            ("ACL", "private", ""),
            ("ACL", "public-read", "AccessControlListNotSupported"),
            ("ServerSideEncryption", "AES256", ""),
            ("ServerSideEncryption", "aws:kms", "NotImplemented"),
            ("SSEKMSEncryptionContext", "e30=", "InvalidArgument"),
            ("CopySourceSSECustomerKey", "a", "NotImplemented"),
            ("ObjectLockLegalHoldStatus", "ON", "InvalidRequest"),
            ("ChecksumType", "COMPOSITE", ""),
            ("ChecksumXXHASH3", "a", "InvalidRequest"),
        ] {
            let checked = check(&Map::from_iter([(member.to_owned(), json!(value))]));
            assert_eq!(checked.err().map(|e| e.code).unwrap_or_default(), code, "{member}");
        }
    }
}
