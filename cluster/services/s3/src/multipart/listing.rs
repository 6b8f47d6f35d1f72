//! Lists multipart uploads and their parts.

use super::{PartPage, find, read_parts};
use crate::acl::canonical_id;
use crate::attributes::{quoted, whole_seconds};
use crate::encryption::CustomerKeyMembers;
use crate::lifecycle::add_abort_date;
use crate::listing::{Cursor, Filter, page_limit};
use crate::prelude::*;
use crate::record::{Checksum, Upload};
use breakwater_meta::prefix_end;

/// Returns the members that both operations have for an upload.
fn describe_upload(bucket: &Bucket, upload: &Upload) -> Value {
    // An IAM identity is named by its ARN, and an account by its canonical id.
    let initiator = match upload.initiator.as_deref().map(|arn| (arn, arn.splitn(6, ':').collect::<Vec<_>>())) {
        Some((arn, fields)) => match fields[..] {
            [_, _, _, _, account, "root"] => json!({"ID": canonical_id(account)}),
            _ => json!({"ID": arn, "DisplayName": arn.rsplit('/').next()}),
        },
        None => json!({"ID": bucket.owner_id()}),
    };
    let mut description = json!({
        "UploadId": upload.id,
        "StorageClass": upload.attributes.class(),
        "Owner": bucket.describe_owner(upload.acl.as_ref()),
        "Initiator": initiator,
    });
    upload.add_checksum_choice(&mut description);
    description
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListPartsRequest {
    upload_id: String,
    #[serde(flatten)]
    page: PartPage,
    #[serde(flatten)]
    customer_key: CustomerKeyMembers,
}

pub struct ListParts;

impl OnBucket for ListParts {
    type Request = ListPartsRequest;
    on_bucket!(ListParts, Access::Read, Plane::Data, "ListMultipartUploadParts");
    const SUBJECT: Subject = Subject::Key;
    const OTHER_MEMBERS: Other = Other::PAYER;

    fn upload_id(request: &ListPartsRequest) -> Option<&str> {
        Some(&request.upload_id)
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<ListPartsRequest>,
    ) -> Result<Value, AwsError> {
        let ListPartsRequest { upload_id, page, customer_key } = &input.request;
        let upload = find(ctx, call, &bucket, &input.key, upload_id).await?.record;
        let (all, _) = read_parts(ctx, call, &bucket, &upload, customer_key.key(call)?, false).await?;
        let parts = all.iter().map(|part| {
            let (etag, written) = (quoted(&part.etag), whole_seconds(part.written_unix_ms));
            let mut description =
                json!({"PartNumber": part.number, "ETag": etag, "Size": part.piece.bytes, "LastModified": written});
            if let Some(Checksum { member, value, .. }) = part.checksum.as_ref().filter(|c| c.member == upload.checksum)
            {
                description[member] = json!(value);
            }
            (i64::from(part.number), description)
        });
        let mut response = describe_upload(&bucket, &upload);
        (response["Bucket"], response["Key"]) = (json!(bucket.name), json!(input.key));
        add_abort_date(&mut response, &bucket, &input.key, upload.initiated_unix_ms);
        page.add_to(&mut response, parts)?;
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListUploadsRequest {
    key_marker: Option<String>,
    upload_id_marker: Option<String>,
    max_uploads: Option<i64>,
    #[serde(flatten)]
    filter: Filter,
}

pub struct ListMultipartUploads;

impl OnBucket for ListMultipartUploads {
    type Request = ListUploadsRequest;
    on_bucket!(ListMultipartUploads, Access::List, Plane::Control, "ListBucketMultipartUploads");
    const OTHER_MEMBERS: Other = Other::PAYER;
    const CONDITION_KEYS: &[&[&str]] = &[Filter::KEYS];

    fn set_keys(request: &ListUploadsRequest, _now_unix_ms: i64, keys: &mut ConditionKeys) {
        request.filter.set_keys(keys);
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<ListUploadsRequest>,
    ) -> Result<Value, AwsError> {
        let ListUploadsRequest { key_marker, upload_id_marker, max_uploads, filter } = &input.request;
        filter.check_encoding()?;
        let limit = page_limit("max-uploads", *max_uploads)?;
        let key_marker = key_marker.as_deref().unwrap_or_default();
        let id_marker = upload_id_marker.as_deref().filter(|_| !key_marker.is_empty()).unwrap_or_default();
        let under = |prefix: &str| [&bucket.uploads()[..], prefix.as_bytes()].concat();
        let start = match id_marker {
            _ if key_marker.is_empty() => Vec::new(),
            _ if filter.common_prefix(key_marker) == Some(key_marker) => prefix_end(&under(key_marker)),
            "" => prefix_end(&bucket.upload(key_marker, "")),
            id => bucket.upload(key_marker, &format!("{id}\0")),
        };
        let mut cursor = Cursor::new(ctx, call, under(filter.prefix()), start);
        let (mut uploads, mut prefixes) = (Vec::new(), Vec::new());
        let (mut last, mut is_truncated) = ((String::new(), String::new()), false);
        while let Some((rest, upload)) = cursor.next::<Upload>().await? {
            if uploads.len() + prefixes.len() == limit {
                is_truncated = limit > 0;
                break;
            }
            let key = format!("{}{}", filter.prefix(), rest.split('\0').next().unwrap_or_default());
            if let Some(common_prefix) = filter.common_prefix(&key) {
                cursor.skip_to(prefix_end(&under(common_prefix)));
                prefixes.push(common_prefix.to_owned());
                last = (common_prefix.to_owned(), String::new());
                continue;
            }
            let mut description = describe_upload(&bucket, &upload);
            (description["Key"], description["Initiated"]) =
                (filter.encoded(&key), whole_seconds(upload.initiated_unix_ms));
            uploads.push(description);
            last = (key, upload.id);
        }
        if uploads.is_empty() && !is_truncated {
            last = Default::default();
        }
        let mut response = json!({
            "Bucket": bucket.name, "KeyMarker": filter.encoded(key_marker), "UploadIdMarker": id_marker,
            "Prefix": "", "MaxUploads": limit, "IsTruncated": is_truncated, "Uploads": uploads,
            "NextKeyMarker": filter.encoded(&last.0), "NextUploadIdMarker": last.1,
        });
        filter.add_to(&mut response, &prefixes);
        Ok(response)
    }
}
