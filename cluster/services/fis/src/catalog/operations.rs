//! GetAction, ListActions, GetTargetResourceType and ListTargetResourceTypes.

use super::{ACTIONS, ActionType};
use crate::definition::merge;
use crate::not_found;
use crate::parameters::Parameter;
use crate::prelude::*;
use crate::targets::ResourceType;
use crate::templates::{IdRequest, PageRequest, format_arn};

pub const OPERATIONS: &[OperationEntry<Context>] = &[
    resource_entry::<GetAction>(),
    resource_entry::<ListActions>(),
    resource_entry::<GetTargetResourceType>(),
    resource_entry::<ListTargetResourceTypes>(),
];

pub const ACTION: ResourceKind = ResourceKind { format_arn, ..ResourceKind::untagged(&API, "action") };

fn describe_parameters(parameters: &[Parameter]) -> Value {
    let describe = |one: &Parameter| (one.name, json!({"description": one.description, "required": one.is_required}));
    json!({"parameters": parameters.iter().map(describe).collect::<Value>()})
}

fn summarize_action(call: &Call, action: &ActionType) -> Value {
    let targets = action.target.iter().map(|target| (target.key(), json!({"resourceType": target.name()})));
    json!({
        "id": action.id,
        "arn": ACTION.arn(&call.scope, action.id).as_str(),
        "description": action.description,
        "targets": targets.collect::<Value>(),
        "tags": {},
    })
}

fn summarize_type(resource_type: ResourceType) -> Value {
    json!({"resourceType": resource_type.name(), "description": resource_type.description()})
}

pub struct GetAction;

impl ResourceOperation for GetAction {
    operation!(GetAction, IdRequest, Access::Read, ACTION);

    fn name(request: &IdRequest) -> &str {
        &request.id
    }

    async fn handle(_ctx: &Arc<Context>, call: &Call, request: IdRequest) -> Result<Value, AwsError> {
        let action = super::find(&request.id).ok_or_else(|| not_found(format!("Action not found: {}", request.id)))?;
        Ok(json!({"action": merge(summarize_action(call, action), describe_parameters(action.parameters))}))
    }
}

pub struct ListActions;

impl ResourceOperation for ListActions {
    operation!(ListActions, PageRequest, Access::List);

    async fn handle(_ctx: &Arc<Context>, call: &Call, request: PageRequest) -> Result<Value, AwsError> {
        let all = ACTIONS.iter().map(|action| (action.id.to_owned(), action)).collect();
        let page = API.page(all, request.next_token.as_deref(), request.max_results)?;
        Ok(API.page_response("actions", page, |action| summarize_action(call, action)))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TypeRequest {
    resource_type: String,
}

pub struct GetTargetResourceType;

impl ResourceOperation for GetTargetResourceType {
    operation!(GetTargetResourceType, TypeRequest, Access::Read);

    async fn handle(_ctx: &Arc<Context>, _call: &Call, request: TypeRequest) -> Result<Value, AwsError> {
        let name = &request.resource_type;
        let found = ResourceType::find(name).ok_or_else(|| not_found(format!("Resource type not found: {name}")))?;
        Ok(json!({"targetResourceType": merge(summarize_type(found), describe_parameters(found.parameters()))}))
    }
}

pub struct ListTargetResourceTypes;

impl ResourceOperation for ListTargetResourceTypes {
    operation!(ListTargetResourceTypes, PageRequest, Access::List);

    async fn handle(_ctx: &Arc<Context>, _call: &Call, request: PageRequest) -> Result<Value, AwsError> {
        let all = ResourceType::ALL.iter().map(|one| (one.name().to_owned(), *one)).collect();
        let page = API.page(all, request.next_token.as_deref(), request.max_results)?;
        Ok(API.page_response("targetResourceTypes", page, summarize_type))
    }
}
