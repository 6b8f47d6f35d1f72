//! PutObject, GetObject, HeadObject, CopyObject, deletions and tags of objects.

use crate::about::{quoted, tag_set, told_tags, written};
use crate::checksums::check;
use crate::contents::range;
use crate::errors::{denied, precondition, request};
use crate::lifecycle::add_end;
use crate::prelude::*;
use crate::record::About;
use crate::versions::{Condition, Deleted};
use breakwater_aws::content::{Body, ContentResponse};
use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use http::{HeaderValue, StatusCode};

const TAGS_MAX: usize = 10;
const REDIRECT: &str = "WebsiteRedirectLocation";
const DELETED_MAX: usize = 1_000;
/// Deletions of one request that are made at the same time.
const TOGETHER: usize = 16;

pub fn sent(call: &Call) -> Bytes {
    call.content.as_ref().map(|content| content.sent.clone()).unwrap_or_default()
}

pub fn respond(call: &Call, answer: ContentResponse) {
    if let Some(content) = &call.content {
        content.set_response(answer);
    }
}

/// Members that only some operations look at are read from [`Asked::members`].
#[derive(Deserialize)]
pub struct Nothing {}

pub struct PutObject;

impl OnBucket for PutObject {
    type Request = Nothing;
    on_bucket!(PutObject, Access::Write, Plane::Data);
    const FURTHER: &'static [&'static str] = &["s3:PutObjectTagging"];
    const TAGS: bool = true;

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        let condition = Condition::of(&asked.members)?;
        let mut object = Object::new(About::of(&asked.members)?);
        let content = sent(call);
        let computed = check(&asked.members, None, &content).await?;
        (object.bytes, object.etag, object.checksum) = (content.len() as u64, computed.etag, Some(computed.checksum));
        let object = ctx.write_object(call, &bucket, (&asked.key, &condition), object, content).await?;
        Ok(written(&bucket, &asked.key, &object))
    }
}

/// What a reader asks for beside the object.
struct Reading<'m>(&'m Map<String, Value>);

impl Reading<'_> {
    fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).and_then(Value::as_str)
    }

    fn time(&self, name: &str) -> Option<i64> {
        self.0.get(name).and_then(Value::as_f64).map(|seconds| seconds as i64)
    }

    /// By RFC 9110, section 13.2.2.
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

    fn answer(&self, bucket: &Bucket, object: &Object) -> Result<(Value, std::ops::Range<u64>), AwsError> {
        let mut answer = object.told(bucket, self.text("ChecksumMode") == Some("ENABLED"))?;
        for name in
            ["CacheControl", "ContentDisposition", "ContentEncoding", "ContentLanguage", "ContentType", "Expires"]
        {
            if let Some(value) = self.0.get(&format!("Response{name}")) {
                if value.as_str().is_some_and(|text| HeaderValue::from_str(text).is_err()) {
                    return Err(errors::argument("Header value cannot be represented using ISO-8859-1."));
                }
                answer[name] = value.clone();
            }
        }
        let part = self.0.get("PartNumber").and_then(Value::as_u64);
        let wanted = match (part, self.text("Range")) {
            (Some(_), Some(_)) => {
                return Err(request("Cannot specify both Range header and partNumber query parameter"));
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
                    answer["PartsCount"] = json!(ends.len());
                }
                Some(if at == 0 { 0 } else { ends[at - 1] }..end)
            }
            (None, Some(header)) => range(header, object.bytes)?,
            (None, None) => None,
        };
        let Some(wanted) = wanted else { return Ok((answer, 0..object.bytes)) };
        answer["ContentLength"] = json!(wanted.end - wanted.start);
        if !wanted.is_empty() {
            answer["ContentRange"] = json!(format!("bytes {}-{}/{}", wanted.start, wanted.end - 1, object.bytes));
        }
        if wanted != (0..object.bytes) {
            // The checksums are of the whole.
            let Value::Object(members) = &mut answer else { return Ok((answer, wanted)) };
            members.retain(|name, _| !name.starts_with("Checksum"));
        }
        Ok((answer, wanted))
    }
}

