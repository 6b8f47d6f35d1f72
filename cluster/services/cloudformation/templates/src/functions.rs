//! Evaluates the intrinsic functions.

use crate::budget::{Budget, STEP_BYTES};
use crate::scalars::text;
use crate::sub::{Part, parts};
use crate::{Resource, Template, TemplateError, Values, invalid};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Map, Value};
use std::ops::Deref;

const FUNCTIONS: [&str; 15] = [
    "Fn::And",
    "Fn::Base64",
    "Fn::Equals",
    "Fn::FindInMap",
    "Fn::GetAZs",
    "Fn::GetAtt",
    "Fn::If",
    "Fn::ImportValue",
    "Fn::Join",
    "Fn::Not",
    "Fn::Or",
    "Fn::Select",
    "Fn::Split",
    "Fn::Sub",
    "Ref",
];
/// The nesting limit of evaluated properties. They are stored as JSON, whose parser reads 127 levels.
const PROPERTIES_DEPTH_MAX: usize = 120;
const NO_CONDITION: &str =
    "Template format error: Conditions can only be boolean operations on parameters and other conditions";

/// Everything that functions can refer to outside of the template.
pub trait Resolver {
    /// The result of `Ref` for a resource, or for a pseudo parameter other than `AWS::NoValue`.
    fn reference(&self, name: &str) -> Option<Value>;
    fn attribute(&self, resource: &str, attribute: &str) -> Result<Value, TemplateError>;
    fn import(&self, export: &str) -> Option<String>;
    fn zones(&self) -> Vec<String>;
}

pub struct Scope<'a> {
    template: &'a Template,
    parameters: &'a Values,
    resolver: &'a dyn Resolver,
    budget: ScopeBudget<'a>,
}

enum ScopeBudget<'a> {
    Own(Budget),
    Shared(&'a Budget),
}

impl Deref for ScopeBudget<'_> {
    type Target = Budget;

    fn deref(&self) -> &Budget {
        match self {
            ScopeBudget::Own(budget) => budget,
            ScopeBudget::Shared(budget) => budget,
        }
    }
}

type Resolved = Result<Value, TemplateError>;

impl<'a> Scope<'a> {
    pub fn new(template: &'a Template, parameters: &'a Values, resolver: &'a dyn Resolver) -> Self {
        Scope { template, parameters, resolver, budget: ScopeBudget::Own(Budget::default()) }
    }

    /// A scope that continues an evaluation of the same template with the same parameters.
    pub fn with_budget(
        template: &'a Template,
        parameters: &'a Values,
        resolver: &'a dyn Resolver,
        budget: &'a Budget,
    ) -> Self {
        Scope { template, parameters, resolver, budget: ScopeBudget::Shared(budget) }
    }

    fn copy(&self, value: &Value) -> Resolved {
        self.budget.reserve_copy(value)?;
        Ok(value.clone())
    }

    /// Accounts for a value from outside of the template, whose size its source limits.
    fn counted(&self, value: Value) -> Resolved {
        self.budget.reserve_copy(&value)?;
        Ok(value)
    }

    /// Evaluates the functions in a value. `None` stands for `AWS::NoValue`: the member is omitted.
    pub fn resolve(&self, value: &Value) -> Result<Option<Value>, TemplateError> {
        self.budget.step(|| self.resolve_here(value))
    }

    fn resolve_here(&self, value: &Value) -> Result<Option<Value>, TemplateError> {
        match value {
            Value::Array(values) => {
                let all = values.iter().map(|value| self.resolve(value)).collect::<Result<Vec<_>, _>>()?;
                Ok(Some(all.into_iter().flatten().collect()))
            }
            Value::Object(members) => self.object(members),
            _ => self.copy(value).map(Some),
        }
    }

    fn object(&self, members: &Map<String, Value>) -> Result<Option<Value>, TemplateError> {
        match (members.len(), members.iter().next()) {
            (1, Some((name, argument))) if name == "Ref" || name.starts_with("Fn::") => self.function(name, argument),
            _ => Ok(Some(Value::Object(self.members(members)?))),
        }
    }

