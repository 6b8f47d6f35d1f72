//! Multipart uploads. Each part's blob becomes a piece of the object, so completing an upload moves no data.

use crate::attributes::{add_checksum, quoted, write_response};
use crate::checksums::{
    algorithm_of, check, check_supported, combine_crcs, composite, md5, member_of, request_checksum, value_of,
};
use crate::conditions::upload_members;
use crate::contents::{Readable, copy_range};
use crate::encryption::{CustomerKey, Encrypted, ObjectKey, add_context, add_encryption};
use crate::errors::{invalid_argument, invalid_request, no_upload};
use crate::members::{CHECKSUMS, CUSTOMER_KEY, UNSUPPORTED_CHECKSUMS, WRITE_CONDITIONS};
use crate::objects::{copy_source, sent};
use crate::prelude::*;
use crate::record::{
    Attributes, Checksum, Garbage, PendingDeletion, Piece, Upload, UploadedPart, part_key, parts, pending_key,
    random_id,
};
use crate::versions::{Condition, Plan};
use bytes::Bytes;

const PARTS_MAX: u64 = 10_000;
/// The minimum size of every part but the last.
const PART_BYTES_MIN: u64 = 5 << 20;
/// How long a client can repeat the completion or the abort of an upload.
const REPEAT_WINDOW_MS: i64 = 15 * 60_000;
const ATTEMPTS_MAX: usize = 10;
pub const DEFAULT_CHECKSUM: &str = "ChecksumCRC64NVME";

pub fn text<'m>(members: &'m Map<String, Value>, name: &str) -> &'m str {
    members.get(name).and_then(Value::as_str).unwrap_or_default()
}

fn unquoted(etag: &str) -> &str {
    etag.trim_matches('"')
}

pub async fn find(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    input: &Input<NoFields>,
) -> Result<Versioned<Upload>, AwsError> {
    let id = text(&input.members, "UploadId");
    let found = ctx.store().find(call, bucket.upload(&input.key, id)).await?;
    found.ok_or_else(|| no_upload(id))
}

/// Returns an upload's parts with their checksums in plaintext, and the upload's key.
///
/// As at AWS, the client's key is optional unless checksums are in use. Without it, the parts have no checksums.
pub async fn read_parts(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    upload: &Upload,
    members: &Map<String, Value>,
) -> Result<(Vec<UploadedPart>, Option<ObjectKey>), AwsError> {
    let (encryption, customer_key) = (upload.encryption.as_ref(), CustomerKey::of(call, members)?);
    let mut all: Vec<UploadedPart> = ctx.store().all(call, &parts(&bucket.account, &upload.id)).await?;
    let lacks_key = encryption.is_some_and(|encryption| !encryption.is_kms()) && customer_key.is_none();
    if lacks_key && upload.checksum.is_empty() && request_checksum(members).is_none() {
        all.iter_mut().for_each(|part| part.checksum = None);
        return Ok((all, None));
    }
    let key = ctx.existing_key(call, Encrypted::Upload, encryption, customer_key).await?;
    if let Some(key) = &key {
        all.iter_mut().try_for_each(|part| key.open_checksum(&mut part.checksum))?;
    }
    Ok((all, key))
}

impl Context {
    /// Returns the members of an upload's first request that policies see in its later ones. After the completion they
    /// come from its response, so that a client can repeat it.
    #[breakwater_build::boxed]
    pub(crate) async fn policy_members(
        &self,
        call: &Call,
        bucket: &Bucket,
        (key, id): (&str, &str),
    ) -> Result<BTreeMap<String, String>, AwsError> {
        if let Some(upload) = self.store().find::<Upload>(call, bucket.upload(key, id)).await? {
            return Ok(upload.record.policy_members);
        }
        let response = stored_completion(self, call, bucket, id).await?;
        Ok(response.as_ref().and_then(Value::as_object).map(upload_members).unwrap_or_default())
    }
}

