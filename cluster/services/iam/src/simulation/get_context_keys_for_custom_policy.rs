//! GetContextKeysForCustomPolicy: the condition keys that policies look at.

use super::input::Input;
use super::questions::SIMULATION;
use crate::prelude::*;
use breakwater_policy::context_keys;

pub struct GetContextKeysForCustomPolicy;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    #[serde(default, deserialize_with = "check::list")]
    policy_input_list: Option<Vec<String>>,
}

/// Each once, in order. Documents may be long: they are read off the runtime's threads.
pub async fn keys(call: &Call, known: Vec<Input>, given: Vec<String>) -> Result<Value, AwsError> {
    let read = move |_: &_| {
        let mut inputs = known;
        inputs.extend(Input::list("PolicyInputList", &given)?);
        let keys = context_keys(inputs.iter().flat_map(|input| &input.policy.statements));
        Ok(json!({ "ContextKeyNames": keys }))
    };
    breakwater_resources::evaluate(&SIMULATION, &call.scope, read).await?
}

impl Operation for GetContextKeysForCustomPolicy {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "GetContextKeysForCustomPolicy";
    const ACTION: &'static str = "iam:GetContextKeysForCustomPolicy";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "*";

    fn resources(_ctx: &Context, _call: &Call, _request: &Request) -> Vec<Arn> {
        vec![Arn::raw("*".to_owned())]
    }

    async fn handle(_ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let Some(documents) = request.policy_input_list else {
            check::required(None, "policyInputList")?;
            return Ok(json!({}));
        };
        keys(call, Vec::new(), documents).await
    }
}
