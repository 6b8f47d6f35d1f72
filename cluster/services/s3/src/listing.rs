//! Lists of a bucket's objects and their versions, page by page.

use crate::about::quoted;
use crate::errors::{argument, of_store};
use crate::objects::owner_id;
use crate::prelude::*;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use breakwater_meta::records::from_stored;
use breakwater_meta::{Entry, RangeRequest, prefix_end};
use std::collections::VecDeque;
use std::fmt::Write as _;

const MOST: usize = 1_000;
const PAGE: usize = 500;

/// Reads what is under a prefix in order, a page at a time.
pub struct Cursor<'a> {
    ctx: &'a Context,
    call: &'a Call,
    prefix: Vec<u8>,
    range: RangeRequest,
    read: VecDeque<Entry>,
    more: bool,
}

impl<'a> Cursor<'a> {
    /// `start` is a whole key.
    pub fn new(ctx: &'a Context, call: &'a Call, prefix: Vec<u8>, start: Vec<u8>) -> Self {
        let end = prefix_end(&prefix);
        let range = RangeRequest { start: start.max(prefix.clone()), end, limit: PAGE };
        Cursor { ctx, call, prefix, range, read: VecDeque::new(), more: true }
    }

    async fn fill(&mut self) -> Result<(), AwsError> {
        while self.read.is_empty() && self.more && self.range.start < self.range.end {
            let page = self.ctx.meta.range(self.range.clone(), self.call.deadline).await.map_err(|e| of_store(&e))?;
            self.more = page.more;
            if let Some(last) = page.entries.last() {
                self.range.start = [&last.key[..], &[0]].concat();
            }
            self.read = page.entries.into();
        }
        Ok(())
    }

    /// What follows the prefix in its key, and the record.
    pub async fn next(&mut self) -> Result<Option<(String, Object)>, AwsError> {
        self.fill().await?;
        let Some(entry) = self.read.pop_front() else { return Ok(None) };
        let name = String::from_utf8_lossy(&entry.key[self.prefix.len()..]).into_owned();
        Ok(Some((name, from_stored(&entry.value).map_err(AwsError::internal)?)))
    }

    /// Passes over everything before `start`.
    pub fn skip_to(&mut self, start: Vec<u8>) {
        while self.read.front().is_some_and(|entry| entry.key[..] < start[..]) {
            self.read.pop_front();
        }
        if self.read.is_empty() {
            self.range.start = std::mem::take(&mut self.range.start).max(start);
        }
    }
}

/// What a request wants listed.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Wanted {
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

impl Wanted {
    fn most(&self) -> Result<usize, AwsError> {
        let most = self.max_keys.unwrap_or(MOST as i64);
        let most = usize::try_from(most)
            .map_err(|_| argument("Argument maxKeys must be an integer between 0 and 2147483647"))?;
        Ok(most.min(MOST))
    }

    /// Keys are texts that XML may not be able to hold.
    fn encoded(&self, key: &str) -> Value {
        if self.encoding_type.is_none() {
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

    /// The part of a key up to the delimiter, where it has one after the prefix.
    fn common<'k>(&self, key: &'k str) -> Option<&'k str> {
        let delimiter = self.delimiter.as_deref().filter(|delimiter| !delimiter.is_empty())?;
        let rest = key.strip_prefix(&self.prefix)?;
        let end = self.prefix.len() + rest.find(delimiter)? + delimiter.len();
        Some(&key[..end])
    }

    fn check(&self) -> Result<(), AwsError> {
        match self.encoding_type.as_deref() {
            None | Some("url") => Ok(()),
            Some(_) => Err(argument("Invalid Encoding Method specified in Request")),
        }
    }

    /// What all lists repeat of their request.
    fn told(&self, bucket: &Bucket, most: usize) -> Value {
        let mut answer = json!({"Name": bucket.name, "Prefix": self.encoded(&self.prefix), "MaxKeys": most});
        if let Some(delimiter) = &self.delimiter {
            answer["Delimiter"] = self.encoded(delimiter);
        }
        if let Some(encoding) = &self.encoding_type {
            answer["EncodingType"] = json!(encoding);
        }
        answer
    }

    fn prefixes(&self, prefixes: &[String]) -> Value {
        prefixes.iter().map(|prefix| json!({"Prefix": self.encoded(prefix)})).collect()
    }
}

#[derive(Default)]
struct Listed {
    objects: Vec<(String, Object)>,
    prefixes: Vec<String>,
    /// The last key or prefix, where there is more.
    next: Option<String>,
}