/// Returns the response to the recent completion of an upload.
async fn stored_completion(ctx: &Context, call: &Call, bucket: &Bucket, id: &str) -> Result<Option<Value>, AwsError> {
    let found = ctx.store().find::<PendingDeletion>(call, pending_key(&bucket.account, id)).await?;
    match found.map(|found| found.record.garbage) {
        Some(Garbage::Parts { response, .. }) if !response.is_empty() => {
            serde_json::from_str(&response).map(Some).map_err(AwsError::internal)
        }
        _ => Ok(None),
    }
}

pub struct CreateMultipartUpload;

impl OnBucket for CreateMultipartUpload {
    type Request = NoFields;
    on_bucket!(CreateMultipartUpload, Access::Write, Plane::Data, "PutObject");
    const MEMBERS: &'static Members = &Members::NEW_OBJECT.reads(&["ChecksumType"]);
    const FURTHER_ACTIONS: &'static [&'static str] = &["s3:PutObjectTagging"];
    const TAGS_NEW_OBJECT: bool = true;

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let algorithm = text(&input.members, "ChecksumAlgorithm");
        let member = if algorithm.is_empty() { "" } else { member_of(algorithm)? };
        let is_full_object = match (text(&input.members, "ChecksumType"), algorithm) {
            ("", "" | "CRC64NVME") | ("FULL_OBJECT", "CRC32" | "CRC32C" | "CRC64NVME") => true,
            ("", _) | ("COMPOSITE", "CRC32" | "CRC32C" | "SHA1" | "SHA256") => false,
            (kind, _) => {
                let algorithm = algorithm.to_lowercase();
                return Err(invalid_request(format!(
                    "The {kind} checksum type cannot be used with the {algorithm} checksum algorithm."
                )));
            }
        };
        let upload = Upload {
            id: random_id(),
            initiated_unix_ms: ctx.clock.unix_ms(),
            attributes: Attributes::of(&input.members)?,
            checksum: member.to_owned(),
            is_full_object,
            encryption: ctx.new_key(call, &bucket, &input).await?.map(|key| key.encryption),
            policy_members: if ctx.is_upgraded() { upload_members(&input.members) } else { BTreeMap::new() },
        };
        let record = put(bucket.upload(&input.key, &upload.id), &upload)?;
        for attempt in 0..ATTEMPTS_MAX {
            if ctx.write(call, vec![Compare::Exists(bucket.open_key())], vec![record.clone()]).await? {
                let mut response = json!({"Bucket": bucket.name, "Key": input.key, "UploadId": upload.id});
                add_encryption(&mut response, upload.encryption.as_ref());
                add_context(&mut response, upload.encryption.as_ref());
                if !algorithm.is_empty() {
                    response["ChecksumAlgorithm"] = json!(algorithm);
                    response["ChecksumType"] = json!(if is_full_object { "FULL_OBJECT" } else { "COMPOSITE" });
                }
                return Ok(response);
            }
            ctx.reload_bucket(call, &bucket, attempt).await?;
        }
        Err(errors::conflict())
    }
}

