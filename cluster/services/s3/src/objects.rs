//! Writes, reads and copies objects.

use crate::attributes::{quoted, write_response};
use crate::checksums::check;
use crate::contents::{Readable, range};
use crate::encryption::{CustomerKey, add_context};
use crate::errors::{invalid_request, precondition};
use crate::lifecycle::add_expiration;
use crate::members::{CHECKSUMS, CUSTOMER_KEY, UNSUPPORTED_CHECKSUMS, WRITE_CONDITIONS};
use crate::prelude::*;
use crate::record::{Attributes, Encryption};
use crate::versions::Condition;
use breakwater_aws::content::{Body, ContentResponse};
use bytes::Bytes;
use http::{HeaderValue, StatusCode};

const REDIRECT: &str = "WebsiteRedirectLocation";

pub fn sent(call: &Call) -> Bytes {
    call.content.as_ref().map(|content| content.sent.clone()).unwrap_or_default()
}

pub fn respond(call: &Call, response: ContentResponse) {
    if let Some(content) = &call.content {
        content.set_response(response);
    }
}

pub struct PutObject;

impl OnBucket for PutObject {
    type Request = NoFields;
    on_bucket!(PutObject, Access::Write, Plane::Data);
    const MEMBERS: &'static Members = &Members::NEW_OBJECT
        .reads(&["Body", "ContentLength", "ContentMD5"])
        .reads(CHECKSUMS)
        .reads(WRITE_CONDITIONS)
        .refuses(UNSUPPORTED_CHECKSUMS)
        .refuses(&["WriteOffsetBytes"]);
    const FURTHER_ACTIONS: &'static [&'static str] = &["s3:PutObjectTagging"];
    const TAGS_NEW_OBJECT: bool = true;

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let condition = Condition::of(&input.members)?;
        let mut object = Object::new(Attributes::of(&input.members)?);
        let content = sent(call);
        let computed = check(&input.members, None, &content).await?;
        (object.bytes, object.etag, object.checksum) = (content.len() as u64, computed.etag, Some(computed.checksum));
        let key = ctx.new_key(call, &bucket, &input).await?;
        let object = ctx.write_object(call, &bucket, (&input.key, &condition), object, content, key.as_ref()).await?;
        let mut response = write_response(&bucket, &input.key, &object);
        add_context(&mut response, object.encryption.as_ref());
        Ok(response)
    }
}

/// The conditions, range and header overrides of a read.
struct ReadOptions<'m>(&'m Map<String, Value>);

impl ReadOptions<'_> {
    fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).and_then(Value::as_str)
    }

    fn time(&self, name: &str) -> Option<i64> {
        self.0.get(name).and_then(Value::as_f64).map(|seconds| seconds as i64)
    }

    fn wants_checksum(&self) -> bool {
        self.text("ChecksumMode") == Some("ENABLED")
    }

    /// Evaluates the preconditions in the order of RFC 9110, section 13.2.2.
    fn check(&self, object: &Object) -> Result<(), AwsError> {
        let is = |etag: &str| etag.split(',').any(|one| ["*", &object.etag].contains(&one.trim().trim_matches('"')));
        let written = object.written_unix_ms.div_euclid(1_000);
        match (self.text("IfMatch"), self.time("IfUnmodifiedSince")) {
            (Some(etag), _) if !is(etag) => return Err(precondition("If-Match")),
            (None, Some(since)) if written > since => return Err(precondition("If-Unmodified-Since")),
            _ => {}
        }
        let is_unchanged = match (self.text("IfNoneMatch"), self.time("IfModifiedSince")) {
            (Some(etag), _) => is(etag),
            (None, Some(since)) => written <= since,
            (None, None) => false,
        };
        if is_unchanged { Err(errors::not_modified(object)) } else { Ok(()) }
    }

    fn response(&self, bucket: &Bucket, object: &Object) -> Result<(Value, std::ops::Range<u64>), AwsError> {
        let mut response = object.describe(bucket, self.wants_checksum())?;
        for name in
            ["CacheControl", "ContentDisposition", "ContentEncoding", "ContentLanguage", "ContentType", "Expires"]
        {
            if let Some(value) = self.0.get(&format!("Response{name}")) {
                if value.as_str().is_some_and(|text| HeaderValue::from_str(text).is_err()) {
                    return Err(errors::invalid_argument("Header value cannot be represented using ISO-8859-1."));
                }
                response[name] = value.clone();
            }
        }
        let part = self.0.get("PartNumber").and_then(Value::as_u64);
        let requested = match (part, self.text("Range")) {
            (Some(_), Some(_)) => {
                return Err(invalid_request("Cannot specify both Range header and partNumber query parameter"));
            }
            (Some(number), None) => {
                let ends: Vec<u64> = object
                    .pieces
                    .iter()
                    .scan(0, |end, piece| {
                        *end += piece.bytes;
                        Some(*end)
                    })
                    .collect();
                let at = usize::try_from(number.wrapping_sub(1)).unwrap_or(usize::MAX);
                let is_only = ends.len() <= 1 && at == 0;
                let end = ends.get(at).copied().or(is_only.then_some(object.bytes));
                let message = "The requested partnumber is not satisfiable";
                let end = end.ok_or_else(|| AwsError::new("InvalidPartNumber", 416, message))?;
                if object.etag.contains('-') {
                    response["PartsCount"] = json!(ends.len());
                }
                Some(if at == 0 { 0 } else { ends[at - 1] }..end)
            }
            (None, Some(header)) => range(header, object.bytes)?,
            (None, None) => None,
        };
        let Some(requested) = requested else { return Ok((response, 0..object.bytes)) };
        response["ContentLength"] = json!(requested.end - requested.start);
        if !requested.is_empty() {
            response["ContentRange"] =
                json!(format!("bytes {}-{}/{}", requested.start, requested.end - 1, object.bytes));
        }
        if requested != (0..object.bytes) {
            // The checksums cover the complete object, not a range.
            let Value::Object(members) = &mut response else { return Ok((response, requested)) };
            members.retain(|name, _| !name.starts_with("Checksum"));
        }
        Ok((response, requested))
    }
}

