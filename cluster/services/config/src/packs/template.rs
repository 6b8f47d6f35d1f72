//! Evaluates a pack's template to the requests that would put its rules and remediation configurations.

use crate::prelude::*;
use breakwater_protocols::{Kind, Model, Shape};
use breakwater_templates::{Resolver, Template, TemplateError, Values, flag, text};
use breakwater_types::Scope;

const RULE_TYPE: &str = "AWS::Config::ConfigRule";
const REMEDIATION_TYPE: &str = "AWS::Config::RemediationConfiguration";
/// AWS's quota. It also keeps a deployment within the size of one transaction, as `BYTES_MAX` does.
const RULES_MAX: usize = 130;
const BYTES_MAX: usize = 2 << 20;
const CONTROLS_MAX: usize = 20;
const CONTROL_BYTES_MAX: usize = 128;
/// The members that a request has, but that the service sets.
const READ_ONLY: &[&str] =
    &["Arn", "ConfigRuleArn", "ConfigRuleId", "ConfigRuleState", "CreatedBy", "CreatedByService"];

#[derive(Debug)]
pub struct TemplateRule {
    pub logical_id: String,
    /// With the pack's id.
    pub name: String,
    /// A `ConfigRule` without its name.
    pub definition: Value,
    pub controls: Vec<String>,
    /// A `RemediationConfiguration`.
    pub remediation: Option<Value>,
}

fn invalid<T>(message: String) -> Result<T, TemplateError> {
    Err(TemplateError(message))
}

/// What a pack's functions can refer to: pseudo parameters, and the names of rules.
struct References<'a> {
    scope: &'a Scope,
    rules: &'a [TemplateRule],
}

impl Resolver for References<'_> {
    fn reference(&self, name: &str) -> Option<Value> {
        match name {
            "AWS::AccountId" => Some(self.scope.account.as_str().into()),
            "AWS::Partition" => Some(self.scope.partition.as_str().into()),
            "AWS::Region" => Some(self.scope.region.as_str().into()),
            "AWS::URLSuffix" => Some("amazonaws.com".into()),
            _ => self.rules.iter().find(|rule| rule.logical_id == name).map(|rule| rule.name.as_str().into()),
        }
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Result<Value, TemplateError> {
        invalid(format!("Template error: a conformance pack can't refer to the attribute {resource}.{attribute}"))
    }

    fn import(&self, _export: &str) -> Option<String> {
        None
    }

    fn zones(&self) -> Vec<String> {
        Vec::new()
    }
}

pub fn evaluate(
    scope: &Scope,
    pack_id: &str,
    body: &str,
    given: &BTreeMap<String, String>,
) -> Result<Vec<TemplateRule>, TemplateError> {
    let (template, controls) = Template::read_with_attribute(body, "Controls")?;
    if !template.transforms.is_empty() || template.parameters.iter().any(|parameter| parameter.is_from_ssm()) {
        return invalid("A conformance pack can't use transforms, or parameters from Parameter Store.".to_owned());
    }
    let texts = template.parameters_of(given)?;
    let values =
        template.parameters.iter().filter_map(|one| Some((one.name.clone(), one.value(texts.get(&one.name)?))));
    let (values, budget): (Values, _) = (values.collect(), breakwater_templates::Budget::default());
    let (mut rules, mut remediations, mut bytes) = (Vec::new(), Vec::new(), 0);
    for logical_id in template.order()? {
        let (resource, references) = (&template.resources[&logical_id], References { scope, rules: &rules });
        if resource.kind != RULE_TYPE && resource.kind != REMEDIATION_TYPE {
            return invalid(format!("{logical_id}: A conformance pack has only {RULE_TYPE} and {REMEDIATION_TYPE}."));
        }
        let functions = breakwater_templates::Scope::with_budget(&template, &values, &references, &budget);
        if !functions.holds(resource.condition.as_deref())? {
            continue;
        }
        let properties = functions.properties(resource)?;
        bytes += json!(properties).to_string().len();
        if bytes > BYTES_MAX {
            return invalid(format!("The properties of a conformance pack have at most {BYTES_MAX} bytes."));
        }
        if resource.kind == RULE_TYPE {
            let rule = rule(&logical_id, pack_id, properties, controls.get(&logical_id)).map_err(about(&logical_id))?;
            if rules.iter().any(|other: &TemplateRule| other.name == rule.name) {
                return invalid(format!("{logical_id}: Another rule has the same name."));
            }
            rules.push(rule);
        } else {
            remediations.push((logical_id, properties));
        }
    }
    if rules.len() > RULES_MAX {
        return invalid(format!("A conformance pack has at most {RULES_MAX} rules."));
    }
    for (logical_id, properties) in remediations {
        add_remediation(&mut rules, pack_id, properties).map_err(about(&logical_id))?;
    }
    Ok(rules)
}

