//! The requests of `cfn-init` and `cfn-signal`. An instance needs no credentials to describe and signal the resources of
//! the stack that created it or its Auto Scaling group: its host identifies it, and forwards the request.

use super::{inbox, operation};
use crate::context::{STORE_TIMEOUT, name_and_id};
use crate::describe;
use crate::drift::records::DriftSummary;
use crate::prelude::*;
use crate::record::{receipts_prefix, stack_key};
use crate::resource_types::{GROUP_TYPE, group_type};
use breakwater_resources::Tags;
use breakwater_types::Scope;
use tokio::time::Instant;

const INSTANCE_TYPE: &str = "AWS::EC2::Instance";
/// Only Auto Scaling can set or remove this tag.
const GROUP_TAG: &str = "aws:autoscaling:groupName";

/// The instance that sent a request.
pub struct Sender<'a> {
    pub instance_id: &'a str,
    pub tags: &'a Tags,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Request {
    action: Action,
    stack_name: String,
    logical_resource_id: String,
}

#[derive(Deserialize)]
enum Action {
    DescribeStackResource,
    SignalResource,
}

pub struct InstanceRequests(pub(crate) Arc<Context>);

impl InstanceRequests {
    /// Returns the HTTP status and the JSON body. The caller must have established that the instance sent `body`.
    pub async fn respond(&self, scope: &Scope, sender: &Sender<'_>, body: &[u8]) -> (u16, String) {
        match self.handle(scope, sender, body).await {
            Ok(response) => (200, response.to_string()),
            Err(e) => (e.status, json!({"Code": e.code, "Message": e.message}).to_string()),
        }
    }

    async fn handle(&self, scope: &Scope, sender: &Sender<'_>, body: &[u8]) -> Result<Value, AwsError> {
        let malformed = |_| invalid("The request is malformed.");
        let request: Request = serde_json::from_slice(body).map_err(malformed)?;
        let stack = self.own_stack(scope, sender, &request.stack_name).await?.ok_or_else(|| {
            let message =
                format!("Instance {} was not created by the stack {}.", sender.instance_id, request.stack_name);
            AwsError::new("AccessDenied", 403, message)
        })?;
        match request.action {
            Action::DescribeStackResource => {
                describe::resource_detail(&stack, &request.logical_resource_id, &DriftSummary::default())
            }
            Action::SignalResource => {
                let signal = serde_json::from_slice(body).map_err(malformed)?;
                inbox::commit(&self.0, || operation::plan(&self.0, &stack, &signal)).await.map(|()| json!({}))
            }
        }
    }

    async fn own_stack(&self, scope: &Scope, sender: &Sender<'_>, stack: &str) -> Result<Option<Stack>, AwsError> {
        let (name, id) = name_and_id(stack);
        let stored = inbox::read::<Stack>(&self.0, &stack_key(scope, name)).await?.map(|stored| stored.record);
        let Some(stack) = stored.filter(|stored| id.is_none() || stored.arn() == stack) else { return Ok(None) };
        if sender.tags.get(GROUP_TAG).is_some_and(|group| has_group(&stack, group)) {
            return Ok(Some(stack));
        }
        let instance_id = sender.instance_id;
        for deployed in stack.resources.iter().filter(|deployed| deployed.kind == INSTANCE_TYPE) {
            if deployed.physical == instance_id || self.launched(&stack, deployed).await? == instance_id {
                return Ok(Some(stack));
            }
        }
        Ok(None)
    }

    /// Returns the id in the receipt of RunInstances. If the leader changes, an instance may boot before it is recorded.
    async fn launched(&self, stack: &Stack, deployed: &StackResource) -> Result<Value, AwsError> {
        if !deployed.physical.is_empty() {
            return Ok(Value::Null);
        }
        let key = [&receipts_prefix(&stack.scope, &stack.id), deployed.suffix.as_bytes()].concat();
        let entry = self.0.meta.get(&key, Instant::now() + STORE_TIMEOUT).await.map_err(AwsError::unavailable)?;
        let response: Value = entry.and_then(|entry| serde_json::from_slice(&entry.value).ok()).unwrap_or_default();
        Ok(response["Instances"][0]["InstanceId"].clone())
    }
}

/// The name of a deleted group may now be that of another stack's. If the leader changes, a group may launch instances
/// before its id is recorded.
fn has_group(stack: &Stack, name: &str) -> bool {
    let groups = stack.resources.iter().filter(|deployed| deployed.kind == GROUP_TYPE);
    groups.filter(|deployed| deployed.status != "DELETE_COMPLETE").any(|deployed| match deployed.physical.as_str() {
        "" => deployed.may_exist && stack.resource_name(deployed, group_type(), &deployed.properties()) == name,
        physical => physical == name,
    })
}
