//! S3's condition keys: which of them an operation can set, and their values for a request.

use crate::encryption::{EncryptionMembers, POLICY_MEMBERS};
use crate::prelude::*;
use crate::settings::ABAC;
use breakwater_aws::OperationEntry;
use breakwater_aws::content::{Channel, Content};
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
pub const EXISTING_TAG: &str = "s3:ExistingObjectTag/${TagKey}";
pub const IF_MATCH: &str = "s3:if-match";
pub const OBJECT_CREATION: &str = "s3:ObjectCreationOperation";
pub const REQUEST_TAG: &str = "s3:RequestObjectTag/${TagKey}";
pub const REQUEST_TAG_KEYS: &str = "s3:RequestObjectTagKeys";
pub const VERSION_ID: &str = "s3:VersionId";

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

/// Derives the keys that an operation can set from its declaration.
pub const fn keys_of<T: OnBucket>() -> Names {
    let mut names = Names::EMPTY
        .with_if(true, &["aws:ResourceTag/${TagKey}", BUCKET_TAG])
        .with_if(true, REQUEST_KEYS)
        .with_if(T::LOADS_OBJECT, &[EXISTING_TAG])
        .with_if(T::HIDES_MISSING_OBJECT, &["s3:prefix"])
        .with_if(matches!(T::SUBJECT, Subject::Version | Subject::Batch), &[VERSION_ID])
        .with_if(matches!(T::SUBJECT, Subject::Batch), &[IF_MATCH]);
    let mut groups = T::CONDITION_KEYS;
    while let [group, rest @ ..] = groups {
        names = names.with_if(true, group);
        groups = rest;
    }
    names
}

/// Whether some operation sets a key on every node. `is_upgraded` is false while older nodes may be running.
pub fn is_supported(operations: &[OperationEntry<Context>], key: &str, is_upgraded: bool) -> bool {
    let is_key = |listed: &&str| match listed.strip_suffix("${TagKey}") {
        Some(prefix) => key.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix)),
        None => listed.eq_ignore_ascii_case(key),
    };
    match is_upgraded {
        true => operations.iter().flat_map(|operation| operation.condition_keys).any(is_key),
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
    if let Some(version) = client.map_or(Some("1.3"), |client| client.tls_version.as_deref()) {
        keys.set("s3:TlsVersion", version);
    }
    if client.is_some_and(|client| client.is_anonymous) {
        return;
    }
    let method = match client {
        Some(client) if client.channel == Channel::Form => "POST",
        Some(client) if client.is_presigned => "REST-QUERY-STRING",
        _ => "REST-HEADER",
    };
    keys.set("s3:authType", method);
    let is_version_2 = client.is_some_and(|client| client.is_version_2);
    keys.set("s3:signatureversion", if is_version_2 { "AWS" } else { "AWS4-HMAC-SHA256" });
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

/// Sets each of the first `N` names whose value is present.
pub fn set_keys<const N: usize>(keys: &mut ConditionKeys, names: &[&'static str], values: [&Option<String>; N]) {
    for (name, value) in names.iter().zip(values) {
        if let Some(value) = value {
            keys.set(*name, value.as_str());
        }
    }
}

/// Sets the keys of [`EncryptionMembers::policy_members`].
pub fn set_encryption_keys(keys: &mut ConditionKeys, members: &BTreeMap<String, String>) {
    for (key, member) in EncryptionMembers::KEYS.iter().zip(POLICY_MEMBERS) {
        if let Some(value) = members.get(member) {
            keys.set(*key, value.as_str());
        }
    }
}

pub fn set_request_tags(keys: &mut ConditionKeys, tags: Tags) {
    for (name, value) in &tags {
        keys.set(format!("s3:RequestObjectTag/{name}"), value.as_str());
    }
    if !tags.is_empty() {
        keys.set_many(REQUEST_TAG_KEYS, tags.into_keys().collect());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_keys_are_supported_once_every_node_sets_them() {
        let supported =
            |key| [false, true].map(|is_upgraded| is_supported(crate::object_operations(), key, is_upgraded));
        assert_eq!(supported("S3:Prefix"), [true, true]);
        assert_eq!(supported("s3:existingobjecttag/stage"), [false, true]);
        assert_eq!(supported("s3:AccessPointNetworkOrigin"), [false, false]);
    }
}
