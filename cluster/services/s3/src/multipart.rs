//! Uploads in parts. A part's contents become a piece of the object, so that completing an upload moves no data.

use crate::about::{add_checksum, quoted, written};
use crate::checksums::{algorithm_of, check, check_supported, composite, joined, md5, member_of, told, value_of};
use crate::contents::copy_range;
use crate::errors::{argument, no_upload, request};
use crate::objects::{Nothing, owner_id, sent, source};
use crate::prelude::*;
use crate::record::{
    About, Checksum, Left, Pending, Piece, Upload, UploadedPart, part_key, parts, pending_key, random_id,
};
use crate::versions::{Condition, Plan};
use bytes::Bytes;

const PARTS_MAX: u64 = 10_000;
/// All parts but the last have so many bytes at least.
const PART_BYTES_MIN: u64 = 5 << 20;
/// The answer to a completed upload is kept for clients that ask again.
const ANSWERED_MS: i64 = 15 * 60_000;
const ATTEMPTS: usize = 10;
const WHOLE: &str = "ChecksumCRC64NVME";

fn text<'m>(members: &'m Map<String, Value>, name: &str) -> &'m str {
    members.get(name).and_then(Value::as_str).unwrap_or_default()
}

fn bare(etag: &str) -> &str {
    etag.trim_matches('"')
}

async fn find(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    asked: &Asked<Nothing>,
) -> Result<Versioned<Upload>, AwsError> {
    let id = text(&asked.members, "UploadId");
    let found = ctx.store().find(call, bucket.upload(&asked.key, id)).await?;
    found.ok_or_else(|| no_upload(id))
}

pub struct CreateMultipartUpload;

impl OnBucket for CreateMultipartUpload {
    type Request = Nothing;
    on_bucket!(CreateMultipartUpload, Access::Write, Plane::Data, "PutObject");
    const FURTHER: &'static [&'static str] = &["s3:PutObjectTagging"];
    const TAGS: bool = true;

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        let algorithm = text(&asked.members, "ChecksumAlgorithm");
        let member = if algorithm.is_empty() { "" } else { member_of(algorithm)? };
        let is_whole = match (text(&asked.members, "ChecksumType"), algorithm) {
            ("", "" | "CRC64NVME") | ("FULL_OBJECT", "CRC32" | "CRC32C" | "CRC64NVME") => true,
            ("", _) | ("COMPOSITE", "CRC32" | "CRC32C" | "SHA1" | "SHA256") => false,
            (kind, _) => {
                let algorithm = algorithm.to_lowercase();
                return Err(request(format!(
                    "The {kind} checksum type cannot be used with the {algorithm} checksum algorithm."
                )));
            }
        };
        let upload = Upload {
            id: random_id(),
            begun_unix_ms: ctx.clock.unix_ms(),
            about: About::of(&asked.members)?,
            checksum: member.to_owned(),
            is_whole,
        };
        let record = put(bucket.upload(&asked.key, &upload.id), &upload)?;
        for attempt in 0..ATTEMPTS {
            if ctx.write(call, vec![Compare::Exists(bucket.open_key())], vec![record.clone()]).await? {
                let mut answer = json!({"Bucket": bucket.name, "Key": asked.key, "UploadId": upload.id, "ServerSideEncryption": "AES256"});
                if !algorithm.is_empty() {
                    answer["ChecksumAlgorithm"] = json!(algorithm);
                    answer["ChecksumType"] = json!(if is_whole { "FULL_OBJECT" } else { "COMPOSITE" });
                }
                return Ok(answer);
            }
            ctx.again(call, &bucket, attempt).await?;
        }
        Err(errors::conflict())
    }
}

