//! The choices of `aws:branch`.

use crate::scalar::number;
use crate::{Invalid, boolean, text};
use serde_json::{Map, Value};

#[derive(Clone, Copy)]
enum Operator {
    Text(fn(&str, &str) -> bool),
    Numeric(fn(&f64, &f64) -> bool),
    BooleanEquals,
}

const OPERATORS: &[(&str, Operator)] = &[
    ("StringEquals", Operator::Text(|a, b| a == b)),
    ("EqualsIgnoreCase", Operator::Text(|a, b| a.to_lowercase() == b.to_lowercase())),
    ("StartsWith", Operator::Text(|a, b| a.starts_with(b))),
    ("EndsWith", Operator::Text(|a, b| a.ends_with(b))),
    ("Contains", Operator::Text(|a, b| a.contains(b))),
    ("NumericEquals", Operator::Numeric(f64::eq)),
    ("NumericGreater", Operator::Numeric(f64::gt)),
    ("NumericGreaterOrEquals", Operator::Numeric(f64::ge)),
    ("NumericLesser", Operator::Numeric(f64::lt)),
    ("NumericLesserOrEquals", Operator::Numeric(f64::le)),
    ("BooleanEquals", Operator::BooleanEquals),
];

enum Condition<'v> {
    And(Vec<Condition<'v>>),
    Or(Vec<Condition<'v>>),
    Not(Box<Condition<'v>>),
    Compare { name: &'v str, operator: Operator, variable: &'v Value, operand: &'v Value },
}

impl<'v> Condition<'v> {
    fn parse(written: &'v Value) -> Result<Condition<'v>, Invalid> {
        let members = written.as_object().into_iter().flatten();
        let mut operators = members.filter(|(name, _)| !["NextStep", "Variable"].contains(&name.as_str()));
        let (Some((name, operand)), None) = (operators.next(), operators.next()) else {
            return Err(Invalid("A condition needs exactly one operator.".into()));
        };
        let list = || match operand.as_array().filter(|list| !list.is_empty()) {
            Some(list) => list.iter().map(Condition::parse).collect(),
            None => Err(Invalid(format!("{name} needs a list of conditions."))),
        };
        match name.as_str() {
            "And" => list().map(Condition::And),
            "Or" => list().map(Condition::Or),
            "Not" => Ok(Condition::Not(Box::new(Condition::parse(operand)?))),
            _ => {
                let known = OPERATORS.iter().find(|(known, _)| known == name);
                let (_, operator) = known.ok_or_else(|| Invalid(format!("The operator {name} is unknown.")))?;
                let variable = written.get("Variable").ok_or_else(|| Invalid(format!("{name} needs a Variable.")))?;
                Ok(Condition::Compare { name, operator: *operator, variable, operand })
            }
        }
    }

    fn holds(&self) -> Result<bool, Invalid> {
        match self {
            Condition::And(all) => all.iter().map(Condition::holds).find(|one| *one != Ok(true)).unwrap_or(Ok(true)),
            Condition::Or(any) => any.iter().map(Condition::holds).find(|one| *one != Ok(false)).unwrap_or(Ok(false)),
            Condition::Not(inner) => inner.holds().map(|holds| !holds),
            Condition::Compare { name, operator, variable, operand } => {
                let result = match operator {
                    Operator::Text(test) => Some(test(&text(variable), &text(operand))),
                    Operator::Numeric(test) => number(variable).zip(number(operand)).map(|(a, b)| test(&a, &b)),
                    Operator::BooleanEquals => boolean(variable).zip(boolean(operand)).map(|(a, b)| a == b),
                };
                result.ok_or_else(|| Invalid(format!("A value of {name} is missing or has the wrong type.")))
            }
        }
    }
}

fn choices(inputs: &Map<String, Value>) -> Result<Vec<(&str, Condition<'_>)>, Invalid> {
    let list = inputs.get("Choices").and_then(Value::as_array).filter(|list| !list.is_empty());
    let mut choices = Vec::new();
    for choice in list.ok_or_else(|| Invalid("Choices must be a list with at least one choice.".into()))? {
        let next_step = choice["NextStep"].as_str().ok_or_else(|| Invalid("A choice needs a NextStep.".into()))?;
        choices.push((next_step, Condition::parse(choice)?));
    }
    Ok(choices)
}

/// Validates the choices, and returns the names of the steps that they and the default lead to.
pub(crate) fn destinations(inputs: &Map<String, Value>) -> Result<Vec<String>, Invalid> {
    let chosen = choices(inputs)?.into_iter().map(|(next_step, _)| next_step.to_owned());
    Ok(chosen.chain(inputs.get("Default").map(text)).collect())
}

/// Returns the step of the first choice that holds, or else the default. `inputs` have been expanded.
pub fn choose(inputs: &Map<String, Value>) -> Result<Option<String>, Invalid> {
    for (next_step, condition) in choices(inputs)? {
        if condition.holds()? {
            return Ok(Some(next_step.to_owned()));
        }
    }
    Ok(inputs.get("Default").map(text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn operators_compare_text_numbers_and_booleans() {
        for (variable, operator, matching, other) in [
            (json!("Linux"), "StringEquals", json!("Linux"), json!("linux")),
            (json!("Linux"), "EqualsIgnoreCase", json!("LINUX"), json!("Lin")),
            (json!("Linux"), "StartsWith", json!("Lin"), json!("ux")),
            (json!("Linux"), "EndsWith", json!("ux"), json!("Lin")),
            (json!("Linux"), "Contains", json!("nu"), json!("un")),
            (json!("10"), "NumericEquals", json!(10), json!(9)),
            (json!(10), "NumericGreater", json!("9"), json!(10)),
            (json!(10), "NumericGreaterOrEquals", json!(10), json!(11)),
            (json!(10), "NumericLesser", json!(10.5), json!(10)),
            (json!(10), "NumericLesserOrEquals", json!(10), json!(9)),
            (json!("true"), "BooleanEquals", json!(true), json!(false)),
        ] {
            let holds = |operand| Condition::parse(&json!({"Variable": variable, operator: operand}))?.holds();
            assert_eq!((holds(matching), holds(other)), (Ok(true), Ok(false)), "{operator}");
        }
    }

    #[test]
    fn the_first_choice_that_holds_wins() {
        let (yes, no) = (json!({"Variable": 1, "NumericEquals": 1}), json!({"Variable": 1, "NumericEquals": 2}));
        let broken = json!({"Variable": "x", "NumericEquals": 1});
        let pick = |choices: Value| choose(json!({"Choices": choices, "Default": "d"}).as_object().unwrap());
        let choices = json!([
            {"NextStep": "a", "And": [yes, no, broken]},
            {"NextStep": "b", "Or": [no, {"Not": no}, broken]},
            {"NextStep": "c", "Not": no},
        ]);
        assert_eq!(pick(choices), Ok(Some("b".into())));
        assert_eq!(pick(json!([{"NextStep": "a", "Not": yes}])), Ok(Some("d".into())));
        assert!(pick(json!([{"NextStep": "a", "Not": broken}])).is_err());
    }
}
