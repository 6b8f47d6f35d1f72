//! Groups of members that several requests share. Each has the condition keys that it sets.

use crate::acl::{self, AclHeaders};
use crate::attributes::{ObjectHeaders, tags_of_header};
use crate::checksums::{Expected, algorithm_of, member_of};
use crate::conditions::{self, set_keys};
use crate::encryption::{CopySourceKey, EncryptionMembers};
use crate::errors::{invalid_request, invalid_value, precondition};
use crate::object_lock::{self, LockHeaders};
use crate::prelude::*;
use breakwater_aws::content::RequestBody;
use serde::Serialize;

/// Seconds since 1970. An `f64` can't be read from a flattened struct, because serde_json has arbitrary precision.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Timestamp(serde_json::Number);

impl Timestamp {
    pub fn unix_ms(&self) -> i64 {
        (self.0.as_f64().unwrap_or_default() * 1_000.0).round() as i64
    }
}

/// Decodes percent-escapes. Returns None if they are invalid or the result isn't UTF-8.
pub fn decoded(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let [first, more @ ..] = rest {
        rest = more;
        match (first, more) {
            (b'%', [high, low, after @ ..]) => {
                let digit = |byte: &u8| char::from(*byte).to_digit(16).map(|digit| digit as u8);
                bytes.push(digit(high)? << 4 | digit(low)?);
                rest = after;
            }
            _ => bytes.push(*first),
        }
    }
    String::from_utf8(bytes).ok()
}

/// The `x-amz-checksum-` headers, or the checksums of a part in a completion.
#[derive(Default, Deserialize)]
pub struct ChecksumValues {
    #[serde(rename = "ChecksumCRC32")]
    crc32: Option<String>,
    #[serde(rename = "ChecksumCRC32C")]
    crc32c: Option<String>,
    #[serde(rename = "ChecksumCRC64NVME")]
    crc64nvme: Option<String>,
    #[serde(rename = "ChecksumMD5")]
    md5: Option<String>,
    #[serde(rename = "ChecksumSHA1")]
    sha1: Option<String>,
    #[serde(rename = "ChecksumSHA256")]
    sha256: Option<String>,
    #[serde(rename = "ChecksumSHA512")]
    sha512: Option<String>,
    #[serde(rename = "ChecksumXXHASH128")]
    xxhash128: Option<String>,
    #[serde(rename = "ChecksumXXHASH3")]
    xxhash3: Option<String>,
    #[serde(rename = "ChecksumXXHASH64")]
    xxhash64: Option<String>,
}

impl ChecksumValues {
    /// Returns the member and the value of the checksum. A second one is refused, because it would not be verified.
    pub fn single(&self) -> Result<Option<(&'static str, &str)>, AwsError> {
        let all = [
            ("ChecksumCRC32", &self.crc32),
            ("ChecksumCRC32C", &self.crc32c),
            ("ChecksumCRC64NVME", &self.crc64nvme),
            ("ChecksumMD5", &self.md5),
            ("ChecksumSHA1", &self.sha1),
            ("ChecksumSHA256", &self.sha256),
            ("ChecksumSHA512", &self.sha512),
            ("ChecksumXXHASH128", &self.xxhash128),
            ("ChecksumXXHASH3", &self.xxhash3),
            ("ChecksumXXHASH64", &self.xxhash64),
        ];
        let mut sent = all.into_iter().filter_map(|(member, value)| Some((member, value.as_deref()?)));
        let Some((member, value)) = sent.next() else { return Ok(None) };
        if sent.next().is_some() {
            let message = "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.";
            return Err(invalid_request(message));
        }
        Ok(Some((member_of(algorithm_of(member))?, value)))
    }
}

/// What a client says about the contents that it sends.
#[derive(Default, Deserialize)]
pub struct SentChecksums {
    #[serde(rename = "ChecksumAlgorithm")]
    pub algorithm: Option<String>,
    #[serde(rename = "ContentMD5")]
    pub content_md5: Option<String>,
    #[serde(flatten)]
    pub values: ChecksumValues,
}

impl SentChecksums {
    pub fn expected(&self, body: &RequestBody) -> Result<Expected, AwsError> {
        let (md5, algorithm) = (self.content_md5.as_deref(), self.algorithm.as_deref());
        Expected::new(self.values.single()?, md5, algorithm, body.trailer.as_deref())
    }
}

