//! AddTagsToResource, RemoveTagsFromResource, ListTagsForResource, of parameters.

use super::record::parameter_key;
use crate::prelude::*;
use breakwater_resources::request_tags;
use std::collections::BTreeMap;

const TAGS_MAX: usize = 50;

pub fn add(to: &mut BTreeMap<String, String>, more: &[Tag]) -> Result<(), AwsError> {
    if more.iter().any(|tag| tag.key.to_lowercase().starts_with("aws:")) {
        return Err(AwsError::validation("Tag keys that begin with aws: are reserved for AWS."));
    }
    to.extend(more.iter().map(|tag| (tag.key.clone(), tag.value.clone())));
    match to.len() > TAGS_MAX {
        true => Err(AwsError::client("TooManyTagsError", format!("A resource can have a maximum of {TAGS_MAX} tags."))),
        false => Ok(()),
    }
}

/// Other resources of Systems Manager have tags too, and none is here yet.
fn must_be_parameter(kind: &str) -> Result<(), AwsError> {
    match kind {
        "Parameter" => Ok(()),
        _ => Err(AwsError::client(
            "InvalidResourceId",
            format!("There is no resource of type {kind} in this region yet."),
        )),
    }
}

fn invalid_id() -> AwsError {
    AwsError::client("InvalidResourceId", "")
}

impl Context {
    async fn change_tags(
        &self,
        call: &Call,
        named: &str,
        edit: impl Fn(&mut BTreeMap<String, String>) -> Result<(), AwsError> + Sync,
    ) -> Result<Value, AwsError> {
        let at = parameter_key(&call.scope, &name_of(&call.scope, named).0);
        self.commit(call, || async {
            let mut found = self.store().find::<ParameterRecord>(call, at.clone()).await?.ok_or_else(invalid_id)?;
            edit(&mut found.record.tags)?;
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AddRequest {
    resource_type: String,
    resource_id: String,
    tags: Vec<Tag>,
}

pub struct AddTagsToResource;

impl Operation for AddTagsToResource {
    type Context = Context;
    type Request = AddRequest;
    type Response = Value;
    const NAME: &'static str = "AddTagsToResource";
    const ACTION: &'static str = "ssm:AddTagsToResource";
    const ACCESS: Access = Access::Tagging;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "parameter";
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn validate(_call: &Call, request: &AddRequest) -> Result<(), AwsError> {
        must_be_parameter(&request.resource_type)
    }

    fn conditions(_ctx: &Context, _call: &Call, request: &AddRequest, keys: &mut ConditionKeys) {
        request_tags(keys, Some(&request.tags));
    }

    fn resources(_ctx: &Context, call: &Call, request: &AddRequest) -> Vec<Arn> {
        vec![arn_of(call, &request.resource_id)]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: AddRequest) -> Result<Value, AwsError> {
        ctx.change_tags(call, &request.resource_id, |tags| add(tags, &request.tags)).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RemoveRequest {
    resource_type: String,
    resource_id: String,
    tag_keys: Vec<String>,
}

pub struct RemoveTagsFromResource;

impl Operation for RemoveTagsFromResource {
    type Context = Context;
    type Request = RemoveRequest;
    type Response = Value;
    const NAME: &'static str = "RemoveTagsFromResource";
    const ACTION: &'static str = "ssm:RemoveTagsFromResource";
    const ACCESS: Access = Access::Tagging;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "parameter";
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn validate(_call: &Call, request: &RemoveRequest) -> Result<(), AwsError> {
        must_be_parameter(&request.resource_type)
    }

    fn conditions(_ctx: &Context, _call: &Call, request: &RemoveRequest, keys: &mut ConditionKeys) {
        keys.set_many("aws:TagKeys", request.tag_keys.clone());
    }

    fn resources(_ctx: &Context, call: &Call, request: &RemoveRequest) -> Vec<Arn> {
        vec![arn_of(call, &request.resource_id)]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RemoveRequest) -> Result<Value, AwsError> {
        let remove = |tags: &mut BTreeMap<String, String>| {
            tags.retain(|key, _| !request.tag_keys.contains(key));
            Ok(())
        };
        ctx.change_tags(call, &request.resource_id, remove).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    resource_type: String,
    resource_id: String,
}

pub struct ListTagsForResource;

impl Operation for ListTagsForResource {
    type Context = Context;
    type Request = ListRequest;
    type Response = Value;
    const NAME: &'static str = "ListTagsForResource";
    const ACTION: &'static str = "ssm:ListTagsForResource";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "parameter";

    fn validate(_call: &Call, request: &ListRequest) -> Result<(), AwsError> {
        must_be_parameter(&request.resource_type)
    }

    fn resources(_ctx: &Context, call: &Call, request: &ListRequest) -> Vec<Arn> {
        vec![arn_of(call, &request.resource_id)]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let (name, _) = name_of(&call.scope, &request.resource_id);
        let record = ctx.find(call, &name).await?.ok_or_else(invalid_id)?;
        let tags: Vec<Value> = record.tags.iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect();
        Ok(json!({"TagList": tags}))
    }
}