/// Returns the part with its checksum in plaintext, and the members of the response that describe its encryption.
async fn store_part(
    ctx: &Arc<Context>,
    call: &Call,
    bucket: &Bucket,
    input: &Input<NoFields>,
    mut content: Bytes,
) -> Result<(UploadedPart, Value), AwsError> {
    let number = input.members.get("PartNumber").and_then(Value::as_u64).unwrap_or_default();
    let message = "Part number must be an integer between 1 and 10000, inclusive";
    let number = u16::try_from(number).ok().filter(|number| (1..=PARTS_MAX).contains(&u64::from(*number)));
    let number = number.ok_or_else(|| invalid_argument(message))?;
    let upload = find(ctx, call, bucket, input).await?;
    let (encryption, customer_key) = (upload.record.encryption.as_ref(), CustomerKey::of(call, &input.members)?);
    let key = ctx.existing_key(call, Encrypted::Upload, encryption, customer_key).await?;
    let expected = Some(upload.record.checksum.as_str()).filter(|member| !member.is_empty());
    if let (Some(expected), Some((sent, _))) = (expected, request_checksum(&input.members))
        && expected != sent
    {
        let [expected, sent] = [expected, sent].map(|member| algorithm_of(member).to_lowercase());
        return Err(invalid_request(format!(
            "Checksum Type mismatch occurred, expected checksum Type: {expected}, actual checksum Type: {sent}"
        )));
    }
    let computed = check(&input.members, expected.or(Some(DEFAULT_CHECKSUM)), &content).await?;
    let mut checksum = computed.checksum;
    if expected.is_none() && checksum.member != DEFAULT_CHECKSUM {
        checksum = Checksum {
            member: DEFAULT_CHECKSUM.to_owned(),
            value: value_of(DEFAULT_CHECKSUM, &content),
            is_full_object: true,
        };
    }
    let piece = Piece { id: rand::random(), bytes: content.len() as u64 };
    let mut part = UploadedPart {
        number,
        piece,
        etag: computed.etag,
        written_unix_ms: ctx.clock.unix_ms(),
        checksum: Some(checksum.clone()),
    };
    if let Some(key) = key {
        part.etag = key.etag(&part.etag);
        key.seal_checksum(&mut part.checksum)?;
        content = key.seal_contents(&piece.blob(&bucket.account), content).await?;
    }
    let record_key = part_key(&bucket.account, &upload.record.id, number);
    for _ in 0..ATTEMPTS_MAX {
        let previous = ctx.store().find::<UploadedPart>(call, record_key.clone()).await?;
        // The upload is rewritten unchanged, so that a concurrent completion that read the previous part fails.
        let mut ops = vec![put(record_key.clone(), &part)?, upload.put()?];
        if let Some(previous) = &previous {
            ops.extend(ctx.release_pieces(bucket, &[previous.record.piece])?);
        }
        let unchanged = previous.map_or_else(|| Compare::Absent(record_key.clone()), |previous| previous.unchanged());
        let plan = Plan { compares: vec![Compare::Exists(upload.key.clone()), unchanged], ops };
        let written = ctx.commit_with_contents(call, bucket, plan, &[piece], &content).await?;
        if written {
            let mut response = json!({});
            add_encryption(&mut response, encryption);
            return Ok((UploadedPart { checksum: Some(checksum), ..part }, response));
        }
        find(ctx, call, bucket, input).await?;
    }
    Err(errors::conflict())
}

pub struct UploadPart;

impl OnBucket for UploadPart {
    type Request = NoFields;
    on_bucket!(UploadPart, Access::Write, Plane::Data, "PutObject");
    const MEMBERS: &'static Members = &Members::UPLOAD
        .reads(&["Body", "ChecksumAlgorithm", "ContentLength", "ContentMD5", "PartNumber"])
        .reads(CHECKSUMS)
        .refuses(UNSUPPORTED_CHECKSUMS)
        .reads(CUSTOMER_KEY);

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let (part, mut response) = store_part(ctx, call, &bucket, &input, sent(call)).await?;
        response["ETag"] = json!(quoted(&part.etag));
        if let Some((member, value)) = request_checksum(&input.members) {
            response[member] = json!(value);
        }
        Ok(response)
    }
}

pub struct UploadPartCopy;

