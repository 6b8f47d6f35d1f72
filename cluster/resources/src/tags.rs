//! Tags in requests, and the condition keys of tags.

use breakwater_aws::{Call, ConditionKeys};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;

/// The tags of a stored resource.
pub type Tags = BTreeMap<String, String>;

/// Whether only a service can set a tag with this key. Such tags stay until their resource is deleted, don't count
/// toward its limit, and aren't copied.
pub fn is_system_tag(key: &str) -> bool {
    key.starts_with("aws:")
}

/// Returns the system tags for the resource that a call creates. See [`crate::Client::with_system_tags`].
pub fn system_tags(call: &Call) -> Tags {
    call.provenance.system_tags.as_deref().cloned().unwrap_or_default()
}

/// Returns the tags that aren't system tags.
pub fn user_tags(tags: &Tags) -> Tags {
    tags.iter().filter(|(key, _)| !is_system_tag(key)).map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// A tag in the form that most services' requests use.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Tag {
    pub key: String,
    #[serde(default)]
    pub value: String,
}

/// For `deserialize_with`: reads tags from a list of `Key` and `Value`, or from a map.
pub fn list_or_map<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Tag>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Form {
        List(Vec<Tag>),
        Map(Tags),
    }
    Ok(match Form::deserialize(deserializer)? {
        Form::List(tags) => tags,
        Form::Map(tags) => tags.into_iter().map(|(key, value)| Tag { key, value }).collect(),
    })
}

/// Sets `aws:TagKeys` and `aws:RequestTag/KEY`.
pub fn request_tags(keys: &mut ConditionKeys, tags: Option<&[Tag]>) {
    let Some(tags) = tags.filter(|tags| !tags.is_empty()) else { return };
    keys.set_many("aws:TagKeys", tags.iter().map(|t| t.key.clone()).collect());
    for tag in tags {
        keys.set(format!("aws:RequestTag/{}", tag.key), tag.value.as_str());
    }
}

/// Sets `aws:ResourceTag/KEY`, and the service's own key for it, given as `ssm:resourceTag/${TagKey}`.
pub fn resource_tags(keys: &mut ConditionKeys, tags: &Tags, own_key: Option<&str>) {
    for (name, value) in tags {
        keys.set(format!("aws:ResourceTag/{name}"), value.as_str());
        if let Some(own_key) = own_key {
            keys.set(own_key.replace("${TagKey}", name), value.as_str());
        }
    }
}

/// Returns the additional action that creating a resource with tags requires. Without it, the caller could set the tags
/// that policies depend on.
pub fn tagging(action: &'static str, tags: Option<&[Tag]>) -> Vec<&'static str> {
    tags.filter(|tags| !tags.is_empty()).map_or_else(Vec::new, |_| vec![action])
}
