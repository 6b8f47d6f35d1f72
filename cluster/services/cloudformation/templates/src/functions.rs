//! Evaluates the intrinsic functions.

use crate::budget::{Budget, STEP_BYTES};
use crate::scalars::text;
use crate::sub::{Part, parts};
use crate::{Resource, Template, TemplateError, Values, cidr, invalid};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Map, Value};
use std::ops::Deref;

const FUNCTIONS: [&str; 16] = [
    "Fn::And",
    "Fn::Base64",
    "Fn::Cidr",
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

/// A value that isn't known before a change set is executed, as AWS shows it. It can stand for a list too.
pub const UNKNOWN: &str = "{{changeSet:KNOWN_AFTER_APPLY}}";

/// Whether a value is [`UNKNOWN`], or has such a part.
pub fn has_unknown(value: &Value) -> bool {
    match value {
        Value::Array(values) => values.iter().any(has_unknown),
        Value::Object(members) => members.values().any(has_unknown),
        value => value == UNKNOWN,
    }
}

/// Why a function has no result.
pub(crate) enum Halt {
    /// It depends on a value that isn't known.
    Unknown,
    Invalid(TemplateError),
}

impl From<TemplateError> for Halt {
    fn from(e: TemplateError) -> Halt {
        Halt::Invalid(e)
    }
}

pub(crate) fn halt<T>(message: impl Into<String>) -> Result<T, Halt> {
    Err(Halt::Invalid(TemplateError(message.into())))
}

/// Everything that functions can refer to outside of the template.
pub trait Resolver {
    /// The result of `Ref` for a resource, or for a pseudo parameter other than `AWS::NoValue`.
    fn reference(&self, name: &str) -> Option<Value>;
    fn attribute(&self, resource: &str, attribute: &str) -> Result<Value, TemplateError>;
    fn import(&self, export: &str) -> Option<String>;
    fn zones(&self) -> Vec<String>;

    /// Whether references and attributes may be [`UNKNOWN`]. The result of a function that needs one is unknown too.
    fn has_unknowns(&self) -> bool {
        false
    }
}

pub struct Scope<'a> {
    pub(crate) template: &'a Template,
    pub(crate) parameters: &'a Values,
    resolver: &'a dyn Resolver,
    pub(crate) budget: ScopeBudget<'a>,
}

