//! The declarations of a document's parameters, and the checks of their values.

use crate::placeholders::{Substitution, is_parameter_name};
use crate::syntax::{check_keys, scalar_text};
use crate::{Bound, Given, Invalid, invalid};
use breakwater_evaluation::Budget;
use breakwater_patterns::Pattern;
use serde_json::Value;
use std::ops::RangeInclusive;

const PROPERTIES: &[&str] = &[
    "type",
    "description",
    "default",
    "allowedValues",
    "allowedPattern",
    "displayType",
    "minItems",
    "maxItems",
    "minChars",
    "maxChars",
    "interpolationType",
];

/// The type of a value, or of a list's items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ItemType {
    Text,
    Integer,
    Boolean,
    Map,
}

impl ItemType {
    /// Returns the type of the items, and whether there can be several.
    fn of(type_name: &str) -> Option<(ItemType, bool)> {
        Some(match type_name {
            "String" | "AWS::EC2::Instance::Id" | "AWS::IAM::Role::Arn" | "AWS::S3::Bucket::Name" => {
                (ItemType::Text, false)
            }
            "StringList"
            | "List<AWS::EC2::Instance::Id>"
            | "List<AWS::IAM::Role::Arn>"
            | "List<AWS::S3::Bucket::Name>" => (ItemType::Text, true),
            "Integer" => (ItemType::Integer, false),
            "Boolean" => (ItemType::Boolean, false),
            "StringMap" => (ItemType::Map, false),
            "MapList" => (ItemType::Map, true),
            _ => return None,
        })
    }

    /// Requests give every value as text, and maps as JSON.
    fn convert(self, value: &Value) -> Option<Value> {
        match (self, value) {
            (ItemType::Map, Value::Object(_)) => Some(value.clone()),
            (ItemType::Map, _) => serde_json::from_str(value.as_str()?).ok().filter(Value::is_object),
            (ItemType::Text, _) => scalar_text(value).map(Value::from),
            (ItemType::Integer, _) => scalar_text(value)?.parse::<i64>().ok().map(Value::from),
            (ItemType::Boolean, _) => scalar_text(value)?.to_ascii_lowercase().parse::<bool>().ok().map(Value::from),
        }
    }
}

#[derive(Clone, Debug)]
pub struct Parameter {
    pub name: String,
    /// As `StringList`.
    pub type_name: String,
    pub description: Option<String>,
    /// As the document has it. A parameter without one is required.
    pub default: Option<Value>,
    /// `interpolationType: ENV_VAR`: scripts get the value in a variable, and never in their text.
    pub is_environment_variable: bool,
    item_type: ItemType,
    is_list: bool,
    allowed_values: Option<Vec<Value>>,
    allowed_pattern: Option<String>,
    item_count: RangeInclusive<usize>,
    char_count: RangeInclusive<usize>,
}

pub fn declarations(section: &Value) -> Result<Vec<Parameter>, Invalid> {
    let budget = Budget::default();
    match section {
        Value::Null => Ok(Vec::new()),
        Value::Object(all) => all.iter().map(|(name, one)| Parameter::parse(name, one, &budget)).collect(),
        _ => invalid("\"parameters\" must be a map from names to declarations."),
    }
}

impl Parameter {
    fn parse(name: &str, declaration: &Value, budget: &Budget) -> Result<Parameter, Invalid> {
        let owner = format!("Parameter {name:?}");
        let wrong = |problem: &str| Invalid(format!("{owner} {problem}."));
        if !is_parameter_name(name) {
            return Err(wrong("must have a name of letters, digits and underscores"));
        }
        check_keys(declaration, PROPERTIES, &owner)?;
        let property = |key: &str| Some(&declaration[key]).filter(|value| !value.is_null());
        let type_name = declaration["type"].as_str().ok_or_else(|| wrong("has no type"))?;
        let (item_type, is_list) =
            ItemType::of(type_name).ok_or_else(|| wrong(&format!("has the unknown type {type_name:?}")))?;
        let count = |key: &str, default: usize| match property(key) {
            Some(value) => scalar_text(value)
                .and_then(|text| text.parse().ok())
                .ok_or_else(|| wrong(&format!("needs a whole number as {key}"))),
            None => Ok(default),
        };
        let allowed_values = property("allowedValues").map(|values| {
            let converted = values.as_array().and_then(|all| all.iter().map(|one| item_type.convert(one)).collect());
            converted.ok_or_else(|| wrong("needs a list of values of its type as allowedValues"))
        });
        let allowed_pattern = property("allowedPattern").map(|pattern| {
            let text = scalar_text(pattern).ok_or_else(|| wrong("needs text in quotes as allowedPattern"))?;
            Pattern::new(&text, budget).map_err(|e| wrong(&format!("has an invalid allowedPattern: {e}")))?;
            Ok(text)
        });
        let is_environment_variable = match property("interpolationType") {
            None => false,
            Some(value) if value == "ENV_VAR" && type_name == "String" => true,
            Some(_) => return Err(wrong("can have only ENV_VAR as interpolationType, and only with the type String")),
        };
        let parameter = Parameter {
            name: name.to_owned(),
            type_name: type_name.to_owned(),
            description: scalar_text(&declaration["description"]),
            default: property("default").cloned(),
            is_environment_variable,
            item_type,
            is_list,
            allowed_values: allowed_values.transpose()?,
            allowed_pattern: allowed_pattern.transpose()?,
            item_count: count("minItems", 0)?..=count("maxItems", usize::MAX)?,
            char_count: count("minChars", 0)?..=count("maxChars", usize::MAX)?,
        };
        let is_deferred = |default: &Value| default.as_str().is_some_and(|text| text.contains("{{"));
        match &parameter.default {
            Some(default) if !is_deferred(default) && parameter.convert(default).is_none() => {
                Err(wrong(&format!("has a default that is not of the type {type_name}")))
            }
            _ => Ok(parameter),
        }
    }