const READ_MEMBERS: Members = Members::OBJECT
    .reads(&["ChecksumMode", "PartNumber", "Range", "VersionId"])
    .reads(&["IfMatch", "IfModifiedSince", "IfNoneMatch", "IfUnmodifiedSince"])
    .reads(&["ResponseCacheControl", "ResponseContentDisposition", "ResponseContentEncoding"])
    .reads(&["ResponseContentLanguage", "ResponseContentType", "ResponseExpires"])
    .reads(CUSTOMER_KEY);

pub struct GetObject;

impl OnBucket for GetObject {
    type Request = NoFields;
    on_bucket!(GetObject, Access::Read, Plane::Data);
    const MEMBERS: &'static Members = &READ_MEMBERS;
    const LOADS_OBJECT: bool = true;
    const VERSION_ACTION: Option<&'static str> = Some("s3:GetObjectVersion");
    const FURTHER_ACTIONS: &'static [&'static str] = &["s3:GetObjectVersion", "s3:ListBucket"];
    const HIDES_MISSING_OBJECT: bool = true;

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let mut object = input.object()?;
        let key = ctx.unlock(call, &mut object, CustomerKey::of(call, &input.members)?).await?;
        let options = ReadOptions(&input.members);
        options.check(&object)?;
        let (mut response, requested) = options.response(&bucket, &object)?;
        if input.version.is_none() {
            add_expiration(&mut response, &bucket, &input.key, &object);
        }
        let status = response.get("ContentRange").map(|_| StatusCode::PARTIAL_CONTENT);
        let source = Readable { account: &bucket.account, object: &object, key: key.as_ref() };
        respond(call, ctx.response_body(source, requested, status).await?);
        Ok(response)
    }
}

pub struct HeadObject;

impl OnBucket for HeadObject {
    type Request = NoFields;
    on_bucket!(HeadObject, Access::Read, Plane::Data, "GetObject");
    const MEMBERS: &'static Members = &READ_MEMBERS;
    const LOADS_OBJECT: bool = true;
    const VERSION_ACTION: Option<&'static str> = Some("s3:GetObjectVersion");
    const FURTHER_ACTIONS: &'static [&'static str] = &["s3:GetObjectVersion", "s3:ListBucket"];
    const HIDES_MISSING_OBJECT: bool = true;

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let mut object = input.object()?;
        let (options, customer_key) = (ReadOptions(&input.members), CustomerKey::of(call, &input.members)?);
        // With SSE-KMS, only the checksum needs the key.
        let is_kms = object.encryption.as_ref().is_some_and(Encryption::is_kms);
        if !is_kms || options.wants_checksum() || customer_key.is_some() {
            ctx.unlock(call, &mut object, customer_key).await?;
        }
        options.check(&object)?;
        let (mut response, _) = options.response(&bucket, &object)?;
        if input.version.is_none() {
            add_expiration(&mut response, &bucket, &input.key, &object);
        }
        let status = response.get("ContentRange").map(|_| StatusCode::PARTIAL_CONTENT);
        respond(call, ContentResponse { status, content_type: None, body: Body::Whole(Bytes::new()) });
        Ok(response)
    }
}

