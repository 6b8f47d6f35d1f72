//! How a service's tags are read and changed, and the tags that a stack's resource gets: the stack's, and then its own.

use crate::query::{Caller, Query, query};
use crate::stack::{Properties, Step, is_reference, list, renamed, text};
use breakwater_aws::AwsError;
use breakwater_resources::{Tags, is_system_tag};
use serde_json::{Value, json};

/// The members of descriptions that have tags.
const TAG_MEMBERS: [&str; 4] = ["TagList", "Tags", "TagSet", "tags"];

/// The form of tags in a service's tagging requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// A list of `Key` and `Value`.
    List,
    /// A list of `TagKey` and `TagValue`.
    Kms,
    Map,
    /// S3's `TagSet`, which replaces all tags, so they must be read first.
    Set,
    /// Auto Scaling's, in which each tag names its group and has `PropagateAtLaunch`. That holds for the stack's tags.
    /// The type's `update` sets the group's own tags.
    Group,
}

/// Where a resource's tags are read. A call has its operation, and the path of the tags in its response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum TagSource {
    /// Every description has them.
    Described,
    /// Only the description from [`Find`](crate::Find) has them, so a listed resource needs this call.
    Found(&'static str, &'static str),
    Call(&'static str, &'static str),
}

/// The calls that read and change the tags of an existing resource.
#[derive(Clone, Copy)]
pub struct Tagging {
    pub source: TagSource,
    /// The request of that call, if it isn't the result of `resource`.
    pub read_request: Option<fn(&str, &Value) -> Value>,
    /// Empty if only an update of the resource itself changes its tags.
    pub add: &'static str,
    pub remove: &'static str,
    /// The members that name the resource in the requests, from its id and its description.
    pub resource: fn(&str, &Value) -> Value,
    pub form: Form,
    pub tags_member: &'static str,
    /// `None` if a removal takes tags without values, in `tags_member`.
    pub keys_member: Option<&'static str>,
    /// A JSON pointer to the resource's own tags in its properties.
    pub pointer: &'static str,
}

impl Tagging {
    /// The operations that most services have.
    pub const fn new(resource: fn(&str, &Value) -> Value) -> Tagging {
        Tagging::with("TagResource", "UntagResource", resource)
    }

    /// The operations of RDS, ElastiCache and Systems Manager.
    pub const fn of_resource(resource: fn(&str, &Value) -> Value) -> Tagging {
        Tagging::with("AddTagsToResource", "RemoveTagsFromResource", resource)
    }

    pub const fn with(add: &'static str, remove: &'static str, resource: fn(&str, &Value) -> Value) -> Tagging {
        Tagging {
            source: TagSource::Described,
            read_request: None,
            add,
            remove,
            resource,
            form: Form::List,
            tags_member: "Tags",
            keys_member: Some("TagKeys"),
            pointer: "/Tags",
        }
    }

    /// Sets the call that reads the tags.
    pub const fn read_by(self, operation: &'static str, path: &'static str) -> Tagging {
        Tagging { source: TagSource::Call(operation, path), ..self }
    }

    /// See [`TagSource::Found`].
    pub const fn listed_by(self, operation: &'static str, path: &'static str) -> Tagging {
        Tagging { source: TagSource::Found(operation, path), ..self }
    }

    /// The call that reads the tags of a listed resource, without its request.
    pub fn query(&self, service: &'static str) -> Option<Query> {
        match self.source {
            TagSource::Described => None,
            TagSource::Found(operation, path) | TagSource::Call(operation, path) => {
                Some(query(service, operation, path))
            }
        }
    }

    pub fn request_to_read(&self, id: &str, description: &Value) -> Value {
        self.read_request.unwrap_or(self.resource)(id, description)
    }

    /// Reads the tags of a listed or described resource. One that no longer exists has none.
    pub async fn read(
        &self,
        caller: &dyn Caller,
        service: &'static str,
        id: &str,
        description: &Value,
    ) -> Result<Tags, AwsError> {
        match (described_tags(description), self.query(service)) {
            (None, Some(query)) => {
                let tags = query.read(caller, self.request_to_read(id, description)).await?;
                Ok(tags.as_ref().map(read_tags).unwrap_or_default())
            }
            (tags, _) => Ok(tags.unwrap_or_default()),
        }
    }

    /// The top-level property that has the resource's own tags.
    pub fn property(&self) -> &'static str {
        self.pointer.split('/').nth(1).unwrap_or_default()
    }

    /// The resource's own tags.
    pub fn own(&self, properties: &Properties) -> Tags {
        Value::Object(properties.clone()).pointer(self.pointer).map(read_tags).unwrap_or_default()
    }

    /// The property `Tags` with which a resource is created. `tags` includes its own.
    pub fn at_creation(&self, tags: &Tags, properties: &Properties) -> Value {
        if self.form != Form::Group {
            return tag_list(tags);
        }
        let own = |key: &String| list(properties, "Tags").iter().find(|tag| tag["Key"] == **key).cloned();
        tags.iter().map(|(key, value)| own(key).unwrap_or_else(|| propagated(key, value))).collect()
    }

    /// The calls for a change. `current` has the existing tags if the form is [`Form::Set`].
    pub fn steps(&self, id: &str, description: &Value, change: &TagChange, mut current: Tags) -> Vec<Step> {
        let request = |member: &str, value: Value| {
            let mut request = (self.resource)(id, description);
            request[member] = value;
            request
        };
        let added = match self.form {
            Form::List => tag_list(&change.added),
            Form::Kms => kms_tags(&change.added),
            Form::Map => json!(change.added),
            Form::Group => {
                let removed = change.removed.iter().map(|key| json!({"Key": key}));
                let added = change.added.iter().map(|(key, value)| propagated(key, value));
                return group_tags(self.remove, id, removed)
                    .into_iter()
                    .chain(group_tags(self.add, id, added))
                    .collect();
            }
            Form::Set => {
                // The service keeps system tags by itself, and policies must not see their keys.
                current.retain(|key, _| !change.removed.contains(key) && !is_system_tag(key));
                current.extend(change.added.clone());
                return match current.is_empty() {
                    true => vec![(self.remove, (self.resource)(id, description))],
                    false => vec![(self.add, request(self.tags_member, json!({"TagSet": tag_list(&current)})))],
                };
            }
        };
        let removal = match self.keys_member {
            Some(member) => request(member, json!(change.removed)),
            None => request(self.tags_member, change.removed.iter().map(|key| json!({"Key": key})).collect()),
        };
        // The removal is first: the number of tags is limited, and IAM ignores the case of keys.
        let removal = (!change.removed.is_empty()).then_some((self.remove, removal));
        let addition = (!change.added.is_empty()).then(|| (self.add, request(self.tags_member, added)));
        removal.into_iter().chain(addition).collect()
    }
}