fn about(logical_id: &str) -> impl Fn(String) -> TemplateError {
    move |message| TemplateError(format!("{logical_id}: {message}"))
}

fn rule(
    logical_id: &str,
    pack_id: &str,
    mut properties: Map<String, Value>,
    controls: Option<&Value>,
) -> Result<TemplateRule, String> {
    let name = properties.get("ConfigRuleName").and_then(text).unwrap_or_else(|| logical_id.to_owned());
    let name = format!("{name}-{pack_id}");
    properties.insert("ConfigRuleName".to_owned(), name.as_str().into());
    if let Some(parameters) = properties.get_mut("InputParameters").filter(|parameters| parameters.is_object()) {
        *parameters = parameters.to_string().into();
    }
    let mut definition = request("PutConfigRule", json!({"ConfigRule": properties}))?["ConfigRule"].take();
    if let Value::Object(members) = &mut definition {
        members.retain(|member, _| member != "ConfigRuleName");
    }
    let controls = controls.and_then(Value::as_array).into_iter().flatten().filter_map(text);
    let controls = controls.filter(|id| (1..=CONTROL_BYTES_MAX).contains(&id.len())).take(CONTROLS_MAX).collect();
    Ok(TemplateRule { logical_id: logical_id.to_owned(), name, definition, controls, remediation: None })
}

/// A remediation names its rule as the template does, or by `Ref`.
fn add_remediation(
    rules: &mut [TemplateRule],
    pack_id: &str,
    mut properties: Map<String, Value>,
) -> Result<(), String> {
    let name = properties.get("ConfigRuleName").and_then(text).unwrap_or_default();
    let rule = rules.iter_mut().find(|rule| rule.name == name || rule.name == format!("{name}-{pack_id}"));
    let rule = rule.ok_or_else(|| format!("The conformance pack has no rule named '{name}'."))?;
    properties.insert("ConfigRuleName".to_owned(), rule.name.as_str().into());
    let mut request = request("PutRemediationConfigurations", json!({"RemediationConfigurations": [properties]}))?;
    match rule.remediation.replace(request["RemediationConfigurations"][0].take()) {
        Some(_) => Err(format!("The rule {name} can have only one remediation.")),
        None => Ok(()),
    }
}

/// Converts and checks a request, as the front door does with a client's.
fn request(operation: &str, input: Value) -> Result<Value, String> {
    let operation = breakwater_models::get("config").and_then(|model| model.operation(operation));
    let (operation, shape) = operation.and_then(|one| Some((one, one.input()?))).ok_or("The model is missing.")?;
    let input = convert(operation.model(), shape, input, "Properties")?;
    operation.check(&input).map_err(|violations| violations.to_string())?;
    Ok(input)
}

