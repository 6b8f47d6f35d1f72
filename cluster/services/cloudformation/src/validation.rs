//! Checks the types and attributes that a template uses, before anything is created.

use crate::environment::{Environment, RegionState, mirrored};
use crate::kinds::{self, Kind};
use crate::prelude::*;
use crate::record::STACK_TYPE;
use breakwater_templates::{Resource, Scope, Template, Values};
use std::collections::BTreeSet;

/// Returns the resources whose condition isn't false. A value that can't be evaluated fails the operation later.
pub fn check<'t>(
    ctx: &Context,
    stack: &Stack,
    template: &'t Template,
    parameters: &Values,
) -> Result<Vec<&'t Resource>, AwsError> {
    let region = RegionState::of(ctx, &mirrored(ctx, &stack.scope));
    let environment = Environment::forecast(stack, &region);
    let scope = Scope::new(template, parameters, &environment);
    let applies = |condition: &Option<String>| scope.holds(condition.as_deref()) != Ok(false);
    let active = Vec::from_iter(template.resources.values().filter(|resource| applies(&resource.condition)));
    let unknown: BTreeSet<&str> =
        active.iter().filter(|one| !kinds::is_supported(template, one)).map(|one| one.kind.as_str()).collect();
    if !unknown.is_empty() {
        let unknown = Vec::from_iter(unknown).join(", ");
        return Err(invalid(format!("Template format error: Unrecognized resource types: [{unknown}]")));
    }
    for resource in &active {
        if let Some(kind) = kinds::find(&resource.kind) {
            (kind.check)(&scope.properties(resource).unwrap_or_default()).map_err(invalid)?;
        }
    }
    for output in template.outputs.iter().filter(|output| applies(&output.condition)) {
        let _ = scope.resolve(&output.value);
    }
    for (name, attribute) in environment.unknown_attributes.take() {
        let kind = template.resources.get(&name).and_then(|resource| kinds::find(&resource.kind));
        if kind.is_some_and(|kind| !may_have_attribute(stack, kind, &attribute)) {
            return Err(invalid(format!(
                "Template error: resource {name} does not support attribute type {attribute} in Fn::GetAtt"
            )));
        }
    }
    Ok(active)
}

/// The schemas don't list all attributes, so the name of any property passes too.
fn may_have_attribute(stack: &Stack, kind: &Kind, attribute: &str) -> bool {
    if kind.handler.is_some() {
        return kind.name != STACK_TYPE || attribute.starts_with("Outputs.");
    }
    let first = attribute.split('.').next().unwrap_or_default();
    kind.schema().read_only.iter().any(|name| name == first)
        || kind.schema().properties.contains_key(first)
        || (kind.attributes)("", &Value::Null).get(attribute).is_some()
        || (kind.derived_attributes)("", &stack.scope).get(attribute).is_some()
}
