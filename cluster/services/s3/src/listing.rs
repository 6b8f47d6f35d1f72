//! Lists a bucket's objects and their versions.

use crate::attributes::quoted;
use crate::errors::{from_store, invalid_argument};
use crate::objects::owner_id;
use crate::prelude::*;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use breakwater_meta::records::from_stored;
use breakwater_meta::{Entry, RangeRequest, prefix_end};
use std::collections::VecDeque;
use std::fmt::Write as _;

const KEYS_MAX: usize = 1_000;
const PAGE_MAX: usize = 500;

/// Reads the records under a prefix in order, a page at a time.
pub struct Cursor<'a> {
    ctx: &'a Context,
    call: &'a Call,
    prefix: Vec<u8>,
    range: RangeRequest,
    read: VecDeque<Entry>,
    more: bool,
}

impl<'a> Cursor<'a> {
    /// `start` is a complete key in the control store.
    pub fn new(ctx: &'a Context, call: &'a Call, prefix: Vec<u8>, start: Vec<u8>) -> Self {
        let end = prefix_end(&prefix);
        let range = RangeRequest { start: start.max(prefix.clone()), end, limit: PAGE_MAX };
        Cursor { ctx, call, prefix, range, read: VecDeque::new(), more: true }
    }

    async fn fill(&mut self) -> Result<(), AwsError> {
        while self.read.is_empty() && self.more && self.range.start < self.range.end {
            let page = self.ctx.meta.range(self.range.clone(), self.call.deadline).await.map_err(|e| from_store(&e))?;
            self.more = page.more;
            if let Some(last) = page.entries.last() {
                self.range.start = [&last.key[..], &[0]].concat();
            }
            self.read = page.entries.into();
        }
        Ok(())
    }

    /// Returns the next record, with the part of its key after the prefix.
    pub async fn next(&mut self) -> Result<Option<(String, Object)>, AwsError> {
        self.fill().await?;
        let Some(entry) = self.read.pop_front() else { return Ok(None) };
        let name = String::from_utf8_lossy(&entry.key[self.prefix.len()..]).into_owned();
        Ok(Some((name, from_stored(&entry.value).map_err(AwsError::internal)?)))
    }

    /// Skips all records before `start`.
    pub fn skip_to(&mut self, start: Vec<u8>) {
        while self.read.front().is_some_and(|entry| entry.key[..] < start[..]) {
            self.read.pop_front();
        }
        if self.read.is_empty() {
            self.range.start = std::mem::take(&mut self.range.start).max(start);
        }
    }
}

pub fn check_encoding(encoding: Option<&str>) -> Result<(), AwsError> {
    match encoding {
        None | Some("url") => Ok(()),
        Some(_) => Err(invalid_argument("Invalid Encoding Method specified in Request")),
    }
}

/// URL-encodes a key if the request has an `EncodingType`. Keys can contain characters that XML can't represent.
pub fn encode_key(encoding: Option<&str>, key: &str) -> Value {
    if encoding.is_none() {
        return json!(key);
    }
    let mut encoded = String::with_capacity(key.len());
    for byte in key.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' | b'/' => encoded.push(byte.into()),
            // Writing to a string can't fail.
            _ => drop(write!(encoded, "%{byte:02X}")),
        }
    }
    json!(encoded)
}

/// No object is archived, so there is no restore status for `OptionalObjectAttributes` to add.
const LIST_MEMBERS: Members = Members::BUCKET
    .reads(&["Delimiter", "EncodingType", "MaxKeys", "Prefix"])
    .ignores(&["OptionalObjectAttributes", "RequestPayer"]);

/// The members of the three list operations.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ListRequest {
    prefix: String,
    delimiter: Option<String>,
    max_keys: Option<i64>,
    encoding_type: Option<String>,
    marker: Option<String>,
    start_after: Option<String>,
    continuation_token: Option<String>,
    fetch_owner: bool,
    key_marker: Option<String>,
    version_id_marker: Option<String>,
}