/// Gives a value the type of its shape, because templates write numbers and booleans as strings, and the reverse.
fn convert(model: &Model, shape: &Shape, value: Value, name: &str) -> Result<Value, String> {
    let converted = match (&shape.kind, value) {
        (Kind::Structure(structure), Value::Object(members)) => {
            let converted = members.into_iter().map(|(name, value)| {
                let member = structure.member(&name).filter(|_| !READ_ONLY.contains(&name.as_str()));
                let member = member.ok_or_else(|| format!("Encountered unsupported property {name}"))?;
                convert(model, model.shape(member.shape), value, &name).map(|value| (name, value))
            });
            Some(converted.collect::<Result<_, String>>()?)
        }
        (Kind::Map { value: element, .. }, Value::Object(entries)) => {
            let converted = entries
                .into_iter()
                .map(|(key, value)| convert(model, model.shape(element.shape), value, &key).map(|value| (key, value)));
            Some(converted.collect::<Result<_, String>>()?)
        }
        (Kind::List(element), Value::Array(elements)) => {
            let converted = elements.into_iter().map(|value| convert(model, model.shape(element.shape), value, name));
            Some(converted.collect::<Result<_, String>>()?)
        }
        (Kind::String, value) => text(&value).map(Value::from),
        (Kind::Boolean, value) => flag(&value).map(Value::from),
        (Kind::Integer | Kind::Long, value) => text(&value).and_then(|text| text.parse::<i32>().ok()).map(Value::from),
        _ => None,
    };
    converted.ok_or_else(|| format!("The property {name} must have the type {}.", shape.kind.name()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULE: &str = "Type: 'AWS::Config::ConfigRule', Properties: {Source: {Owner: AWS, SourceIdentifier: X}";

    fn evaluated(body: &str) -> Result<Vec<TemplateRule>, String> {
        let scope = Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap());
        evaluate(&scope, "id", body, &BTreeMap::new()).map_err(|e| e.0)
    }

    #[test]
    fn properties_become_requests() {
        let body = format!(
            "Parameters: {{Days: {{Type: Number, Default: 7}}}}\nResources:\n  \
             R: {{Controls: [1667], {RULE}, ConfigRuleName: r, InputParameters: {{days: !Ref Days}}}}}}\n  \
             Fix: {{Type: 'AWS::Config::RemediationConfiguration', Properties: {{ConfigRuleName: !Ref R, TargetId: d, \
             TargetType: SSM_DOCUMENT, TargetVersion: 1, Automatic: 'true', MaximumAutomaticAttempts: !Ref Days}}}}"
        );
        let rule = evaluated(&body).unwrap().remove(0);
        assert_eq!((rule.name.as_str(), &rule.controls[..]), ("r-id", &["1667".to_owned()][..]));
        assert_eq!(rule.definition["InputParameters"], r#"{"days":"7"}"#);
        let expected = json!({"ConfigRuleName": "r-id", "TargetId": "d", "TargetType": "SSM_DOCUMENT",
            "TargetVersion": "1", "Automatic": true, "MaximumAutomaticAttempts": 7});
        assert_eq!(rule.remediation, Some(expected));
    }

    #[test]
    fn a_mistake_is_reported_with_its_resource() {
        for (resources, message) in [
            ("A: {Type: 'AWS::S3::Bucket'}".to_owned(), "A: A conformance pack has only"),
            (format!("A: {{{RULE}, CreatedBy: me}}}}"), "A: Encountered unsupported property CreatedBy"),
            (format!("A: {{{RULE}, Scope: [1]}}}}"), "A: The property Scope must have the type structure."),
            (format!("A: {{{RULE}, MaximumExecutionFrequency: Often}}}}"), "A: 1 validation error"),
            (format!("A: {{{RULE}}}}}, B: {{{RULE}, ConfigRuleName: A}}}}"), "B: Another rule has the same name."),
            (format!("A: {{Type: '{REMEDIATION_TYPE}'}}"), "A: The conformance pack has no rule named"),
        ] {
            let error = evaluated(&format!("Resources: {{{resources}}}")).unwrap_err();
            assert!(error.starts_with(message), "{error}");
        }
    }
}
