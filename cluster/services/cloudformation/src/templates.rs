//! GetTemplate, GetTemplateSummary, ValidateTemplate.

use crate::context::wrong;
use crate::prelude::*;
use crate::record::ChangeSet;
use crate::{change_sets, kinds, request};
use breakwater_templates::Template;
use std::collections::BTreeSet;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    stack_name: Option<String>,
    change_set_name: Option<String>,
    template_body: Option<String>,
    #[serde(rename = "TemplateURL")]
    template_url: Option<String>,
}

impl OfStack for Request {
    fn stack(&self) -> Option<&str> {
        self.stack_name.as_deref()
    }
}

async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut Request) -> Result<(), AwsError> {
    if let (None, Some(set)) = (&request.stack_name, &request.change_set_name) {
        request.stack_name = change_sets::stack_of(ctx, call, set).await?;
    }
    Ok(())
}

async fn get(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
    let text = match (&request.change_set_name, &request.stack_name) {
        (Some(name), stack) => {
            let (_, found) = change_sets::find(ctx, call, name, stack.as_deref()).await?;
            let found: Versioned<ChangeSet> = found;
            found.record.plan.template
        }
        (None, Some(stack)) => ctx.stack(call, stack).await?.record.plan.template,
        (None, None) => return Err(invalid("StackName is required if ChangeSetName is not specified.")),
    };
    Ok(json!({"TemplateBody": text, "StagesAvailable": ["Original", "Processed"]}))
}

/// The common part of both responses.
fn about(template: &Template) -> Value {
    let (capabilities, kinds) = request::capabilities(template);
    let reason = format!("The following resource(s) require capabilities: [{}]", kinds.join(", "));
    json!({
        "Description": template.description, "Capabilities": Some(&capabilities).filter(|all| !all.is_empty()),
        "CapabilitiesReason": Some(reason).filter(|_| !capabilities.is_empty()),
        "DeclaredTransforms": Some(&template.transforms).filter(|all| !all.is_empty()),
    })
}

async fn validate(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
    let text = request::body(ctx, call, request.template_body.as_ref(), request.template_url.as_ref()).await?;
    let template = Template::read(&text).map_err(wrong)?;
    let parameters = template.parameters.iter().map(|parameter| {
        json!({"ParameterKey": parameter.name, "DefaultValue": parameter.default, "NoEcho": parameter.no_echo,
            "Description": parameter.description})
    });
    let mut answer = about(&template);
    answer["Parameters"] = parameters.collect();
    Ok(answer)
}

async fn summarize(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
    let template = match &request.stack_name {
        Some(stack) => Template::read_stored(&ctx.stack(call, stack).await?.record.plan.template),
        None => Template::read(
            &request::body(ctx, call, request.template_body.as_ref(), request.template_url.as_ref()).await?,
        ),
    };
    let template = template.map_err(wrong)?;
    let parameters = template.parameters.iter().map(|parameter| {
        json!({"ParameterKey": parameter.name, "DefaultValue": parameter.default, "ParameterType": parameter.kind,
            "NoEcho": parameter.no_echo, "Description": parameter.description,
            "ParameterConstraints": {"AllowedValues": Some(&parameter.allowed).filter(|all| !all.is_empty())}})
    });
    let kinds: BTreeSet<&str> = template.resources.values().map(|resource| resource.kind.as_str()).collect();
    let of = |kind: &str| {
        let names = template.resources.values().filter(|resource| resource.kind == kind);
        names.map(|resource| resource.name.clone()).collect::<Vec<String>>()
    };
    let unknown: Vec<&str> = kinds.iter().copied().filter(|kind| kinds::find(kind).is_none()).collect();
    let mut answer = about(&template);
    answer["Parameters"] = parameters.collect();
    answer["ResourceTypes"] = kinds.iter().copied().collect();
    answer["ResourceIdentifierSummaries"] =
        kinds.iter().map(|kind| json!({"ResourceType": kind, "LogicalResourceIds": of(kind)})).collect();
    answer["Metadata"] = template.metadata.as_ref().map(Value::to_string).into();
    answer["Version"] = "2010-09-09".into();
    if !unknown.is_empty() {
        answer["Warnings"] = json!({"UnrecognizedResourceTypes": unknown});
    }
    Ok(answer)
}

operation!(GetTemplate, Request, Access::Read, get, prepare);
operation!(GetTemplateSummary, Request, Access::Read, summarize);
operation!(ValidateTemplate, Request, Access::Read, validate);
