//! The WHERE clause. A comparison holds if any value of its property satisfies it, as lists have several.

use crate::Path;
use serde_json::Value;
use std::cmp::Ordering;

#[derive(Debug)]
pub enum Condition {
    All(Vec<Condition>),
    Any(Vec<Condition>),
    Not(Box<Condition>),
    Property(Path, Test),
}

#[derive(Debug)]
pub enum Test {
    /// The value's order relative to the literal is one of these.
    Compare(&'static [Ordering], Value),
    In(Vec<Value>),
    Between(Value, Value),
    Like(Vec<char>),
}

/// Returns the values of a property, with the elements of every list on its path.
pub fn values<'d>(document: &'d Value, path: &[String]) -> Vec<&'d Value> {
    match (document, path) {
        (Value::Array(all), _) => all.iter().flat_map(|element| values(element, path)).collect(),
        (Value::Null, _) => Vec::new(),
        (_, []) => vec![document],
        (_, [name, rest @ ..]) => document.get(name).map(|member| values(member, rest)).unwrap_or_default(),
    }
}

pub fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok()).filter(|number: &f64| number.is_finite())
}

/// A string is converted if the other value is a number or a boolean.
fn compare(value: &Value, literal: &Value) -> Option<Ordering> {
    let boolean = |value: &Value| value.as_bool().or_else(|| value.as_str()?.parse().ok());
    match (value, literal) {
        (Value::String(value), Value::String(literal)) => Some(value.cmp(literal)),
        (Value::Bool(_), _) | (_, Value::Bool(_)) => Some(boolean(value)?.cmp(&boolean(literal)?)),
        _ => number(value)?.partial_cmp(&number(literal)?),
    }
}

/// `%` matches any characters, and `_` one. Only the last `%` is tried again, so no pattern takes exponential time.
fn is_like(text: &str, pattern: &[char]) -> bool {
    let (mut rest, mut at, mut retry) = (text.chars(), 0, None);
    loop {
        if pattern.get(at) == Some(&'%') {
            at += 1;
            retry = Some((rest.clone(), at));
            continue;
        }
        let Some(next) = rest.next() else { return at == pattern.len() };
        if pattern.get(at).is_some_and(|expected| *expected == '_' || *expected == next) {
            at += 1;
            continue;
        }
        let Some((start, after_wildcard)) = &mut retry else { return false };
        start.next();
        (rest, at) = (start.clone(), *after_wildcard);
    }
}

impl Test {
    fn accepts(&self, value: &Value) -> bool {
        let is = |literal, expected: fn(Ordering) -> bool| compare(value, literal).is_some_and(expected);
        match self {
            Test::Compare(orders, literal) => compare(value, literal).is_some_and(|order| orders.contains(&order)),
            Test::In(literals) => literals.iter().any(|literal| is(literal, Ordering::is_eq)),
            Test::Between(low, high) => is(low, Ordering::is_ge) && is(high, Ordering::is_le),
            Test::Like(pattern) => value.as_str().is_some_and(|text| is_like(text, pattern)),
        }
    }
}

impl Condition {
    pub fn holds(&self, document: &Value) -> bool {
        match self {
            Condition::All(all) => all.iter().all(|one| one.holds(document)),
            Condition::Any(all) => all.iter().any(|one| one.holds(document)),
            Condition::Not(condition) => !condition.holds(document),
            Condition::Property(path, test) => values(document, path).into_iter().any(|value| test.accepts(value)),
        }
    }
}