impl OnBucket for UploadPartCopy {
    type Request = NoFields;
    on_bucket!(UploadPartCopy, Access::Write, Plane::Data, "PutObject");
    const MEMBERS: &'static Members =
        &Members::UPLOAD.with_copy_source().reads(&["CopySourceRange", "PartNumber"]).reads(CUSTOMER_KEY);
    const FURTHER_ACTIONS: &'static [&'static str] = &["s3:GetObject", "s3:GetObjectVersion"];

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        find(ctx, call, &bucket, &input).await?;
        let (from, mut object) = copy_source(&input)?;
        let key = ctx.unlock(call, &mut object, CustomerKey::of_copy_source(call, &input.members)?).await?;
        let range = match text(&input.members, "CopySourceRange") {
            "" => 0..object.bytes,
            header => copy_range(header, object.bytes)?,
        };
        let source = Readable { account: &from.account, object: &object, key: key.as_ref() };
        let (content, _permit) = ctx.read_for_copy(call, source, range).await?;
        let (part, mut response) = store_part(ctx, call, &bucket, &input, content).await?;
        let mut result = json!({"ETag": quoted(&part.etag), "LastModified": seconds(part.written_unix_ms)});
        if let Some(Checksum { member, value, .. }) = &part.checksum {
            result[member] = json!(value);
        }
        response["CopyPartResult"] = result;
        if from.versioning != Versioning::Never {
            response["CopySourceVersionId"] = json!(object.id());
        }
        Ok(response)
    }
}

/// Returns the parts that a completion names, in order. Fails if they don't form a valid object.
fn select_parts(requested: &[Value], all: &[UploadedPart]) -> Result<Vec<UploadedPart>, AwsError> {
    let invalid = || {
        let message = "One or more of the specified parts could not be found.  The part may not have been uploaded, or the \
                       specified entity tag may not match the part's entity tag.";
        AwsError::client("InvalidPart", message)
    };
    if requested.is_empty() {
        return Err(invalid_request("You must specify at least one part"));
    }
    let mut selected: Vec<UploadedPart> = Vec::with_capacity(requested.len());
    for one in requested {
        one.as_object().map(check_supported).transpose()?;
        let number = one["PartNumber"].as_u64().unwrap_or_default();
        if selected.last().is_some_and(|last| u64::from(last.number) >= number) {
            let message = "The list of parts was not in ascending order. Parts must be ordered by part number.";
            return Err(AwsError::client("InvalidPartOrder", message));
        }
        let at = all.binary_search_by_key(&number, |part| part.number.into()).map_err(|_| invalid())?;
        let part = &all[at];
        let fits = |checksum: &Checksum| one[&checksum.member].as_str().is_none_or(|value| value == checksum.value);
        if unquoted(one["ETag"].as_str().unwrap_or_default()) != part.etag || !part.checksum.as_ref().is_none_or(fits) {
            return Err(invalid());
        }
        selected.push(part.clone());
    }
    if let Some((_, before)) = selected.split_last()
        && let Some(small) = before.iter().find(|part| part.piece.bytes < PART_BYTES_MIN)
    {
        let message = "Your proposed upload is smaller than the minimum allowed size";
        let error = AwsError::client("EntityTooSmall", message).with_extra("PartNumber", json!(small.number));
        return Err(error.with_extra("MinSizeAllowed", json!(PART_BYTES_MIN)));
    }
    Ok(selected)
}

fn assemble(upload: &Upload, selected: &[UploadedPart]) -> Object {
    let digests: Vec<u8> = selected.iter().flat_map(|part| hex::decode(&part.etag).unwrap_or_default()).collect();
    let member = if upload.checksum.is_empty() { DEFAULT_CHECKSUM } else { &upload.checksum };
    let values: Option<Vec<(String, u64)>> = selected
        .iter()
        .map(|part| Some((part.checksum.as_ref().filter(|c| c.member == member)?.value.clone(), part.piece.bytes)))
        .collect();
    let combine = if upload.is_full_object { combine_crcs } else { composite };
    let value = values.and_then(|values| combine(member, &values));
    let mut object = Object::new(upload.attributes.clone());
    object.bytes = selected.iter().map(|part| part.piece.bytes).sum();
    object.etag = format!("{}-{}", hex::encode(md5(&digests)), selected.len());
    object.checksum =
        value.map(|value| Checksum { member: member.to_owned(), value, is_full_object: upload.is_full_object });
    object.pieces = selected.iter().map(|part| part.piece).filter(|piece| piece.bytes > 0).collect();
    object.encryption = upload.encryption.clone();
    object
}

pub struct CompleteMultipartUpload;

