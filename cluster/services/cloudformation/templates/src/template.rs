//! The sections of a template, and their validation.

use crate::extensions::LANGUAGE_EXTENSIONS;
use crate::parameters::Parameter;
use crate::references::References;
use crate::scalars::text;
use crate::{TemplateError, document, invalid, policies, transforms};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

const SECTIONS: [&str; 11] = [
    "AWSTemplateFormatVersion",
    "Conditions",
    "Description",
    "Hooks",
    "Mappings",
    "Metadata",
    "Outputs",
    "Parameters",
    "Resources",
    "Rules",
    "Transform",
];
const VERSION: &str = "2010-09-09";
/// AWS's limits: section, name in messages, maximum.
const MAXIMA: [(&str, &str, usize); 4] = [
    ("Parameters", "parameters", 200),
    ("Resources", "resources", 500),
    ("Outputs", "outputs", 200),
    ("Mappings", "mappings", 200),
];
/// The members that the entries of a section may have: section, name in messages, members.
const MEMBERS: [(&str, &str, &[&str]); 3] = [
    (
        "Parameters",
        "parameter",
        &[
            "AllowedPattern",
            "AllowedValues",
            "ConstraintDescription",
            "Default",
            "Description",
            "MaxLength",
            "MaxValue",
            "MinLength",
            "MinValue",
            "NoEcho",
            "Type",
        ],
    ),
    (
        "Resources",
        "resource",
        &[
            "Condition",
            "CreationPolicy",
            "DeletionPolicy",
            "DependsOn",
            "Description",
            "Metadata",
            "Properties",
            "Type",
            "UpdatePolicy",
            "UpdateReplacePolicy",
            "Version",
        ],
    ),
    ("Outputs", "output", &["Condition", "Description", "Export", "Value"]),
];
const DESCRIPTION_BYTES_MAX: usize = 1_024;
/// The pseudo parameters.
pub(crate) const PSEUDO: [&str; 8] = [
    "AWS::AccountId",
    "AWS::NoValue",
    "AWS::NotificationARNs",
    "AWS::Partition",
    "AWS::Region",
    "AWS::StackId",
    "AWS::StackName",
    "AWS::URLSuffix",
];

#[derive(Clone, Debug, PartialEq)]
pub struct Resource {
    pub name: String,
    /// `AWS::SNS::Topic`.
    pub kind: String,
    pub condition: Option<String>,
    /// With unevaluated functions.
    pub properties: Map<String, Value>,
    /// With unevaluated functions.
    pub metadata: Option<Value>,
    /// With unevaluated functions.
    pub creation_policy: Option<Value>,
    /// With unevaluated functions.
    pub update_policy: Option<Value>,
    /// `Retain`, `RetainExceptOnCreate`, `Delete` or `Snapshot`, or a function. See [`crate::Scope::policies`].
    pub deletion_policy: Option<Value>,
    /// `UpdateReplacePolicy`, with the same values.
    pub replace_policy: Option<Value>,
    /// The resources that must be created first.
    pub needs: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Output {
    pub name: String,
    pub condition: Option<String>,
    pub description: Option<String>,
    /// With unevaluated functions.
    pub value: Value,
    pub export: Option<Value>,
}

#[derive(Clone, Debug)]
pub struct Template {
    pub description: Option<String>,
    pub metadata: Option<Value>,
    /// The names of macros.
    pub transforms: Vec<String>,
    pub parameters: Vec<Parameter>,
    pub mappings: Map<String, Value>,
    pub conditions: Map<String, Value>,
    /// The section, or null. Earlier releases accepted any value.
    pub rules: Value,
    pub resources: BTreeMap<String, Resource>,
    pub outputs: Vec<Output>,
}

impl Template {
    /// Reads a new template. If it has transforms, the result is only an outline for [`Template::process`].
    pub fn read(body: &str) -> Result<Template, TemplateError> {
        Template::checked(document::read(body)?)
    }

    /// Reads a template whose resources may have a further attribute, and returns its values by logical id.
    pub fn read_with_attribute(body: &str, attribute: &str) -> Result<(Template, Map<String, Value>), TemplateError> {
        let mut members = document::read(body)?;
        let resources = members.get_mut("Resources").and_then(Value::as_object_mut).into_iter().flatten();
        let values = resources.filter_map(|(name, one)| Some((name.clone(), one.as_object_mut()?.remove(attribute)?)));
        let values = values.collect();
        Ok((Template::checked(members)?, values))
    }

