//! WHERE clauses as conditions.

use crate::error::StatementError;
use crate::expression::{Kind, Node, Parse, Test, place};
use crate::values::{Given, value};
use breakwater_items::expression::build::{self, Resolved};
use breakwater_items::expression::{Condition, Operand, Problem};

const FUNCTIONS: [&str; 5] = ["attribute_exists", "attribute_not_exists", "attribute_type", "begins_with", "contains"];
const UPDATE_FUNCTIONS: [&str; 4] = ["if_not_exists", "list_append", "set_add", "set_delete"];

pub fn where_clause(node: &Node, given: Given<'_>) -> Parse<Condition> {
    condition(node, given, "WHERE clause must contain an expression that resolves to a boolean")
}

/// `otherwise` is what is wrong where the node is a value and no condition.
fn condition(node: &Node, given: Given<'_>, otherwise: &str) -> Parse<Condition> {
    let all = |nodes: &[Node]| -> Parse<Vec<Condition>> {
        nodes.iter().map(|node| condition(node, given, "The arguments to AND/OR must be Expressions")).collect()
    };
    Ok(match &node.kind {
        Kind::All(parts) => Condition::All(all(parts)?),
        Kind::Any(parts) => Condition::Any(all(parts)?),
        Kind::Not(part) => {
            Condition::Not(Box::new(condition(part, given, "The argument to NOT must be a Type or Expression")?))
        }
        Kind::Compare(comparator, operands) => {
            let [left, right] = &**operands;
            build::compare([operand(left, given)?, operand(right, given)?], *comparator)?
        }
        Kind::Between(operands) => {
            let [value, lower, upper] = &**operands;
            build::between([operand(value, given)?, operand(lower, given)?, operand(upper, given)?])?
        }
        Kind::In(value, candidates) if !candidates.is_empty() => {
            let candidates = candidates.iter().map(|node| operand(node, given)).collect::<Parse<_>>()?;
            build::is_in(operand(value, given)?, candidates)?
        }
        Kind::In(..) => {
            return StatementError::unsupported(
                "IN operator must have a left hand argument of type Variable Reference and right hand argument of type \
                 Seq with at least one member",
            );
        }
        Kind::Is(tested, test) => is(tested, *test, given)?,
        Kind::Call(name, arguments) => match &**name {
            "exists" => {
                return StatementError::unsupported("EXISTS can only be used in ExecuteTransaction write requests.");
            }
            "size" => return Err(Problem::MisusedFunction(name.clone()).into()),
            name if FUNCTIONS.contains(&name) => {
                let arguments = arguments.iter().map(|node| operand(node, given)).collect::<Parse<_>>()?;
                build::condition_function(name, arguments)?
            }
            name => return Err(not_here(name, node, given)),
        },
        Kind::Arithmetic(operator, _) => return Err(unsupported_operator(operator)),
        _ => return StatementError::unsupported(otherwise),
    })
}

fn is(tested: &Node, test: Test, given: Given<'_>) -> Parse<Condition> {
    let unsupported = || {
        StatementError::unsupported("The left hand side argument to IS must be a Variable Reference, Literal, or Path")
    };
    let operand = match &tested.kind {
        Kind::Path(path) if test == Test::Missing => return Ok(Condition::NotExists(path.clone())),
        Kind::Path(path) => Operand::Path(path.clone()),
        Kind::Parameter(_) => return unsupported(),
        _ => match value(tested, given)? {
            Some(value) => Operand::Value(value),
            None => return unsupported(),
        },
    };
    Ok(match test {
        Test::Missing => Condition::Any(Vec::new()),
        Test::Type(wanted) => Condition::HasType(operand, wanted),
    })
}

fn operand(node: &Node, given: Given<'_>) -> Parse<Resolved> {
    if let Some(value) = value(node, given)? {
        return Ok(Resolved::Value(value));
    }
    match &node.kind {
        Kind::Path(path) => Ok(Resolved::Path(path.clone())),
        Kind::Call(name, arguments) if name == "size" => {
            let arguments = arguments.iter().map(|node| operand(node, given)).collect::<Parse<_>>()?;
            Ok(Resolved::Function { name: name.clone(), arguments })
        }
        Kind::Call(name, _) if FUNCTIONS.contains(&&**name) => Err(Problem::MisusedFunction(name.clone()).into()),
        Kind::Call(name, _) => Err(not_here(name, node, given)),
        Kind::Arithmetic(operator, _) | Kind::Signed(operator, _) => Err(unsupported_operator(operator)),
        _ => StatementError::unsupported(format!(
            "Unsupported token in expression: {} at {}",
            &given.text[node.span.start..node.span.end],
            place(given.text, node.span)
        )),
    }
}

fn unsupported_operator(operator: &str) -> StatementError {
    StatementError::Unsupported(format!("Unsupported operator in Condition Expression. Operator: {operator}"))
}

fn not_here(name: &str, node: &Node, given: Given<'_>) -> StatementError {
    if UPDATE_FUNCTIONS.contains(&name) {
        return Problem::NotAConditionFunction(name.to_owned()).into();
    }
    StatementError::Unsupported(format!("Unrecognized function: {name} at {}", place(given.text, node.span)))
}