async fn find(ctx: &Context, call: &Call, bucket: &Bucket, asked: &Asked<Nothing>) -> Result<Object, AwsError> {
    let found = ctx.version(call, bucket, (&asked.key, asked.version.as_deref())).await;
    // Whether an object is missing is only told to who may list them.
    found.map_err(|e| if asked.may_list || e.status != 404 { e } else { denied() })
}

pub struct GetObject;

impl OnBucket for GetObject {
    type Request = Nothing;
    on_bucket!(GetObject, Access::Read, Plane::Data);
    const OF_VERSION: Option<&'static str> = Some("s3:GetObjectVersion");
    const FURTHER: &'static [&'static str] = &["s3:GetObjectVersion", "s3:ListBucket"];
    const HIDES: bool = true;

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        let object = find(ctx, call, &bucket, &asked).await?;
        let reading = Reading(&asked.members);
        reading.check(&object)?;
        let (mut answer, wanted) = reading.answer(&bucket, &object)?;
        if asked.version.is_none() {
            add_end(&mut answer, &bucket, &asked.key, &object);
        }
        let status = answer.get("ContentRange").map(|_| StatusCode::PARTIAL_CONTENT);
        respond(call, ctx.answer(&bucket.account, &object, wanted, status).await?);
        Ok(answer)
    }
}

pub struct HeadObject;

impl OnBucket for HeadObject {
    type Request = Nothing;
    on_bucket!(HeadObject, Access::Read, Plane::Data, "GetObject");
    const OF_VERSION: Option<&'static str> = Some("s3:GetObjectVersion");
    const FURTHER: &'static [&'static str] = &["s3:GetObjectVersion", "s3:ListBucket"];
    const HIDES: bool = true;

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        let object = find(ctx, call, &bucket, &asked).await?;
        let reading = Reading(&asked.members);
        reading.check(&object)?;
        let (mut answer, _) = reading.answer(&bucket, &object)?;
        if asked.version.is_none() {
            add_end(&mut answer, &bucket, &asked.key, &object);
        }
        let status = answer.get("ContentRange").map(|_| StatusCode::PARTIAL_CONTENT);
        respond(call, ContentResponse { status, content_type: None, body: Body::Whole(Bytes::new()) });
        Ok(answer)
    }
}

/// The object that a copy comes from, if it is as the request says.
pub async fn source(ctx: &Context, call: &Call, asked: &Asked<Nothing>) -> Result<(Bucket, Object), AwsError> {
    let (source, bucket) =
        asked.source.as_ref().zip(asked.source_bucket.as_ref()).ok_or_else(|| request("There is no source."))?;
    let object = ctx.version(call, bucket, (&source.key, source.version.as_deref())).await;
    let object = object.map_err(|e| match &*e.code {
        "MethodNotAllowed" => {
            request("The source of a copy request may not specifically refer to a delete marker by version id.")
        }
        // Without the headers of a delete marker, which clients would take for the target's.
        "NoSuchKey" => errors::no_key(&source.key),
        _ => e,
    })?;
    let conditions = asked
        .members
        .iter()
        .filter_map(|(name, value)| Some((name.strip_prefix("CopySource")?.to_owned(), value.clone())));
    let conditions: Map<String, Value> = conditions.collect();
    // A copy that isn't wanted is an error, also where a read would say that nothing has changed.
    Reading(&conditions).check(&object).map_err(|e| if e.status == 304 { precondition("If-None-Match") } else { e })?;
    Ok((bucket.clone(), object))
}

pub struct CopyObject;