impl OnBucket for CompleteMultipartUpload {
    type Request = NoFields;
    on_bucket!(CompleteMultipartUpload, Access::Write, Plane::Data, "PutObject");
    const MEMBERS: &'static Members = &Members::UPLOAD
        .reads(&["ChecksumType", "MpuObjectSize", "MultipartUpload"])
        .reads(CHECKSUMS)
        .reads(WRITE_CONDITIONS)
        .refuses(UNSUPPORTED_CHECKSUMS)
        .reads(CUSTOMER_KEY);

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let mut bucket = bucket;
        for attempt in 0..ATTEMPTS_MAX {
            match complete(ctx, call, &bucket, &input).await? {
                Some(response) => return Ok(response),
                None => bucket = ctx.reload_bucket(call, &bucket, attempt).await?,
            }
        }
        Err(errors::conflict())
    }
}

fn completion_response(bucket: &Bucket, key: &str, object: &Object) -> Value {
    let mut response = write_response(bucket, key, object);
    if let Value::Object(members) = &mut response {
        // Unlike those of other writes, this response has no members for SSE-C.
        members.remove("SSECustomerAlgorithm");
    }
    response["Bucket"] = json!(bucket.name);
    response["Key"] = json!(key);
    response["Location"] = json!(format!("/{}/{key}", bucket.name));
    response
}

/// Compares the size and the type of checksum that a completion announces with those of the object.
fn check_expectations(members: &Map<String, Value>, upload: &Upload, object: &Object) -> Result<(), AwsError> {
    if let Some(size) = members.get("MpuObjectSize").filter(|size| **size != object.bytes) {
        let bytes = object.bytes;
        return Err(invalid_request(format!(
            "The provided 'x-amz-mp-object-size' header value {size} does not match what was computed: {bytes}"
        )));
    }
    let mode = if upload.is_full_object { "FULL_OBJECT" } else { "COMPOSITE" };
    if !["", mode].contains(&text(members, "ChecksumType")) {
        let mode = if upload.checksum.is_empty() { "null" } else { mode };
        return Err(invalid_request(format!(
            "The upload was created using the {mode} checksum mode. The complete request must use the same checksum mode."
        )));
    }
    Ok(())
}

/// Returns None if the upload, the key or the bucket changed concurrently.
async fn complete(
    ctx: &Arc<Context>,
    call: &Call,
    bucket: &Bucket,
    input: &Input<NoFields>,
) -> Result<Option<Value>, AwsError> {
    let id = text(&input.members, "UploadId");
    let deletion_key = pending_key(&bucket.account, id);
    let upload = match find(ctx, call, bucket, input).await {
        Ok(upload) => upload,
        // The request may be a retry whose first response was lost.
        Err(e) if e.status == 404 => return stored_completion(ctx, call, bucket, id).await?.ok_or(e).map(Some),
        Err(e) => return Err(e),
    };
    let (all, key) = read_parts(ctx, call, bucket, &upload.record, &input.members).await?;
    let requested = input.members.get("MultipartUpload").and_then(|upload| upload["Parts"].as_array());
    let selected = select_parts(requested.map_or(&[], Vec::as_slice), &all)?;
    let mut object = assemble(&upload.record, &selected);
    if let Some((member, value)) = request_checksum(&input.members)
        && let Some(checksum) = object.checksum.as_ref().filter(|checksum| checksum.member == member)
        && checksum.value != value
    {
        let message = format!("The {} you specified did not match the calculated checksum.", algorithm_of(member));
        return Err(AwsError::client("BadDigest", message));
    }
    check_expectations(&input.members, &upload.record, &object)?;
    let condition = Condition::of(&input.members)?;
    let checksum = object.checksum.clone();
    if let Some(key) = &key {
        key.seal_checksum(&mut object.checksum)?;
    }
    let mut plan = ctx.plan_write(call, bucket, (&input.key, &condition), &mut object).await?;
    // The stored response isn't encrypted, so it must not have the checksum of an encrypted object.
    object.checksum = checksum.clone().filter(|_| key.is_none());
    let mut response = completion_response(bucket, &input.key, &object);
    let pending = PendingDeletion {
        not_before_unix_ms: ctx.clock.unix_ms() + REPEAT_WINDOW_MS,
        garbage: Garbage::Parts {
            upload: id.to_owned(),
            used: selected.iter().map(|part| part.number).collect(),
            response: response.to_string(),
        },
    };
    add_checksum(&mut response, checksum.as_ref());
    plan.compares.push(upload.unchanged());
    plan.ops.extend([upload.delete(), put(deletion_key, &pending)?]);
    Ok(ctx.write(call, plan.compares, plan.ops).await?.then_some(response))
}

