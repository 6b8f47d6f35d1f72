//! Removes secrets from the properties in events.

use crate::record::{Options, Plan, Stack, StackResource};
use crate::resource_types;
use breakwater_protocols::Side;
use breakwater_templates::Template;
use serde_json::{Map, Value, json};

pub const MASK: &str = "****";
/// Each secret costs one search of every text. A longer list is only masked as a whole.
const ELEMENTS_MAX: usize = 16;

/// The values of parameters with `NoEcho`.
pub fn secrets_of(plan: &Plan, options: &Options) -> Vec<String> {
    let Ok(template) = Template::read_stored(&plan.template) else { return Vec::new() };
    let mut texts = template.with_defaults(&plan.parameters);
    texts.extend(options.resolved_parameters.clone());
    let no_echo = template.parameters.iter().filter(|parameter| parameter.no_echo);
    let mut secrets = Vec::new();
    for (parameter, text) in no_echo.filter_map(|parameter| Some((parameter, texts.get(&parameter.name)?))) {
        // The elements of a list are used one by one.
        match parameter.value(text) {
            Value::Array(elements) if elements.len() <= ELEMENTS_MAX => {
                secrets.extend(elements.iter().filter_map(breakwater_templates::text));
            }
            _ => {}
        }
        secrets.push(text.clone());
    }
    secrets.retain(|text| !text.is_empty());
    secrets
}

/// The values of attributes that are secrets, such as an access key's.
pub fn secret_attributes(resources: &[StackResource]) -> impl Iterator<Item = String> {
    resources.iter().flat_map(|deployed| {
        let names = resource_types::find(&deployed.kind).map_or(&[][..], |kind| kind.stack_type().rules.secrets);
        names.iter().filter_map(|name| breakwater_templates::text(&deployed.attribute(name)?))
    })
}

impl Stack {
    /// The values that custom resources have returned with `NoEcho`.
    pub fn no_echo_values(&self) -> Vec<String> {
        self.details.values().flat_map(|details| details.secrets.iter().cloned()).collect()
    }

    /// The value of an output as clients see it.
    pub fn masked_output(&self, value: &str) -> String {
        masked(&self.no_echo_values(), value.to_owned())
    }
}

/// The properties as JSON, with these secrets and members that AWS's model marks as sensitive replaced.
pub fn masked_properties(secrets: &[String], deployed: &StackResource) -> String {
    let mut properties = deployed.properties();
    for (name, value) in &mut properties {
        *value = without_sensitive(&deployed.kind, name, value.take());
        mask_values(secrets, value);
    }
    Value::Object(properties).to_string()
}

fn without_sensitive(kind: &str, name: &str, value: Value) -> Value {
    let Some(kind) = resource_types::find(kind) else { return value };
    if kind.stack_type().rules.secrets.contains(&name) {
        return MASK.into();
    }
    let operation = (kind.stack_type().calls.create)(&Map::new())
        .and_then(|(operation, _)| breakwater_models::get(kind.model)?.operation(operation));
    let Some(operation) = operation else { return value };
    let is_member = operation.input().and_then(|input| input.structure()?.member(name)).is_some();
    // Dynamic references contain no secret.
    if !is_member || value.as_str().is_some_and(|text| text.starts_with("{{resolve:")) {
        return value;
    }
    let mut filtered = operation.without_secrets(Side::Input, json!({name: value}));
    filtered.get_mut(name).map_or(MASK.into(), Value::take)
}

/// A text with these secrets replaced: errors of services can repeat a value.
pub fn masked(secrets: &[String], text: String) -> String {
    // One pass: to replace one secret after another would replace the mask itself, again and again, if a secret is `*`.
    let mut is_secret = vec![false; text.len()];
    for (offset, secret) in secrets.iter().flat_map(|secret| text.match_indices(secret.as_str())) {
        is_secret[offset..offset + secret.len()].fill(true);
    }
    let mut out = String::new();
    for (offset, c) in text.char_indices() {
        match is_secret[offset] {
            false => out.push(c),
            true if offset > 0 && is_secret[offset - 1] => {}
            true => out.push_str(MASK),
        }
    }
    out
}

fn mask_values(secrets: &[String], value: &mut Value) {
    match value {
        Value::String(text) => *text = masked(secrets, std::mem::take(text)),
        Value::Array(values) => values.iter_mut().for_each(|value| mask_values(secrets, value)),
        Value::Object(members) => members.values_mut().for_each(|value| mask_values(secrets, value)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masks_do_not_grow_with_the_number_of_secrets() {
        assert_eq!(masked(&vec!["*".to_owned(); 200], "ä*b".to_owned()), "ä****b");
        assert_eq!(masked(&["ab".to_owned(), "abcd".to_owned()], "-abcd-".to_owned()), "-****-");
    }

    #[test]
    fn passwords_are_in_no_event() {
        let properties = json!({"DBName": "shop", "MasterUserPassword": "plain", "MasterUsername": "from-a-parameter",
            "Tags": [{"Key": "k", "Value": "has from-a-parameter in it"}], "AllocatedStorage": "20"});
        let deployed = StackResource {
            logical: "A".to_owned(),
            kind: "AWS::RDS::DBInstance".to_owned(),
            physical: String::new(),
            status: String::new(),
            reason: String::new(),
            changed_unix_ms: 0,
            properties: properties.to_string(),
            attributes: String::new(),
            deletion_policy: String::new(),
            replace_policy: String::new(),
            is_obsolete: false,
            suffix: String::new(),
            may_exist: false,
        };
        let in_event: Value =
            serde_json::from_str(&masked_properties(&["from-a-parameter".to_owned()], &deployed)).unwrap();
        let expected = json!({"DBName": "shop", "MasterUserPassword": "****", "MasterUsername": "****",
            "Tags": [{"Key": "k", "Value": "has **** in it"}], "AllocatedStorage": "20"});
        assert_eq!(in_event, expected);
        let reason = masked(&["from-a-parameter".to_owned()], "Value 'from-a-parameter' is invalid".to_owned());
        assert_eq!(reason, "Value '****' is invalid");
    }
}
