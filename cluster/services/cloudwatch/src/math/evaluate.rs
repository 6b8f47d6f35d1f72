//! Evaluates an expression over series.

use super::functions;
use super::parse::{Expression, Operator};
use super::scope::Scope;
use std::collections::BTreeMap;

/// A series counts as this many points more than it has, for its allocations and its part of a response.
const LINE_POINTS: usize = 64;
const POINT_BYTES: usize = 16;

/// A series with its label.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct Line {
    pub label: String,
    pub period_s: i64,
    pub points: BTreeMap<i64, f64>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Number(f64),
    Series(Line),
    List(Vec<Line>),
    Text(String),
}

impl Line {
    /// Returns its memory, in points.
    pub fn size(&self) -> usize {
        Line::size_of(&self.label, self.points.len())
    }

    pub fn size_of(label: &str, points: usize) -> usize {
        LINE_POINTS + label.len() / POINT_BYTES + points
    }
}

impl Value {
    /// Returns its memory, in points.
    pub fn size(&self) -> usize {
        match self {
            Value::Number(_) => 1,
            Value::Series(line) => line.size(),
            Value::List(lines) => 1 + lines.iter().map(Line::size).sum::<usize>(),
            Value::Text(text) => 1 + text.len() / POINT_BYTES,
        }
    }
}

/// Each step reserves the size of its result before it computes it. On return, only the value itself remains reserved.
pub(super) fn evaluate(expression: &Expression, scope: &Scope<'_>) -> Result<Value, String> {
    let (budget, before) = (scope.budget, scope.budget.reserved());
    let apply = |operator, left: Value, right: Value| {
        budget.reserve(combined_size(&left, &right))?;
        let value = combine(operator, left, right)?;
        budget.hold(before + value.size()).map(|()| value)
    };
    budget.spend(1)?;
    let value = match expression {
        Expression::Number(number) => Value::Number(*number),
        Expression::Text(text) => Value::Text(text.clone()),
        Expression::Id(id) => scope.find(id)?,
        Expression::Negative(inner) => apply(Operator::Subtract, Value::Number(0.0), evaluate(inner, scope)?)?,
        Expression::Chain(first, rest) => {
            let mut left = evaluate(first, scope)?;
            for (operator, right) in rest {
                left = apply(*operator, left, evaluate(right, scope)?)?;
            }
            left
        }
        Expression::List(all) => {
            let mut lines = Vec::new();
            for one in all {
                match evaluate(one, scope)? {
                    Value::Series(line) => lines.push(line),
                    Value::List(more) => lines.extend(more),
                    Value::Number(_) | Value::Text(_) => return Err("an array can only contain metrics".to_owned()),
                }
            }
            Value::List(lines)
        }
        Expression::Call(name, arguments) => {
            let arguments =
                arguments.iter().map(|argument| evaluate(argument, scope)).collect::<Result<Vec<_>, _>>()?;
            // Functions that return more than they are given reserve that themselves.
            budget.reserve(arguments.iter().map(Value::size).sum())?;
            functions::call(name, arguments, scope)?
        }
    };
    budget.hold(before + value.size())?;
    Ok(value)
}

/// An upper bound on the size of what [`combine`] returns.
fn combined_size(left: &Value, right: &Value) -> usize {
    match (left, right) {
        (Value::List(lines), Value::Series(line)) | (Value::Series(line), Value::List(lines)) => {
            lines.iter().map(|other| other.size() + line.size()).sum()
        }
        _ => left.size() + right.size(),
    }
}

fn compute(operator: Operator, a: f64, b: f64) -> Option<f64> {
    let truth = |is: bool| if is { 1.0 } else { 0.0 };
    let value = match operator {
        Operator::Or => truth(a != 0.0 || b != 0.0),
        Operator::And => truth(a != 0.0 && b != 0.0),
        Operator::Equal => truth(a == b),
        Operator::Unequal => truth(a != b),
        Operator::Less => truth(a < b),
        Operator::LessOrEqual => truth(a <= b),
        Operator::Greater => truth(a > b),
        Operator::GreaterOrEqual => truth(a >= b),
        Operator::Add => a + b,
        Operator::Subtract => a - b,
        Operator::Multiply => a * b,
        Operator::Divide => a / b,
        Operator::Power => a.powf(b),
    };
    // A division by zero, for example, has no result.
    value.is_finite().then_some(value)
}

/// A point that is missing from one series counts as 0.
fn joined(operator: Operator, a: &Line, b: &Line) -> Line {
    let times: std::collections::BTreeSet<i64> = a.points.keys().chain(b.points.keys()).copied().collect();
    let at = |line: &Line, time| line.points.get(&time).copied().unwrap_or(0.0);
    let points = times.into_iter().filter_map(|time| Some((time, compute(operator, at(a, time), at(b, time))?)));
    Line { label: a.label.clone(), period_s: a.period_s.max(b.period_s), points: points.collect() }
}

/// Maps the values of a series, and drops points that have no finite result.
pub(super) fn each(line: &Line, value: impl Fn(f64) -> Option<f64>) -> Line {
    let points = line.points.iter().filter_map(|(at, old)| Some((*at, value(*old).filter(|new| new.is_finite())?)));
    Line { label: line.label.clone(), period_s: line.period_s, points: points.collect() }
}

pub(super) fn combine(operator: Operator, left: Value, right: Value) -> Result<Value, String> {
    Ok(match (left, right) {
        (Value::Text(_), _) | (_, Value::Text(_)) => return Err("a string is not a valid operand".to_owned()),
        (Value::Number(a), Value::Number(b)) => {
            Value::Number(compute(operator, a, b).ok_or_else(|| "division by zero".to_owned())?)
        }
        (Value::Series(a), Value::Number(b)) => Value::Series(each(&a, |a| compute(operator, a, b))),
        (Value::Number(a), Value::Series(b)) => Value::Series(each(&b, |b| compute(operator, a, b))),
        (Value::Series(a), Value::Series(b)) => Value::Series(joined(operator, &a, &b)),
        (Value::List(all), Value::Number(b)) => {
            Value::List(all.iter().map(|a| each(a, |a| compute(operator, a, b))).collect())
        }
        (Value::Number(a), Value::List(all)) => {
            Value::List(all.iter().map(|b| each(b, |b| compute(operator, a, b))).collect())
        }
        (Value::List(all), Value::Series(b)) => Value::List(all.iter().map(|a| joined(operator, a, &b)).collect()),
        (Value::Series(a), Value::List(all)) => {
            let lines = all.iter().map(|b| Line { label: b.label.clone(), ..joined(operator, &a, b) });
            Value::List(lines.collect())
        }
        (Value::List(a), Value::List(b)) => {
            if a.len() != b.len() {
                return Err("two arrays must have the same number of metrics".to_owned());
            }
            Value::List(a.iter().zip(&b).map(|(a, b)| joined(operator, a, b)).collect())
        }
    })
}