pub struct AbortMultipartUpload;

impl OnBucket for AbortMultipartUpload {
    type Request = NoFields;
    on_bucket!(AbortMultipartUpload, Access::Write, Plane::Data);
    const MEMBERS: &'static Members = &Members::UPLOAD.refuses(&["IfMatchInitiatedTime"]);

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let id = text(&input.members, "UploadId");
        // Uploading a part rewrites the upload's record, so an attempt can fail although the upload exists.
        for _ in 0..ATTEMPTS_MAX {
            let Some(upload) = ctx.store().find(call, bucket.upload(&input.key, id)).await? else {
                let aborted = ctx.store().find::<PendingDeletion>(call, aborted_key(&bucket, id)).await?;
                return aborted.map(|_| json!({})).ok_or_else(|| no_upload(id));
            };
            if abort(ctx, call, &bucket, &upload).await? {
                return Ok(json!({}));
            }
        }
        Err(errors::conflict())
    }
}

/// The key of an empty deletion, which records for [`REPEAT_WINDOW_MS`] that an upload was aborted.
fn aborted_key(bucket: &Bucket, id: &str) -> Vec<u8> {
    pending_key(&bucket.account, &format!("{id}-aborted"))
}

/// Returns false if the upload's record has changed since it was read.
pub async fn abort(ctx: &Context, call: &Call, bucket: &Bucket, upload: &Versioned<Upload>) -> Result<bool, AwsError> {
    let id = &upload.record.id;
    let garbage = Garbage::Parts { upload: id.clone(), used: Vec::new(), response: String::new() };
    let parts = put(pending_key(&bucket.account, id), &PendingDeletion { not_before_unix_ms: 0, garbage })?;
    let aborted = PendingDeletion {
        not_before_unix_ms: ctx.clock.unix_ms() + REPEAT_WINDOW_MS,
        garbage: Garbage::Blobs(Vec::new()),
    };
    ctx.write(call, vec![upload.unchanged()], vec![upload.delete(), parts, put(aborted_key(bucket, id), &aborted)?])
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(number: u16, bytes: u64) -> UploadedPart {
        let piece = Piece { id: [0; 16], bytes };
        UploadedPart { number, piece, etag: format!("e{number}"), written_unix_ms: 0, checksum: None }
    }

    #[test]
    fn the_parts_of_an_object_are_checked_as_aws_does() {
        let all = [part(1, PART_BYTES_MIN), part(3, 5), part(4, 1)];
        let choose = |requested: &[(u16, &str)]| {
            let requested: Vec<Value> =
                requested.iter().map(|(number, etag)| json!({"PartNumber": number, "ETag": etag})).collect();
            select_parts(&requested, &all).map(|selected| selected.len()).map_err(|e| e.code.into_owned())
        };
        assert_eq!(choose(&[(1, "\"e1\""), (3, "e3")]), Ok(2));
        for (requested, code) in [
            (&[][..], "InvalidRequest"),
            (&[(3, "e3"), (1, "e1")], "InvalidPartOrder"),
            (&[(2, "e2")], "InvalidPart"),
            (&[(1, "e3")], "InvalidPart"),
            (&[(1, "e1"), (3, "e3"), (4, "e4")], "EntityTooSmall"),
        ] {
            assert_eq!(choose(requested), Err(code.to_owned()), "{requested:?}");
        }
    }
}