/// Returns the source of a copy, if it meets the request's conditions.
pub fn copy_source(input: &Input<NoFields>) -> Result<(Bucket, Object), AwsError> {
    let (bucket, object) = input.source_object().map_err(|e| match &*e.code {
        "MethodNotAllowed" => {
            invalid_request("The source of a copy request may not specifically refer to a delete marker by version id.")
        }
        // The delete marker's headers are dropped, because clients would take them for the target's.
        "NoSuchKey" => errors::no_key(input.source.as_ref().map_or("", |source| &source.key)),
        _ => e,
    })?;
    let conditions = input
        .members
        .iter()
        .filter_map(|(name, value)| Some((name.strip_prefix("CopySource")?.to_owned(), value.clone())));
    let conditions: Map<String, Value> = conditions.collect();
    // A copy fails with 412 where a read would return 304.
    ReadOptions(&conditions)
        .check(&object)
        .map_err(|e| if e.status == 304 { precondition("If-None-Match") } else { e })?;
    Ok((bucket, object))
}

pub struct CopyObject;

impl OnBucket for CopyObject {
    type Request = NoFields;
    on_bucket!(CopyObject, Access::Write, Plane::Data, "PutObject");
    const MEMBERS: &'static Members = &Members::NEW_OBJECT
        .with_copy_source()
        .reads(&["MetadataDirective", "TaggingDirective"])
        .reads(WRITE_CONDITIONS);
    const FURTHER_ACTIONS: &'static [&'static str] = &["s3:GetObject", "s3:GetObjectVersion", "s3:PutObjectTagging"];
    const TAGS_NEW_OBJECT: bool = true;

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let condition = Condition::of(&input.members)?;
        let (source_bucket, mut original) = copy_source(&input)?;
        let source_key = ctx.unlock(call, &mut original, CustomerKey::of_copy_source(call, &input.members)?).await?;
        let key = ctx.new_key(call, &bucket, &input).await?;
        let directive = |name: &str| input.members.get(name).and_then(Value::as_str).unwrap_or("COPY") == "REPLACE";
        let mut attributes = Attributes::of(&input.members)?;
        let is_itself = source_bucket.id == bucket.id
            && input.source.as_ref().is_some_and(|s| s.key == input.key && s.version.is_none());
        let redirect = attributes.headers.get_key_value(REDIRECT).map(|(name, value)| (name.clone(), value.clone()));
        let changes = directive("MetadataDirective")
            || attributes.storage_class != original.attributes.storage_class
            || redirect.is_some()
            || input.members.contains_key("ServerSideEncryption")
            || source_key.is_some()
            || key.is_some();
        if is_itself && !changes {
            let message = "This copy request is illegal because it is trying to copy an object to itself without changing the \
                           object's metadata, storage class, website redirect location or encryption attributes.";
            return Err(invalid_request(message));
        }
        if !directive("MetadataDirective") {
            (attributes.headers, attributes.metadata) =
                (original.attributes.headers.clone(), original.attributes.metadata.clone());
            // The redirect is never copied, whatever the directive.
            attributes.headers.remove(REDIRECT);
            attributes.headers.extend(redirect);
        }
        if !directive("TaggingDirective") {
            attributes.tags = original.attributes.tags.clone();
        }
        let source = Readable { account: &source_bucket.account, object: &original, key: source_key.as_ref() };
        let (content, _permit) = ctx.read_for_copy(call, source, 0..original.bytes).await?;
        let requested = original.checksum.as_ref().map(|checksum| checksum.member.as_str());
        let algorithm_member: Map<String, Value> = input
            .members
            .get("ChecksumAlgorithm")
            .map(|a| ("ChecksumAlgorithm".to_owned(), a.clone()))
            .into_iter()
            .collect();
        let computed = check(&algorithm_member, requested.filter(|_| algorithm_member.is_empty()), &content).await?;
        let mut object = Object::new(attributes);
        (object.bytes, object.etag, object.checksum) = (original.bytes, computed.etag, Some(computed.checksum));
        let object = ctx.write_object(call, &bucket, (&input.key, &condition), object, content, key.as_ref()).await?;
        let mut response = write_response(&bucket, &input.key, &object);
        add_context(&mut response, object.encryption.as_ref());
        let mut result = json!({"ETag": response["ETag"].take(), "LastModified": seconds(object.written_unix_ms)});
        crate::attributes::add_checksum(&mut result, object.checksum.as_ref());
        if let Value::Object(members) = &mut response {
            members.retain(|name, _| name != "ETag" && !name.starts_with("Checksum"));
        }
        response["CopyObjectResult"] = result;
        if source_bucket.versioning != Versioning::Never {
            response["CopySourceVersionId"] = json!(original.id());
        }
        Ok(response)
    }
}

