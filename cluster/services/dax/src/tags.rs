//! TagResource, UntagResource, ListTags, of clusters.

use crate::prelude::*;

const TAGS_MAX: usize = 50;

pub fn checked(mut all: BTreeMap<String, String>, more: &[Tag]) -> Result<BTreeMap<String, String>, AwsError> {
    for tag in more {
        if tag.key.is_empty() || tag.key.chars().count() > 128 || tag.key.to_lowercase().starts_with("aws:") {
            return Err(invalid("Tag keys have 1 to 128 characters and must not begin with aws:."));
        }
        if tag.value.chars().count() > 256 {
            return Err(invalid("Tag values have at most 256 characters."));
        }
        all.insert(tag.key.clone(), tag.value.clone());
    }
    match all.len() > TAGS_MAX {
        true => Err(fault("TagQuotaPerResourceExceeded", format!("A cluster has at most {TAGS_MAX} tags."))),
        false => Ok(all),
    }
}

/// The cluster's name, of its ARN.
fn named(arn: &str) -> Result<&str, AwsError> {
    let name = arn.splitn(6, ':').nth(5).and_then(|resource| resource.strip_prefix("cache/"));
    name.filter(|_| arn.starts_with("arn:aws:dax:"))
        .ok_or_else(|| fault("InvalidARNFault", format!("{arn} is not the ARN of a cluster.")))
}

fn shown(tags: &BTreeMap<String, String>) -> Value {
    let tags: Vec<Value> = tags.iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect();
    json!({"Tags": tags})
}

async fn change(
    ctx: &Context,
    call: &Call,
    arn: &str,
    edit: &(dyn Fn(BTreeMap<String, String>) -> Result<BTreeMap<String, String>, AwsError> + Sync),
) -> Result<Value, AwsError> {
    let name = named(arn)?;
    ctx.commit(call, || async {
        let mut cache = ctx.cluster(call, name).await?.cache;
        cache.record.tags = edit(std::mem::take(&mut cache.record.tags))?;
        Ok(Change { compares: vec![cache.unchanged()], ops: vec![cache.put()?], response: shown(&cache.record.tags) })
    })
    .await
}

/// Policies name the cluster, requests its ARN.
macro_rules! tagging {
    ($name:ident, $request:ty, $access:expr) => {
        operation!($name, $request, $access, "application", |call, request| {
            arn_of(&call.scope, named(&request.resource_name).unwrap_or("*"))
        });
    };
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TagRequest {
    resource_name: String,
    tags: Vec<Tag>,
}

pub struct TagResource;

impl Operation for TagResource {
    tagging!(TagResource, TagRequest, Access::Tagging);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: TagRequest) -> Result<Value, AwsError> {
        change(ctx, call, &request.resource_name, &|tags| checked(tags, &request.tags)).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UntagRequest {
    resource_name: String,
    tag_keys: Vec<String>,
}

pub struct UntagResource;

impl Operation for UntagResource {
    tagging!(UntagResource, UntagRequest, Access::Tagging);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UntagRequest) -> Result<Value, AwsError> {
        let remove = |mut tags: BTreeMap<String, String>| {
            tags.retain(|key, _| !request.tag_keys.contains(key));
            Ok(tags)
        };
        change(ctx, call, &request.resource_name, &remove).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    resource_name: String,
}

pub struct ListTags;

impl Operation for ListTags {
    tagging!(ListTags, ListRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        Ok(shown(&ctx.cluster(call, named(&request.resource_name)?).await?.cache.record.tags))
    }
}
