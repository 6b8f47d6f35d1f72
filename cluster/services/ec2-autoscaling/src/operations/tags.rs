//! CreateOrUpdateTags, DeleteTags and DescribeTags.

use crate::prelude::*;
use breakwater_resources::{Tag, Tags};
use std::collections::BTreeSet;

pub const OPERATIONS: Operations =
    &[resource_entry::<CreateOrUpdateTags>(), resource_entry::<DeleteTags>(), resource_entry::<DescribeTags>()];

const RESOURCE_TYPE: &str = "auto-scaling-group";

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct GroupTag {
    resource_id: String,
    resource_type: Option<String>,
    key: String,
    value: Option<String>,
    propagate_at_launch: Option<bool>,
}

/// The tags of a request, also in the forms that authorization reads.
#[derive(Default, Deserialize)]
#[serde(from = "Vec<GroupTag>")]
pub struct GroupTags {
    all: Vec<GroupTag>,
    pub plain: Vec<Tag>,
    keys: Vec<String>,
}

impl From<Vec<GroupTag>> for GroupTags {
    fn from(all: Vec<GroupTag>) -> GroupTags {
        let (plain, keys) = all.iter().map(|tag| (tag.plain(), tag.key.clone())).unzip();
        GroupTags { all, plain, keys }
    }
}

impl GroupTag {
    fn plain(&self) -> Tag {
        Tag { key: self.key.clone(), value: self.value.clone().unwrap_or_default() }
    }

    fn add_to(&self, group: &mut Group) -> Result<(), AwsError> {
        API.add_tags(&mut group.tags, &[self.plain()])?;
        match self.propagate_at_launch.unwrap_or(true) {
            true => group.propagated_tags.insert(self.key.clone()),
            false => group.propagated_tags.remove(&self.key),
        };
        Ok(())
    }

    fn remove_from(&self, group: &mut Group) -> Result<(), AwsError> {
        API.remove_tags(&mut group.tags, std::slice::from_ref(&self.key))?;
        group.propagated_tags.remove(&self.key);
        Ok(())
    }
}

impl GroupTags {
    pub fn add_to(&self, group: &mut Group) -> Result<(), AwsError> {
        self.all.iter().try_for_each(|tag| tag.add_to(group))
    }
}

pub fn describe(group: &Group) -> Vec<Value> {
    let describe = |(key, value): (&String, &String)| {
        json!({"ResourceId": group.name, "ResourceType": RESOURCE_TYPE, "Key": key, "Value": value,
            "PropagateAtLaunch": group.propagated_tags.contains(key)})
    };
    group.tags.iter().map(describe).collect()
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Filter {
    pub name: String,
    pub values: Vec<String>,
}

impl Filter {
    pub fn invalid(&self) -> AwsError {
        invalid(format!("The filter name '{}' is not valid.", self.name.chars().take(255).collect::<String>()))
    }

    /// Returns the test of a group's tags.
    pub fn of_groups(&self) -> Result<impl Fn(&Tags) -> bool, AwsError> {
        let key = self.name.strip_prefix("tag:");
        if key.is_none() && !["tag-key", "tag-value"].contains(&self.name.as_str()) {
            return Err(self.invalid());
        }
        Ok(move |tags: &Tags| match key {
            Some(key) => tags.get(key).is_some_and(|value| self.values.contains(value)),
            None if self.name == "tag-key" => tags.keys().any(|key| self.values.contains(key)),
            None => tags.values().any(|value| self.values.contains(value)),
        })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ChangeRequest {
    #[serde(default)]
    tags: GroupTags,
}

type ChangeTag = fn(&GroupTag, &mut Group) -> Result<(), AwsError>;

impl ChangeRequest {
    fn group_names(&self) -> BTreeSet<&str> {
        self.tags.all.iter().map(|tag| tag.resource_id.as_str()).collect()
    }

    fn resources(&self) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(self.group_names().into_iter().map(|name| (GROUP, name)).collect())
    }

    async fn apply(&self, ctx: &Context, call: &Call, change_tag: ChangeTag) -> Result<Value, AwsError> {
        if self.tags.all.iter().any(|tag| tag.resource_type.as_deref().is_some_and(|kind| kind != RESOURCE_TYPE)) {
            return Err(invalid(format!("The only ResourceType is {RESOURCE_TYPE}.")));
        }
        ctx.commit(call, || async {
            let mut change = Change { compares: Vec::new(), ops: Vec::new(), response: json!({}) };
            for name in self.group_names() {
                let mut stored = ctx.group(call, name).await?;
                for tag in &self.tags.all {
                    if tag.resource_id == name {
                        change_tag(tag, &mut stored.record)?;
                    }
                }
                change.compares.push(stored.unchanged());
                change.ops.push(stored.put()?);
            }
            Ok(change)
        })
        .await
    }
}

struct CreateOrUpdateTags;

impl ResourceOperation for CreateOrUpdateTags {
    operation!(CreateOrUpdateTags, ChangeRequest, Access::Tagging, GROUP);
    const TAGS: RequestTags<ChangeRequest> = RequestTags::Adds(|request| &request.tags.plain);

    fn resources(request: &ChangeRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        // Policies see one value for each key.
        let values: BTreeSet<_> = request.tags.plain.iter().map(|tag| (&tag.key, &tag.value)).collect();
        if values.len() > request.tags.keys.iter().collect::<BTreeSet<_>>().len() {
            return Err(invalid("A request can set only one value for each tag key."));
        }
        request.resources()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ChangeRequest) -> Result<Value, AwsError> {
        request.apply(ctx, call, GroupTag::add_to).await
    }
}

struct DeleteTags;

impl ResourceOperation for DeleteTags {
    operation!(DeleteTags, ChangeRequest, Access::Tagging, GROUP);
    const TAGS: RequestTags<ChangeRequest> = RequestTags::Removes(|request| &request.tags.keys);

    fn resources(request: &ChangeRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        request.resources()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ChangeRequest) -> Result<Value, AwsError> {
        request.apply(ctx, call, GroupTag::remove_from).await
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DescribeRequest {
    filters: Vec<Filter>,
    next_token: Option<String>,
    max_records: Option<usize>,
}

struct DescribeTags;

impl ResourceOperation for DescribeTags {
    operation!(DescribeTags, DescribeRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let mut tags: Vec<Value> = ctx.all::<Group>(call).await?.iter().flat_map(describe).collect();
        for filter in &request.filters {
            let member = match filter.name.to_ascii_lowercase().as_str() {
                "auto-scaling-group" => "ResourceId",
                "key" => "Key",
                "value" => "Value",
                "propagate-at-launch" => "PropagateAtLaunch",
                _ => return Err(filter.invalid()),
            };
            let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            tags.retain(|tag| filter.values.contains(&text(&tag[member])));
        }
        let named = tags.into_iter().map(|tag| (format!("{}:{}", tag["ResourceId"], tag["Key"]), tag));
        PageRequest(request.next_token, request.max_records).respond("Tags", named)
    }
}
