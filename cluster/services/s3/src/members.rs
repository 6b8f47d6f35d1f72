//! Which request members each operation reads, refuses or ignores, and the errors for those that it refuses.
//!
//! Requests are maps, so each operation declares its [`Members`]. A handler sees only those that are declared as read.

use crate::checksums;
use crate::errors::{invalid_argument, invalid_request, not_implemented, unimplemented_header};
use crate::prelude::*;
use breakwater_aws::members::OtherMembers;
use breakwater_resources::Names;

pub const CHECKSUMS: &[&str] =
    &["ChecksumCRC32", "ChecksumCRC32C", "ChecksumCRC64NVME", "ChecksumSHA1", "ChecksumSHA256"];
pub const UNSUPPORTED_CHECKSUMS: &[&str] =
    &["ChecksumMD5", "ChecksumSHA512", "ChecksumXXHASH128", "ChecksumXXHASH3", "ChecksumXXHASH64"];
pub const CUSTOMER_KEY: &[&str] = &["SSECustomerAlgorithm", "SSECustomerKey", "SSECustomerKeyMD5"];
pub const WRITE_CONDITIONS: &[&str] = &["IfMatch", "IfNoneMatch"];

pub struct Members {
    read: Names,
    refused: Names,
    ignored: Names,
}

impl Members {
    pub const BUCKET: Members = Members { read: Names::EMPTY, refused: Names::EMPTY, ignored: Names::EMPTY }
        .reads(&["Bucket", "ExpectedBucketOwner"]);
    /// For requests with a document as their body. The checksum header is verified, whichever algorithm is announced.
    pub const DOCUMENT: Members = Members::BUCKET.reads(&["ContentMD5"]).ignores(&["ChecksumAlgorithm"]);
    /// The region has no billing, so `RequestPayer` has no meaning.
    pub const OBJECT: Members = Members::BUCKET.reads(&["Key"]).ignores(&["RequestPayer"]);
    pub const UPLOAD: Members = Members::OBJECT.reads(&["UploadId"]);
    /// For requests that describe a new object.
    pub const NEW_OBJECT: Members = Members::OBJECT
        .reads(crate::attributes::HEADERS)
        .reads(&["ACL", "ChecksumAlgorithm", "Metadata", "ServerSideEncryption", "StorageClass", "Tagging"])
        .refuses(&["GrantFullControl", "GrantRead", "GrantReadACP", "GrantWriteACP"])
        .refuses(&["ObjectLockLegalHoldStatus", "ObjectLockMode", "ObjectLockRetainUntilDate"])
        .reads(CUSTOMER_KEY)
        .reads(&["BucketKeyEnabled", "SSEKMSEncryptionContext", "SSEKMSKeyId"]);

    /// Adds the members that describe the source of a copy.
    pub const fn with_copy_source(self) -> Members {
        self.reads(&["CopySource", "CopySourceIfMatch", "CopySourceIfNoneMatch", "ExpectedSourceBucketOwner"])
            .reads(&["CopySourceIfModifiedSince", "CopySourceIfUnmodifiedSince"])
            .reads(&["CopySourceSSECustomerAlgorithm", "CopySourceSSECustomerKey", "CopySourceSSECustomerKeyMD5"])
    }

