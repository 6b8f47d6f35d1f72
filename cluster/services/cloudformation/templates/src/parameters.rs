//! The parameters of a template, and the validation of their values.

use crate::scalars::{flag, text};
use crate::{Template, TemplateError, invalid};
use breakwater_patterns::{Budget, Pattern, PatternError};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const VALUE_BYTES_MAX: usize = 4_096;

/// Parameter values: strings, and lists of strings.
pub type Values = BTreeMap<String, Value>;

#[derive(Clone, Debug, PartialEq)]
pub struct Parameter {
    pub name: String,
    /// `String`, `Number`, `CommaDelimitedList`, `List<…>`, or an AWS-specific type.
    pub kind: String,
    pub default: Option<String>,
    pub no_echo: bool,
    pub description: Option<String>,
    pub allowed: Vec<String>,
    /// `AllowedPattern`, `MinLength`, `MaxLength`, `MinValue` and `MaxValue`.
    bounds: BTreeMap<&'static str, String>,
    constraint: Option<String>,
}

const BOUNDS: [&str; 5] = ["AllowedPattern", "MinLength", "MaxLength", "MinValue", "MaxValue"];

fn all_match(pattern: &str, values: &[&str], budget: &Budget) -> Result<bool, PatternError> {
    let pattern = Pattern::new(pattern, budget)?;
    values.iter().try_fold(true, |all, value| Ok(all && pattern.matches(value, budget)?))
}

impl Parameter {
    pub(crate) fn read(name: &str, value: &Value) -> Result<Parameter, TemplateError> {
        let Value::Object(members) = value else {
            return invalid("Template format error: Any Parameters member must be an object.");
        };
        if !name.chars().all(|c| c.is_ascii_alphanumeric()) {
            return invalid(format!("Template format error: Parameter name {name} is non alphanumeric."));
        }
        let member = |name: &str| members.get(name).and_then(text);
        let Some(kind) = member("Type") else {
            return invalid(format!(
                "Template format error: [/Parameters/{name}] Every Parameters object must contain a Type member."
            ));
        };
        let is_known = ["String", "Number", "CommaDelimitedList"].contains(&kind.as_str())
            || kind.starts_with("AWS::")
            || kind.strip_prefix("List<").is_some_and(|rest| rest.ends_with('>'));
        if !is_known {
            return invalid(format!("Template format error: Unrecognized parameter type: {kind}"));
        }
        Ok(Parameter {
            name: name.to_owned(),
            default: member("Default"),
            // A value that is no boolean hides the parameter too.
            no_echo: members.get("NoEcho").is_some_and(|value| flag(value) != Some(false)),
            description: member("Description"),
            allowed: members
                .get("AllowedValues")
                .and_then(Value::as_array)
                .into_iter()
                .flatten()
                .filter_map(text)
                .collect(),
            bounds: BOUNDS.iter().filter_map(|bound| Some((*bound, member(bound)?))).collect(),
            constraint: member("ConstraintDescription"),
            kind,
        })
    }

    fn is_list(&self) -> bool {
        self.kind.contains("List<") || self.element_kind() == "CommaDelimitedList"
    }

    /// The type without `List<…>` and `AWS::SSM::Parameter::Value<…>` around it.
    pub fn element_kind(&self) -> &str {
        self.kind.rsplit('<').next().unwrap_or_default().trim_end_matches('>')
    }

    /// Whether the value is the name of an SSM parameter.
    pub fn is_from_ssm(&self) -> bool {
        self.kind.starts_with("AWS::SSM::Parameter::Value<")
    }

    fn check(&self, given: &str, budget: &Budget) -> Result<(), TemplateError> {
        let name = &self.name;
        let refuse =
            |reason: String| {
                invalid(self.constraint.as_ref().map_or(reason, |constraint| {
                    format!("Parameter {name} failed to satisfy constraint: {constraint}")
                }))
            };
        if given.len() > VALUE_BYTES_MAX {
            return invalid(format!("Parameter '{name}' must have at most {VALUE_BYTES_MAX} bytes"));
        }
        let parts: Vec<&str> = if self.is_list() { given.split(',').map(str::trim).collect() } else { vec![given] };
        let allowed: BTreeSet<&str> = self.allowed.iter().map(String::as_str).collect();
        if !allowed.is_empty() && !parts.iter().all(|part| allowed.contains(part)) {
            return refuse(format!("Parameter '{name}' must be one of AllowedValues"));
        }
        let is_number = matches!(self.kind.as_str(), "Number" | "List<Number>");
        if is_number && !parts.iter().all(|part| part.parse::<f64>().is_ok_and(f64::is_finite)) {
            return invalid(format!("Parameter '{name}' must be a number"));
        }
        for (bound, limit) in &self.bounds {
            let reason = match *bound {
                "AllowedPattern" => match all_match(limit, &parts, budget) {
                    Ok(true) => continue,
                    Ok(false) => format!("must match pattern {limit}"),
                    Err(e) => {
                        let reason = match e {
                            PatternError::Invalid(reason) => format!("is not a valid regular expression: {reason}"),
                            PatternError::TooComplex => "is too complex".to_owned(),
                        };
                        return invalid(format!("Template error: AllowedPattern of parameter {name} {reason}."));
                    }
                },
                bound => {
                    let bound_value = limit.parse::<f64>().unwrap_or_default();
                    let chars = |part: &str| part.chars().count() as f64;
                    let number = |part: &str| part.parse::<f64>().unwrap_or_default();
                    let fits = |part: &&str| match bound {
                        "MinLength" => chars(part) >= bound_value,
                        "MaxLength" => chars(part) <= bound_value,
                        "MinValue" => number(part) >= bound_value,
                        _ => number(part) <= bound_value,
                    };
                    if parts.iter().all(fits) {
                        continue;
                    }
                    match bound {
                        "MinLength" => format!("must contain at least {limit} characters"),
                        "MaxLength" => format!("must contain at most {limit} characters"),
                        "MinValue" => format!("must be a number not less than {limit}"),
                        _ => format!("must be a number not greater than {limit}"),
                    }
                }
            };
            return refuse(format!("Parameter '{name}' {reason}"));
        }
        Ok(())
    }