    fn checked(members: Map<String, Value>) -> Result<Template, TemplateError> {
        match transforms::used(&members)? {
            transforms if transforms.is_empty() => Template::complete(members),
            transforms => Ok(Template { transforms, ..Template::outline(members)? }),
        }
    }

    /// Reads the result of [`Template::process`].
    pub fn read_processed(body: &str) -> Result<Template, TemplateError> {
        Template::complete(document::read(body)?)
    }

    fn complete(members: Map<String, Value>) -> Result<Template, TemplateError> {
        let checked = check_members(&members);
        let template = Template::of(members)?;
        checked?;
        template.check_rule_syntax()?;
        Ok(template)
    }

    /// Transforms have a syntax of their own, and may add what the template refers to. So an outline has no outputs, and
    /// only those resources that it can read, without their dependencies.
    fn outline(mut members: Map<String, Value>) -> Result<Template, TemplateError> {
        members.shift_remove("Outputs");
        let declared = match members.shift_remove("Resources") {
            Some(Value::Object(declared)) => declared,
            _ => Map::new(),
        };
        let readable = declared.into_iter().filter_map(|(name, value)| resource(name, value).ok());
        let resources = readable.map(|one| (one.name.clone(), Resource { needs: BTreeSet::new(), ..one })).collect();
        Ok(Template { resources, ..Template::sections(members)? })
    }

    /// Whether the template may use the functions of `AWS::LanguageExtensions`.
    pub(crate) fn has_extensions(&self) -> bool {
        self.transforms.iter().any(|name| name == LANGUAGE_EXTENSIONS)
    }

    /// Reads the template of an existing stack. Earlier releases accepted unknown members, such as `Deletionpolicy`.
    pub fn read_stored(body: &str) -> Result<Template, TemplateError> {
        Template::of(document::read(body)?)
    }

    fn of(members: Map<String, Value>) -> Result<Template, TemplateError> {
        let unknown: Vec<&str> = members.keys().map(String::as_str).filter(|name| !SECTIONS.contains(name)).collect();
        if !unknown.is_empty() {
            return invalid(format!("Invalid template property or properties [{}]", unknown.join(", ")));
        }
        refuse_nulls(&members)?;
        let mut template = Template::sections(members)?;
        if template.resources.is_empty() {
            return invalid("Template format error: At least one Resources member must be defined.");
        }
        template.check_references()?;
        template.order()?;
        template.add_needs_of_attributes();
        Ok(template)
    }

    /// Adds the resources that `Metadata`, `CreationPolicy` and `UpdatePolicy` refer to, unless that forms a cycle.
    /// Earlier releases ignored these attributes, and their stacks must remain readable.
    fn add_needs_of_attributes(&mut self) {
        let mut added = Vec::new();
        for resource in self.resources.values() {
            let mut all = References::default();
            let attributes = [&resource.metadata, &resource.creation_policy, &resource.update_policy];
            attributes.into_iter().flatten().for_each(|value| all.add(value));
            let is_new = |need: &String| self.resources.contains_key(need) && !resource.needs.contains(need);
            added.push(BTreeSet::from_iter(all.resources.into_iter().chain(all.names).filter(is_new)));
        }
        for (resource, added) in self.resources.values_mut().zip(&added) {
            resource.needs.extend(added.iter().cloned());
        }
        if added.iter().any(|added| !added.is_empty()) && self.order().is_err() {
            for (resource, added) in self.resources.values_mut().zip(&added) {
                resource.needs.retain(|need| !added.contains(need));
            }
        }
    }

