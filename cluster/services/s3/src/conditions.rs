//! S3's condition keys: which of them an operation can set, and their values for a request.

use crate::prelude::*;
use crate::settings::ABAC;
use breakwater_aws::ConditionKeys;
use breakwater_aws::content::Content;
use breakwater_resources::{Names, Tags, resource_tags};
use breakwater_types::AccountId;

/// The keys that every operation sets.
pub const REQUEST_KEYS: &[&str] = &[
    "s3:authType",
    "s3:ResourceAccount",
    "s3:signatureAge",
    "s3:signatureversion",
    "s3:TlsVersion",
    "s3:x-amz-content-sha256",
];
const BUCKET_TAG: &str = "s3:BucketTag/${TagKey}";
const ENCRYPTION: &str = "s3:x-amz-server-side-encryption";
pub const IF_MATCH: &str = "s3:if-match";
const KMS_KEY_ID: &str = "s3:x-amz-server-side-encryption-aws-kms-key-id";
const OBJECT_CREATION: &str = "s3:ObjectCreationOperation";
const REQUEST_TAG_KEYS: &str = "s3:RequestObjectTagKeys";
pub const VERSION_ID: &str = "s3:VersionId";

/// Keys whose value is a member of the request.
const MEMBER_KEYS: &[(&str, &str)] = &[
    ("s3:delimiter", "Delimiter"),
    ("s3:max-keys", "MaxKeys"),
    ("s3:prefix", "Prefix"),
    ("s3:x-amz-acl", "ACL"),
    ("s3:x-amz-copy-source", "CopySource"),
    ("s3:x-amz-grant-full-control", "GrantFullControl"),
    ("s3:x-amz-grant-read", "GrantRead"),
    ("s3:x-amz-grant-read-acp", "GrantReadACP"),
    ("s3:x-amz-grant-write-acp", "GrantWriteACP"),
    ("s3:x-amz-metadata-directive", "MetadataDirective"),
    (ENCRYPTION, "ServerSideEncryption"),
    (KMS_KEY_ID, "SSEKMSKeyId"),
    ("s3:x-amz-storage-class", "StorageClass"),
    ("s3:x-amz-website-redirect-location", "WebsiteRedirectLocation"),
];
/// Like [`MEMBER_KEYS`], but only for writes. Reads have the same members, and AWS sets no key for them.
const WRITE_MEMBER_KEYS: &[(&str, &str)] = &[
    (IF_MATCH, "IfMatch"),
    ("s3:if-none-match", "IfNoneMatch"),
    ("s3:x-amz-server-side-encryption-customer-algorithm", "SSECustomerAlgorithm"),
];
/// The members of CreateMultipartUpload whose keys are also set for the upload's parts and its completion. Clients
/// can't repeat them there, so a policy that requires encryption would otherwise deny every multipart upload.
const UPLOAD_MEMBERS: [&str; 3] = ["ServerSideEncryption", "SSECustomerAlgorithm", "SSEKMSKeyId"];
/// The keys that nodes set before the format `RECOVERY`.
const OLD_FORMAT_KEYS: &[&str] = &[
    VERSION_ID,
    "s3:delimiter",
    "s3:max-keys",
    "s3:prefix",
    "s3:x-amz-acl",
    "s3:x-amz-copy-source",
    "s3:x-amz-metadata-directive",
    "s3:x-amz-server-side-encryption",
    "s3:x-amz-storage-class",
];

const fn with_member_keys(mut names: Names, members: &Members, mut keys: &[(&'static str, &str)]) -> Names {
    while let [(key, member), rest @ ..] = keys {
        names = names.with_if(members.has(member), &[*key]);
        keys = rest;
    }
    names
}

/// Whether an operation uploads a part or completes an upload.
pub const fn adds_to_upload<T: OnBucket>() -> bool {
    T::ACTION.eq_ignore_ascii_case("s3:PutObject") && T::MEMBERS.has("UploadId")
}

/// Derives the keys that an operation can set from its declaration.
pub const fn keys_of<T: OnBucket>() -> Names {
    let members = T::MEMBERS;
    let (is_copy, is_batch) = (members.has("CopySource"), members.has("Delete"));
    let names = Names::EMPTY
        .with_if(true, &["aws:ResourceTag/${TagKey}", BUCKET_TAG])
        .with_if(true, REQUEST_KEYS)
        .with_if(T::LOADS_OBJECT || is_copy, &["s3:ExistingObjectTag/${TagKey}"])
        .with_if(members.has("Key") && members.has("Tagging"), &["s3:RequestObjectTag/${TagKey}", REQUEST_TAG_KEYS])
        .with_if(T::ACTION.eq_ignore_ascii_case("s3:PutObject"), &[OBJECT_CREATION])
        .with_if(members.has("VersionId") || is_copy || is_batch, &[VERSION_ID])
        .with_if(is_batch, &[IF_MATCH])
        .with_if(adds_to_upload::<T>(), &[ENCRYPTION, KMS_KEY_ID]);
    let names = with_member_keys(names, members, MEMBER_KEYS);
    if matches!(T::ACCESS, Access::Write) { with_member_keys(names, members, WRITE_MEMBER_KEYS) } else { names }
}

/// Whether some operation sets a key on every node. `is_upgraded` is false while older nodes may be running.
pub fn is_supported(key: &str, is_upgraded: bool) -> bool {
    let is_key = |listed: &&str| match listed.strip_suffix("${TagKey}") {
        Some(prefix) => key.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix)),
        None => listed.eq_ignore_ascii_case(key),
    };
    match is_upgraded {
        true => crate::SERVICE.operations.iter().flat_map(|operation| operation.condition_keys).any(is_key),
        false => OLD_FORMAT_KEYS.iter().any(is_key),
    }
}

