//! Multipart uploads. Each part's blob becomes a piece of the object, so completing an upload moves no data.

pub mod completion;
pub mod create;
pub mod listing;
pub mod parts;

pub use completion::abort;

use crate::encryption::{CustomerKey, Encrypted, ObjectKey};
use crate::errors::{invalid_value, no_upload};
use crate::listing::page_limit;
use crate::prelude::*;
use crate::record::{self, Upload, UploadedPart};

const PARTS_MAX: u16 = 10_000;
const ATTEMPTS_MAX: usize = 10;
const DEFAULT_CHECKSUM: &str = "ChecksumCRC64NVME";

pub fn part_number(number: i64) -> Result<u16, AwsError> {
    let message = "Part number must be an integer between 1 and 10000, inclusive";
    let valid = u16::try_from(number).ok().filter(|number| (1..=PARTS_MAX).contains(number));
    valid.ok_or_else(|| invalid_value("partNumber", &number.to_string(), message))
}

/// The members that select a page of parts.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PartPage {
    max_parts: Option<i64>,
    part_number_marker: Option<i64>,
}

impl PartPage {
    /// `parts` are numbers and descriptions, in order.
    pub fn add_to(&self, response: &mut Value, parts: impl Iterator<Item = (i64, Value)>) -> Result<(), AwsError> {
        let (limit, after) = (page_limit("max-parts", self.max_parts)?, self.part_number_marker.unwrap_or(0));
        let mut rest = parts.skip_while(|(number, _)| *number <= after);
        let (numbers, page): (Vec<i64>, Vec<Value>) = rest.by_ref().take(limit).unzip();
        response["PartNumberMarker"] = json!(after);
        response["NextPartNumberMarker"] = json!(numbers.last().copied().unwrap_or(0));
        response["MaxParts"] = json!(limit);
        response["IsTruncated"] = json!(rest.next().is_some());
        response["Parts"] = page.into();
        Ok(())
    }
}

async fn find(ctx: &Context, call: &Call, bucket: &Bucket, key: &str, id: &str) -> Result<Versioned<Upload>, AwsError> {
    ctx.store().find(call, bucket.upload(key, id)).await?.ok_or_else(|| no_upload(id))
}

/// Returns an upload's parts with their checksums in plaintext, and the upload's key.
///
/// As at AWS, the client's key is optional unless checksums are in use. Without it, the parts have no checksums.
async fn read_parts(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    upload: &Upload,
    customer_key: Option<CustomerKey>,
    has_checksum: bool,
) -> Result<(Vec<UploadedPart>, Option<ObjectKey>), AwsError> {
    let encryption = upload.encryption.as_ref();
    let mut all: Vec<UploadedPart> = ctx.store().all(call, &record::parts(&bucket.account, &upload.id)).await?;
    let lacks_key = encryption.is_some_and(|encryption| !encryption.is_kms()) && customer_key.is_none();
    if lacks_key && upload.checksum.is_empty() && !has_checksum {
        all.iter_mut().for_each(|part| part.checksum = None);
        return Ok((all, None));
    }
    let key = ctx.existing_key(call, Encrypted::Upload, encryption, customer_key).await?;
    if let Some(key) = &key {
        all.iter_mut().try_for_each(|part| key.open_checksum(&mut part.checksum))?;
    }
    Ok((all, key))
}

impl Upload {
    fn checksum_type(&self) -> &'static str {
        if self.is_full_object { "FULL_OBJECT" } else { "COMPOSITE" }
    }

    /// Adds the algorithm and the type of checksum, if the client has chosen them.
    fn add_checksum_choice(&self, response: &mut Value) {
        if !self.checksum.is_empty() {
            response["ChecksumAlgorithm"] = json!(crate::checksums::algorithm_of(&self.checksum));
            response["ChecksumType"] = json!(self.checksum_type());
        }
    }
}