impl OnBucket for CopyObject {
    type Request = Nothing;
    on_bucket!(CopyObject, Access::Write, Plane::Data, "PutObject");
    const FURTHER: &'static [&'static str] = &["s3:GetObject", "s3:GetObjectVersion", "s3:PutObjectTagging"];
    const TAGS: bool = true;

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        let condition = Condition::of(&asked.members)?;
        let (from, former) = source(ctx, call, &asked).await?;
        let directive = |name: &str| asked.members.get(name).and_then(Value::as_str).unwrap_or("COPY") == "REPLACE";
        let mut about = About::of(&asked.members)?;
        let is_itself =
            from.id == bucket.id && asked.source.as_ref().is_some_and(|s| s.key == asked.key && s.version.is_none());
        let redirect = about.headers.get_key_value(REDIRECT).map(|(name, value)| (name.clone(), value.clone()));
        let changes = directive("MetadataDirective")
            || about.storage_class != former.about.storage_class
            || redirect.is_some()
            || asked.members.contains_key("ServerSideEncryption");
        if is_itself && !changes {
            let message = "This copy request is illegal because it is trying to copy an object to itself without changing the \
                           object's metadata, storage class, website redirect location or encryption attributes.";
            return Err(request(message));
        }
        if !directive("MetadataDirective") {
            (about.headers, about.metadata) = (former.about.headers.clone(), former.about.metadata.clone());
            // The redirect is never copied, whatever the directive.
            about.headers.remove(REDIRECT);
            about.headers.extend(redirect);
        }
        if !directive("TaggingDirective") {
            about.tags = former.about.tags.clone();
        }
        let (content, _room) = ctx.copied(call, &from.account, &former, 0..former.bytes).await?;
        let wanted = former.checksum.as_ref().map(|checksum| checksum.member.as_str());
        let named: Map<String, Value> = asked
            .members
            .get("ChecksumAlgorithm")
            .map(|a| ("ChecksumAlgorithm".to_owned(), a.clone()))
            .into_iter()
            .collect();
        let computed = check(&named, wanted.filter(|_| named.is_empty()), &content).await?;
        let mut object = Object::new(about);
        (object.bytes, object.etag, object.checksum) = (former.bytes, computed.etag, Some(computed.checksum));
        let object = ctx.write_object(call, &bucket, (&asked.key, &condition), object, content).await?;
        let mut answer = written(&bucket, &asked.key, &object);
        let mut result = json!({"ETag": answer["ETag"].take(), "LastModified": seconds(object.written_unix_ms)});
        crate::about::add_checksum(&mut result, object.checksum.as_ref());
        if let Value::Object(members) = &mut answer {
            members.retain(|name, _| name != "ETag" && !name.starts_with("Checksum"));
        }
        answer["CopyObjectResult"] = result;
        if from.versioning != Versioning::Never {
            answer["CopySourceVersionId"] = json!(former.id());
        }
        Ok(answer)
    }
}

pub struct DeleteObject;