async fn keep(
    ctx: &Arc<Context>,
    call: &Call,
    bucket: &Bucket,
    asked: &Asked<Nothing>,
    content: Bytes,
) -> Result<UploadedPart, AwsError> {
    let number = asked.members.get("PartNumber").and_then(Value::as_u64).unwrap_or_default();
    let message = "Part number must be an integer between 1 and 10000, inclusive";
    let number = u16::try_from(number).ok().filter(|number| (1..=PARTS_MAX).contains(&u64::from(*number)));
    let number = number.ok_or_else(|| argument(message))?;
    let upload = find(ctx, call, bucket, asked).await?;
    let wanted = Some(upload.record.checksum.as_str()).filter(|member| !member.is_empty());
    if let (Some(wanted), Some((sent, _))) = (wanted, told(&asked.members))
        && wanted != sent
    {
        let [wanted, sent] = [wanted, sent].map(|member| algorithm_of(member).to_lowercase());
        return Err(request(format!(
            "Checksum Type mismatch occurred, expected checksum Type: {wanted}, actual checksum Type: {sent}"
        )));
    }
    let computed = check(&asked.members, wanted.or(Some(WHOLE)), &content).await?;
    let mut checksum = computed.checksum;
    if wanted.is_none() && checksum.member != WHOLE {
        checksum = Checksum { member: WHOLE.to_owned(), value: value_of(WHOLE, &content), is_whole: true };
    }
    let piece = Piece { id: rand::random(), bytes: content.len() as u64 };
    let part = UploadedPart {
        number,
        piece,
        etag: computed.etag,
        written_unix_ms: ctx.clock.unix_ms(),
        checksum: Some(checksum),
    };
    let place = part_key(&bucket.account, &upload.record.id, number);
    for _ in 0..ATTEMPTS {
        let former = ctx.store().find::<UploadedPart>(call, place.clone()).await?;
        // Written unchanged: a concurrent completion that has read the former part fails its compare.
        let mut ops = vec![put(place.clone(), &part)?, upload.put()?];
        if let Some(former) = &former {
            ops.extend(ctx.forget(bucket, &[former.record.piece])?);
        }
        let unchanged = former.map_or_else(|| Compare::Absent(place.clone()), |former| former.unchanged());
        let plan = Plan { compares: vec![Compare::Exists(upload.key.clone()), unchanged], ops };
        let written = ctx.carry_out(call, bucket, plan, &[piece], &content).await?;
        if written {
            return Ok(part);
        }
        find(ctx, call, bucket, asked).await?;
    }
    Err(errors::conflict())
}

pub struct UploadPart;

impl OnBucket for UploadPart {
    type Request = Nothing;
    on_bucket!(UploadPart, Access::Write, Plane::Data, "PutObject");

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        let part = keep(ctx, call, &bucket, &asked, sent(call)).await?;
        let mut answer = json!({"ETag": quoted(&part.etag), "ServerSideEncryption": "AES256"});
        if let Some((member, value)) = told(&asked.members) {
            answer[member] = json!(value);
        }
        Ok(answer)
    }
}

pub struct UploadPartCopy;

impl OnBucket for UploadPartCopy {
    type Request = Nothing;
    on_bucket!(UploadPartCopy, Access::Write, Plane::Data, "PutObject");
    const FURTHER: &'static [&'static str] = &["s3:GetObject", "s3:GetObjectVersion"];

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        find(ctx, call, &bucket, &asked).await?;
        let (from, object) = source(ctx, call, &asked).await?;
        let wanted = match text(&asked.members, "CopySourceRange") {
            "" => 0..object.bytes,
            header => copy_range(header, object.bytes)?,
        };
        let (content, _room) = ctx.copied(call, &from.account, &object, wanted).await?;
        let part = keep(ctx, call, &bucket, &asked, content).await?;
        let mut result = json!({"ETag": quoted(&part.etag), "LastModified": seconds(part.written_unix_ms)});
        if let Some(Checksum { member, value, .. }) = &part.checksum {
            result[member] = json!(value);
        }
        let mut answer = json!({"CopyPartResult": result, "ServerSideEncryption": "AES256"});
        if from.versioning != Versioning::Never {
            answer["CopySourceVersionId"] = json!(object.id());
        }
        Ok(answer)
    }
}

