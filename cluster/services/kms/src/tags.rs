//! TagResource, UntagResource, ListResourceTags.

use crate::keys::must_be_customer_managed;
use crate::prelude::*;
use std::collections::BTreeMap;

const TAGS_MAX: usize = 50;

/// KMS has its own names for a tag's members.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Tag {
    tag_key: String,
    tag_value: String,
}

fn tag_error(message: &'static str) -> AwsError {
    AwsError::client("TagException", message)
}

pub fn validate_tags(tags: &[Tag]) -> Result<BTreeMap<String, String>, AwsError> {
    if tags.len() > TAGS_MAX {
        return Err(tag_error("Too many tags"));
    }
    if tags.iter().any(|tag| tag.tag_key.to_lowercase().starts_with("aws:")) {
        return Err(tag_error("Tag keys that begin with aws: are reserved for AWS"));
    }
    let all: BTreeMap<String, String> = tags.iter().map(|tag| (tag.tag_key.clone(), tag.tag_value.clone())).collect();
    if all.len() < tags.len() {
        return Err(tag_error("Duplicate tag keys"));
    }
    Ok(all)
}

pub fn conditions(tags: Option<&[Tag]>, keys: &mut ConditionKeys) {
    let Some(tags) = tags.filter(|tags| !tags.is_empty()) else { return };
    keys.set_many("aws:TagKeys", tags.iter().map(|tag| tag.tag_key.clone()).collect());
    for tag in tags {
        keys.set(format!("aws:RequestTag/{}", tag.tag_key), tag.tag_value.as_str());
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TagRequest {
    key_id: String,
    tags: Vec<Tag>,
}

pub struct TagResource;

impl OnKey for TagResource {
    key_operation!(TagResource, TagRequest, Access::Tagging);
    const CONDITION_KEYS: &'static [&'static str] = &["aws:RequestTag/${TagKey}", "aws:TagKeys"];

    fn conditions(request: &TagRequest, keys: &mut ConditionKeys) {
        conditions(Some(&request.tags), keys);
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: TagRequest) -> Result<Value, AwsError> {
        must_be_customer_managed(&key)?;
        key.must_not_be_pending()?;
        let more = validate_tags(&request.tags)?;
        ctx.change_key(call, &key, |record| {
            record.tags.extend(more.clone());
            match record.tags.len() > TAGS_MAX {
                true => Err(tag_error("Too many tags")),
                false => Ok(json!({})),
            }
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UntagRequest {
    key_id: String,
    tag_keys: Vec<String>,
}

pub struct UntagResource;

impl OnKey for UntagResource {
    key_operation!(UntagResource, UntagRequest, Access::Tagging);
    const CONDITION_KEYS: &'static [&'static str] = &["aws:TagKeys"];

    fn conditions(request: &UntagRequest, keys: &mut ConditionKeys) {
        keys.set_many("aws:TagKeys", request.tag_keys.clone());
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: UntagRequest) -> Result<Value, AwsError> {
        must_be_customer_managed(&key)?;
        key.must_not_be_pending()?;
        ctx.change_key(call, &key, |record| {
            record.tags.retain(|name, _| !request.tag_keys.contains(name));
            Ok(json!({}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    key_id: String,
    limit: Option<usize>,
    marker: Option<String>,
}

pub struct ListResourceTags;

impl OnKey for ListResourceTags {
    key_operation!(ListResourceTags, ListRequest, Access::Read);

    async fn handle(_: &Arc<Context>, _: &Call, key: Arc<Key>, request: ListRequest) -> Result<Value, AwsError> {
        let tags = key.record.tags.iter();
        let items = tags.map(|(name, value)| (name.clone(), json!({"TagKey": name, "TagValue": value})));
        page("Tags", items.collect(), request.marker.as_deref(), request.limit)
    }
}
