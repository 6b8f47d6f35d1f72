//! Reads and replaces the tags of an object.

use crate::attributes::{add_version, describe_tags, object_tags};
use crate::prelude::*;
use breakwater_resources::Tags;

const ATTEMPTS_MAX: usize = 12;

async fn replace_tags(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    input: &Input<NoFields>,
    tags: Tags,
) -> Result<Value, AwsError> {
    let authorized = input.object()?;
    let mut object = authorized.clone();
    for _ in 0..ATTEMPTS_MAX {
        // The version is stored under the first key while it is current, and under the second afterwards.
        for record_key in [bucket.object(&input.key), bucket.version(&input.key, &object.order)] {
            let found = ctx.store().find::<Object>(call, record_key).await?;
            let Some(mut found) = found.filter(|found| found.record.order == object.order) else { continue };
            found.record.attributes.tags = tags.clone();
            if ctx.write(call, vec![found.unchanged()], vec![found.put()?]).await? {
                let mut response = json!({});
                add_version(&mut response, bucket, &object);
                return Ok(response);
            }
        }
        object = ctx.version(call, bucket, (&input.key, input.version.as_deref())).await?;
        // A new object with other tags needs its own authorization, which the client's retry gets.
        if object.order != authorized.order && object.attributes.tags != authorized.attributes.tags {
            break;
        }
    }
    Err(errors::conflict())
}

pub struct GetObjectTagging;

impl OnBucket for GetObjectTagging {
    type Request = NoFields;
    on_bucket!(GetObjectTagging, Access::Read, Plane::Data);
    const MEMBERS: &'static Members = &Members::OBJECT.reads(&["VersionId"]);
    const LOADS_OBJECT: bool = true;
    const VERSION_ACTION: Option<&'static str> = Some("s3:GetObjectVersionTagging");
    const FURTHER_ACTIONS: &'static [&'static str] = &["s3:GetObjectVersionTagging"];

    async fn handle(
        _ctx: &Arc<Context>,
        _call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let object = input.object()?;
        let mut response = json!({"TagSet": describe_tags(&object.attributes.tags)});
        add_version(&mut response, &bucket, &object);
        Ok(response)
    }
}

pub struct PutObjectTagging;

impl OnBucket for PutObjectTagging {
    type Request = NoFields;
    on_bucket!(PutObjectTagging, Access::Tagging, Plane::Data);
    const MEMBERS: &'static Members =
        &Members::DOCUMENT.reads(&["Key", "Tagging", "VersionId"]).ignores(&["RequestPayer"]);
    const LOADS_OBJECT: bool = true;
    const VERSION_ACTION: Option<&'static str> = Some("s3:PutObjectVersionTagging");
    const FURTHER_ACTIONS: &'static [&'static str] = &["s3:PutObjectVersionTagging"];

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        let tags = object_tags(&input.members)?;
        replace_tags(ctx, call, &bucket, &input, tags).await
    }
}

pub struct DeleteObjectTagging;

impl OnBucket for DeleteObjectTagging {
    type Request = NoFields;
    on_bucket!(DeleteObjectTagging, Access::Tagging, Plane::Data);
    const MEMBERS: &'static Members = &Members::BUCKET.reads(&["Key", "VersionId"]);
    const LOADS_OBJECT: bool = true;
    const VERSION_ACTION: Option<&'static str> = Some("s3:DeleteObjectVersionTagging");
    const FURTHER_ACTIONS: &'static [&'static str] = &["s3:DeleteObjectVersionTagging"];

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        replace_tags(ctx, call, &bucket, &input, BTreeMap::new()).await
    }
}