    pub fn members(&self, members: &Map<String, Value>) -> Result<Map<String, Value>, TemplateError> {
        let mut resolved = Map::new();
        for (name, value) in members {
            if let Some(value) = self.resolve(value)? {
                self.budget.reserve(name.len())?;
                resolved.insert(name.clone(), value);
            }
        }
        Ok(resolved)
    }

    /// Evaluates the `Properties` of a resource, which may be a function as a whole.
    pub fn properties(&self, resource: &Resource) -> Result<Map<String, Value>, TemplateError> {
        let refuse = |reason: &str| invalid(format!("Template error: the properties of {} {reason}", resource.name));
        match self.object(&resource.properties)? {
            None => Ok(Map::new()),
            Some(value) if is_deeper(&value, PROPERTIES_DEPTH_MAX) => refuse("are nested too deeply"),
            Some(Value::Object(properties)) => Ok(properties),
            Some(_) => refuse("must be an object"),
        }
    }

    /// Evaluates a condition; true if there is none.
    pub fn holds(&self, condition: Option<&str>) -> Result<bool, TemplateError> {
        condition.map_or(Ok(true), |name| self.condition(name))
    }

    fn condition(&self, name: &str) -> Result<bool, TemplateError> {
        match self.budget.conditions.borrow().get(name) {
            Some(Some(holds)) => return Ok(*holds),
            Some(None) => return invalid(format!("Template error: circular dependency of condition {name}")),
            None => {}
        }
        let Some(value) = self.template.conditions.get(name) else {
            return invalid(format!("Template error: unresolved condition dependency {name}"));
        };
        self.budget.conditions.borrow_mut().insert(name.to_owned(), None);
        let holds = self.test(value);
        let mut conditions = self.budget.conditions.borrow_mut();
        match holds {
            Ok(holds) => conditions.insert(name.to_owned(), Some(holds)),
            Err(_) => conditions.remove(name),
        };
        holds
    }

    fn test(&self, value: &Value) -> Result<bool, TemplateError> {
        self.budget.step(|| self.test_here(value))
    }

    fn test_here(&self, value: &Value) -> Result<bool, TemplateError> {
        let function = value.as_object().filter(|members| members.len() == 1).and_then(|members| members.iter().next());
        match function {
            Some((name, Value::String(condition))) if name == "Condition" => self.condition(condition),
            Some((name, Value::Array(all))) => match (name.as_str(), &all[..]) {
                ("Fn::Equals", [one, other]) => Ok(self.resolve(one)?.map(plain) == self.resolve(other)?.map(plain)),
                ("Fn::Not", [one]) => Ok(!self.test(one)?),
                ("Fn::And" | "Fn::Or", [_, _, ..]) => {
                    let all = all.iter().map(|one| self.test(one)).collect::<Result<Vec<bool>, _>>()?;
                    Ok(if name == "Fn::And" { all.iter().all(|one| *one) } else { all.iter().any(|one| *one) })
                }
                _ => invalid(NO_CONDITION),
            },
            _ => invalid(NO_CONDITION),
        }
    }

    fn reference(&self, name: &str) -> Result<Option<Value>, TemplateError> {
        if name == "AWS::NoValue" {
            return Ok(None);
        }
        if let Some(value) = self.parameters.get(name) {
            return self.copy(value).map(Some);
        }
        match self.resolver.reference(name) {
            Some(value) => self.counted(value).map(Some),
            None => invalid(format!("Template error: instance of Ref references undefined resource {name}")),
        }
    }

