//! DeleteParameter, DeleteParameters.

use super::record::{parameter_key, versions_prefix};
use crate::prelude::*;
use breakwater_meta::{Op, prefix_end};
use breakwater_types::Scope;

/// What a parameter has beside its record.
pub fn versions_of(scope: &Scope, record: &ParameterRecord) -> Op {
    let start = versions_prefix(scope, &record.id);
    Op::DeleteRange { end: prefix_end(&start), start }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OneRequest {
    name: String,
}

pub struct DeleteParameter;

impl Operation for DeleteParameter {
    type Context = Context;
    type Request = OneRequest;
    type Response = Value;
    const NAME: &'static str = "DeleteParameter";
    const ACTION: &'static str = "ssm:DeleteParameter";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "parameter";

    fn resources(_ctx: &Context, call: &Call, request: &OneRequest) -> Vec<Arn> {
        vec![arn_of(call, &request.name)]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: OneRequest) -> Result<Value, AwsError> {
        let at = parameter_key(&call.scope, &name_of(&call.scope, &request.name).0);
        ctx.commit(call, || async {
            let found = ctx.store().find::<ParameterRecord>(call, at.clone()).await?.ok_or_else(not_found)?;
            let ops = vec![found.delete(), versions_of(&call.scope, &found.record)];
            Ok(Change { compares: vec![found.unchanged()], ops, response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ManyRequest {
    names: Vec<String>,
}

pub struct DeleteParameters;

impl Operation for DeleteParameters {
    type Context = Context;
    type Request = ManyRequest;
    type Response = Value;
    const NAME: &'static str = "DeleteParameters";
    const ACTION: &'static str = "ssm:DeleteParameters";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "parameter";

    fn resources(_ctx: &Context, call: &Call, request: &ManyRequest) -> Vec<Arn> {
        request.names.iter().map(|name| arn_of(call, name)).collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ManyRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let (mut compares, mut ops) = (Vec::new(), Vec::new());
            let (mut deleted, mut invalid) = (Vec::new(), Vec::new());
            for named in &request.names {
                let at = parameter_key(&call.scope, &name_of(&call.scope, named).0);
                match ctx.store().find::<ParameterRecord>(call, at).await? {
                    Some(found) if !deleted.contains(named) => {
                        compares.push(found.unchanged());
                        ops.extend([found.delete(), versions_of(&call.scope, &found.record)]);
                        deleted.push(named.clone());
                    }
                    Some(_) => {}
                    None => invalid.push(named.clone()),
                }
            }
            let response = json!({"DeletedParameters": deleted, "InvalidParameters": invalid});
            Ok(Change { compares, ops, response })
        })
        .await
    }
}
