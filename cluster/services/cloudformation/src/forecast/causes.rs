//! Finds out why a value changes.

use crate::environment::Environment;
use crate::prelude::*;
use breakwater_templates::{References, Resolver, Resource, Template, UNKNOWN, has_unknown};
use std::collections::BTreeSet;

/// Each cause repeats the values before and after.
const CAUSES_MAX: usize = 10;

pub struct Cause {
    source: &'static str,
    entity: Option<String>,
    /// Whether the value is certain to change.
    is_static: bool,
}

impl Cause {
    pub const DIRECT: Cause = Cause { source: "DirectModification", entity: None, is_static: true };
    /// A nested stack's template may have changed under the same URL.
    pub const AUTOMATIC: Cause = Cause { source: "Automatic", entity: None, is_static: false };

    pub fn detail(self, target: &Value) -> Value {
        let evaluation = if self.is_static { "Static" } else { "Dynamic" };
        let mut detail = json!({"Target": target, "Evaluation": evaluation, "ChangeSource": self.source});
        if let Some(entity) = self.entity {
            detail["CausingEntity"] = entity.into();
        }
        detail
    }
}

/// A property as the template has it; `None` also if one function yields all properties.
pub fn expression<'r>(resource: &'r Resource, property: &str) -> Option<&'r Value> {
    resource.properties.get(property)
}

pub struct Causes<'a> {
    pub template: &'a Template,
    pub environment: &'a Environment<'a>,
    pub changed_parameters: BTreeSet<String>,
    pub conditionally_replaced: BTreeSet<String>,
}

impl Causes<'_> {
    /// Whether the name is that of a resource which the change set creates or replaces.
    fn is_pending(&self, name: &str) -> bool {
        self.template.resources.contains_key(name) && self.environment.reference(name).is_some_and(|id| id == UNKNOWN)
    }

    /// Takes the old and the new expression, and the new value. Static causes come last: the CDK reads only the last.
    pub fn of(&self, [old, new]: [Option<&Value>; 2], value: Option<&Value>) -> Vec<Cause> {
        let (references, mut causes) = (new.map(References::of).unwrap_or_default(), Vec::new());
        let is_unknown = value.is_some_and(has_unknown);
        // A new physical id is certain to change the value, unless a function may leave it out.
        let selects =
            new.map(Value::to_string).is_some_and(|text| text.contains("Fn::Select") || text.contains("Fn::If"));
        for (resource, attribute) in references.attributes {
            if is_unknown && self.environment.attribute(&resource, &attribute).is_ok_and(|value| value == UNKNOWN) {
                let entity = Some(format!("{resource}.{attribute}"));
                causes.push(Cause { source: "ResourceAttribute", entity, is_static: false });
            }
        }
        for name in references.names {
            if self.changed_parameters.contains(&name) {
                causes.push(Cause { source: "ParameterReference", entity: Some(name), is_static: true });
            } else if is_unknown && self.is_pending(&name) {
                let is_static = !selects && !self.conditionally_replaced.contains(&name);
                causes.push(Cause { source: "ResourceReference", entity: Some(name), is_static });
            }
        }
        if old != new || causes.is_empty() {
            causes.push(Cause { is_static: !is_unknown, ..Cause::DIRECT });
        }
        causes.sort_by_key(|cause| cause.is_static);
        causes.split_off(causes.len().saturating_sub(CAUSES_MAX))
    }
}
