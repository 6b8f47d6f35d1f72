//! Finds the stacks that import an export. Imports aren't stored: they follow from the templates.

use crate::environment::{Environment, RegionState, texts, values};
use crate::evaluation::evaluate;
use crate::prelude::*;
use crate::record::{Options, Plan};
use breakwater_templates::{Scope, Template};
use std::collections::BTreeSet;

/// The first of these exports of `exporter` that one of `stacks` imports, and the name of that stack.
pub async fn first_in_use(
    ctx: &Context,
    stacks: &[Stack],
    exporter: &Stack,
    exports: &[&String],
) -> Result<Option<(String, String)>, AwsError> {
    if exports.is_empty() {
        return Ok(None);
    }
    let region = Arc::new(RegionState::of(ctx, stacks));
    for stack in stacks.iter().filter(|stack| stack.id != exporter.id && stack.status != "ROLLBACK_COMPLETE") {
        // An update in progress may be rolled back.
        let previous =
            stack.previous_plan.as_ref().filter(|_| stack.status.starts_with("UPDATE_") && stack.is_in_progress());
        let previous = previous.map(|plan| (plan, &stack.previous_options));
        for (plan, options) in previous.into_iter().chain([(&stack.plan, &stack.options)]) {
            let imports = imports(ctx, stack, plan, options, &region).await?;
            if let Some(export) = exports.iter().find(|export| imports.contains(**export)) {
                return Ok(Some(((*export).clone(), stack.name.clone())));
            }
        }
    }
    Ok(None)
}

async fn imports(
    ctx: &Context,
    stack: &Stack,
    plan: &Plan,
    options: &Options,
    region: &Arc<RegionState>,
) -> Result<BTreeSet<String>, AwsError> {
    if !plan.template.contains("ImportValue") {
        return Ok(BTreeSet::new());
    }
    let text = plan.template.clone();
    let Ok(template) = evaluate(&stack.scope, move || Template::read_stored(&text)).await? else {
        return Ok(BTreeSet::new());
    };
    // The name of an export can come from a parameter of SSM, which the importing stack reads with its own permissions.
    let client = ctx.stack_client(stack).await.unwrap_or_else(|_| ctx.client(stack.caller.principal()));
    let texts =
        texts(&client, &template, plan, options).await.unwrap_or_else(|_| template.with_defaults(&plan.parameters));
    let importer = stack.clone();
    let region = region.clone();
    evaluate(&stack.scope, move || imported(&template, &texts, &Environment::forecast(&importer, &region))).await
}

fn imported(template: &Template, texts: &BTreeMap<String, String>, environment: &Environment<'_>) -> BTreeSet<String> {
    let parameters = values(template, texts);
    let scope = Scope::new(template, &parameters, environment);
    let applies = |condition: &Option<String>| scope.holds(condition.as_deref()) == Ok(true);
    // What can't be evaluated was never created, so errors don't matter here.
    for resource in template.resources.values().filter(|resource| applies(&resource.condition)) {
        let _ = scope.properties(resource);
    }
    for output in template.outputs.iter().filter(|output| applies(&output.condition)) {
        let _ = scope.resolve(&output.value);
    }
    environment.imported.take()
}