pub(crate) enum ScopeBudget<'a> {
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

    pub(crate) fn copy(&self, value: &Value) -> Resolved {
        self.budget.reserve_copy(value)?;
        Ok(value.clone())
    }

    /// Accounts for a value from outside of the template, whose size its source limits.
    pub(crate) fn counted(&self, value: Value) -> Resolved {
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
            (1, Some((name, argument))) if name == "Ref" || name.starts_with("Fn::") => {
                match self.function(name, argument) {
                    Ok(value) => Ok(value),
                    Err(Halt::Unknown) => Ok(Some(UNKNOWN.into())),
                    Err(Halt::Invalid(e)) => Err(e),
                }
            }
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

    fn function(&self, name: &str, argument: &Value) -> Result<Option<Value>, Halt> {
        let list = argument.as_array().map_or(&[][..], |list| &list[..]);
        let resolved = match (name, argument, list) {
            ("Ref", Value::String(name), _) => return Ok(self.reference(name)?),
            ("Fn::If", _, [Value::String(condition), yes, no]) => {
                return Ok(self.resolve(if self.condition(condition)? { yes } else { no })?);
            }
            ("Fn::GetAtt", Value::String(text), _) => match text.split_once('.') {
                Some((resource, attribute)) => self.counted(self.resolver.attribute(resource, attribute)?)?,
                None => {
                    return halt(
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
            ("Fn::FindInMap", _, [map, first, second]) => return self.find_in_map([map, first, second], None),
            ("Fn::FindInMap", _, [map, first, second, more]) if self.template.has_extensions() => {
                let Some(default) = more.get("DefaultValue") else {
                    return halt("Template error: the fourth argument of Fn::FindInMap must be a DefaultValue");
                };
                return self.find_in_map([map, first, second], Some(default));
            }
            ("Fn::Cidr", _, [block, count, bits]) => {
                let [block, count, bits] = [self.text(block, name)?, self.text(count, name)?, self.text(bits, name)?];
                self.counted(cidr::subnets(&block, &count, &bits)?.into())?
            }
            ("Fn::Length", values, _) if self.template.has_extensions() => match self.list(values)? {
                Some(values) => values.len().into(),
                None => return halt("Template error: Fn::Length requires a list"),
            },
            ("Fn::ToJsonString", input, _) if self.template.has_extensions() => self.json_string(input)?,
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
                    None => return halt(format!("No export named {export} found.")),
                }
            }
            ("Fn::And" | "Fn::Or" | "Fn::Not" | "Fn::Equals", ..) => {
                return halt(format!("Template error: {name} cannot be partially collapsed"));
            }
            _ if FUNCTIONS.contains(&name) => return halt(format!("Template error: {name} object is malformed")),
            _ => {
                return halt(format!(
                    "Template format error: Encountered unsupported function: {name} Supported functions are: [{}]",
                    FUNCTIONS.join(", ")
                ));
            }
        };
        Ok(Some(resolved))
    }

    fn known(&self, value: Option<Value>) -> Result<Option<Value>, Halt> {
        match self.resolver.has_unknowns() && value.as_ref().is_some_and(has_unknown) {
            true => Err(Halt::Unknown),
            false => Ok(value),
        }
    }

    /// Evaluates an argument that must be a list. Its elements may be unknown.
    fn list(&self, value: &Value) -> Result<Option<Vec<Value>>, Halt> {
        match self.resolve(value)? {
            Some(Value::Array(values)) => Ok(Some(values)),
            other => self.known(other).map(|_| None),
        }
    }

    fn find_in_map(&self, keys: [&Value; 3], default: Option<&Value>) -> Result<Option<Value>, Halt> {
        let [map, first, second] = keys.map(|key| self.text(key, "Fn::FindInMap"));
        let (map, first, second) = (map?, first?, second?);
        match (self.template.mappings.get(&map).and_then(|map| map.get(&first)?.get(&second)), default) {
            (Some(found), _) => Ok(Some(self.copy(found)?)),
            (None, Some(default)) => Ok(self.resolve(default)?),
            (None, None) => halt(format!("Template error: Unable to get mapping for {map}::{first}::{second}")),
        }
    }

    fn json_string(&self, input: &Value) -> Result<Value, Halt> {
        let Some(value @ (Value::Array(_) | Value::Object(_))) = self.known(self.resolve(input)?)? else {
            return halt("Template error: Fn::ToJsonString requires an object or a list");
        };
        // The escape of a byte has at most six.
        (0..6).try_for_each(|_| self.budget.reserve_copy(&value))?;
        Ok(value.to_string().into())
    }

    /// Evaluates an argument that must be a string.
    fn text(&self, value: &Value, function: &str) -> Result<String, Halt> {
        match self.known(self.resolve(value)?)?.as_ref().and_then(text) {
            Some(text) => Ok(text),
            None => {
                halt(format!("Template error: every {function} object requires a string where it has another value"))
            }
        }
    }

    fn sub(&self, input: &str, given: &Map<String, Value>) -> Result<Value, Halt> {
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
            match self.known(value)?.as_ref().and_then(text) {
                Some(text) => out.push_str(&text),
                None => return halt(format!("Template error: Fn::Sub expects a string for {name}")),
            }
        }
        Ok(out.into())
    }

    fn join(&self, delimiter: &Value, parts: &Value) -> Result<Value, Halt> {
        let all = match (delimiter, self.known(self.resolve(parts)?)?) {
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
            None => halt(
                "Template error: every Fn::Join object requires two parameters, (1) a string delimiter and (2) a list of strings to \
                 be joined or a function that returns a list of strings (such as Fn::GetAZs) to be joined.",
            ),
        }
    }

    fn select(&self, index: &Value, values: &Value) -> Result<Value, Halt> {
        let index = self.text(index, "Fn::Select")?;
        let Some(mut values) = self.list(values)? else {
            return halt(
                "Template error: Fn::Select requires a list argument with two elements: an integer index and a list",
            );
        };
        match index.parse::<usize>().ok().and_then(|at| values.get_mut(at)) {
            Some(value) => Ok(value.take()),
            None => halt(format!("Template error: Fn::Select cannot select nonexistent value at index {index}")),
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
pub(crate) fn plain(value: Value) -> Value {
    text(&value).map_or(value, Value::String)
}

#[cfg(test)]
mod tests;