impl OnBucket for DeleteObject {
    type Request = Nothing;
    on_bucket!(DeleteObject, Access::Write, Plane::Data);
    const OF_VERSION: Option<&'static str> = Some("s3:DeleteObjectVersion");
    const FURTHER: &'static [&'static str] = &["s3:DeleteObjectVersion"];

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        let condition = Condition::of(&asked.members)?;
        let deleted = ctx.delete_object(call, &bucket, &asked.key, asked.version.as_deref(), &condition).await?;
        let mut answer = json!({});
        if let Some(version) = deleted.version.filter(|_| bucket.versioning != Versioning::Never) {
            answer["VersionId"] = json!(version);
        }
        if deleted.is_marker {
            answer["DeleteMarker"] = json!(true);
        }
        Ok(answer)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Named {
    key: String,
    version_id: Option<String>,
    #[serde(rename = "ETag")]
    etag: Option<String>,
    /// Conditions that AWS implements only for directory buckets.
    last_modified_time: Option<Value>,
    size: Option<Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Delete {
    #[serde(default)]
    objects: Vec<Named>,
    #[serde(default)]
    quiet: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    delete: Delete,
}

pub struct DeleteObjects;

impl OnBucket for DeleteObjects {
    type Request = DeleteRequest;
    on_bucket!(DeleteObjects, Access::Write, Plane::Data, "DeleteObject");
    const OF_VERSION: Option<&'static str> = Some("s3:DeleteObjectVersion");
    const FURTHER: &'static [&'static str] = &["s3:DeleteObjectVersion"];

    fn keys(request: &DeleteRequest) -> Vec<(&str, Option<&str>)> {
        request.delete.objects.iter().map(|one| (&*one.key, one.version_id.as_deref())).collect()
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        asked: Asked<DeleteRequest>,
    ) -> Result<Value, AwsError> {
        let Delete { objects, quiet } = &asked.request.delete;
        if objects.is_empty() || objects.len() > DELETED_MAX {
            let message = "The XML you provided was not well-formed or did not validate against our published schema";
            return Err(AwsError::client("MalformedXML", message));
        }
        let conditions: Vec<Condition> = objects.iter().map(|one| Condition::matching(one.etag.as_deref())).collect();
        let mut deletions: Vec<BoxFuture<'_, Result<Deleted, AwsError>>> = Vec::with_capacity(objects.len());
        for ((one, condition), decision) in objects.iter().zip(&conditions).zip(&asked.decisions) {
            deletions.push(match decision {
                Ok(()) if one.last_modified_time.is_some() || one.size.is_some() => {
                    let message = "A form field you provided implies functionality that is not implemented";
                    Box::pin(std::future::ready(Err(AwsError::new("NotImplemented", 501, message))))
                }
                Ok(()) => {
                    let version = one.version_id.as_deref();
                    Box::pin(ctx.delete_object(call, &bucket, &one.key, version, condition))
                }
                Err(_) => Box::pin(std::future::ready(Err(denied()))),
            });
        }
        let results: Vec<_> = futures::stream::iter(deletions).buffered(TOGETHER).collect().await;
        let (mut deleted, mut errors) = (Vec::new(), Vec::new());
        for (one, result) in objects.iter().zip(results) {
            let mut told = json!({"Key": one.key});
            if let Some(version) = &one.version_id {
                told["VersionId"] = json!(version);
            }
            match result {
                Ok(done) => {
                    if done.is_marker {
                        told["DeleteMarker"] = json!(true);
                        told["DeleteMarkerVersionId"] = json!(done.version);
                    }
                    deleted.push(told);
                }
                Err(e) => {
                    (told["Code"], told["Message"]) = (json!(e.code), json!(e.message));
                    errors.push(told);
                }
            }
        }
        let mut answer = json!({});
        if !quiet {
            answer["Deleted"] = deleted.into();
        }
        if !errors.is_empty() {
            answer["Errors"] = errors.into();
        }
        Ok(answer)
    }
}

/// Changes the tags of a version.
async fn retag(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    asked: &Asked<Nothing>,
    tags: BTreeMap<String, String>,
) -> Result<Value, AwsError> {
    for attempt in 0.. {
        let mut object = find(ctx, call, bucket, asked).await?;
        let places = [bucket.object(&asked.key), bucket.version(&asked.key, &object.order)];
        for place in places {
            let found = ctx.store().find::<Object>(call, place).await?;
            let Some(mut found) = found.filter(|found| found.record.order == object.order) else { continue };
            found.record.about.tags = tags.clone();
            object = found.record.clone();
            if ctx.write(call, vec![found.unchanged()], vec![found.put()?]).await? {
                let mut answer = json!({});
                crate::about::add_version(&mut answer, bucket, &object);
                return Ok(answer);
            }
        }
        if attempt > 10 {
            break;
        }
    }
    Err(errors::conflict())
}

pub struct GetObjectTagging;