    fn function(&self, name: &str, argument: &Value) -> Result<Option<Value>, TemplateError> {
        let list = argument.as_array().map_or(&[][..], |list| &list[..]);
        let resolved = match (name, argument, list) {
            ("Ref", Value::String(name), _) => return self.reference(name),
            ("Fn::If", _, [Value::String(condition), yes, no]) => {
                return self.resolve(if self.condition(condition)? { yes } else { no });
            }
            ("Fn::GetAtt", Value::String(text), _) => match text.split_once('.') {
                Some((resource, attribute)) => self.counted(self.resolver.attribute(resource, attribute)?)?,
                None => {
                    return invalid(
                        "Template error: every Fn::GetAtt object requires two non-empty parameters, the resource name and the resource attribute",
                    );
                }
            },
            ("Fn::GetAtt", _, [Value::String(resource), attribute]) => {
                self.counted(self.resolver.attribute(resource, &self.text(attribute, name)?)?)?
            }
            ("Fn::Sub", Value::String(text), _) => self.sub(text, &Map::new())?,
            ("Fn::Sub", _, [Value::String(text), Value::Object(given)]) => self.sub(text, &self.members(given)?)?,
            ("Fn::Join", _, [delimiter, parts]) => self.join(delimiter, parts)?,
            ("Fn::Split", _, [delimiter, input]) => {
                let (delimiter, input) = (self.text(delimiter, name)?, self.text(input, name)?);
                self.budget.reserve(input.len() + input.split(&*delimiter).count() * STEP_BYTES)?;
                input.split(&*delimiter).collect()
            }
            ("Fn::Select", _, [index, values]) => self.select(index, values)?,
            ("Fn::FindInMap", _, [map, first, second]) => {
                let [map, first, second] = [self.text(map, name)?, self.text(first, name)?, self.text(second, name)?];
                let found = self.template.mappings.get(&map).and_then(|map| map.get(&first)?.get(&second));
                match found {
                    Some(found) => self.copy(found)?,
                    None => {
                        return invalid(format!("Template error: Unable to get mapping for {map}::{first}::{second}"));
                    }
                }
            }
            ("Fn::Base64", input, _) => {
                let input = self.text(input, name)?;
                self.budget.reserve(input.len().div_ceil(3) * 4)?;
                BASE64_STANDARD.encode(input).into()
            }
            ("Fn::GetAZs", _, _) => self.counted(self.resolver.zones().into())?,
            ("Fn::ImportValue", export, _) => {
                let export = self.text(export, name)?;
                match self.resolver.import(&export) {
                    Some(value) => self.counted(value.into())?,
                    None => return invalid(format!("No export named {export} found.")),
                }
            }
            ("Fn::And" | "Fn::Or" | "Fn::Not" | "Fn::Equals", ..) => {
                return invalid(format!("Template error: {name} cannot be partially collapsed"));
            }
            _ if FUNCTIONS.contains(&name) => return invalid(format!("Template error: {name} object is malformed")),
            _ => {
                return invalid(format!(
                    "Template format error: Encountered unsupported function: {name} Supported functions are: [{}]",
                    FUNCTIONS.join(", ")
                ));
            }
        };
        Ok(Some(resolved))
    }

    /// Evaluates an argument that must be a string.
    fn text(&self, value: &Value, function: &str) -> Result<String, TemplateError> {
        match self.resolve(value)?.as_ref().and_then(text) {
            Some(text) => Ok(text),
            None => {
                invalid(format!("Template error: every {function} object requires a string where it has another value"))
            }
        }
    }

    fn sub(&self, input: &str, given: &Map<String, Value>) -> Resolved {
        self.budget.reserve(input.len())?;
        let mut out = String::new();
        for part in parts(input)? {
            let name = match part {
                Part::Text(text) => {
                    out.push_str(text);
                    continue;
                }
                Part::Name(name) => name,
            };
            let value = match (given.get(name), name.split_once('.')) {
                (Some(value), _) => Some(self.copy(value)?),
                (None, Some((resource, attribute))) => {
                    Some(self.counted(self.resolver.attribute(resource, attribute)?)?)
                }
                (None, None) => self.reference(name)?,
            };
            match value.as_ref().and_then(text) {
                Some(text) => out.push_str(&text),
                None => return invalid(format!("Template error: Fn::Sub expects a string for {name}")),
            }
        }
        Ok(out.into())
    }

