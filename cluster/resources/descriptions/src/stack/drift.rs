//! How a type's properties are read back. By default, a property is the member of the description with the same name.

use super::Step;
use crate::json::{items, pluck};
use serde_json::{Value, json};

/// The resource that is being read.
pub struct Observed<'a> {
    pub id: &'a str,
    /// The effective properties of the template.
    pub properties: Value,
    /// Null until the resource is found.
    pub description: Value,
}

pub type ReadRequest = fn(&Observed<'_>) -> Step;
pub type ElementRequest = fn(&Observed<'_>, &Value) -> Step;

/// A further call. It is made only if the template sets one of its properties.
pub struct Read {
    pub properties: &'static [&'static str],
    pub request: ReadRequest,
    /// A list in the response, and a call for each of its elements. `values` then gets the list of their responses.
    pub for_each: Option<(&'static str, ElementRequest)>,
    /// The properties, from the response. That is null if the service reports that the setting doesn't exist.
    pub values: fn(&Observed<'_>, &Value) -> Value,
}

impl Read {
    pub const fn new(
        properties: &'static [&'static str],
        request: ReadRequest,
        values: fn(&Observed<'_>, &Value) -> Value,
    ) -> Read {
        Read { properties, request, for_each: None, values }
    }
}

#[derive(Clone, Copy)]
pub struct Drift {
    /// A call and a pointer to the description, for a type that has no [`Find`](crate::Find).
    pub find: Option<(ReadRequest, &'static str)>,
    /// Whether the resource counts as deleted although [`Find::is_deleted`](crate::Find::is_deleted) doesn't hold.
    pub is_deleted: fn(&Observed<'_>) -> bool,
    /// Properties that the description omits once they are removed.
    pub optional: &'static [&'static str],
    /// Properties that the description has under another name, or in another form.
    pub converted: fn(&Observed<'_>) -> Value,
    pub reads: &'static [Read],
    /// Whether a property must not be compared although the description has a member of its name.
    pub is_skipped: fn(&Observed<'_>, &str) -> bool,
}

impl Drift {
    pub const DEFAULT: Drift = Drift {
        find: None,
        is_deleted: |_| false,
        optional: &[],
        converted: |_| json!({}),
        reads: &[],
        is_skipped: |_, _| false,
    };
}

/// The values of the parameters that the template sets in this property of a parameter group.
pub fn parameter_values(group: &Observed<'_>, property: &str, response: &Value) -> Value {
    let names = group.properties[property].as_object().into_iter().flatten().map(|(name, _)| name);
    let values = names.map(|name| {
        let is_named = |one: &&Value| one["ParameterName"].as_str().is_some_and(|its| its.eq_ignore_ascii_case(name));
        (name, items(&response["Parameters"]).find(is_named).map(|one| one["ParameterValue"].clone()))
    });
    json!({property: Value::from_iter(values)})
}

/// The property `SubnetIds` of a subnet group.
pub fn subnet_ids(group: &Observed<'_>) -> Value {
    json!({"SubnetIds": pluck(&group.description["Subnets"], "SubnetIdentifier")})
}
