//! The values that a change set shows with `IncludePropertyValues`. They contain no secrets.

use crate::masking::{MASK, masked, masked_properties};
use crate::prelude::*;
use breakwater_descriptions::stack::is_reference;
use breakwater_templates::{References, Resource, Scope, Template, flag, text};

/// The ends of the names of members that hold a secret, in lower case.
const SECRET_NAMES: [&str; 4] = ["authtoken", "password", "secretkey", "secretstring"];

/// A resource before or after the change.
pub struct State<'a> {
    pub declaration: Option<&'a Resource>,
    pub resource: StackResource,
    pub metadata: Option<Value>,
    /// The properties and attributes, with secrets masked.
    visible: Value,
}

impl<'a> State<'a> {
    pub fn new(
        template: &Template,
        scope: &Scope<'_>,
        declaration: Option<&'a Resource>,
        resource: StackResource,
        secrets: &[String],
    ) -> State<'a> {
        // A function such as `Fn::Base64` changes a secret, so that a search for it would miss it.
        let is_secret = |name: &String| template.parameter(name).is_some_and(|parameter| parameter.no_echo);
        let uses_secret = |expression: &Value| References::of(expression).names.iter().any(is_secret);
        let expressions = declaration.map(|declaration| &declaration.properties);
        let all_use_secret = expressions.and_then(|all| all.get("Fn::If")).is_some_and(uses_secret);
        let mut properties: Map<String, Value> =
            serde_json::from_str(&masked_properties(&[], &resource)).unwrap_or_default();
        // SSM's model calls the value sensitive because of `SecureString`, which a stack can't create.
        if resource.kind == "AWS::SSM::Parameter" {
            properties.extend(resource.properties().remove_entry("Value"));
        }
        for (name, value) in &mut properties {
            if all_use_secret || expressions.and_then(|all| all.get(name)).is_some_and(uses_secret) {
                *value = MASK.into();
            }
        }
        let mut visible = json!({"Properties": properties});
        // Earlier releases accepted any metadata.
        let raw = declaration.and_then(|declaration| declaration.metadata.as_ref());
        let metadata = raw.and_then(|raw| scope.resolve(raw).unwrap_or_else(|_| Some(raw.clone())));
        if let Some(metadata) = &metadata {
            visible["Metadata"] = if raw.is_some_and(uses_secret) { MASK.into() } else { metadata.clone() };
        }
        conceal(secrets, &mut visible);
        for (name, policy) in
            [("DeletionPolicy", &resource.deletion_policy), ("UpdateReplacePolicy", &resource.replace_policy)]
        {
            if !policy.is_empty() {
                visible[name] = policy.as_str().into();
            }
        }
        State { declaration, resource, metadata, visible }
    }

    pub fn context(&self) -> String {
        self.visible.to_string()
    }
}

fn conceal(secrets: &[String], value: &mut Value) {
    match value {
        Value::String(text) => *text = masked(secrets, std::mem::take(text)),
        Value::Array(values) => values.iter_mut().for_each(|value| conceal(secrets, value)),
        Value::Object(members) => {
            for (name, value) in members {
                let (name, is_literal) = (name.to_lowercase(), text(value).is_some_and(|text| !is_reference(&text)));
                match is_literal && flag(value).is_none() && SECRET_NAMES.iter().any(|end| name.ends_with(end)) {
                    true => *value = MASK.into(),
                    false => conceal(secrets, value),
                }
            }
        }
        _ => {}
    }
}

/// The `Target` of a changed attribute, or of one property.
pub fn target(before: &State<'_>, after: &State<'_>, attribute: &str, property: Option<&str>) -> Value {
    let [old, new] = [before, after].map(|state| {
        let value = state.visible.get(attribute)?;
        let value = property.map_or(Some(value), |name| value.get(name))?;
        Some(text(value).unwrap_or_else(|| value.to_string()))
    });
    let change_type = match (&old, &new) {
        (None, _) => "Add",
        (_, None) => "Remove",
        _ => "Modify",
    };
    let path = property.map_or(format!("/{attribute}"), |name| format!("/{attribute}/{name}"));
    json!({"Attribute": attribute, "Name": property, "RequiresRecreation": "Never", "Path": path, "BeforeValue": old,
        "AfterValue": new, "AttributeChangeType": change_type})
}

/// Reduces a change to what DescribeChangeSet returns without `IncludePropertyValues`.
pub fn remove_values(change: &mut Value) {
    let Some(Value::Object(change)) = change.get_mut("ResourceChange") else { return };
    change.retain(|name, _| !name.ends_with("Context"));
    let details = change.get_mut("Details").and_then(Value::as_array_mut).into_iter().flatten();
    for target in details.filter_map(|detail| detail.get_mut("Target")?.as_object_mut()) {
        target.retain(|name, _| ["Attribute", "Name", "RequiresRecreation"].contains(&name.as_str()));
        if target.get("Name").is_some_and(|name| name == "Tags") {
            target.remove("Name");
            target.insert("Attribute".to_owned(), "Tags".into());
        }
    }
}