/// The parts that the request names, in their order. An error where they make no object.
fn chosen(named: &[Value], all: &[UploadedPart]) -> Result<Vec<UploadedPart>, AwsError> {
    let invalid = || {
        let message = "One or more of the specified parts could not be found.  The part may not have been uploaded, or the \
                       specified entity tag may not match the part's entity tag.";
        AwsError::client("InvalidPart", message)
    };
    if named.is_empty() {
        return Err(request("You must specify at least one part"));
    }
    let mut chosen: Vec<UploadedPart> = Vec::with_capacity(named.len());
    for one in named {
        one.as_object().map(check_supported).transpose()?;
        let number = one["PartNumber"].as_u64().unwrap_or_default();
        if chosen.last().is_some_and(|last| u64::from(last.number) >= number) {
            let message = "The list of parts was not in ascending order. Parts must be ordered by part number.";
            return Err(AwsError::client("InvalidPartOrder", message));
        }
        let at = all.binary_search_by_key(&number, |part| part.number.into()).map_err(|_| invalid())?;
        let part = &all[at];
        let fits = |checksum: &Checksum| one[&checksum.member].as_str().is_none_or(|value| value == checksum.value);
        if bare(one["ETag"].as_str().unwrap_or_default()) != part.etag || !part.checksum.as_ref().is_none_or(fits) {
            return Err(invalid());
        }
        chosen.push(part.clone());
    }
    if let Some((_, before)) = chosen.split_last()
        && let Some(small) = before.iter().find(|part| part.piece.bytes < PART_BYTES_MIN)
    {
        let message = "Your proposed upload is smaller than the minimum allowed size";
        let error = AwsError::client("EntityTooSmall", message).with_extra("PartNumber", json!(small.number));
        return Err(error.with_extra("MinSizeAllowed", json!(PART_BYTES_MIN)));
    }
    Ok(chosen)
}

fn assembled(upload: &Upload, chosen: &[UploadedPart]) -> Result<Object, AwsError> {
    let digests: Vec<u8> = chosen.iter().flat_map(|part| hex::decode(&part.etag).unwrap_or_default()).collect();
    let member = if upload.checksum.is_empty() { WHOLE } else { &upload.checksum };
    let values: Option<Vec<(String, u64)>> = chosen
        .iter()
        .map(|part| Some((part.checksum.as_ref().filter(|c| c.member == member)?.value.clone(), part.piece.bytes)))
        .collect();
    let values = values.ok_or_else(|| AwsError::internal("a part without its checksum"))?;
    let value = if upload.is_whole { joined(member, &values) } else { composite(member, &values) };
    let mut object = Object::new(upload.about.clone());
    object.bytes = chosen.iter().map(|part| part.piece.bytes).sum();
    object.etag = format!("{}-{}", hex::encode(md5(&digests)), chosen.len());
    object.checksum = value.map(|value| Checksum { member: member.to_owned(), value, is_whole: upload.is_whole });
    object.pieces = chosen.iter().map(|part| part.piece).filter(|piece| piece.bytes > 0).collect();
    Ok(object)
}

pub struct CompleteMultipartUpload;

impl OnBucket for CompleteMultipartUpload {
    type Request = Nothing;
    on_bucket!(CompleteMultipartUpload, Access::Write, Plane::Data, "PutObject");

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        let mut bucket = bucket;
        for attempt in 0..ATTEMPTS {
            match complete(ctx, call, &bucket, &asked).await? {
                Some(answer) => return Ok(answer),
                None => bucket = ctx.again(call, &bucket, attempt).await?,
            }
        }
        Err(errors::conflict())
    }
}

fn completed(bucket: &Bucket, key: &str, object: &Object) -> Value {
    let mut answer = written(bucket, key, object);
    answer["Bucket"] = json!(bucket.name);
    answer["Key"] = json!(key);
    answer["Location"] = json!(format!("/{}/{key}", bucket.name));
    answer
}

/// Compares the size and the type of checksum that a completion announces with those of the object.
fn check_expectations(members: &Map<String, Value>, upload: &Upload, object: &Object) -> Result<(), AwsError> {
    if let Some(size) = members.get("MpuObjectSize").filter(|size| **size != object.bytes) {
        let bytes = object.bytes;
        return Err(request(format!(
            "The provided 'x-amz-mp-object-size' header value {size} does not match what was computed: {bytes}"
        )));
    }
    let mode = if upload.is_whole { "FULL_OBJECT" } else { "COMPOSITE" };
    if !["", mode].contains(&text(members, "ChecksumType")) {
        let mode = if upload.checksum.is_empty() { "null" } else { mode };
        return Err(request(format!(
            "The upload was created using the {mode} checksum mode. The complete request must use the same checksum mode."
        )));
    }
    Ok(())
}

