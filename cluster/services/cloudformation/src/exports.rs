//! ListExports: outputs that templates of other stacks import.

use crate::prelude::*;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    next_token: Option<String>,
}

pub struct ListExports;

impl ResourceOperation for ListExports {
    operation!(ListExports, Request, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let mut all = Vec::new();
        for stack in ctx.all::<Stack>(call).await? {
            for output in &stack.outputs {
                let Some(name) = &output.export else { continue };
                let value = stack.masked_output(&output.value);
                all.push((name.clone(), json!({"ExportingStackId": stack.arn(), "Name": name, "Value": value})));
            }
        }
        Ok(API.page_response("Exports", API.page(all, request.next_token.as_deref(), None)?, |export| export))
    }
}