    fn sections(mut members: Map<String, Value>) -> Result<Template, TemplateError> {
        if let Some(version) = members.get("AWSTemplateFormatVersion").filter(|version| **version != VERSION) {
            let version = crate::text(version).unwrap_or_default();
            return invalid(format!(
                "Template format error: {version} is not a supported value for AWSTemplateFormatVersion."
            ));
        }
        let mut section = |name: &str| match members.remove(name) {
            None => Ok(Map::new()),
            Some(Value::Object(section)) => Ok(section),
            Some(_) => invalid(format!("Template format error: {name} must be an object.")),
        };
        let (parameters, mappings, conditions) = (section("Parameters")?, section("Mappings")?, section("Conditions")?);
        let (resources, outputs) = (section("Resources")?, section("Outputs")?);
        let counts = [parameters.len(), resources.len(), outputs.len(), mappings.len()];
        for ((_, what, max), count) in MAXIMA.iter().zip(counts) {
            if count > *max {
                return invalid(format!(
                    "Template format error: Number of {what}, {count}, is greater than maximum allowed, {max}"
                ));
            }
        }
        let description = members.get("Description").and_then(text);
        if description.as_ref().is_some_and(|text| text.len() > DESCRIPTION_BYTES_MAX) {
            return invalid(format!(
                "Template format error: 'Description' length is greater than {DESCRIPTION_BYTES_MAX}."
            ));
        }
        Ok(Template {
            description,
            metadata: members.remove("Metadata"),
            transforms: transforms::declared(members.get("Transform"))?,
            parameters: parameters
                .iter()
                .map(|(name, value)| Parameter::read(name, value))
                .collect::<Result<_, _>>()?,
            mappings,
            conditions,
            rules: members.remove("Rules").unwrap_or_default(),
            resources: resources
                .into_iter()
                .map(|(name, value)| Ok((name.clone(), resource(name, value)?)))
                .collect::<Result<_, TemplateError>>()?,
            outputs: outputs.into_iter().map(|(name, value)| output(name, value)).collect::<Result<_, _>>()?,
        })
    }

    fn check_references(&self) -> Result<(), TemplateError> {
        let is_parameter = |name: &String| self.parameters.iter().any(|parameter| parameter.name == *name);
        let is_known =
            |name: &String| is_parameter(name) || self.resources.contains_key(name) || PSEUDO.contains(&name.as_str());
        let check = |all: &References, block: &str| {
            let names = all.names.iter().filter(|name| !is_known(name));
            let unknown: BTreeSet<&str> = names
                .chain(all.resources.iter().filter(|name| !self.resources.contains_key(*name)))
                .map(String::as_str)
                .collect();
            if !unknown.is_empty() {
                let unknown = Vec::from_iter(unknown).join(", ");
                return invalid(format!(
                    "Template format error: Unresolved resource dependencies [{unknown}] in the {block} block of the template"
                ));
            }
            match all.conditions.iter().find(|name| !self.conditions.contains_key(*name)) {
                None => Ok(()),
                Some(name) => invalid(format!(
                    "Template format error: Unresolved condition dependency {name} in the {block} block of the template"
                )),
            }
        };
        let mut of_resources = References::default();
        for resource in self.resources.values() {
            resource.properties.values().for_each(|value| of_resources.add(value));
            of_resources.resources.extend(resource.needs.iter().filter(|name| !is_parameter(name)).cloned());
            of_resources.conditions.extend(resource.condition.clone());
        }
        check(&of_resources, "Resources")?;
        let mut of_outputs = References::default();
        for output in &self.outputs {
            of_outputs.add(&output.value);
            output.export.iter().for_each(|value| of_outputs.add(value));
            of_outputs.conditions.extend(output.condition.clone());
        }
        check(&of_outputs, "Outputs")?;
        check(&References::of(&Value::Object(self.conditions.clone())), "Conditions")
    }

    /// The implicit dependencies of a resource.
    fn implied(&self, name: &str) -> impl Iterator<Item = &String> {
        let is_channel = self.resources[name].kind == "AWS::Config::DeliveryChannel";
        let needed = self
            .resources
            .values()
            .take_while(move |_| is_channel)
            .filter(move |other| other.kind == "AWS::Config::ConfigurationRecorder" && !other.needs.contains(name));
        needed.map(|other| &other.name)
    }

    /// The resources that must be complete before this one is created or updated.
    pub fn dependencies(&self, name: &str) -> impl Iterator<Item = &String> {
        self.resources[name].needs.iter().chain(self.implied(name)).filter(|need| self.resources.contains_key(*need))
    }