impl ListRequest {
    fn limit(&self) -> Result<usize, AwsError> {
        let limit = self.max_keys.unwrap_or(KEYS_MAX as i64);
        let limit = usize::try_from(limit)
            .map_err(|_| invalid_argument("Argument maxKeys must be an integer between 0 and 2147483647"))?;
        Ok(limit.min(KEYS_MAX))
    }

    fn encoded(&self, key: &str) -> Value {
        encode_key(self.encoding_type.as_deref(), key)
    }

    /// Returns a key's common prefix, which ends at the first delimiter after the requested prefix.
    fn common_prefix<'k>(&self, key: &'k str) -> Option<&'k str> {
        let delimiter = self.delimiter.as_deref().filter(|delimiter| !delimiter.is_empty())?;
        let rest = key.strip_prefix(&self.prefix)?;
        let end = self.prefix.len() + rest.find(delimiter)? + delimiter.len();
        Some(&key[..end])
    }

    /// Returns the members that every response echoes from its request.
    fn echoed(&self, bucket: &Bucket, limit: usize) -> Value {
        let mut response = json!({"Name": bucket.name, "Prefix": self.encoded(&self.prefix), "MaxKeys": limit});
        if let Some(delimiter) = &self.delimiter {
            response["Delimiter"] = self.encoded(delimiter);
        }
        if let Some(encoding) = &self.encoding_type {
            response["EncodingType"] = json!(encoding);
        }
        response
    }

    fn prefixes(&self, prefixes: &[String]) -> Value {
        prefixes.iter().map(|prefix| json!({"Prefix": self.encoded(prefix)})).collect()
    }
}

#[derive(Default)]
struct ObjectPage {
    objects: Vec<(String, Object)>,
    prefixes: Vec<String>,
    /// The last key or common prefix, if the list is truncated.
    next: Option<String>,
}

async fn list(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    request: &ListRequest,
    after: &str,
) -> Result<ObjectPage, AwsError> {
    check_encoding(request.encoding_type.as_deref())?;
    let limit = request.limit()?;
    let mut page = ObjectPage::default();
    if limit == 0 {
        return Ok(page);
    }
    // A list that resumes after a common prefix skips all keys under it.
    let start = match request.common_prefix(after) {
        Some(common_prefix) if common_prefix == after => prefix_end(&bucket.object(after)),
        _ if after.is_empty() => bucket.object(&request.prefix),
        _ => bucket.object(&format!("{after}\0")),
    };
    let prefix = bucket.object(&request.prefix);
    let mut cursor = Cursor::new(ctx, call, prefix, start);
    let mut last = None;
    while let Some((rest, object)) = cursor.next().await? {
        if object.is_marker {
            continue;
        }
        let key = format!("{}{rest}", request.prefix);
        if page.objects.len() + page.prefixes.len() == limit {
            page.next = last;
            break;
        }
        match request.common_prefix(&key) {
            Some(common_prefix) => {
                cursor.skip_to(prefix_end(&bucket.object(common_prefix)));
                page.prefixes.push(common_prefix.to_owned());
                last = Some(common_prefix.to_owned());
            }
            None => {
                last = Some(key.clone());
                page.objects.push((key, object));
            }
        }
    }
    Ok(page)
}

fn describe_object(request: &ListRequest, key: &str, object: &Object) -> Value {
    let class = &object.attributes.storage_class;
    let mut description = json!({
        "Key": request.encoded(key),
        "LastModified": seconds(object.written_unix_ms),
        "ETag": quoted(&object.etag),
        "Size": object.bytes,
        "StorageClass": if class.is_empty() { "STANDARD" } else { class },
    });
    if let Some(checksum) = &object.checksum {
        description["ChecksumAlgorithm"] = json!([crate::checksums::algorithm_of(&checksum.member)]);
        description["ChecksumType"] = json!(if checksum.is_full_object { "FULL_OBJECT" } else { "COMPOSITE" });
    }
    description
}

fn contents(request: &ListRequest, bucket: &Bucket, page: &ObjectPage, with_owner: bool) -> Value {
    let each = page.objects.iter().map(|(key, object)| {
        let mut description = describe_object(request, key, object);
        if with_owner {
            description["Owner"] = json!({"ID": owner_id(bucket)});
        }
        description
    });
    each.collect()
}

