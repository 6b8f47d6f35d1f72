//! Compares a stack with a new template and parameters, for change sets and for updates without changes.

use crate::calls::Calls;
use crate::comparison::Comparison;
use crate::context::wrong;
use crate::environment::{Environment, PLACEHOLDER, RegionState, mirrored, texts, values};
use crate::kinds::Effect;
use crate::prelude::*;
use crate::record::Plan;
use crate::{kinds, outputs};
use breakwater_templates::{Scope, Template, TemplateError};

pub struct Forecast {
    /// The changes of resources, as DescribeChangeSet returns them.
    pub changes: Vec<Value>,
    /// Whether tags, outputs, deletion policies, replacement policies or only the spelling of properties change.
    is_other: bool,
}

impl Forecast {
    pub fn is_any(&self) -> bool {
        self.is_other || !self.changes.is_empty()
    }
}

pub async fn forecast(
    ctx: &Context,
    calls: &Calls,
    stack: &Stack,
    plan: &Plan,
    template: &Template,
) -> Result<Forecast, AwsError> {
    let texts = texts(calls, template, plan).await.map_err(wrong)?;
    compare(ctx, stack, plan, template, &values(template, &texts)).map_err(wrong)
}

fn compare(
    ctx: &Context,
    stack: &Stack,
    plan: &Plan,
    template: &Template,
    parameters: &breakwater_templates::Values,
) -> Result<Forecast, TemplateError> {
    let outside = RegionState::of(ctx, &mirrored(ctx, &stack.scope));
    let known = Environment::forecast(stack, &outside);
    let scope = Scope::new(template, parameters, &known);
    let (mut changes, mut stays, mut is_other) = (Vec::new(), Vec::new(), plan.tags != stack.plan.tags);
    for name in template.order()? {
        let resource = &template.resources[&name];
        if !scope.holds(resource.condition.as_deref())? {
            continue;
        }
        let new = scope.properties(resource)?;
        match stack.made(&name) {
            None => changes.push(change("Add", &name, "", &resource.kind, None)),
            Some(made) => {
                let Some(kind) = kinds::find(&made.kind).filter(|_| made.kind == resource.kind) else {
                    return Err(TemplateError(format!(
                        "Update of resource type is not permitted. The new template modifies resource type of the following \
                         resources: [{name}]"
                    )));
                };
                let old = made.properties();
                let comparison = Comparison::new(kind, &old, &new);
                if comparison.is_replacement() {
                    known.replaced.borrow_mut().insert(name.clone());
                }
                changes.extend(modified(made, &comparison, &new));
                is_other |= old != new;
                let policies = (resource.deletion_policy.as_deref(), resource.replace_policy.as_deref());
                is_other |= (policies.0.unwrap_or_default(), policies.1.unwrap_or_default())
                    != (made.deletion_policy.as_str(), made.replace_policy.as_str());
            }
        }
        stays.push(name);
    }
    let gone = stack.resources.iter().filter(|made| !made.is_former && !stays.contains(&made.logical));
    changes.extend(gone.map(|made| change("Remove", &made.logical, &made.physical, &made.kind, None)));
    is_other |= outputs::of(template, &scope)? != stack.outputs;
    Ok(Forecast { changes, is_other })
}

fn modified(made: &StackResource, comparison: &Comparison, new: &Map<String, Value>) -> Option<Value> {
    if comparison.changes.is_empty() {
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
    let mut modified = change("Modify", &made.logical, &made.physical, &made.kind, Some(replacement));
    modified["ResourceChange"]["Scope"] = json!(["Properties"]);
    modified["ResourceChange"]["Details"] = comparison.changes.iter().map(detail).collect();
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