pub struct GetObjectAcl;

impl OnBucket for GetObjectAcl {
    type Request = NoFields;
    on_bucket!(GetObjectAcl, Access::Read, Plane::Control);
    const MEMBERS: &'static Members = &Members::OBJECT.reads(&["VersionId"]);
    const LOADS_OBJECT: bool = true;

    async fn handle(
        _ctx: &Arc<Context>,
        _call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        input.object().map(|_| owner_acl(&bucket))
    }
}

/// Returns the ACL of a bucket or an object. ACLs are disabled, so the owner has full control.
pub fn owner_acl(bucket: &Bucket) -> Value {
    let owner = json!({"ID": owner_id(bucket)});
    let grantee = json!({"ID": owner_id(bucket), "Type": "CanonicalUser"});
    json!({"Owner": owner, "Grants": [{"Grantee": grantee, "Permission": "FULL_CONTROL"}]})
}

/// Returns the canonical user id, by which S3 identifies the bucket's owner.
pub fn owner_id(bucket: &Bucket) -> String {
    canonical_id(bucket.account.as_str())
}

pub fn canonical_id(account: &str) -> String {
    hex::encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, account.as_bytes()))
}

pub struct GetObjectAttributes;

impl OnBucket for GetObjectAttributes {
    type Request = NoFields;
    on_bucket!(GetObjectAttributes, Access::Read, Plane::Data);
    const MEMBERS: &'static Members = &Members::OBJECT
        .reads(&["ObjectAttributes", "VersionId"])
        .reads(CUSTOMER_KEY)
        .ignores(&["MaxParts", "PartNumberMarker"]);
    const LOADS_OBJECT: bool = true;
    const VERSION_ACTION: Option<&'static str> = Some("s3:GetObjectVersionAttributes");
    const FURTHER_ACTIONS: &'static [&'static str] = &["s3:GetObjectVersionAttributes", "s3:ListBucket"];
    const HIDES_MISSING_OBJECT: bool = true;

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let mut object = input.object()?;
        ctx.unlock(call, &mut object, CustomerKey::of(call, &input.members)?).await?;
        let requested = input.members.get("ObjectAttributes").and_then(Value::as_array).cloned().unwrap_or_default();
        let is_requested = |name: &str| requested.iter().any(|one| one == name);
        let mut response = json!({"LastModified": object.written_unix_ms.div_euclid(1_000)});
        crate::attributes::add_version(&mut response, &bucket, &object);
        if is_requested("ETag") {
            // Only this operation returns the ETag without quotes.
            response["ETag"] = json!(quoted(&object.etag).trim_matches('"'));
        }
        if is_requested("ObjectSize") {
            response["ObjectSize"] = json!(object.bytes);
        }
        if is_requested("StorageClass") {
            let class = &object.attributes.storage_class;
            response["StorageClass"] = json!(if class.is_empty() { "STANDARD" } else { class });
        }
        if is_requested("Checksum") {
            let mut checksum = json!({});
            crate::attributes::add_checksum(&mut checksum, object.checksum.as_ref());
            response["Checksum"] = checksum;
        }
        if is_requested("ObjectParts") && object.etag.contains('-') {
            response["ObjectParts"] = json!({"TotalPartsCount": object.pieces.len()});
        }
        Ok(response)
    }
}
