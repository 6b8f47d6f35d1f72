//! The WHERE clause. A comparison holds if any value of its property satisfies it, as lists have several.

use crate::Path;
use breakwater_evaluation::{Budget, Exceeded};
use serde_json::Value;
use std::cmp::Ordering;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

const BYTES_PER_STEP: usize = 32;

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
pub fn values<'d>(document: &'d Value, path: &[String], budget: &Budget) -> Result<Vec<&'d Value>, Exceeded> {
    let mut found = Vec::new();
    collect(document, path, budget, &mut found).map(|()| found)
}

/// Whether the rest of a path names a string itself. AWS's schemas have `state.value` for a volume's `state`, because
/// that of an instance is an object, and one index has the properties of all types.
pub fn is_value_of(value: &Value, path: &[String]) -> bool {
    value.is_string() && path == ["value"]
}

fn collect<'d>(value: &'d Value, path: &[String], budget: &Budget, found: &mut Vec<&'d Value>) -> Result<(), Exceeded> {
    budget.charge(1 + path.first().map_or(0, String::len) / BYTES_PER_STEP)?;
    match (value, path) {
        (Value::Array(all), _) => all.iter().try_for_each(|element| collect(element, path, budget, found))?,
        (Value::Null, _) => {}
        (_, []) => found.push(value),
        _ if is_value_of(value, path) => found.push(value),
        (_, [name, rest @ ..]) => value.get(name).map_or(Ok(()), |member| collect(member, rest, budget, found))?,
    }
    Ok(())
}

/// The steps of comparing a scalar, or of reading it as a number.
pub fn text_steps(value: &Value) -> usize {
    1 + value.as_str().or_else(|| Some(value.as_number()?.as_str())).map_or(0, str::len) / BYTES_PER_STEP
}

pub fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok()).filter(|number: &f64| number.is_finite())
}

fn unix_seconds(value: &Value) -> Option<f64> {
    Some(OffsetDateTime::parse(value.as_str()?, &Rfc3339).ok()?.unix_timestamp() as f64)
}

/// A string is converted if the other value is a number or a boolean. Older items have their times in seconds.
fn compare(value: &Value, literal: &Value) -> Option<Ordering> {
    let boolean = |value: &Value| value.as_bool().or_else(|| value.as_str()?.parse().ok());
    let number = |value: &Value| number(value).or_else(|| unix_seconds(value));
    match (value, literal) {
        (Value::String(value), Value::String(literal)) => Some(value.cmp(literal)),
        (Value::Bool(_), _) | (_, Value::Bool(_)) => Some(boolean(value)?.cmp(&boolean(literal)?)),
        _ => number(value)?.partial_cmp(&number(literal)?),
    }
}

/// `%` matches any characters, and `_` one. Only the last `%` is tried again, so no pattern takes exponential time.
fn is_like(text: &str, pattern: &[char], budget: &Budget) -> Result<bool, Exceeded> {
    let (mut rest, mut at, mut retry) = (text.chars(), 0, None);
    loop {
        budget.charge(1)?;
        if pattern.get(at) == Some(&'%') {
            at += 1;
            retry = Some((rest.clone(), at));
            continue;
        }
        let Some(next) = rest.next() else { return Ok(at == pattern.len()) };
        if pattern.get(at).is_some_and(|expected| *expected == '_' || *expected == next) {
            at += 1;
            continue;
        }
        let Some((start, after_wildcard)) = &mut retry else { return Ok(false) };
        start.next();
        (rest, at) = (start.clone(), *after_wildcard);
    }
}

/// Returns whether any of the outcomes is `expected`. It stops at the first that is, or that fails.
fn any_is(expected: bool, mut outcomes: impl Iterator<Item = Result<bool, Exceeded>>) -> Result<bool, Exceeded> {
    Ok(outcomes.find(|outcome| *outcome != Ok(!expected)).transpose()?.is_some())
}

impl Test {
    fn accepts(&self, value: &Value, budget: &Budget) -> Result<bool, Exceeded> {
        let order = |literal| budget.charge(text_steps(value) + text_steps(literal)).map(|()| compare(value, literal));
        let is = |literal, expected: fn(Ordering) -> bool| order(literal).map(|order| order.is_some_and(expected));
        match self {
            Test::Compare(orders, literal) => Ok(order(literal)?.is_some_and(|order| orders.contains(&order))),
            Test::In(literals) => any_is(true, literals.iter().map(|literal| is(literal, Ordering::is_eq))),
            Test::Between(low, high) => Ok(is(low, Ordering::is_ge)? && is(high, Ordering::is_le)?),
            Test::Like(pattern) => value.as_str().map_or(Ok(false), |text| is_like(text, pattern, budget)),
        }
    }
}

impl Condition {
    pub fn holds(&self, document: &Value, budget: &Budget) -> Result<bool, Exceeded> {
        match self {
            Condition::All(all) => Ok(!any_is(false, all.iter().map(|one| one.holds(document, budget)))?),
            Condition::Any(all) => any_is(true, all.iter().map(|one| one.holds(document, budget))),
            Condition::Not(condition) => Ok(!condition.holds(document, budget)?),
            Condition::Property(path, test) => {
                any_is(true, values(document, path, budget)?.into_iter().map(|value| test.accepts(value, budget)))
            }
        }
    }
}