/// The preconditions of a write.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct WriteConditions {
    pub if_match: Option<String>,
    pub if_none_match: Option<String>,
}

impl WriteConditions {
    pub const KEYS: &[&str] = &[conditions::IF_MATCH, "s3:if-none-match"];

    pub fn set_keys(&self, keys: &mut ConditionKeys) {
        set_keys(keys, Self::KEYS, [&self.if_match, &self.if_none_match]);
    }
}

/// The preconditions of a read.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ReadConditions {
    if_match: Option<String>,
    if_none_match: Option<String>,
    if_modified_since: Option<Timestamp>,
    if_unmodified_since: Option<Timestamp>,
}

impl ReadConditions {
    /// Evaluates the preconditions in the order of RFC 9110, section 13.2.2.
    pub fn check(&self, object: &Object) -> Result<(), AwsError> {
        let is = |etag: &str| etag.split(',').any(|one| ["*", &object.etag].contains(&one.trim().trim_matches('"')));
        let is_newer = |since: &Timestamp| object.written_unix_ms.div_euclid(1_000) > since.unix_ms().div_euclid(1_000);
        match (&self.if_match, &self.if_unmodified_since) {
            (Some(etag), _) if !is(etag) => return Err(precondition("If-Match")),
            (None, Some(since)) if is_newer(since) => return Err(precondition("If-Unmodified-Since")),
            _ => {}
        }
        let is_unchanged = match (&self.if_none_match, &self.if_modified_since) {
            (Some(etag), _) => is(etag),
            (None, Some(since)) => !is_newer(since),
            (None, None) => false,
        };
        if is_unchanged { Err(errors::not_modified(object)) } else { Ok(()) }
    }
}

/// The object that a copy reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub bucket: String,
    pub key: String,
    pub version: Option<String>,
}

impl Source {
    /// Parses `bucket/key%20of%20it?versionId=x`, with or without a leading slash.
    fn parse(text: &str) -> Option<Source> {
        let (path, version) = match text.rsplit_once("?versionId=") {
            Some((path, version)) => (path, Some(version.to_owned())),
            None => (text, None),
        };
        let path = decoded(path)?;
        let (bucket, key) = path.strip_prefix('/').unwrap_or(&path).split_once('/')?;
        (!bucket.is_empty() && !key.is_empty()).then(|| Source { bucket: bucket.into(), key: key.into(), version })
    }
}

/// The members that describe the source of a copy.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CopySource {
    copy_source: Option<String>,
    copy_source_if_match: Option<String>,
    copy_source_if_none_match: Option<String>,
    copy_source_if_modified_since: Option<Timestamp>,
    copy_source_if_unmodified_since: Option<Timestamp>,
    #[serde(rename = "ExpectedSourceBucketOwner")]
    pub expected_owner: Option<String>,
    #[serde(flatten)]
    pub customer_key: CopySourceKey,
}

impl CopySource {
    /// The adapter sets all but the first, for the source.
    pub const KEYS: &[&str] = &["s3:x-amz-copy-source", conditions::EXISTING_TAG, conditions::VERSION_ID];

    pub fn set_keys(&self, keys: &mut ConditionKeys) {
        set_keys(keys, Self::KEYS, [&self.copy_source]);
    }

    pub fn source(&self) -> Result<Source, AwsError> {
        let invalid = || invalid_value("x-amz-copy-source", "x-amz-copy-source", "Invalid copy source object key");
        self.copy_source.as_deref().and_then(Source::parse).ok_or_else(invalid)
    }

    /// A copy fails with 412 where a read would return 304.
    pub fn check(&self, object: &Object) -> Result<(), AwsError> {
        let conditions = ReadConditions {
            if_match: self.copy_source_if_match.clone(),
            if_none_match: self.copy_source_if_none_match.clone(),
            if_modified_since: self.copy_source_if_modified_since.clone(),
            if_unmodified_since: self.copy_source_if_unmodified_since.clone(),
        };
        conditions.check(object).map_err(|e| {
            precondition(match (e.status, &conditions) {
                (304, ReadConditions { if_none_match: Some(_), .. }) => "x-amz-copy-source-If-None-Match",
                (304, _) => "x-amz-copy-source-If-Modified-Since",
                (_, ReadConditions { if_match: Some(_), .. }) => "x-amz-copy-source-If-Match",
                _ => "x-amz-copy-source-If-Unmodified-Since",
            })
        })
    }
}

