//! Reads and replaces the tags of an object.

use crate::attributes::{OBJECT_TAGS_MAX, TaggingRequest, add_version, describe_tags};
use crate::conditions::{REQUEST_TAG, REQUEST_TAG_KEYS, set_request_tags};
use crate::notifications::EventType;
use crate::prelude::*;
use breakwater_resources::Tags;

async fn replace_tags<R>(
    ctx: &Context,
    call: &Call,
    bucket: &Bucket,
    input: &Input<R>,
    tags: Tags,
    event: EventType,
) -> Result<Value, AwsError> {
    let edit = |object: &mut Object| {
        object.attributes.tags = tags.clone();
        Ok(())
    };
    let name = (&*input.key, input.version.as_deref());
    let object =
        ctx.update_version(call, bucket, name, input.object().map_err(errors::for_update)?, Some(event), &edit).await?;
    let mut response = json!({});
    add_version(&mut response, bucket, &object);
    Ok(response)
}

pub struct GetObjectTagging;

impl OnBucket for GetObjectTagging {
    type Request = NoFields;
    on_bucket!(GetObjectTagging, Access::Read, Plane::Data);
    const SUBJECT: Subject = Subject::Version;
    const OTHER_MEMBERS: Other = Other::PAYER;
    const LOADS_OBJECT: bool = true;
    const VERSION_ACTION: Option<&'static str> = Some("s3:GetObjectVersionTagging");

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
    type Request = TaggingRequest;
    on_bucket!(PutObjectTagging, Access::Tagging, Plane::Data);
    const SUBJECT: Subject = Subject::Version;
    const OTHER_MEMBERS: Other = Other::OBJECT_DOCUMENT;
    const CONDITION_KEYS: &[&[&str]] = &[&[REQUEST_TAG, REQUEST_TAG_KEYS]];
    const LOADS_OBJECT: bool = true;
    const VERSION_ACTION: Option<&'static str> = Some("s3:PutObjectVersionTagging");

    fn set_keys(request: &TaggingRequest, _now_unix_ms: i64, keys: &mut ConditionKeys) {
        // The handler rejects invalid tags.
        set_request_tags(keys, request.tags(OBJECT_TAGS_MAX).unwrap_or_default());
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<TaggingRequest>,
    ) -> Result<Value, AwsError> {
        replace_tags(ctx, call, &bucket, &input, input.request.tags(OBJECT_TAGS_MAX)?, EventType::TaggingPut).await
    }
}

pub struct DeleteObjectTagging;

impl OnBucket for DeleteObjectTagging {
    type Request = NoFields;
    on_bucket!(DeleteObjectTagging, Access::Tagging, Plane::Data);
    const SUBJECT: Subject = Subject::Version;
    const LOADS_OBJECT: bool = true;
    const VERSION_ACTION: Option<&'static str> = Some("s3:DeleteObjectVersionTagging");

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        bucket: Bucket,
        input: Input<NoFields>,
    ) -> Result<Value, AwsError> {
        replace_tags(ctx, call, &bucket, &input, BTreeMap::new(), EventType::TaggingDelete).await
    }
}