    pub const fn reads(self, names: &[&'static str]) -> Members {
        Members { read: self.read.with_if(true, names), ..self }
    }

    pub const fn refuses(self, names: &[&'static str]) -> Members {
        Members { refused: self.refused.with_if(true, names), ..self }
    }

    /// Lists members that are accepted and have no effect. None of them may protect data or access.
    pub const fn ignores(self, names: &[&'static str]) -> Members {
        Members { ignored: self.ignored.with_if(true, names), ..self }
    }

    /// Whether a member is read or refused.
    pub const fn has(&self, name: &str) -> bool {
        contains(self.read.as_slice(), name) || contains(self.refused.as_slice(), name)
    }

    /// Returns the lists for the coverage table.
    pub const fn listed(&'static self) -> OtherMembers {
        OtherMembers {
            read: self.read.as_slice(),
            refused: self.refused.as_slice(),
            ignored: self.ignored.as_slice(),
            is_refused_by_handler: true,
            ..OtherMembers::NONE
        }
    }

    /// Fails if the request has a refused member. Otherwise it removes all members that aren't declared as read.
    pub fn apply(&self, members: &mut Map<String, Value>) -> Result<(), AwsError> {
        check(members)?;
        let is_set = |name: &&&str| members.get(**name).is_some_and(|value| *value != "");
        if let Some(name) = self.refused.as_slice().iter().find(is_set) {
            return Err(not_implemented(&format!("The parameter {name}")));
        }
        members.retain(|name, _| self.read.as_slice().contains(&name.as_str()));
        Ok(())
    }
}

const fn contains(mut names: &[&str], name: &str) -> bool {
    while let [first, rest @ ..] = names {
        if first.eq_ignore_ascii_case(name) {
            return true;
        }
        names = rest;
    }
    false
}

/// Members, with their headers, that AWS implements only for directory buckets.
const DIRECTORY_BUCKETS_ONLY: &[(&str, &str)] = &[
    ("IfMatchInitiatedTime", "x-amz-if-match-initiated-time"),
    ("IfMatchLastModifiedTime", "x-amz-if-match-last-modified-time"),
    ("IfMatchSize", "x-amz-if-match-size"),
    ("WriteOffsetBytes", "x-amz-write-offset-bytes"),
];

/// Rejects members and values that the region doesn't implement, with AWS's error for each.
fn check(members: &Map<String, Value>) -> Result<(), AwsError> {
    let text = |name: &str| members.get(name).and_then(Value::as_str).filter(|text| !text.is_empty());
    let has_prefix = |prefix: &str| members.keys().any(|name| name.starts_with(prefix));
    if let Some((_, header)) = DIRECTORY_BUCKETS_ONLY.iter().find(|(member, _)| members.contains_key(*member)) {
        return Err(unimplemented_header(header));
    }
    if text("ACL").is_some_and(|acl| !["private", "bucket-owner-full-control"].contains(&acl)) || has_prefix("Grant") {
        return Err(AwsError::client("AccessControlListNotSupported", "The bucket does not allow ACLs"));
    }
    if has_prefix("ObjectLock") {
        return Err(invalid_request("Bucket is missing Object Lock Configuration"));
    }
    if members.contains_key("BypassGovernanceRetention") {
        let error =
            invalid_argument("x-amz-bypass-governance-retention is only applicable to Object Lock enabled buckets.");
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
    fn a_handler_sees_only_the_members_that_it_declares_as_read() {
        let declared = Members::OBJECT.refuses(&["Delimiter"]);
        let apply = |name: &str, value: &str| {
            let mut members = Map::from_iter([(name.to_owned(), json!(value))]);
            declared.apply(&mut members).map(|()| members.len()).map_err(|e| e.status)
        };
        assert_eq!([apply("Key", "a"), apply("RequestPayer", "a"), apply("Range", "a")], [Ok(1), Ok(0), Ok(0)]);
        assert_eq!([apply("Delimiter", "/"), apply("Delimiter", "")], [Err(501), Ok(0)]);
    }

    #[test]
    fn members_that_are_not_implemented_are_refused() {
        for (member, value, code) in [
            ("ACL", "private", ""),
            ("ACL", "public-read", "AccessControlListNotSupported"),
            ("ObjectLockLegalHoldStatus", "ON", "InvalidRequest"),
            ("ChecksumType", "COMPOSITE", ""),
            ("ChecksumXXHASH3", "a", "InvalidRequest"),
        ] {
            let checked = check(&Map::from_iter([(member.to_owned(), json!(value))]));
            assert_eq!(checked.err().map(|e| e.code).unwrap_or_default(), code, "{member}");
        }
    }
}