/// The members that describe a new object, in PutObject, CopyObject and CreateMultipartUpload.
#[derive(Deserialize)]
pub struct NewObject {
    #[serde(flatten)]
    pub headers: ObjectHeaders,
    #[serde(flatten)]
    pub encryption: EncryptionMembers,
    #[serde(flatten)]
    acl: AclHeaders,
    #[serde(flatten)]
    lock: LockHeaders,
}

impl NewObject {
    pub const KEYS: &[&str] = &[
        "s3:x-amz-storage-class",
        "s3:x-amz-website-redirect-location",
        conditions::OBJECT_CREATION,
        conditions::REQUEST_TAG,
        conditions::REQUEST_TAG_KEYS,
    ];
    pub const ACTIONS: &[&str] =
        &[acl::PUT_OBJECT_ACL, object_lock::PUT_LEGAL_HOLD, object_lock::PUT_RETENTION, "s3:PutObjectTagging"];

    /// Sets all keys but those of the tags.
    pub fn set_keys(&self, now_unix_ms: i64, keys: &mut ConditionKeys) {
        set_keys(keys, Self::KEYS, [&self.headers.storage_class, &self.headers.website_redirect_location]);
        conditions::set_encryption_keys(keys, &self.encryption.policy_members());
        self.acl.set_keys(keys);
        self.lock.set_keys(now_unix_ms, keys);
    }

    pub fn set_tag_keys(&self, keys: &mut ConditionKeys) {
        // The handler rejects invalid tags.
        conditions::set_request_tags(keys, tags_of_header(self.headers.tagging.as_deref()).unwrap_or_default());
    }

    pub fn further_actions(&self, bucket: &Bucket) -> Vec<&'static str> {
        let needed = [
            self.acl.is_set() && bucket.has_acls(),
            self.lock.has_legal_hold(),
            self.lock.has_retention(),
            self.headers.tagging.is_some(),
        ];
        Self::ACTIONS.iter().zip(needed).filter(|(_, is_needed)| *is_needed).map(|(action, _)| *action).collect()
    }

    /// Validates the members, and returns an object without contents.
    pub fn object(&self, call: &Call, bucket: &Bucket) -> Result<Object, AwsError> {
        Ok(Object {
            acl: self.acl.for_new_object(call, bucket)?,
            lock: self.lock.for_new_object(bucket, call.received_unix_ms)?,
            ..Object::new(self.headers.attributes()?)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_of_copies_are_decoded() {
        let parse = |text| Source::parse(text).map(|s| (s.bucket, s.key, s.version.unwrap_or_default()));
        let is = |bucket: &str, key: &str, version: &str| Some((bucket.to_owned(), key.to_owned(), version.to_owned()));
        assert_eq!(parse("/b/a/c%20d%2B+"), is("b", "a/c d++", ""));
        assert_eq!(parse("b/k?versionId=3"), is("b", "k", "3"));
        assert_eq!(parse("b%2Fk%3FversionId=3"), is("b", "k?versionId=3", ""));
        for invalid in ["", "b", "/b/", "//k", "b/%ff"] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn a_second_checksum_is_refused() {
        let single = |json: &str| {
            let values: ChecksumValues = serde_json::from_str(json).unwrap();
            values.single().map(|sent| sent.map(|(member, _)| member)).map_err(|e| e.code.into_owned())
        };
        assert_eq!([single("{}"), single(r#"{"ChecksumSHA1": "a"}"#)], [Ok(None), Ok(Some("ChecksumSHA1"))]);
        assert_eq!(single(r#"{"ChecksumSHA1": "a", "ChecksumCRC32": "b"}"#), Err("InvalidRequest".to_owned()));
    }

    #[test]
    fn a_time_with_a_fraction_is_read_from_a_flattened_struct() {
        let request: NewObject = serde_json::from_str(r#"{"Expires": 1.5}"#).unwrap();
        assert_eq!(request.headers.attributes().unwrap().headers["Expires"], "1.5");
    }
}
