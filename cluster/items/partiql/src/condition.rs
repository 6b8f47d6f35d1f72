//! Compiles WHERE clauses into conditions.

use crate::error::StatementError;
use crate::expression::{Kind, Node, Parse, Test, format_span};
use crate::values::{Input, value};
use breakwater_items::expression::build::{self, Resolved};
use breakwater_items::expression::{Condition, Operand, Problem};

const FUNCTIONS: [&str; 5] = ["attribute_exists", "attribute_not_exists", "attribute_type", "begins_with", "contains"];
const UPDATE_FUNCTIONS: [&str; 4] = ["if_not_exists", "list_append", "set_add", "set_delete"];

pub fn where_clause(node: &Node, input: Input<'_>) -> Parse<Condition> {
    condition(node, input, "WHERE clause must contain an expression that resolves to a boolean")
}

/// `otherwise` is the error message for a node that is a value instead of a condition.
fn condition(node: &Node, input: Input<'_>, otherwise: &str) -> Parse<Condition> {
    let all = |nodes: &[Node]| -> Parse<Vec<Condition>> {
        nodes.iter().map(|node| condition(node, input, "The arguments to AND/OR must be Expressions")).collect()
    };
    Ok(match &node.kind {
        Kind::All(parts) => Condition::All(all(parts)?),
        Kind::Any(parts) => Condition::Any(all(parts)?),
        Kind::Not(part) => {
            Condition::Not(Box::new(condition(part, input, "The argument to NOT must be a Type or Expression")?))
        }
        Kind::Compare(comparator, operands) => {
            let [left, right] = &**operands;
            build::compare([operand(left, input)?, operand(right, input)?], *comparator)?
        }
        Kind::Between(operands) => {
            let [value, lower, upper] = &**operands;
            build::between([operand(value, input)?, operand(lower, input)?, operand(upper, input)?])?
        }
        Kind::In(value, candidates) if !candidates.is_empty() => {
            let candidates = candidates.iter().map(|node| operand(node, input)).collect::<Parse<_>>()?;
            build::is_in(operand(value, input)?, candidates)?
        }
        Kind::In(..) => {
            return StatementError::unsupported(
                "IN operator must have a left hand argument of type Variable Reference and right hand argument of type \
                 Seq with at least one member",
            );
        }
        Kind::Is(tested, test) => is(tested, *test, input)?,
        Kind::Call(name, arguments) => match &**name {
            "exists" => {
                return StatementError::unsupported("EXISTS can only be used in ExecuteTransaction write requests.");
            }
            "size" => return Err(Problem::MisusedFunction(name.clone()).into()),
            name if FUNCTIONS.contains(&name) => {
                let arguments = arguments.iter().map(|node| operand(node, input)).collect::<Parse<_>>()?;
                build::condition_function(name, arguments)?
            }
            name => return Err(invalid_function(name, node, input)),
        },
        Kind::Arithmetic(operator, _) => return Err(unsupported_operator(operator)),
        _ => return StatementError::unsupported(otherwise),
    })
}

fn is(tested: &Node, test: Test, input: Input<'_>) -> Parse<Condition> {
    let unsupported = || {
        StatementError::unsupported("The left hand side argument to IS must be a Variable Reference, Literal, or Path")
    };
    let operand = match &tested.kind {
        Kind::Path(path) if test == Test::Missing => return Ok(Condition::NotExists(path.clone())),
        Kind::Path(path) => Operand::Path(path.clone()),
        Kind::Parameter(_) => return unsupported(),
        _ => match value(tested, input)? {
            Some(value) => Operand::Value(value),
            None => return unsupported(),
        },
    };
    Ok(match test {
        Test::Missing => Condition::Any(Vec::new()),
        Test::Type(expected) => Condition::HasType(operand, expected),
    })
}

fn operand(node: &Node, input: Input<'_>) -> Parse<Resolved> {
    if let Some(value) = value(node, input)? {
        return Ok(Resolved::Value(value));
    }
    match &node.kind {
        Kind::Path(path) => Ok(Resolved::Path(path.clone())),
        Kind::Call(name, arguments) if name == "size" => {
            let arguments = arguments.iter().map(|node| operand(node, input)).collect::<Parse<_>>()?;
            Ok(Resolved::Function { name: name.clone(), arguments })
        }
        Kind::Call(name, _) if FUNCTIONS.contains(&&**name) => Err(Problem::MisusedFunction(name.clone()).into()),
        Kind::Call(name, _) => Err(invalid_function(name, node, input)),
        Kind::Arithmetic(operator, _) | Kind::Signed(operator, _) => Err(unsupported_operator(operator)),
        _ => StatementError::unsupported(format!(
            "Unsupported token in expression: {} at {}",
            &input.text[node.span.start..node.span.end],
            format_span(input.text, node.span)
        )),
    }
}

fn unsupported_operator(operator: &str) -> StatementError {
    StatementError::Unsupported(format!("Unsupported operator in Condition Expression. Operator: {operator}"))
}

fn invalid_function(name: &str, node: &Node, input: Input<'_>) -> StatementError {
    if UPDATE_FUNCTIONS.contains(&name) {
        return Problem::NotAConditionFunction(name.to_owned()).into();
    }
    StatementError::Unsupported(format!("Unrecognized function: {name} at {}", format_span(input.text, node.span)))
}
