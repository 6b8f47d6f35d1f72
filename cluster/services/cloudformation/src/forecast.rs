//! Compares a stack with a new template and parameters, for change sets and for updates without changes.

use crate::comparison::Comparison;
use crate::context::template_error;
use crate::environment::{Environment, PLACEHOLDER, RegionState, mirrored, texts, values};
use crate::kinds::Effect;
use crate::prelude::*;
use crate::record::{Options, Plan};
use crate::{kinds, outputs};
use breakwater_templates::{Scope, Template, TemplateError};

pub struct Forecast {
    /// The changes of resources, as DescribeChangeSet returns them.
    pub changes: Vec<Value>,
    /// Whether tags, options, outputs, deletion policies, replacement policies or only the spelling of properties
    /// change.
    has_other_changes: bool,
}

impl Forecast {
    pub fn has_changes(&self) -> bool {
        self.has_other_changes || !self.changes.is_empty()
    }
}

pub async fn forecast(
    ctx: &Context,
    call: &Call,
    stack: &Stack,
    plan: &Plan,
    options: &Options,
    template: &Template,
) -> Result<Forecast, AwsError> {
    let texts = texts(&ctx.client(call.principal.clone()), template, plan).await.map_err(template_error)?;
    // The template can refer to the new notification ARNs.
    let updated = Stack { options: options.clone(), ..stack.clone() };
    let mut forecast = compare(ctx, &updated, plan, template, &values(template, &texts)).map_err(template_error)?;
    forecast.has_other_changes |= *options != stack.options;
    Ok(forecast)
}

fn compare(
    ctx: &Context,
    stack: &Stack,
    plan: &Plan,
    template: &Template,
    parameters: &breakwater_templates::Values,
) -> Result<Forecast, TemplateError> {
    let region = RegionState::of(ctx, &mirrored(ctx, &stack.scope));
    let environment = Environment::forecast(stack, &region);
    let scope = Scope::new(template, parameters, &environment);
    let (mut changes, mut remaining, mut has_other_changes) = (Vec::new(), Vec::new(), plan.tags != stack.plan.tags);
    for name in template.order()? {
        let resource = &template.resources[&name];
        if !scope.holds(resource.condition.as_deref())? {
            continue;
        }
        let new = scope.properties(resource)?;
        match stack.resource(&name) {
            None => changes.push(change("Add", &name, "", &resource.kind, None)),
            Some(deployed) => {
                let Some(kind) = kinds::find(&deployed.kind).filter(|_| deployed.kind == resource.kind) else {
                    return Err(TemplateError(format!(
                        "Update of resource type is not permitted. The new template modifies resource type of the following \
                         resources: [{name}]"
                    )));
                };
                let old = deployed.properties();
                let comparison = Comparison::new(kind, &old, &new);
                if comparison.is_replacement() {
                    environment.replaced.borrow_mut().insert(name.clone());
                }
                let is_retagged = kind.has_stack_tags() && plan.tags != stack.plan.tags;
                changes.extend(modified(deployed, &comparison, &new, is_retagged));
                has_other_changes |= old != new || kind.is_always_updated();
                let policies = (resource.deletion_policy.as_deref(), resource.replace_policy.as_deref());
                has_other_changes |= (policies.0.unwrap_or_default(), policies.1.unwrap_or_default())
                    != (deployed.deletion_policy.as_str(), deployed.replace_policy.as_str());
            }
        }
        remaining.push(name);
    }
    let removed =
        stack.resources.iter().filter(|deployed| !deployed.is_obsolete && !remaining.contains(&deployed.logical));
    changes
        .extend(removed.map(|deployed| change("Remove", &deployed.logical, &deployed.physical, &deployed.kind, None)));
    has_other_changes |= outputs::of(template, &scope)? != stack.outputs;
    Ok(Forecast { changes, has_other_changes })
}

fn modified(
    deployed: &StackResource,
    comparison: &Comparison,
    new: &Map<String, Value>,
    is_retagged: bool,
) -> Option<Value> {
    if comparison.changes.is_empty() && !is_retagged {
        return None;
    }
    // The value refers to a resource that the update creates.
    let is_dynamic = |name: &str| new.get(name).is_some_and(|value| value.to_string().contains(PLACEHOLDER));
    let detail = |(name, effect): &(String, Effect)| {
        let recreated = if *effect == Effect::Replacement { "Always" } else { "Never" };
        let (evaluation, source) =
            if is_dynamic(name) { ("Dynamic", "ResourceReference") } else { ("Static", "DirectModification") };
        json!({"Target": {"Attribute": "Properties", "Name": name, "RequiresRecreation": recreated},
            "Evaluation": evaluation, "ChangeSource": source})
    };
    let replacement = match comparison.is_replacement() {
        true if comparison.with(Effect::Replacement).all(is_dynamic) => "Conditional",
        true => "True",
        false => "False",
    };
    let mut modified = change("Modify", &deployed.logical, &deployed.physical, &deployed.kind, Some(replacement));
    let (tags, properties): (Vec<_>, Vec<_>) = comparison.changes.iter().partition(|(name, _)| name == "Tags");
    let has_tags = is_retagged || !tags.is_empty();
    let scope = [(!properties.is_empty()).then_some("Properties"), has_tags.then_some("Tags")];
    let of_tags = json!({"Target": {"Attribute": "Tags", "RequiresRecreation": "Never"}, "Evaluation": "Static"});
    modified["ResourceChange"]["Scope"] = scope.into_iter().flatten().collect();
    modified["ResourceChange"]["Details"] =
        properties.into_iter().map(detail).chain(has_tags.then_some(of_tags)).collect();
    Some(modified)
}

fn change(action: &str, logical: &str, physical: &str, kind: &str, replacement: Option<&str>) -> Value {
    let mut change =
        json!({"Action": action, "LogicalResourceId": logical, "ResourceType": kind, "Scope": [], "Details": []});
    if !physical.is_empty() {
        change["PhysicalResourceId"] = physical.into();
    }
    if let Some(replacement) = replacement {
        change["Replacement"] = replacement.into();
    }
    json!({"Type": "Resource", "ResourceChange": change})
}
