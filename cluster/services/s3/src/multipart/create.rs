//! CreateMultipartUpload.

use super::ATTEMPTS_MAX;
use crate::acl::AclHeaders;
use crate::checksums::{member_of, needs_upgrade};
use crate::conditions::OBJECT_CREATION;
use crate::encryption::{EncryptionMembers, add_context, add_encryption};
use crate::errors::invalid_request;
use crate::lifecycle::add_abort_date;
use crate::object_lock::LockHeaders;
use crate::prelude::*;
use crate::record::Upload;
use crate::requests::NewObject;
use breakwater_types::formats;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    checksum_algorithm: Option<String>,
    checksum_type: Option<String>,
    #[serde(flatten)]
    new: NewObject,
}

impl CreateRequest {
    /// Only CRCs can be combined into the checksum of the contents.
    fn is_full_object(&self) -> Result<bool, AwsError> {
        match (self.checksum_type.as_deref(), self.checksum_algorithm.as_deref()) {
            (None, None | Some("CRC64NVME")) | (Some("FULL_OBJECT"), Some("CRC32" | "CRC32C" | "CRC64NVME")) => {
                Ok(true)
            }
            (None, _) => Ok(false),
            (Some("COMPOSITE"), Some(algorithm)) if algorithm != "CRC64NVME" => Ok(false),
            (Some(_), None) => Err(invalid_request(
                "The x-amz-checksum-type header can only be used with the x-amz-checksum-algorithm header.",
            )),
            (Some(kind), Some(algorithm)) => Err(invalid_request(format!(
                "The {kind} checksum type cannot be used with the {} checksum algorithm.",
                algorithm.to_lowercase()
            ))),
        }
    }
}

/// The uploads to a key are listed by id, and clients expect the oldest first.
fn upload_id(now_unix_ms: i64) -> String {
    format!("{now_unix_ms:012x}{:020x}", rand::random::<u128>() >> 48)
}

pub struct CreateMultipartUpload;

impl OnBucket for CreateMultipartUpload {
    type Request = CreateRequest;
    on_bucket!(CreateMultipartUpload, Access::Write, Plane::Data, "PutObject");
    const SUBJECT: Subject = Subject::Key;
    const OTHER_MEMBERS: Other = Other::PAYER;
    const CONDITION_KEYS: &[&[&str]] = &[NewObject::KEYS, AclHeaders::KEYS, EncryptionMembers::KEYS, LockHeaders::KEYS];
    const FURTHER_ACTIONS: &[&str] = NewObject::ACTIONS;

    fn set_keys(request: &CreateRequest, now_unix_ms: i64, keys: &mut ConditionKeys) {
        keys.set(OBJECT_CREATION, "false");
        request.new.set_keys(now_unix_ms, keys);
        request.new.set_tag_keys(keys);
    }

    fn further_actions(request: &CreateRequest, bucket: &Bucket) -> Vec<&'static str> {
        request.new.further_actions(bucket)
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<CreateRequest>,
    ) -> Result<Value, AwsError> {
        let (request, now_unix_ms) = (&input.request, ctx.clock.unix_ms());
        let member = request.checksum_algorithm.as_deref().map(member_of).transpose()?;
        if member.is_some_and(needs_upgrade) {
            ctx.check_upgraded()?;
        }
        let Object { attributes, acl, lock, .. } = request.new.object(call, &bucket)?;
        let encryption = &request.new.encryption;
        let initial_version = match ctx.formats.active() >= formats::INTEGRITY {
            true => {
                Some(ctx.current(call, &bucket, &input.key).await?.map_or(String::new(), |found| found.record.order))
            }
            false => None,
        };
        let upload = Upload {
            id: upload_id(now_unix_ms),
            initiated_unix_ms: now_unix_ms,
            attributes,
            checksum: member.unwrap_or_default().to_owned(),
            is_full_object: request.is_full_object()?,
            encryption: ctx.new_key(call, &bucket, &input.key, encryption).await?.map(|key| key.encryption),
            policy_members: if ctx.is_upgraded() { encryption.policy_members() } else { BTreeMap::new() },
            acl,
            lock,
            initiator: ctx.is_upgraded().then(|| call.principal.arn.clone()),
            initial_version,
        };
        let record = put(bucket.upload(&input.key, &upload.id), &upload)?;
        for attempt in 0..ATTEMPTS_MAX {
            if ctx.write(call, vec![Compare::Exists(bucket.open_key())], vec![record.clone()]).await? {
                let mut response = json!({"Bucket": bucket.name, "Key": input.key, "UploadId": upload.id});
                add_encryption(&mut response, upload.encryption.as_ref());
                add_context(&mut response, upload.encryption.as_ref());
                add_abort_date(&mut response, &bucket, &input.key, now_unix_ms);
                encryption.customer_key.add_digest(&mut response);
                upload.add_checksum_choice(&mut response);
                return Ok(response);
            }
            ctx.reload_bucket(call, &bucket, attempt).await?;
        }
        Err(errors::conflict())
    }
}