async fn list(ctx: &Context, call: &Call, bucket: &Bucket, wanted: &Wanted, after: &str) -> Result<Listed, AwsError> {
    wanted.check()?;
    let most = wanted.most()?;
    let mut listed = Listed::default();
    if most == 0 {
        return Ok(listed);
    }
    // Right behind a common prefix is what is behind all of its keys.
    let start = match wanted.common(after) {
        Some(common) if common == after => prefix_end(&bucket.object(after)),
        _ if after.is_empty() => bucket.object(&wanted.prefix),
        _ => bucket.object(&format!("{after}\0")),
    };
    let whole = bucket.object(&wanted.prefix);
    let mut cursor = Cursor::new(ctx, call, whole, start);
    let mut last = None;
    while let Some((rest, object)) = cursor.next().await? {
        if object.is_marker {
            continue;
        }
        let key = format!("{}{rest}", wanted.prefix);
        if listed.objects.len() + listed.prefixes.len() == most {
            listed.next = last;
            break;
        }
        match wanted.common(&key) {
            Some(common) => {
                cursor.skip_to(prefix_end(&bucket.object(common)));
                listed.prefixes.push(common.to_owned());
                last = Some(common.to_owned());
            }
            None => {
                last = Some(key.clone());
                listed.objects.push((key, object));
            }
        }
    }
    Ok(listed)
}

fn told(wanted: &Wanted, key: &str, object: &Object) -> Value {
    let class = &object.about.storage_class;
    let mut told = json!({
        "Key": wanted.encoded(key),
        "LastModified": seconds(object.written_unix_ms),
        "ETag": quoted(&object.etag),
        "Size": object.bytes,
        "StorageClass": if class.is_empty() { "STANDARD" } else { class },
    });
    if let Some(checksum) = &object.checksum {
        told["ChecksumAlgorithm"] = json!([crate::checksums::algorithm_of(&checksum.member)]);
        told["ChecksumType"] = json!(if checksum.is_whole { "FULL_OBJECT" } else { "COMPOSITE" });
    }
    told
}

fn contents(wanted: &Wanted, bucket: &Bucket, listed: &Listed, with_owner: bool) -> Value {
    let each = listed.objects.iter().map(|(key, object)| {
        let mut told = told(wanted, key, object);
        if with_owner {
            told["Owner"] = json!({"ID": owner_id(bucket)});
        }
        told
    });
    each.collect()
}

pub struct ListObjects;

impl OnBucket for ListObjects {
    type Request = Wanted;
    on_bucket!(ListObjects, Access::List, Plane::Data, "ListBucket");

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Wanted>) -> Result<Value, AwsError> {
        let wanted = asked.request;
        let marker = wanted.marker.as_deref().unwrap_or_default();
        let listed = list(ctx, call, &bucket, &wanted, marker).await?;
        let mut answer = wanted.told(&bucket, wanted.most()?);
        answer["Marker"] = wanted.encoded(marker);
        answer["IsTruncated"] = json!(listed.next.is_some());
        answer["Contents"] = contents(&wanted, &bucket, &listed, true);
        answer["CommonPrefixes"] = wanted.prefixes(&listed.prefixes);
        if let Some(next) = listed.next.filter(|_| wanted.delimiter.is_some()) {
            answer["NextMarker"] = wanted.encoded(&next);
        }
        Ok(answer)
    }
}

pub struct ListObjectsV2;

impl OnBucket for ListObjectsV2 {
    type Request = Wanted;
    on_bucket!(ListObjectsV2, Access::List, Plane::Data, "ListBucket");

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Wanted>) -> Result<Value, AwsError> {
        let wanted = asked.request;
        let after = match &wanted.continuation_token {
            Some(token) => {
                let text = BASE64_URL_SAFE_NO_PAD.decode(token).ok().and_then(|bytes| String::from_utf8(bytes).ok());
                Some(text.ok_or_else(|| argument("The continuation token provided is incorrect"))?)
            }
            None => wanted.start_after.clone(),
        };
        let listed = list(ctx, call, &bucket, &wanted, after.as_deref().unwrap_or_default()).await?;
        let mut answer = wanted.told(&bucket, wanted.most()?);
        answer["KeyCount"] = json!(listed.objects.len() + listed.prefixes.len());
        answer["IsTruncated"] = json!(listed.next.is_some());
        answer["Contents"] = contents(&wanted, &bucket, &listed, wanted.fetch_owner);
        answer["CommonPrefixes"] = wanted.prefixes(&listed.prefixes);
        if let Some(token) = &wanted.continuation_token {
            answer["ContinuationToken"] = json!(token);
        }
        if let Some(start_after) = &wanted.start_after {
            answer["StartAfter"] = wanted.encoded(start_after);
        }
        if let Some(next) = &listed.next {
            answer["NextContinuationToken"] = json!(BASE64_URL_SAFE_NO_PAD.encode(next));
        }
        Ok(answer)
    }
}

pub struct ListObjectVersions;