    fn convert(&self, value: &Value) -> Option<Value> {
        match value {
            _ if !self.is_list => self.item_type.convert(value),
            Value::Array(items) => items.iter().map(|item| self.item_type.convert(item)).collect(),
            Value::String(text) if text.is_empty() => Some(Value::Array(Vec::new())),
            _ => self.item_type.convert(value).map(|item| Value::Array(vec![item])),
        }
    }

    fn refuse<T>(&self, problem: &str) -> Result<T, Invalid> {
        invalid(format!("Parameter \"{}\" {problem}.", self.name))
    }

    /// The given value or the default, before Parameter Store's values are inserted.
    pub(crate) fn unresolved(&self, given: &Given) -> Result<Value, Invalid> {
        // A map is parsed first, so that an inserted value can't change its structure.
        let item = |text: &String| {
            let text = Value::from(text.as_str());
            if self.item_type == ItemType::Map { ItemType::Map.convert(&text).unwrap_or(text) } else { text }
        };
        match given.get(&self.name).map(Vec::as_slice) {
            Some(values) if self.is_list => Ok(values.iter().map(item).collect()),
            Some([value]) => Ok(item(value)),
            Some([_, _, ..]) => self.refuse(&format!("has the type {}, and takes one value", self.type_name)),
            Some([]) | None => self.default.clone().map_or_else(|| self.refuse("requires a value"), Ok),
        }
    }

    pub(crate) fn bind(
        &self,
        given: &Given,
        substitution: &mut Substitution<'_>,
        budget: &Budget,
    ) -> Result<Value, Invalid> {
        let resolved = substitution.apply(&self.unresolved(given)?, &Bound::new())?;
        let Some(value) = self.convert(&resolved) else {
            return self.refuse(&format!("needs a value of the type {}", self.type_name));
        };
        // Authors use a default outside the constraints, usually an empty one, to make a parameter optional.
        if self.default.as_ref().and_then(|default| self.convert(default)).as_ref() == Some(&value) {
            return Ok(value);
        }
        let items = value.as_array().map_or(std::slice::from_ref(&value), Vec::as_slice);
        if self.is_list && !self.item_count.contains(&items.len()) {
            return self.refuse(&format!("must have {} items", describe_range(&self.item_count)));
        }
        self.check_items(items, budget).map(|()| value.clone())
    }

    fn check_items(&self, items: &[Value], budget: &Budget) -> Result<(), Invalid> {
        if budget.charge(items.len().saturating_mul(self.allowed_values.as_ref().map_or(0, Vec::len))).is_err() {
            return self.refuse("has too many items to be checked against its allowedValues");
        }
        if let Some(allowed) = &self.allowed_values
            && !items.iter().all(|item| allowed.contains(item))
        {
            return self.refuse(&format!("must be one of {}", Value::from(allowed.clone())));
        }
        let texts: Vec<String> =
            items.iter().map(|item| scalar_text(item).unwrap_or_else(|| item.to_string())).collect();
        if !texts.iter().all(|text| self.char_count.contains(&text.chars().count())) {
            return self.refuse(&format!("must have {} characters", describe_range(&self.char_count)));
        }
        let Some(source) = &self.allowed_pattern else { return Ok(()) };
        let unchecked = |e| Invalid(format!("Parameter \"{}\" could not be checked: {e}.", self.name));
        let pattern = Pattern::new(source, budget).map_err(unchecked)?;
        for text in &texts {
            if !pattern.matches(text, budget).map_err(unchecked)? {
                return self.refuse(&format!("must match the pattern {source}"));
            }
        }
        Ok(())
    }
}

fn describe_range(range: &RangeInclusive<usize>) -> String {
    match (*range.start(), *range.end()) {
        (min, usize::MAX) => format!("at least {min}"),
        (min, max) => format!("{min} to {max}"),
    }
}