pub struct ListObjects;

impl OnBucket for ListObjects {
    type Request = ListRequest;
    on_bucket!(ListObjects, Access::List, Plane::Data, "ListBucket");
    const MEMBERS: &'static Members = &LIST_MEMBERS.reads(&["Marker"]);

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<ListRequest>,
    ) -> Result<Value, AwsError> {
        let request = input.request;
        let marker = request.marker.as_deref().unwrap_or_default();
        let page = list(ctx, call, &bucket, &request, marker).await?;
        let mut response = request.echoed(&bucket, request.limit()?);
        response["Marker"] = request.encoded(marker);
        response["IsTruncated"] = json!(page.next.is_some());
        response["Contents"] = contents(&request, &bucket, &page, true);
        response["CommonPrefixes"] = request.prefixes(&page.prefixes);
        if let Some(next) = page.next.filter(|_| request.delimiter.is_some()) {
            response["NextMarker"] = request.encoded(&next);
        }
        Ok(response)
    }
}

pub struct ListObjectsV2;

impl OnBucket for ListObjectsV2 {
    type Request = ListRequest;
    on_bucket!(ListObjectsV2, Access::List, Plane::Data, "ListBucket");
    const MEMBERS: &'static Members = &LIST_MEMBERS.reads(&["ContinuationToken", "FetchOwner", "StartAfter"]);

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<ListRequest>,
    ) -> Result<Value, AwsError> {
        let request = input.request;
        let after = match &request.continuation_token {
            Some(token) => {
                let text = BASE64_URL_SAFE_NO_PAD.decode(token).ok().and_then(|bytes| String::from_utf8(bytes).ok());
                Some(text.ok_or_else(|| invalid_argument("The continuation token provided is incorrect"))?)
            }
            None => request.start_after.clone(),
        };
        let page = list(ctx, call, &bucket, &request, after.as_deref().unwrap_or_default()).await?;
        let mut response = request.echoed(&bucket, request.limit()?);
        response["KeyCount"] = json!(page.objects.len() + page.prefixes.len());
        response["IsTruncated"] = json!(page.next.is_some());
        response["Contents"] = contents(&request, &bucket, &page, request.fetch_owner);
        response["CommonPrefixes"] = request.prefixes(&page.prefixes);
        if let Some(token) = &request.continuation_token {
            response["ContinuationToken"] = json!(token);
        }
        if let Some(start_after) = &request.start_after {
            response["StartAfter"] = request.encoded(start_after);
        }
        if let Some(next) = &page.next {
            response["NextContinuationToken"] = json!(BASE64_URL_SAFE_NO_PAD.encode(next));
        }
        Ok(response)
    }
}

pub struct ListObjectVersions;