impl OnBucket for ListObjectVersions {
    type Request = Wanted;
    on_bucket!(ListObjectVersions, Access::List, Plane::Data, "ListBucketVersions");

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Wanted>) -> Result<Value, AwsError> {
        let wanted = asked.request;
        wanted.check()?;
        let most = wanted.most()?;
        let marker = wanted.key_marker.clone().unwrap_or_default();
        if marker.is_empty() && wanted.version_id_marker.as_ref().is_some_and(|version| !version.is_empty()) {
            return Err(argument("A version-id marker cannot be specified without a key marker."));
        }
        // Behind this version of the marker's key; without one, behind all of them.
        let behind = wanted.version_id_marker.clone().filter(|_| !marker.is_empty());
        let start = match wanted.common(&marker) {
            Some(common) if common == marker => prefix_end(&bucket.object(&marker)),
            _ if marker.is_empty() => bucket.object(&wanted.prefix),
            _ if behind.is_some() => bucket.object(&marker),
            _ => bucket.object(&format!("{marker}\0")),
        };
        let mut current = Cursor::new(ctx, call, bucket.object(&wanted.prefix), start);
        let all = [bucket.all_versions(), wanted.prefix.clone().into_bytes()].concat();
        let mut earlier = Cursor::new(ctx, call, all.clone(), all);
        let (mut versions, mut markers, mut prefixes) = (Vec::new(), Vec::new(), Vec::new());
        let mut last: Option<(String, Option<String>)> = None;
        let mut next = None;
        'keys: while let Some((rest, newest)) = current.next().await? {
            if most == 0 {
                break;
            }
            let key = format!("{}{rest}", wanted.prefix);
            if let Some(common) = wanted.common(&key) {
                if versions.len() + markers.len() + prefixes.len() == most {
                    next = last;
                    break;
                }
                current.skip_to(prefix_end(&bucket.object(common)));
                prefixes.push(common.to_owned());
                last = Some((common.to_owned(), None));
                continue;
            }
            let mut of_key = Some((newest, true));
            if bucket.versioning != Versioning::Never {
                earlier.skip_to(bucket.versions(&key));
            }
            let beginning = format!("{rest}\0");
            while let Some((object, is_latest)) = of_key {
                // The version itself may be gone by now.
                let is_passed = behind.as_ref().is_some_and(|behind| key == marker && object.order <= *behind);
                if !is_passed {
                    if versions.len() + markers.len() + prefixes.len() == most {
                        next = last;
                        break 'keys;
                    }
                    let mut told = told(&wanted, &key, &object);
                    told["VersionId"] = json!(object.id());
                    told["IsLatest"] = json!(is_latest);
                    told["Owner"] = json!({"ID": owner_id(&bucket)});
                    last = Some((key.clone(), Some(object.order.clone())));
                    if object.is_marker {
                        if let Value::Object(members) = &mut told {
                            members.retain(|name, _| !["ETag", "Size", "StorageClass"].contains(&name.as_str()));
                        }
                        markers.push(told);
                    } else {
                        versions.push(told);
                    }
                }
                of_key = match bucket.versioning {
                    Versioning::Never => None,
                    _ => earlier.next_with(&beginning).await?.map(|object| (object, false)),
                };
            }
        }
        let mut answer = wanted.told(&bucket, most);
        answer["KeyMarker"] = wanted.encoded(&marker);
        answer["VersionIdMarker"] = json!(wanted.version_id_marker.clone().unwrap_or_default());
        answer["IsTruncated"] = json!(next.is_some());
        answer["Versions"] = versions.into();
        answer["DeleteMarkers"] = markers.into();
        answer["CommonPrefixes"] = wanted.prefixes(&prefixes);
        if let Some((key, version)) = next {
            answer["NextKeyMarker"] = wanted.encoded(&key);
            answer["NextVersionIdMarker"] = json!(version);
        }
        Ok(answer)
    }
}

impl Cursor<'_> {
    /// The next one if its key goes on like this.
    async fn next_with(&mut self, beginning: &str) -> Result<Option<Object>, AwsError> {
        self.fill().await?;
        let fits = |entry: &Entry| entry.key[self.prefix.len()..].starts_with(beginning.as_bytes());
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
        let wanted = |prefix: &str, delimiter: &str| Wanted {
            prefix: prefix.into(),
            delimiter: Some(delimiter.into()),
            ..Wanted::default()
        };
        assert_eq!(wanted("a/", "/").common("a/b/c"), Some("a/b/"));
        assert_eq!(wanted("a/", "/").common("a/b"), None);
        assert_eq!(wanted("", "::").common("a::b::c"), Some("a::"));
        assert_eq!((wanted("", "").common("a"), wanted("x", "/").common("a/b")), (None, None));
    }

    #[test]
    fn keys_are_encoded_where_the_client_asks_for_it() {
        let mut wanted = Wanted::default();
        assert_eq!(wanted.encoded("a b+ü/"), "a b+ü/");
        wanted.encoding_type = Some("url".to_owned());
        assert_eq!(wanted.encoded("a b+ü/"), "a%20b%2B%C3%BC/");
    }
}