fn propagated(key: &str, value: &str) -> Value {
    json!({"Key": key, "Value": value, "PropagateAtLaunch": true})
}

/// A call about tags of an Auto Scaling group; none if there are no tags.
pub fn group_tags(operation: &'static str, group: &str, tags: impl Iterator<Item = Value>) -> Option<Step> {
    let target = json!({"ResourceId": group, "ResourceType": "auto-scaling-group"});
    let tags = Vec::from_iter(tags.filter_map(|tag| Some(renamed(tag.as_object()?, &[], target.clone()))));
    (!tags.is_empty()).then(|| (operation, json!({"Tags": tags})))
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct TagChange {
    /// New tags, and those with a new value.
    pub added: Tags,
    pub removed: Vec<String>,
}

impl TagChange {
    pub fn between(old: &Tags, new: &Tags) -> TagChange {
        let mut added = new.clone();
        added.retain(|key, value| old.get(key) != Some(&*value));
        TagChange { added, removed: old.keys().filter(|key| !new.contains_key(*key)).cloned().collect() }
    }
}

/// All tags of a resource. Only a template may have dynamic references, so a stack's tag with one isn't passed on.
pub fn merge_tags(of_stack: &Tags, own: &Tags) -> Tags {
    let inherited = of_stack.iter().filter(|(key, value)| !is_reference(key) && !is_reference(value));
    inherited.chain(own).map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// Returns None if a description has no member for tags.
pub fn described_tags(description: &Value) -> Option<Tags> {
    TAG_MEMBERS.iter().find_map(|member| description.get(member)).map(read_tags)
}

/// Reads tags from a map, or from a list in the spelling of any service.
pub fn read_tags(tags: &Value) -> Tags {
    let value = |value: &Value| text(value).unwrap_or_default();
    match tags {
        Value::Array(all) => all
            .iter()
            .map(|tag| match tag.get("TagKey") {
                Some(key) => (value(key), value(&tag["TagValue"])),
                None => (value(&tag["Key"]), value(&tag["Value"])),
            })
            .collect(),
        Value::Object(all) => all.iter().map(|(key, its)| (key.clone(), value(its))).collect(),
        _ => Tags::new(),
    }
}

/// The property `Tags`.
pub fn tags_of(properties: &Properties) -> Tags {
    properties.get("Tags").map(read_tags).unwrap_or_default()
}

pub fn tag_list(tags: &Tags) -> Value {
    tags.iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect()
}

pub fn kms_tags(tags: &Tags) -> Value {
    tags.iter().map(|(key, value)| json!({"TagKey": key, "TagValue": value})).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(map: Value) -> Tags {
        read_tags(&map)
    }

    #[test]
    fn a_resources_own_tag_hides_that_of_its_stack() {
        let of_stack = tags(json!({"a": "stack", "b": "stack", "c": "{{resolve:ssm:secret}}"}));
        let with_own = merge_tags(&of_stack, &tags(json!([{"Key": "a", "Value": 1}, {"Key": "d"}])));
        assert_eq!(with_own, tags(json!({"a": "1", "b": "stack", "d": ""})));
        let change = TagChange::between(&with_own, &merge_tags(&of_stack, &Tags::new()));
        assert_eq!(change, TagChange { added: tags(json!({"a": "stack"})), removed: vec!["d".to_owned()] });
    }

    #[test]
    fn tags_are_read_in_each_spelling() {
        let read = tags(json!([{"Key": "a", "Value": "1"}, {"TagKey": "b", "TagValue": "2"}, {"Key": "c"}]));
        assert_eq!(json!(read), json!({"a": "1", "b": "2", "c": ""}));
    }

    #[test]
    fn a_set_keeps_the_tags_that_users_added() {
        let calls = Tagging::with("PutBucketTagging", "DeleteBucketTagging", |id, _| json!({"Bucket": id}));
        let tagging = Tagging { form: Form::Set, tags_member: "Tagging", ..calls };
        let change = TagChange { added: Tags::new(), removed: vec!["old".to_owned()] };
        let steps = |current| tagging.steps("b", &Value::Null, &change, tags(current));
        let request = json!({"Bucket": "b", "Tagging": {"TagSet": [{"Key": "user", "Value": "2"}]}});
        assert_eq!(steps(json!({"old": "1", "user": "2"})), [("PutBucketTagging", request)]);
        assert_eq!(
            steps(json!({"old": "1", "aws:cloudformation:stack-name": "s"})),
            [("DeleteBucketTagging", json!({"Bucket": "b"}))]
        );
    }
}