impl OnBucket for ListObjectVersions {
    type Request = ListRequest;
    on_bucket!(ListObjectVersions, Access::List, Plane::Data, "ListBucketVersions");
    const MEMBERS: &'static Members = &LIST_MEMBERS.reads(&["KeyMarker", "VersionIdMarker"]);

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<ListRequest>,
    ) -> Result<Value, AwsError> {
        let request = input.request;
        check_encoding(request.encoding_type.as_deref())?;
        let limit = request.limit()?;
        let marker = request.key_marker.clone().unwrap_or_default();
        if marker.is_empty() && request.version_id_marker.as_ref().is_some_and(|version| !version.is_empty()) {
            return Err(invalid_argument("A version-id marker cannot be specified without a key marker."));
        }
        // The list resumes after this version of the marker's key, or without one after all its versions.
        let after_version = request.version_id_marker.clone().filter(|_| !marker.is_empty());
        let start = match request.common_prefix(&marker) {
            Some(common_prefix) if common_prefix == marker => prefix_end(&bucket.object(&marker)),
            _ if marker.is_empty() => bucket.object(&request.prefix),
            _ if after_version.is_some() => bucket.object(&marker),
            _ => bucket.object(&format!("{marker}\0")),
        };
        let mut current = Cursor::new(ctx, call, bucket.object(&request.prefix), start);
        let all = [bucket.all_versions(), request.prefix.clone().into_bytes()].concat();
        let mut noncurrent = Cursor::new(ctx, call, all.clone(), all);
        let (mut versions, mut markers, mut prefixes) = (Vec::new(), Vec::new(), Vec::new());
        let mut last: Option<(String, Option<String>)> = None;
        let mut next = None;
        'keys: while let Some((rest, newest)) = current.next().await? {
            if limit == 0 {
                break;
            }
            let key = format!("{}{rest}", request.prefix);
            if let Some(common_prefix) = request.common_prefix(&key) {
                if versions.len() + markers.len() + prefixes.len() == limit {
                    next = last;
                    break;
                }
                current.skip_to(prefix_end(&bucket.object(common_prefix)));
                prefixes.push(common_prefix.to_owned());
                last = Some((common_prefix.to_owned(), None));
                continue;
            }
            let mut of_key = Some((newest, true));
            if bucket.versioning != Versioning::Never {
                noncurrent.skip_to(bucket.versions(&key));
            }
            let key_start = format!("{rest}\0");
            while let Some((object, is_latest)) = of_key {
                // The marker's version may have been deleted, so versions are compared by order.
                let is_passed =
                    after_version.as_ref().is_some_and(|after_version| key == marker && object.order <= *after_version);
                if !is_passed {
                    if versions.len() + markers.len() + prefixes.len() == limit {
                        next = last;
                        break 'keys;
                    }
                    let mut description = describe_object(&request, &key, &object);
                    description["VersionId"] = json!(object.id());
                    description["IsLatest"] = json!(is_latest);
                    description["Owner"] = json!({"ID": owner_id(&bucket)});
                    last = Some((key.clone(), Some(object.order.clone())));
                    if object.is_marker {
                        if let Value::Object(members) = &mut description {
                            members.retain(|name, _| !["ETag", "Size", "StorageClass"].contains(&name.as_str()));
                        }
                        markers.push(description);
                    } else {
                        versions.push(description);
                    }
                }
                of_key = match bucket.versioning {
                    Versioning::Never => None,
                    _ => noncurrent.next_with(&key_start).await?.map(|object| (object, false)),
                };
            }
        }
        let mut response = request.echoed(&bucket, limit);
        response["KeyMarker"] = request.encoded(&marker);
        response["VersionIdMarker"] = json!(request.version_id_marker.clone().unwrap_or_default());
        response["IsTruncated"] = json!(next.is_some());
        response["Versions"] = versions.into();
        response["DeleteMarkers"] = markers.into();
        response["CommonPrefixes"] = request.prefixes(&prefixes);
        if let Some((key, version)) = next {
            response["NextKeyMarker"] = request.encoded(&key);
            response["NextVersionIdMarker"] = json!(version);
        }
        Ok(response)
    }
}

impl Cursor<'_> {
    /// Returns the next record if its key continues with `key_start`.
    async fn next_with(&mut self, key_start: &str) -> Result<Option<Object>, AwsError> {
        self.fill().await?;
        let fits = |entry: &Entry| entry.key[self.prefix.len()..].starts_with(key_start.as_bytes());
        match self.read.front().is_some_and(fits) {
            true => Ok(self.next().await?.map(|(_, object)| object)),
            false => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_their_part_up_to_the_delimiter_in_common() {
        let request = |prefix: &str, delimiter: &str| ListRequest {
            prefix: prefix.into(),
            delimiter: Some(delimiter.into()),
            ..ListRequest::default()
        };
        assert_eq!(request("a/", "/").common_prefix("a/b/c"), Some("a/b/"));
        assert_eq!(request("a/", "/").common_prefix("a/b"), None);
        assert_eq!(request("", "::").common_prefix("a::b::c"), Some("a::"));
        assert_eq!((request("", "").common_prefix("a"), request("x", "/").common_prefix("a/b")), (None, None));
    }

    #[test]
    fn keys_are_encoded_on_request() {
        let mut request = ListRequest::default();
        assert_eq!(request.encoded("a b+ü/"), "a b+ü/");
        request.encoding_type = Some("url".to_owned());
        assert_eq!(request.encoded("a b+ü/"), "a%20b%2B%C3%BC/");
    }
}