    /// The logical ids in an order that respects the dependencies.
    pub fn order(&self) -> Result<Vec<String>, TemplateError> {
        // Kahn's algorithm, one level at a time: within a level, resources are sorted by name.
        let (mut waiting, mut dependents) = (BTreeMap::new(), BTreeMap::<&str, Vec<&str>>::new());
        for name in self.resources.keys() {
            let needs: Vec<&String> = self.dependencies(name).collect();
            needs.iter().for_each(|need| dependents.entry(need.as_str()).or_default().push(name));
            waiting.insert(name.as_str(), needs.len());
        }
        let mut order = Vec::new();
        while !waiting.is_empty() {
            let ready: Vec<&str> = waiting.iter().filter(|(_, needs)| **needs == 0).map(|(name, _)| *name).collect();
            if ready.is_empty() {
                let circle = Vec::from_iter(waiting.into_keys()).join(", ");
                return invalid(format!("Circular dependency between resources: [{circle}]"));
            }
            for name in ready {
                waiting.remove(name);
                for dependent in dependents.remove(name).unwrap_or_default() {
                    waiting.entry(dependent).and_modify(|needs| *needs -= 1);
                }
                order.push(name.to_owned());
            }
        }
        Ok(order)
    }
}

/// Refuses misspelt members, which would otherwise be ignored.
fn check_members(sections: &Map<String, Value>) -> Result<(), TemplateError> {
    for (section, what, allowed) in MEMBERS {
        let entries = sections.get(section).and_then(Value::as_object).into_iter().flat_map(Map::values);
        for (name, value) in entries.filter_map(Value::as_object).flatten() {
            if !allowed.contains(&name.as_str()) {
                return invalid(format!("Invalid template {what} property '{name}'"));
            }
            if name == "Condition" && !value.is_string() {
                return invalid("Template format error: Every Condition member must be a string.");
            }
        }
    }
    Ok(())
}

/// Null values are allowed only in `Metadata`, and for the Region of `Fn::GetAZs`, as in AWS's sample templates.
fn refuse_nulls(members: &Map<String, Value>) -> Result<(), TemplateError> {
    fn null_in(value: &Value, path: &mut Vec<String>) -> bool {
        let mut inside = |name: String, value: &Value| {
            path.push(name);
            let found = null_in(value, path);
            if !found {
                path.pop();
            }
            found
        };
        match value {
            Value::Null => true,
            Value::Array(values) => values.iter().enumerate().any(|(at, value)| inside(at.to_string(), value)),
            Value::Object(members) => {
                let is_allowed = |name: &str, value: &Value| name == "Fn::GetAZs" && value.is_null();
                members.iter().any(|(name, value)| !is_allowed(name, value) && inside(name.clone(), value))
            }
            Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
        }
    }
    for (name, value) in members.iter().filter(|(name, _)| *name != "Metadata") {
        let mut path = vec![name.clone()];
        if null_in(value, &mut path) {
            return invalid(format!("[/{}] 'null' values are not allowed in templates", path.join("/")));
        }
    }
    Ok(())
}

fn is_alphanumeric(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric())
}

fn word(members: &Map<String, Value>, name: &str) -> Option<String> {
    members.get(name).and_then(Value::as_str).map(str::to_owned)
}

fn resource(name: String, value: Value) -> Result<Resource, TemplateError> {
    if !is_alphanumeric(&name) {
        return invalid(format!("Template format error: Resource name {name} is non alphanumeric."));
    }
    let Value::Object(mut members) = value else {
        return invalid("Template format error: Any Resources member must be an object.");
    };
    let Some(kind) = word(&members, "Type") else {
        return invalid(format!(
            "Template format error: [/Resources/{name}] Every Resources object must contain a Type member."
        ));
    };
    let properties = match members.remove("Properties") {
        None => Map::new(),
        Some(Value::Object(properties)) => properties,
        Some(_) => {
            return invalid(format!(
                "Template format error: [/Resources/{name}/Properties] 'Properties' must be an object."
            ));
        }
    };
    let all = References::of(&Value::Object(properties.clone()));
    let mut needs: BTreeSet<String> = all.resources.into_iter().chain(all.names).collect();
    needs.retain(|need| !PSEUDO.contains(&need.as_str()));
    match members.get("DependsOn") {
        None => {}
        Some(Value::String(need)) => drop(needs.insert(need.clone())),
        Some(Value::Array(all)) if all.iter().all(Value::is_string) => {
            needs.extend(all.iter().filter_map(Value::as_str).map(str::to_owned));
        }
        Some(_) => return invalid("Template format error: DependsOn must be a string or list of strings."),
    }
    let policy = |attribute: &str| policies::read(&name, attribute, members.get(attribute));
    let (deletion_policy, replace_policy) = (policy("DeletionPolicy")?, policy("UpdateReplacePolicy")?);
    let condition = word(&members, "Condition");
    let (metadata, creation_policy) = (members.remove("Metadata"), members.remove("CreationPolicy"));
    Ok(Resource {
        name,
        kind,
        condition,
        properties,
        metadata,
        creation_policy,
        update_policy: members.remove("UpdatePolicy"),
        deletion_policy,
        replace_policy,
        needs,
    })
}