    /// The result of `Ref`.
    pub fn value(&self, given: &str) -> Value {
        match self.is_list() {
            true if given.is_empty() => Value::Array(Vec::new()),
            true => given.split(',').map(str::trim).collect(),
            false => given.into(),
        }
    }
}

impl Template {
    pub fn parameter(&self, name: &str) -> Option<&Parameter> {
        self.parameters.iter().find(|parameter| parameter.name == name)
    }

    /// Adds defaults to values that were validated before.
    pub fn with_defaults(&self, given: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let value = |parameter: &Parameter| given.get(&parameter.name).or(parameter.default.as_ref()).cloned();
        self.parameters.iter().filter_map(|parameter| Some((parameter.name.clone(), value(parameter)?))).collect()
    }

    /// Validates the given values, and adds defaults.
    pub fn parameters_of(&self, given: &BTreeMap<String, String>) -> Result<BTreeMap<String, String>, TemplateError> {
        let is_known = |name: &&String| self.parameters.iter().any(|parameter| parameter.name == **name);
        let unknown: Vec<&str> = given.keys().filter(|name| !is_known(name)).map(String::as_str).collect();
        if !unknown.is_empty() {
            return invalid(format!("Parameters: [{}] do not exist in the template", unknown.join(", ")));
        }
        let (mut all, mut missing, budget) = (BTreeMap::new(), Vec::new(), Budget::default());
        for parameter in &self.parameters {
            match given.get(&parameter.name).or(parameter.default.as_ref()) {
                Some(text) => {
                    parameter.check(text, &budget)?;
                    all.insert(parameter.name.clone(), text.clone());
                }
                None => missing.push(parameter.name.as_str()),
            }
        }
        match missing.is_empty() {
            true => Ok(all),
            false => invalid(format!("Parameters: [{}] must have values", missing.join(", "))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(parameter: &str, given: &[(&str, &str)]) -> Result<Value, String> {
        let template =
            Template::read(&format!("{{Parameters: {{P: {parameter}}}, Resources: {{A: {{Type: T}}}}}}")).unwrap();
        let given = given.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let texts = template.parameters_of(&given).map_err(|e| e.0)?;
        Ok(template.parameters[0].value(&texts["P"]))
    }

    #[test]
    fn defaults_lists_and_constraints() {
        assert_eq!(outcome("{Type: Number, Default: 3}", &[]), Ok("3".into()));
        assert_eq!(outcome("{Type: CommaDelimitedList}", &[("P", "a, b")]), Ok(vec!["a", "b"].into()));
        let refused = |parameter, value| outcome(parameter, &[("P", value)]).unwrap_err();
        assert_eq!(refused("{Type: String, AllowedValues: [a, b]}", "c"), "Parameter 'P' must be one of AllowedValues");
        assert_eq!(refused("{Type: Number}", "x"), "Parameter 'P' must be a number");
        assert_eq!(refused("{Type: Number, MaxValue: 3}", "4"), "Parameter 'P' must be a number not greater than 3");
        assert_eq!(refused("{Type: String, MinLength: 3}", "ab"), "Parameter 'P' must contain at least 3 characters");
        assert_eq!(
            refused("{Type: String, AllowedPattern: '[a-z]+', ConstraintDescription: small letters}", "abC"),
            "Parameter P failed to satisfy constraint: small letters"
        );
        assert_eq!(outcome("{Type: String}", &[]).unwrap_err(), "Parameters: [P] must have values");
        assert_eq!(
            refused("{Type: String, AllowedPattern: '('}", "x"),
            "Template error: AllowedPattern of parameter P is not a valid regular expression: unclosed group."
        );
        assert_eq!(
            outcome("{Type: String}", &[("Q", "")]).unwrap_err(),
            "Parameters: [Q] do not exist in the template"
        );
    }
}