/// Sets [`REQUEST_KEYS`]. A call from another service counts as signed by header, over TLS 1.3.
pub fn set_request_keys(
    keys: &mut ConditionKeys,
    content: Option<&Content>,
    now_unix_ms: i64,
    resource_account: &AccountId,
) {
    keys.set("s3:ResourceAccount", resource_account.as_str());
    let client = content.and_then(|content| content.authentication.as_ref());
    let is_presigned = client.is_some_and(|client| client.is_presigned);
    keys.set("s3:authType", if is_presigned { "REST-QUERY-STRING" } else { "REST-HEADER" });
    let is_version_2 = client.is_some_and(|client| client.is_version_2);
    keys.set("s3:signatureversion", if is_version_2 { "AWS" } else { "AWS4-HMAC-SHA256" });
    if let Some(version) = client.map_or(Some("1.3"), |client| client.tls_version.as_deref()) {
        keys.set("s3:TlsVersion", version);
    }
    let Some(client) = client else { return };
    keys.set("s3:x-amz-content-sha256", client.payload_hash.as_str());
    if let Some(signed_unix_s) = client.presigned_unix_s {
        let age_ms = now_unix_ms.saturating_sub(signed_unix_s.saturating_mul(1_000));
        keys.set("s3:signatureAge", age_ms.max(0).to_string());
    }
}

/// As at AWS, a bucket's tags count in policies only while the bucket has attribute-based access control enabled.
pub fn set_bucket_tags(keys: &mut ConditionKeys, bucket: &Bucket) {
    if bucket.settings.contains_key(ABAC) {
        resource_tags(keys, &bucket.tags, Some(BUCKET_TAG));
    }
}

pub fn set_existing_object_tags(keys: &mut ConditionKeys, tags: &Tags) {
    for (name, value) in tags {
        keys.set(format!("s3:ExistingObjectTag/{name}"), value.as_str());
    }
}

/// Selects [`UPLOAD_MEMBERS`].
pub fn upload_members(members: &Map<String, Value>) -> BTreeMap<String, String> {
    let pair = |name: &&str| Some(((*name).to_owned(), members.get(*name)?.as_str()?.to_owned()));
    UPLOAD_MEMBERS.iter().filter_map(pair).collect()
}

/// Sets the keys of the members that [`upload_members`] has selected.
pub fn set_encryption_keys(keys: &mut ConditionKeys, members: &BTreeMap<String, String>) {
    for (key, member) in MEMBER_KEYS.iter().chain(WRITE_MEMBER_KEYS) {
        if let Some(value) = members.get(*member) {
            keys.set(*key, value.as_str());
        }
    }
}

/// Sets those of the `listed` keys that come from the members of a request.
pub fn set_member_keys(keys: &mut ConditionKeys, operation: &str, listed: &[&str], members: &Map<String, Value>) {
    for (key, member) in MEMBER_KEYS.iter().chain(WRITE_MEMBER_KEYS) {
        if let Some(value) = members.get(*member).filter(|value| !value.is_null() && listed.contains(key)) {
            keys.set(*key, value.as_str().map_or_else(|| value.to_string(), str::to_owned));
        }
    }
    if listed.contains(&OBJECT_CREATION) {
        let creates_object = ["CompleteMultipartUpload", "CopyObject", "PutObject"].contains(&operation);
        keys.set(OBJECT_CREATION, creates_object.to_string());
    }
    // Unless it replaces them, a copy gets the tags of its source, whatever the request has.
    let copies_tags = operation == "CopyObject" && members.get("TaggingDirective").is_none_or(|how| how != "REPLACE");
    if listed.contains(&REQUEST_TAG_KEYS) && !copies_tags {
        // The handler rejects invalid tags.
        let tags = crate::attributes::object_tags(members).unwrap_or_default();
        for (name, value) in &tags {
            keys.set(format!("s3:RequestObjectTag/{name}"), value.as_str());
        }
        if !tags.is_empty() {
            keys.set_many(REQUEST_TAG_KEYS, tags.into_keys().collect());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_lists_only_the_keys_that_it_can_set() {
        let listing = |key: &str| -> Vec<&str> {
            let operations = crate::SERVICE.operations.iter();
            operations.filter(|entry| entry.condition_keys.contains(&key)).map(|entry| entry.name).collect()
        };
        assert_eq!(listing("s3:max-keys"), ["ListObjectVersions", "ListObjects", "ListObjectsV2"]);
        assert_eq!(listing("s3:if-none-match"), ["CompleteMultipartUpload", "CopyObject", "PutObject"]);
        assert_eq!(listing(REQUEST_TAG_KEYS), ["CopyObject", "CreateMultipartUpload", "PutObject", "PutObjectTagging"]);
    }

    #[test]
    fn new_keys_are_supported_once_every_node_sets_them() {
        let supported = |key| [false, true].map(|is_upgraded| is_supported(key, is_upgraded));
        assert_eq!(supported("S3:Prefix"), [true, true]);
        assert_eq!(supported("s3:existingobjecttag/stage"), [false, true]);
        assert_eq!(supported("s3:object-lock-mode"), [false, false]);
    }
}