fn output(name: String, value: Value) -> Result<Output, TemplateError> {
    let Value::Object(mut members) = value else {
        return invalid("Template format error: Every Outputs member must contain a Value object");
    };
    let Some(value) = members.remove("Value") else {
        return invalid("Template format error: Every Outputs member must contain a Value object");
    };
    let export = members.get("Export").and_then(|export| export.get("Name")).cloned();
    Ok(Output {
        name,
        condition: word(&members, "Condition"),
        description: word(&members, "Description"),
        value,
        export,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(text: &str) -> String {
        Template::read(text).unwrap_err().0
    }

    #[test]
    fn resources_are_ordered_after_their_dependencies() {
        let text = r#"{"Parameters": {"P": {"Type": "String"}}, "Resources": {
            "A": {"Type": "T", "Properties": {"X": {"Fn::Sub": "${P}-${B.Arn}-${AWS::Region}"}}},
            "B": {"Type": "T", "DependsOn": ["D"]}, "C": {"Type": "T", "Properties": {"X": {"Ref": "A"}}}, "D": {"Type": "T"}}}"#;
        assert_eq!(Template::read(text).unwrap().order().unwrap(), ["D", "B", "A", "C"]);
        let text =
            "Resources: {A: {Type: 'AWS::Config::DeliveryChannel'}, B: {Type: 'AWS::Config::ConfigurationRecorder'}}";
        assert_eq!(Template::read(text).unwrap().order().unwrap(), ["B", "A"]);
    }

    #[test]
    fn invalid_templates_get_the_messages_of_aws() {
        assert_eq!(message("Resources: {}"), "Template format error: At least one Resources member must be defined.");
        assert_eq!(
            message("Resources: {a-b: {Type: T}}"),
            "Template format error: Resource name a-b is non alphanumeric."
        );
        assert_eq!(message("Resources: {A: x}"), "Template format error: Any Resources member must be an object.");
        assert_eq!(message("Resource: {A: x}"), "Invalid template property or properties [Resource]");
        assert_eq!(
            message("{Resources: {A: {Type: T}}, Outputs: {O: {Value: }}}"),
            "[/Outputs/O/Value] 'null' values are not allowed in templates"
        );
        assert_eq!(
            message("{Resources: {A: {Type: T}}, Outputs: {O: {Description: d}}}"),
            "Template format error: Every Outputs member must contain a Value object"
        );
        for wrong in [
            "DependsOn: X",
            "Properties: {P: !Ref X}",
            "Properties: {P: !GetAtt X.Arn}",
            "Properties: {P: !Sub '${X}'}",
        ] {
            let expected =
                "Template format error: Unresolved resource dependencies [X] in the Resources block of the template";
            assert_eq!(message(&format!("Resources: {{A: {{Type: T, {wrong}}}}}")), expected);
        }
        assert_eq!(
            message("Resources: {A: {Type: T, DependsOn: B}, B: {Type: T, DependsOn: A}}"),
            "Circular dependency between resources: [A, B]"
        );
        assert_eq!(
            message("Resources: {A: {Type: T, DeletionPolicy: retain}}"),
            "Template format error: Unrecognized DeletionPolicy for resource A"
        );
        assert!(message("Resources: {A: {Type: T, Condition: C}}").contains("Unresolved condition dependency C"));
    }
}
