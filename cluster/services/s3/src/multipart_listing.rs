//! Lists multipart uploads and their parts.

use crate::attributes::{add_checksum, quoted};
use crate::checksums::algorithm_of;
use crate::listing::{check_encoding, encode_key};
use crate::members::CUSTOMER_KEY;
use crate::multipart::{DEFAULT_CHECKSUM, find, read_parts, text};
use crate::objects::owner_id;
use crate::prelude::*;
use crate::record::{Checksum, Upload};

pub struct ListParts;

impl OnBucket for ListParts {
    type Request = NoFields;
    on_bucket!(ListParts, Access::Read, Plane::Data, "ListMultipartUploadParts");
    const MEMBERS: &'static Members = &Members::UPLOAD.reads(&["MaxParts", "PartNumberMarker"]).reads(CUSTOMER_KEY);

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let upload = find(ctx, call, &bucket, &input).await?.record;
        let number = |name: &str| input.members.get(name).and_then(Value::as_u64);
        let (after, limit) =
            (number("PartNumberMarker").unwrap_or(0), number("MaxParts").unwrap_or(1_000).min(1_000) as usize);
        let (mut all, _) = read_parts(ctx, call, &bucket, &upload, &input.members).await?;
        all.retain(|part| u64::from(part.number) > after);
        let is_truncated = all.len() > limit;
        all.truncate(limit);
        let descriptions = all.iter().map(|part| {
            let (etag, written) = (quoted(&part.etag), seconds(part.written_unix_ms));
            let mut description =
                json!({"PartNumber": part.number, "ETag": etag, "Size": part.piece.bytes, "LastModified": written});
            if let Some(Checksum { member, value, .. }) = &part.checksum {
                description[member] = json!(value);
            }
            description
        });
        let mut response = json!({
            "Bucket": bucket.name, "Key": input.key, "UploadId": upload.id, "MaxParts": limit,
            "IsTruncated": is_truncated, "Parts": descriptions.collect::<Value>(),
            "Owner": {"ID": owner_id(&bucket)}, "Initiator": {"ID": owner_id(&bucket)},
            "StorageClass": "STANDARD", "PartNumberMarker": after,
        });
        if let Some(last) = all.last() {
            response["NextPartNumberMarker"] = json!(last.number);
        }
        if !upload.checksum.is_empty() {
            response["ChecksumAlgorithm"] = json!(algorithm_of(&upload.checksum));
        }
        let mut kind = json!({});
        add_checksum(
            &mut kind,
            Some(&Checksum {
                member: DEFAULT_CHECKSUM.to_owned(),
                value: String::new(),
                is_full_object: upload.is_full_object,
            }),
        );
        response["ChecksumType"] = kind["ChecksumType"].take();
        Ok(response)
    }
}

pub struct ListMultipartUploads;

impl OnBucket for ListMultipartUploads {
    type Request = NoFields;
    on_bucket!(ListMultipartUploads, Access::List, Plane::Control, "ListBucketMultipartUploads");
    const MEMBERS: &'static Members = &Members::BUCKET
        .reads(&["EncodingType", "KeyMarker", "MaxUploads", "Prefix", "UploadIdMarker"])
        .refuses(&["Delimiter"])
        .ignores(&["RequestPayer"]);

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let member = |name: &str| text(&input.members, name);
        let encoding = input.members.get("EncodingType").and_then(Value::as_str);
        check_encoding(encoding)?;
        let encoded = |key: &str| encode_key(encoding, key);
        let limit = input.members.get("MaxUploads").and_then(Value::as_u64).unwrap_or(1_000).min(1_000) as usize;
        let mut all: Vec<(String, Upload)> = ctx.store().all_with_names(call, &bucket.uploads()).await?;
        let marker = match (member("KeyMarker"), member("UploadIdMarker")) {
            ("", _) => String::new(),
            (key, "") => format!("{key}\0\u{7f}"),
            (key, id) => format!("{key}\0{id}"),
        };
        all.retain(|(name, _)| name.starts_with(member("Prefix")) && *name > marker);
        let is_truncated = all.len() > limit;
        all.truncate(limit);
        let key = |name: &str| name.rsplit_once('\0').map_or(name, |(key, _)| key).to_owned();
        let descriptions = all.iter().map(|(name, upload)| {
            json!({
                "Key": encoded(&key(name)), "UploadId": upload.id, "Initiated": seconds(upload.initiated_unix_ms),
                "StorageClass": "STANDARD",
                "Owner": {"ID": owner_id(&bucket)}, "Initiator": {"ID": owner_id(&bucket)},
            })
        });
        let (next_key, next_id) = all.last().map(|(name, upload)| (key(name), upload.id.clone())).unwrap_or_default();
        let mut response = json!({
            "Bucket": bucket.name, "Prefix": encoded(member("Prefix")), "KeyMarker": encoded(member("KeyMarker")),
            "UploadIdMarker": member("UploadIdMarker"), "MaxUploads": limit, "IsTruncated": is_truncated,
            "Uploads": descriptions.collect::<Value>(),
            "NextKeyMarker": encoded(&next_key), "NextUploadIdMarker": next_id,
        });
        if let Some(encoding) = encoding {
            response["EncodingType"] = json!(encoding);
        }
        Ok(response)
    }
}
