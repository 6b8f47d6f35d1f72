//! UploadPart and UploadPartCopy.

use super::{ATTEMPTS_MAX, DEFAULT_CHECKSUM, find, part_number};
use crate::attributes::quoted;
use crate::checksums::{algorithm_of, check, value_of};
use crate::conditions::OBJECT_CREATION;
use crate::contents::{Readable, copy_range};
use crate::encryption::{CustomerKeyMembers, Encrypted, EncryptionMembers, add_encryption};
use crate::errors::invalid_request;
use crate::objects::sent;
use crate::prelude::*;
use crate::record::{Checksum, Piece, UploadedPart, part_key};
use crate::requests::{CopySource, SentChecksums};
use crate::versions::Plan;
use bytes::Bytes;

/// The members that both operations have.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NewPart {
    upload_id: String,
    part_number: i64,
    #[serde(flatten)]
    customer_key: CustomerKeyMembers,
}

impl NewPart {
    fn set_keys(&self, keys: &mut ConditionKeys) {
        keys.set(OBJECT_CREATION, "false");
        self.customer_key.set_keys(keys);
    }
}

/// Returns the part with its checksum in plaintext, and the members of the response that describe its encryption.
async fn store_part(
    ctx: &Arc<Context>,
    call: &Call,
    (bucket, object_key): (&Bucket, &str),
    request: &NewPart,
    checksums: &SentChecksums,
    mut content: Bytes,
) -> Result<(UploadedPart, Value), AwsError> {
    let number = part_number(request.part_number)?;
    let upload = find(ctx, call, bucket, object_key, &request.upload_id).await?;
    let encryption = upload.record.encryption.as_ref();
    let key = ctx.existing_key(call, Encrypted::Upload, encryption, request.customer_key.key(call)?).await?;
    let expected = Some(upload.record.checksum.as_str()).filter(|member| !member.is_empty());
    if let (Some(expected), Some((sent, _))) = (expected, checksums.values.single()?)
        && expected != sent
    {
        let [expected, sent] = [expected, sent].map(|member| algorithm_of(member).to_lowercase());
        return Err(invalid_request(format!(
            "Checksum Type mismatch occurred, expected checksum Type: {expected}, actual checksum Type: {sent}"
        )));
    }
    let computed = check(&checksums.to_members()?, expected.or(Some(DEFAULT_CHECKSUM)), &content).await?;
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
            request.customer_key.add_digest(&mut response);
            return Ok((UploadedPart { checksum: Some(checksum), ..part }, response));
        }
        find(ctx, call, bucket, object_key, &request.upload_id).await?;
    }
    Err(errors::conflict())
}

#[derive(Deserialize)]
pub struct UploadPartRequest {
    #[serde(flatten)]
    part: NewPart,
    #[serde(flatten)]
    checksums: SentChecksums,
}

pub struct UploadPart;

impl OnBucket for UploadPart {
    type Request = UploadPartRequest;
    on_bucket!(UploadPart, Access::Write, Plane::Data, "PutObject");
    const SUBJECT: Subject = Subject::Key;
    const OTHER_MEMBERS: Other = Other { read: &["Body", "ContentLength"], ..Other::PAYER };
    const CONDITION_KEYS: &[&[&str]] = &[&[OBJECT_CREATION], EncryptionMembers::KEYS];

    fn upload_id(request: &UploadPartRequest) -> Option<&str> {
        Some(&request.part.upload_id)
    }

    fn set_keys(request: &UploadPartRequest, _now_unix_ms: i64, keys: &mut ConditionKeys) {
        request.part.set_keys(keys);
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<UploadPartRequest>,
    ) -> Result<Value, AwsError> {
        let UploadPartRequest { part, checksums } = &input.request;
        let (part, mut response) = store_part(ctx, call, (&bucket, &input.key), part, checksums, sent(call)).await?;
        response["ETag"] = json!(quoted(&part.etag));
        if let Some((member, value)) = checksums.values.single()? {
            response[member] = json!(value);
        }
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CopyPartRequest {
    copy_source_range: Option<String>,
    #[serde(flatten)]
    part: NewPart,
    #[serde(flatten)]
    source: CopySource,
}

pub struct UploadPartCopy;

impl OnBucket for UploadPartCopy {
    type Request = CopyPartRequest;
    on_bucket!(UploadPartCopy, Access::Write, Plane::Data, "PutObject");
    const SUBJECT: Subject = Subject::Key;
    const OTHER_MEMBERS: Other = Other::PAYER;
    const CONDITION_KEYS: &[&[&str]] = &[&[OBJECT_CREATION], EncryptionMembers::KEYS, CopySource::KEYS];
    const FURTHER_ACTIONS: &[&str] = &["s3:GetObject", "s3:GetObjectVersion"];

    fn copy_source(request: &CopyPartRequest) -> Option<&CopySource> {
        Some(&request.source)
    }

    fn upload_id(request: &CopyPartRequest) -> Option<&str> {
        Some(&request.part.upload_id)
    }

    fn set_keys(request: &CopyPartRequest, _now_unix_ms: i64, keys: &mut ConditionKeys) {
        request.part.set_keys(keys);
        request.source.set_keys(keys);
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<CopyPartRequest>,
    ) -> Result<Value, AwsError> {
        let request = &input.request;
        find(ctx, call, &bucket, &input.key, &request.part.upload_id).await?;
        let (_, from, mut object) = input.source_object()?;
        request.source.check(&object)?;
        let key = ctx.unlock(call, &mut object, request.source.customer_key.key(call)?).await?;
        let range = match request.copy_source_range.as_deref() {
            None | Some("") => 0..object.bytes,
            Some(header) => copy_range(header, object.bytes)?,
        };
        let source = Readable { account: &from.account, object: &object, key: key.as_ref() };
        let (content, _permit) = ctx.read_for_copy(call, source, range).await?;
        let (target, checksums) = ((&bucket, &*input.key), SentChecksums::default());
        let (part, mut response) = store_part(ctx, call, target, &request.part, &checksums, content).await?;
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
