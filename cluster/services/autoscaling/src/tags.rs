//! TagResource, UntagResource, ListTagsForResource: of scalable targets, by their ARNs.

use crate::prelude::*;
use crate::record::{Kind, prefix};
use breakwater_resources::Versioned;

const TAGS_MAX: usize = 50;

#[derive(Deserialize)]
pub struct Request {
    #[serde(rename = "ResourceARN")]
    resource_arn: String,
    #[serde(default, rename = "Tags")]
    tags: BTreeMap<String, String>,
    #[serde(default, rename = "TagKeys")]
    tag_keys: Vec<String>,
}

async fn find(ctx: &Context, call: &Call, arn: &str) -> Result<Versioned<Target>, AwsError> {
    let all: Vec<Target> = ctx.store().all(call, &prefix(&Kind::Target, &call.scope)).await?;
    let target = all.into_iter().find(|target| target.arn() == arn);
    let found = match target {
        Some(target) => ctx.store().find(call, target.key()).await?,
        None => None,
    };
    found.ok_or_else(|| AwsError::client("ResourceNotFoundException", format!("The resource {arn} doesn't exist.")))
}

async fn change(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
    ctx.commit(call, || async {
        let mut found = find(ctx, call, &request.resource_arn).await?;
        found.record.tags.extend(request.tags.clone());
        found.record.tags.retain(|key, _| !request.tag_keys.contains(key));
        if found.record.tags.len() > TAGS_MAX {
            return Err(AwsError::client("TooManyTagsException", format!("A resource has at most {TAGS_MAX} tags.")));
        }
        Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response: json!({}) })
    })
    .await
}

async fn list(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
    Ok(json!({"Tags": find(ctx, call, &request.resource_arn).await?.record.tags}))
}

operation!(TagResource, Request, Access::Tagging, change);
operation!(UntagResource, Request, Access::Tagging, change);
operation!(ListTagsForResource, Request, Access::Read, list);
