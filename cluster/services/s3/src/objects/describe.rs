//! GetObjectAttributes, and what an object's record says about its parts.

use crate::attributes::{add_checksum, add_version};
use crate::encryption::{CustomerKeyMembers, ObjectKey};
use crate::errors::invalid_value;
use crate::multipart::PartPage;
use crate::prelude::*;
use crate::record::Checksum;

const ATTRIBUTES: [&str; 5] = ["Checksum", "ETag", "ObjectParts", "ObjectSize", "StorageClass"];

impl Object {
    /// Returns None unless the object was uploaded in parts.
    pub fn part_sizes(&self) -> Option<Vec<u64>> {
        let count = self.etag.rsplit_once('-')?.1.parse().ok()?;
        // An empty last part has no piece.
        Some(self.pieces.iter().map(|piece| piece.bytes).chain([0]).take(count).collect())
    }

    /// Returns an empty list unless the object has a composite checksum.
    pub(crate) fn checksums_of_parts(&self, key: Option<&ObjectKey>) -> Result<Vec<Checksum>, AwsError> {
        let mut joined = self.part_checksums.clone();
        if let Some(key) = key {
            key.open_checksum(&mut joined)?;
        }
        let Some(Checksum { member, value, .. }) = joined else { return Ok(Vec::new()) };
        let checksum =
            |value: &str| Checksum { member: member.clone(), value: value.to_owned(), is_full_object: false };
        Ok(value.split(',').map(checksum).collect())
    }
}

/// As at AWS, the parts are listed only if each has its own checksum.
fn describe_parts(sizes: &[u64], checksums: &[Checksum], page: &PartPage) -> Result<Value, AwsError> {
    let mut description = json!({"TotalPartsCount": sizes.len()});
    if !checksums.is_empty() {
        let parts = (1..).zip(sizes.iter().zip(checksums)).map(|(number, (size, Checksum { member, value, .. }))| {
            (number, json!({"PartNumber": number, "Size": size, member: value}))
        });
        page.add_to(&mut description, parts)?;
    }
    Ok(description)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AttributesRequest {
    #[serde(default)]
    object_attributes: Vec<String>,
    #[serde(flatten)]
    page: PartPage,
    #[serde(flatten)]
    customer_key: CustomerKeyMembers,
}

pub struct GetObjectAttributes;

impl OnBucket for GetObjectAttributes {
    type Request = AttributesRequest;
    on_bucket!(GetObjectAttributes, Access::Read, Plane::Data);
    const SUBJECT: Subject = Subject::Version;
    const OTHER_MEMBERS: Other = Other::PAYER;
    const LOADS_OBJECT: bool = true;
    const VERSION_ACTION: Option<&'static str> = Some("s3:GetObjectVersionAttributes");
    const HIDES_MISSING_OBJECT: bool = true;

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<AttributesRequest>,
    ) -> Result<Value, AwsError> {
        let AttributesRequest { object_attributes: requested, page, customer_key } = &input.request;
        if let Some(unknown) = requested.iter().find(|name| !ATTRIBUTES.contains(&name.as_str())) {
            return Err(invalid_value("x-amz-object-attributes", unknown, "Invalid attribute name specified."));
        }
        let mut object = input.object()?;
        let key = ctx.unlock(call, &mut object, customer_key.key(call)?).await?;
        let is_requested = |name: &str| requested.iter().any(|one| one == name);
        let mut response = json!({"LastModified": object.written_unix_ms.div_euclid(1_000)});
        add_version(&mut response, &bucket, &object);
        if is_requested("ETag") {
            // Only this operation returns the ETag without quotes.
            response["ETag"] = json!(object.etag);
        }
        if is_requested("ObjectSize") {
            response["ObjectSize"] = json!(object.bytes);
        }
        if is_requested("StorageClass") {
            response["StorageClass"] = json!(object.attributes.class());
        }
        if is_requested("Checksum") {
            // It also omits the number of parts from a composite checksum.
            let bare = |checksum: &Checksum| {
                let value = checksum.value.split('-').next().unwrap_or_default().to_owned();
                Checksum { value, ..checksum.clone() }
            };
            response["Checksum"] = json!({});
            add_checksum(&mut response["Checksum"], object.checksum.as_ref().map(bare).as_ref());
        }
        if let Some(sizes) = object.part_sizes().filter(|_| is_requested("ObjectParts")) {
            response["ObjectParts"] = describe_parts(&sizes, &object.checksums_of_parts(key.as_ref())?, page)?;
        }
        Ok(response)
    }
}
