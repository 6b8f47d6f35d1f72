//! Reads CloudFormation's properties for [`ConfigType::propose`](crate::config::ConfigType::propose).
//!
//! They are neither validated nor typed, and they may ask for what this region lacks or name resources that don't exist.
//! So a type starts from its service's description of a resource with default settings, and copies properties over it.

use breakwater_templates::flag;
use breakwater_types::Scope;
use serde_json::Value;

/// Templates pass an empty string for a value that isn't set.
pub fn text(value: &Value) -> Option<&str> {
    value.as_str().filter(|text| !text.is_empty())
}

/// Templates may write a number as a string.
pub fn number(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| value.as_str()?.parse().ok())
}

pub fn is_true(value: &Value) -> bool {
    flag(value) == Some(true)
}

pub fn elements(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// A stack generates a name if the template has none.
pub fn name(property: &Value) -> &str {
    text(property).unwrap_or("unnamed")
}

/// Returns the ARN of the key that a property names, or of the service's AWS managed key. Aliases aren't resolved.
pub fn key_arn(scope: &Scope, key: &Value, service: &str) -> Value {
    match text(key) {
        Some(arn) if arn.starts_with("arn:") => arn.into(),
        Some(alias) if alias.starts_with("alias/") => scope.arn("kms", alias).into(),
        Some(id) => scope.arn("kms", &format!("key/{id}")).into(),
        None => scope.arn("kms", &format!("alias/aws/{service}")).into(),
    }
}

/// Changes a description. Its methods do nothing to a value that isn't an object.
pub trait Overlay {
    /// Sets a member, unless the value is null or an empty string. A string takes the type of the value that it replaces.
    fn set(&mut self, name: &str, value: &Value);

    fn copy(&mut self, source: &Value, names: &[&str]) {
        names.iter().for_each(|name| self.set(name, &source[name]));
    }

    /// Copies each member of `source` that replaces a string, a number or a flag of the same name.
    fn overlay(&mut self, source: &Value);
}

impl Overlay for Value {
    fn set(&mut self, name: &str, value: &Value) {
        let Value::Object(members) = self else { return };
        if value.is_null() || value == "" {
            return;
        }
        let converted = match members.get(name) {
            Some(Value::Bool(_)) => flag(value).map(Value::from),
            Some(Value::Number(_)) => number(value).map(Value::from),
            _ => None,
        };
        members.insert(name.to_owned(), converted.unwrap_or_else(|| value.clone()));
    }

    fn overlay(&mut self, source: &Value) {
        for (name, value) in source.as_object().into_iter().flatten() {
            if matches!(self.get(name), Some(Value::Bool(_) | Value::Number(_) | Value::String(_))) {
                self.set(name, value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn properties_replace_only_scalars_and_take_their_types() {
        let mut description = json!({"Flag": false, "Count": 1, "Name": "a", "State": {"Name": "on"}});
        description.overlay(&json!({"Flag": "true", "Count": "7", "Name": "", "State": "off", "Password": "p"}));
        assert_eq!(description, json!({"Flag": true, "Count": 7, "Name": "a", "State": {"Name": "on"}}));
    }
}