/// None where the upload, the key or the bucket has changed meanwhile.
async fn complete(
    ctx: &Arc<Context>,
    call: &Call,
    bucket: &Bucket,
    asked: &Asked<Nothing>,
) -> Result<Option<Value>, AwsError> {
    let id = text(&asked.members, "UploadId");
    let ended = pending_key(&bucket.account, id);
    let upload = match find(ctx, call, bucket, asked).await {
        Ok(upload) => upload,
        Err(e) if e.status == 404 => {
            // The answer to the same request may not have reached the client.
            let found = ctx.store().find::<Pending>(call, ended).await?.map(|found| found.record.left);
            return match found {
                Some(Left::Parts { answer, .. }) if !answer.is_empty() => {
                    serde_json::from_str(&answer).map(Some).map_err(AwsError::internal)
                }
                _ => Err(e),
            };
        }
        Err(e) => return Err(e),
    };
    let all: Vec<UploadedPart> = ctx.store().all(call, &parts(&bucket.account, id)).await?;
    let named = asked.members.get("MultipartUpload").and_then(|upload| upload["Parts"].as_array());
    let chosen = chosen(named.map_or(&[], Vec::as_slice), &all)?;
    let mut object = assembled(&upload.record, &chosen)?;
    if let Some((member, value)) = told(&asked.members)
        && let Some(checksum) = object.checksum.as_ref().filter(|checksum| checksum.member == member)
        && checksum.value != value
    {
        let message = format!("The {} you specified did not match the calculated checksum.", algorithm_of(member));
        return Err(AwsError::client("BadDigest", message));
    }
    check_expectations(&asked.members, &upload.record, &object)?;
    let condition = Condition::of(&asked.members)?;
    let mut plan = ctx.plan_write(call, bucket, (&asked.key, &condition), &mut object).await?;
    let answer = completed(bucket, &asked.key, &object);
    let pending = Pending {
        not_before_unix_ms: ctx.clock.unix_ms() + ANSWERED_MS,
        left: Left::Parts {
            upload: id.to_owned(),
            used: chosen.iter().map(|part| part.number).collect(),
            answer: answer.to_string(),
        },
    };
    plan.compares.push(upload.unchanged());
    plan.ops.extend([upload.delete(), put(ended, &pending)?]);
    Ok(ctx.write(call, plan.compares, plan.ops).await?.then_some(answer))
}

pub struct AbortMultipartUpload;

impl OnBucket for AbortMultipartUpload {
    type Request = Nothing;
    on_bucket!(AbortMultipartUpload, Access::Write, Plane::Data);

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        let upload = find(ctx, call, &bucket, &asked).await?;
        match abort(ctx, call, &bucket, &upload).await? {
            true => Ok(json!({})),
            false => Err(no_upload(&upload.record.id)),
        }
    }
}

/// False where it has ended meanwhile.
pub async fn abort(ctx: &Context, call: &Call, bucket: &Bucket, upload: &Versioned<Upload>) -> Result<bool, AwsError> {
    let id = &upload.record.id;
    let left = Left::Parts { upload: id.clone(), used: Vec::new(), answer: String::new() };
    let pending = put(pending_key(&bucket.account, id), &Pending { not_before_unix_ms: 0, left })?;
    ctx.write(call, vec![upload.unchanged()], vec![upload.delete(), pending]).await
}

pub struct ListParts;

