//! What a managed rule evaluates, and the tests that rules are composed of.

use crate::discovery::DENIED_OPERATIONS;
use crate::prelude::*;
use crate::record::Item;
use breakwater_descriptions::json::{select, unix_ms};
use breakwater_types::Scope;

const DAY_MS: f64 = 86_400_000.0;

/// A path that starts with `/` leads into the configuration. Any other starts with the name of a supplementary entry.
type Path = &'static str;
type ParameterName = &'static str;

/// Those with a parameter pass if the rule doesn't have it.
#[derive(Clone, Copy)]
pub enum Test {
    /// A value at the path has this text.
    Is(Path, &'static str),
    IsOneOf(Path, &'static [&'static str]),
    /// A value at the path isn't empty.
    Has(Path),
    /// A value at the path is an element of a comma-separated parameter.
    Listed(Path, ParameterName),
    /// The same for a customer managed key, by its id or ARN.
    KeyListed(Path, ParameterName),
    AtLeast(Path, ParameterName),
    AtMost(Path, ParameterName),
    /// No time at the path is older than a number of days.
    Within(Path, ParameterName),
    /// Passes only if the parameter is `true`.
    Flag(ParameterName),
    Not(&'static Test),
    All(&'static [Test]),
    Any(&'static [Test]),
    Function(fn(&Subject<'_>) -> bool),
    /// The region lacks the feature, so no resource has it.
    Unavailable,
}

/// The input of an evaluation: an item, its parsed configuration, and the rule's parameters.
pub struct Subject<'i> {
    pub item: &'i Item,
    pub configuration: Value,
    pub parameters: &'i Map<String, Value>,
    /// The account and Region of the resource.
    pub scope: &'i Scope,
    pub now_unix_ms: i64,
}

/// Returns a value as a string, because numbers and booleans are often written as strings.
pub fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.trim().to_owned()),
        value => Some(value.to_string()),
    }
}

pub fn as_number(value: &Value) -> Option<f64> {
    scalar_text(value)?.parse().ok()
}

fn is_empty(value: &Value) -> bool {
    value == "" || value.as_array().is_some_and(Vec::is_empty) || value.as_object().is_some_and(Map::is_empty)
}

impl<'i> Subject<'i> {
    pub fn new(scope: &'i Scope, item: &'i Item, parameters: &'i Map<String, Value>, now_unix_ms: i64) -> Self {
        let configuration = serde_json::from_str(&item.configuration).unwrap_or_default();
        Subject { item, configuration, parameters, scope, now_unix_ms }
    }

    pub(super) fn values(&self, path: &str) -> Vec<Value> {
        let (entry, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
        let parsed: Option<Value> = self.item.supplementary.get(entry).and_then(|text| serde_json::from_str(text).ok());
        let root = if entry.is_empty() { Some(&self.configuration) } else { parsed.as_ref() };
        root.into_iter().flat_map(|root| select(root, rest)).cloned().collect()
    }

    /// Returns the first value at a path, or null.
    pub(super) fn value(&self, path: &str) -> Value {
        self.values(path).into_iter().next().unwrap_or_default()
    }

    pub(super) fn texts(&self, path: &str) -> Vec<String> {
        self.values(path).iter().filter_map(scalar_text).collect()
    }

    /// An empty parameter counts as absent, because templates pass those that they leave unset.
    pub(super) fn parameter(&self, name: &str) -> Option<String> {
        scalar_text(self.parameters.get(name)?).filter(|text| !text.is_empty())
    }

    pub(super) fn number(&self, name: &str) -> Option<f64> {
        self.parameter(name)?.parse().ok()
    }

    pub(super) fn flag(&self, name: &str) -> Option<bool> {
        self.parameter(name).map(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Returns the elements of a comma-separated parameter.
    pub(super) fn list(&self, name: &str) -> Vec<String> {
        let list = self.parameter(name).unwrap_or_default();
        list.split(',').map(str::trim).filter(|one| !one.is_empty()).map(str::to_owned).collect()
    }

    /// Whether an element of a comma-separated parameter matches, or the rule doesn't have the parameter.
    pub(super) fn allows(&self, name: &str, matches: impl Fn(&str) -> bool) -> bool {
        let list = self.list(name);
        list.is_empty() || list.iter().any(|one| matches(one))
    }

    pub(super) fn is_within_days(&self, time_unix_ms: i64, name: &str) -> bool {
        self.number(name).is_none_or(|days| self.now_unix_ms.saturating_sub(time_unix_ms) as f64 <= days * DAY_MS)
    }

    pub(super) fn has_enough_zones(&self) -> bool {
        self.values("/availabilityZones/*").len() as f64 >= self.number("minAvailabilityZones").unwrap_or(2.0)
    }

    pub(super) fn is_related_to(&self, kind: &str) -> bool {
        self.item.relationships.iter().any(|relationship| relationship.kind == kind)
    }

    pub(super) fn was_denied(&self, operation: &str) -> bool {
        select(&self.value(DENIED_OPERATIONS), "/*").into_iter().any(|denied| denied == operation)
    }

    /// Whether the KMS key at a path is customer managed and, if the rule has the parameter, one of its keys.
    pub(super) fn has_customer_key(&self, path: &str, name: &str) -> bool {
        self.texts(path).iter().filter(|key| !key.contains("alias/aws/")).any(|key| {
            self.allows(name, |one| {
                one == key || one.ends_with(&format!("/{key}")) || key.ends_with(&format!(":key/{one}"))
            })
        })
    }

    fn compares(&self, path: &str, name: &str, holds: fn(&f64, &f64) -> bool) -> bool {
        self.number(name).is_none_or(|bound| as_number(&self.value(path)).is_some_and(|value| holds(&value, &bound)))
    }

    pub(super) fn passes(&self, test: Test) -> bool {
        match test {
            Test::Is(path, expected) => self.texts(path).iter().any(|text| text == expected),
            Test::IsOneOf(path, expected) => self.texts(path).iter().any(|text| expected.contains(&text.as_str())),
            Test::Has(path) => !self.values(path).iter().all(is_empty),
            Test::Listed(path, name) => self.allows(name, |one| self.texts(path).iter().any(|text| text == one)),
            Test::KeyListed(path, name) => self.parameter(name).is_none() || self.has_customer_key(path, name),
            Test::AtLeast(path, name) => self.compares(path, name, f64::ge),
            Test::AtMost(path, name) => self.compares(path, name, f64::le),
            Test::Within(path, name) => {
                self.values(path).iter().filter_map(unix_ms).all(|time| self.is_within_days(time, name))
            }
            Test::Flag(name) => self.flag(name) == Some(true),
            Test::Not(test) => !self.passes(*test),
            Test::All(tests) => tests.iter().all(|test| self.passes(*test)),
            Test::Any(tests) => tests.iter().any(|test| self.passes(*test)),
            Test::Function(function) => function(self),
            Test::Unavailable => false,
        }
    }
}