    fn join(&self, delimiter: &Value, parts: &Value) -> Resolved {
        let all = match (delimiter, self.resolve(parts)?) {
            (Value::String(_), Some(Value::Array(parts))) => parts.iter().map(text).collect::<Option<Vec<String>>>(),
            _ => None,
        };
        match all {
            Some(all) => {
                let delimiter = delimiter.as_str().unwrap_or_default();
                self.budget.reserve(delimiter.len().saturating_mul(all.len().saturating_sub(1)))?;
                self.budget.reserve(all.iter().map(String::len).sum())?;
                Ok(all.join(delimiter).into())
            }
            None => invalid(
                "Template error: every Fn::Join object requires two parameters, (1) a string delimiter and (2) a list of strings to \
                 be joined or a function that returns a list of strings (such as Fn::GetAZs) to be joined.",
            ),
        }
    }

    fn select(&self, index: &Value, values: &Value) -> Resolved {
        let index = self.text(index, "Fn::Select")?;
        let Some(Value::Array(mut values)) = self.resolve(values)? else {
            return invalid(
                "Template error: Fn::Select requires a list argument with two elements: an integer index and a list",
            );
        };
        match index.parse::<usize>().ok().and_then(|at| values.get_mut(at)) {
            Some(value) => Ok(value.take()),
            None => invalid(format!("Template error: Fn::Select cannot select nonexistent value at index {index}")),
        }
    }
}

fn is_deeper(value: &Value, levels: usize) -> bool {
    match value {
        Value::Array(_) | Value::Object(_) if levels == 0 => true,
        Value::Array(values) => values.iter().any(|value| is_deeper(value, levels - 1)),
        Value::Object(members) => members.values().any(|value| is_deeper(value, levels - 1)),
        _ => false,
    }
}