impl OnBucket for ListParts {
    type Request = Nothing;
    on_bucket!(ListParts, Access::Read, Plane::Data, "ListMultipartUploadParts");

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        let upload = find(ctx, call, &bucket, &asked).await?.record;
        let number = |name: &str| asked.members.get(name).and_then(Value::as_u64);
        let (after, most) =
            (number("PartNumberMarker").unwrap_or(0), number("MaxParts").unwrap_or(1_000).min(1_000) as usize);
        let mut all: Vec<UploadedPart> = ctx.store().all(call, &parts(&bucket.account, &upload.id)).await?;
        all.retain(|part| u64::from(part.number) > after);
        let is_truncated = all.len() > most;
        all.truncate(most);
        let told = all.iter().map(|part| {
            let (etag, written) = (quoted(&part.etag), seconds(part.written_unix_ms));
            let mut told =
                json!({"PartNumber": part.number, "ETag": etag, "Size": part.piece.bytes, "LastModified": written});
            if let Some(Checksum { member, value, .. }) = &part.checksum {
                told[member] = json!(value);
            }
            told
        });
        let mut answer = json!({
            "Bucket": bucket.name, "Key": asked.key, "UploadId": upload.id, "MaxParts": most, "IsTruncated": is_truncated,
            "Parts": told.collect::<Value>(), "Owner": {"ID": owner_id(&bucket)}, "Initiator": {"ID": owner_id(&bucket)},
            "StorageClass": "STANDARD", "PartNumberMarker": after,
        });
        if let Some(last) = all.last() {
            answer["NextPartNumberMarker"] = json!(last.number);
        }
        if !upload.checksum.is_empty() {
            answer["ChecksumAlgorithm"] = json!(algorithm_of(&upload.checksum));
        }
        let mut kind = json!({});
        add_checksum(
            &mut kind,
            Some(&Checksum { member: WHOLE.to_owned(), value: String::new(), is_whole: upload.is_whole }),
        );
        answer["ChecksumType"] = kind["ChecksumType"].take();
        Ok(answer)
    }
}

pub struct ListMultipartUploads;

impl OnBucket for ListMultipartUploads {
    type Request = Nothing;
    on_bucket!(ListMultipartUploads, Access::List, Plane::Control, "ListBucketMultipartUploads");

    async fn handle(ctx: &Arc<Context>, call: &Call, bucket: Bucket, asked: Asked<Nothing>) -> Result<Value, AwsError> {
        let member = |name: &str| text(&asked.members, name);
        if !member("Delimiter").is_empty() {
            return Err(errors::absent("A delimiter in lists of uploads"));
        }
        let most = asked.members.get("MaxUploads").and_then(Value::as_u64).unwrap_or(1_000).min(1_000) as usize;
        let mut all: Vec<(String, Upload)> = ctx.store().all_with_names(call, &bucket.uploads()).await?;
        let marker = match (member("KeyMarker"), member("UploadIdMarker")) {
            ("", _) => String::new(),
            (key, "") => format!("{key}\0\u{7f}"),
            (key, id) => format!("{key}\0{id}"),
        };
        all.retain(|(name, _)| name.starts_with(member("Prefix")) && *name > marker);
        let is_truncated = all.len() > most;
        all.truncate(most);
        let key = |name: &str| name.rsplit_once('\0').map_or(name, |(key, _)| key).to_owned();
        let told = all.iter().map(|(name, upload)| {
            json!({
                "Key": key(name), "UploadId": upload.id, "Initiated": seconds(upload.begun_unix_ms), "StorageClass": "STANDARD",
                "Owner": {"ID": owner_id(&bucket)}, "Initiator": {"ID": owner_id(&bucket)},
            })
        });
        let (next_key, next_id) = all.last().map(|(name, upload)| (key(name), upload.id.clone())).unwrap_or_default();
        Ok(json!({
            "Bucket": bucket.name, "Prefix": member("Prefix"), "KeyMarker": member("KeyMarker"), "UploadIdMarker": member("UploadIdMarker"),
            "MaxUploads": most, "IsTruncated": is_truncated, "Uploads": told.collect::<Value>(),
            "NextKeyMarker": next_key, "NextUploadIdMarker": next_id,
        }))
    }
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
        let choose = |named: &[(u16, &str)]| {
            let named: Vec<Value> =
                named.iter().map(|(number, etag)| json!({"PartNumber": number, "ETag": etag})).collect();
            chosen(&named, &all).map(|chosen| chosen.len()).map_err(|e| e.code.into_owned())
        };
        assert_eq!(choose(&[(1, "\"e1\""), (3, "e3")]), Ok(2));
        for (named, code) in [
            (&[][..], "InvalidRequest"),
            (&[(3, "e3"), (1, "e1")], "InvalidPartOrder"),
            (&[(2, "e2")], "InvalidPart"),
            (&[(1, "e3")], "InvalidPart"),
            (&[(1, "e1"), (3, "e3"), (4, "e4")], "EntityTooSmall"),
        ] {
            assert_eq!(choose(named), Err(code.to_owned()), "{named:?}");
        }
    }
}