impl OnBucket for GetObjectTagging {
    type Request = Nothing;
    on_bucket!(GetObjectTagging, Access::Read, Plane::Data);
    const OF_VERSION: Option<&'static str> = Some("s3:GetObjectVersionTagging");
    const FURTHER: &'static [&'static str] = &["s3:GetObjectVersionTagging"];

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        let object = find(ctx, call, &bucket, &asked).await?;
        let mut answer = json!({"TagSet": told_tags(&object.about.tags)});
        crate::about::add_version(&mut answer, &bucket, &object);
        Ok(answer)
    }
}

pub struct PutObjectTagging;

impl OnBucket for PutObjectTagging {
    type Request = Nothing;
    on_bucket!(PutObjectTagging, Access::Tagging, Plane::Data);
    const OF_VERSION: Option<&'static str> = Some("s3:PutObjectVersionTagging");
    const FURTHER: &'static [&'static str] = &["s3:PutObjectVersionTagging"];

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        let tags = tag_set(asked.members.get("Tagging").unwrap_or(&Value::Null), TAGS_MAX)?;
        retag(ctx, call, &bucket, &asked, tags).await
    }
}

pub struct DeleteObjectTagging;

impl OnBucket for DeleteObjectTagging {
    type Request = Nothing;
    on_bucket!(DeleteObjectTagging, Access::Tagging, Plane::Data);
    const OF_VERSION: Option<&'static str> = Some("s3:DeleteObjectVersionTagging");
    const FURTHER: &'static [&'static str] = &["s3:DeleteObjectVersionTagging"];

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        retag(ctx, call, &bucket, &asked, BTreeMap::new()).await
    }
}

/// AWS refuses canned lists that say more than the owner's; without them, the owner has it all.
pub fn owners(bucket: &Bucket) -> Value {
    let owner = json!({"ID": owner_id(bucket)});
    let grantee = json!({"ID": owner_id(bucket), "Type": "CanonicalUser"});
    json!({"Owner": owner, "Grants": [{"Grantee": grantee, "Permission": "FULL_CONTROL"}]})
}

/// S3 knows accounts by another number.
pub fn owner_id(bucket: &Bucket) -> String {
    canonical_id(bucket.account.as_str())
}

pub fn canonical_id(account: &str) -> String {
    hex::encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, account.as_bytes()))
}

pub struct GetObjectAttributes;

impl OnBucket for GetObjectAttributes {
    type Request = Nothing;
    on_bucket!(GetObjectAttributes, Access::Read, Plane::Data);
    const OF_VERSION: Option<&'static str> = Some("s3:GetObjectVersionAttributes");
    const FURTHER: &'static [&'static str] = &["s3:GetObjectVersionAttributes", "s3:ListBucket"];
    const HIDES: bool = true;

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        let object = find(ctx, call, &bucket, &asked).await?;
        let wanted = asked.members.get("ObjectAttributes").and_then(Value::as_array).cloned().unwrap_or_default();
        let wants = |name: &str| wanted.iter().any(|one| one == name);
        let mut answer = json!({"LastModified": object.written_unix_ms.div_euclid(1_000)});
        crate::about::add_version(&mut answer, &bucket, &object);
        if wants("ETag") {
            // Here alone without quotes.
            answer["ETag"] = json!(quoted(&object.etag).trim_matches('"'));
        }
        if wants("ObjectSize") {
            answer["ObjectSize"] = json!(object.bytes);
        }
        if wants("StorageClass") {
            let class = &object.about.storage_class;
            answer["StorageClass"] = json!(if class.is_empty() { "STANDARD" } else { class });
        }
        if wants("Checksum") {
            let mut checksum = json!({});
            crate::about::add_checksum(&mut checksum, object.checksum.as_ref());
            answer["Checksum"] = checksum;
        }
        if wants("ObjectParts") && object.etag.contains('-') {
            answer["ObjectParts"] = json!({"TotalPartsCount": object.pieces.len()});
        }
        Ok(answer)
    }
}