/// In conditions `1` equals `'1'`.
fn plain(value: Value) -> Value {
    text(&value).map_or(value, Value::String)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    struct FakeResolver;
    impl Resolver for FakeResolver {
        fn reference(&self, name: &str) -> Option<Value> {
            (name == "A").then(|| "a-1".into())
        }
        fn attribute(&self, resource: &str, attribute: &str) -> Result<Value, TemplateError> {
            Ok(format!("{resource}/{attribute}").into())
        }
        fn import(&self, export: &str) -> Option<String> {
            (export == "e").then(|| "exported".to_owned())
        }
        fn zones(&self) -> Vec<String> {
            vec!["one".to_owned(), "two".to_owned()]
        }
    }

    fn outcome(value: &str) -> Result<Option<Value>, String> {
        let text = format!(
            "Parameters: {{P: {{Type: String}}, L: {{Type: CommaDelimitedList}}}}\nMappings: {{M: {{k: {{v: found}}}}}}\n\
             Conditions:\n  Yes: !Equals [!Ref P, '1']\n  No: !Not [!Condition Yes]\n  Both: !And [!Condition Yes, !Condition No]\n\
             Resources: {{A: {{Type: T}}, B: {{Type: T, Properties: {{X: {value}}}}}}}"
        );
        let template = Template::read(&text).map_err(|e| e.0)?;
        let parameters = Values::from([("P".to_owned(), json!(1)), ("L".to_owned(), json!(["x", "y"]))]);
        let scope = Scope::new(&template, &parameters, &FakeResolver);
        scope.resolve(&template.resources["B"].properties["X"]).map_err(|e| e.0)
    }

    #[test]
    fn functions() {
        let cases = [
            ("!Ref A", json!("a-1")),
            ("!GetAtt A.B.C", json!("A/B.C")),
            ("!Sub '${P}-${A.Arn}-${!P}'", json!("1-A/Arn-${P}")),
            ("!Sub ['${P}${X}', {P: !Ref A, X: 2}]", json!("a-12")),
            ("!Join [',', !Ref L]", json!("x,y")),
            ("!Select [1, !GetAZs '']", json!("two")),
            ("!Split ['-', a-b]", json!(["a", "b"])),
            ("!Base64 ab", json!("YWI=")),
            ("!FindInMap [M, k, v]", json!("found")),
            ("!If [Yes, 1, 2]", json!(1)),
            ("!If [No, 1, 2]", json!(2)),
            ("!If [Both, 1, !Ref L]", json!(["x", "y"])),
            ("!ImportValue e", json!("exported")),
            ("{a: !Ref 'AWS::NoValue', b: [1, !Ref 'AWS::NoValue']}", json!({"b": [1]})),
            ("{Ref: x, b: 2}", json!({"Ref": "x", "b": 2})),
        ];
        for (text, expected) in cases {
            assert_eq!(outcome(text), Ok(Some(expected)), "{text}");
        }
        assert_eq!(outcome("!Ref 'AWS::NoValue'"), Ok(None));
    }

    #[test]
    fn what_cannot_be_resolved() {
        let message = |text| outcome(text).unwrap_err();
        assert_eq!(message("!FindInMap [M, k, w]"), "Template error: Unable to get mapping for M::k::w");
        assert_eq!(
            message("!Select [2, !Ref L]"),
            "Template error: Fn::Select cannot select nonexistent value at index 2"
        );
        assert_eq!(message("!ImportValue f"), "No export named f found.");
        assert!(message("!Join [',', x]").starts_with("Template error: every Fn::Join object requires two parameters"));
        assert!(message("!Foo x").contains("unsupported function: Fn::Foo"));
    }

    #[test]
    fn what_is_written_twice_at_each_level_takes_no_longer() {
        let conditions = (1..60).map(|n| format!("C{n}: !And [!Condition C{0}, !Condition C{0}]", n - 1));
        let text = format!(
            "Conditions: {{C0: !Equals [1, 1], {}}}\nResources: {{A: {{Type: T, Condition: C59}}}}",
            Vec::from_iter(conditions).join(", ")
        );
        let (template, parameters) = (Template::read(&text).unwrap(), Values::new());
        assert_eq!(Scope::new(&template, &parameters, &FakeResolver).holds(Some("C59")), Ok(true));
        let mut value = "x".to_owned();
        for _ in 0..40 {
            value = format!("!Sub ['${{a}}${{a}}', {{a: {value}}}]");
        }
        assert_eq!(outcome(&value).unwrap_err(), "Template error: the template's values have more than 16777216 bytes");
    }

    #[test]
    fn a_condition_of_itself() {
        for condition in ["!Not [!Condition C]", "!Equals [!If [C, a, b], a]"] {
            let text = format!("Conditions: {{C: {condition}}}\nResources: {{A: {{Type: T, Condition: C}}}}");
            let (template, parameters) = (Template::read(&text).unwrap(), Values::new());
            let refused = Scope::new(&template, &parameters, &FakeResolver).holds(Some("C")).unwrap_err();
            assert_eq!(refused.0, "Template error: circular dependency of condition C");
        }
    }

    #[test]
    fn long_chains_and_many_large_lists_are_refused() {
        let chain = (1..2_000).map(|n| format!("C{n}: !Equals [!If [C{}, a, b], a]", n - 1));
        let text = format!(
            "Conditions: {{C0: !Equals [1, 1], {}}}\nResources: {{A: {{Type: T}}}}",
            Vec::from_iter(chain).join(", ")
        );
        let (template, parameters) = (Template::read(&text).unwrap(), Values::new());
        let refused = Scope::new(&template, &parameters, &FakeResolver).holds(Some("C1999")).unwrap_err();
        assert_eq!(refused.0, "Template error: the template's functions are nested too deeply");
        let lists = vec!["!Split [',', !Join [',', !Ref L]]"; 2_000].join(", ");
        let text = format!(
            "Parameters: {{L: {{Type: CommaDelimitedList}}}}\nResources: {{A: {{Type: T, Properties: {{X: [{lists}]}}}}}}"
        );
        let (template, parameters) =
            (Template::read(&text).unwrap(), Values::from([("L".to_owned(), json!(vec![""; 2_000]))]));
        let refused =
            Scope::new(&template, &parameters, &FakeResolver).members(&template.resources["A"].properties).unwrap_err();
        assert!(refused.0.starts_with("Template error: the template's values have more than"));
    }
}
