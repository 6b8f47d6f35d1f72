//! Compiles SET and REMOVE clauses into updates.

use crate::error::StatementError;
use crate::expression::{Kind, Node, Parse};
use crate::values::{Input, value};
use breakwater_items::AttributeValue;
use breakwater_items::expression::build::{self, Resolved, ResolvedAction, ResolvedValue};
use breakwater_items::expression::{Path, Problem, Update};

pub enum Clause {
    Set(Path, Node),
    Remove(Path),
}

pub fn update(clauses: Vec<Clause>, input: Input<'_>) -> Parse<Update> {
    let action = |clause| match clause {
        Clause::Set(path, value) => set(path, &value, input),
        Clause::Remove(path) => Ok(ResolvedAction::Remove(path)),
    };
    Ok(build::update(clauses.into_iter().map(action).collect::<Parse<_>>()?)?)
}

fn set(path: Path, node: &Node, input: Input<'_>) -> Parse<ResolvedAction> {
    let value = match &node.kind {
        Kind::Call(name, arguments) if name == "set_add" || name == "set_delete" => {
            return change_set(path, name, arguments, input);
        }
        Kind::Arithmetic(operator @ ("+" | "-"), operands) => {
            let [left, right] = &**operands;
            let (left, right) = (operand(left, input)?, operand(right, input)?);
            if *operator == "+" { ResolvedValue::Sum(left, right) } else { ResolvedValue::Difference(left, right) }
        }
        _ => ResolvedValue::Operand(operand(node, input)?),
    };
    Ok(ResolvedAction::Set(path, value))
}

/// `SET path = set_add(path, <<…>>)`: DynamoDB changes sets in place only.
fn change_set(path: Path, name: &str, arguments: &[Node], input: Input<'_>) -> Parse<ResolvedAction> {
    let [changed, members] = arguments else {
        return Err(Problem::OperandCount { function: name.to_owned(), count: arguments.len() }.into());
    };
    if changed.kind != Kind::Path(path.clone()) {
        return StatementError::unsupported(format!("The first argument of {name} must be the attribute that is set"));
    }
    match value(members, input)? {
        Some(members @ (AttributeValue::SS(_) | AttributeValue::NS(_) | AttributeValue::BS(_))) => Ok(match name {
            "set_add" => ResolvedAction::Add(path, members),
            _ => ResolvedAction::Delete(path, members),
        }),
        Some(other) => {
            let operand = other.type_name().to_owned();
            Err(Problem::OperandType { operator: name.to_owned(), operand }.into())
        }
        None => StatementError::unsupported(format!("The second argument of {name} must be a set")),
    }
}

fn operand(node: &Node, input: Input<'_>) -> Parse<Resolved> {
    if let Some(value) = value(node, input)? {
        return Ok(Resolved::Value(value));
    }
    match &node.kind {
        Kind::Path(path) => Ok(Resolved::Path(path.clone())),
        Kind::Call(name, arguments) if name == "list_append" || name == "if_not_exists" => {
            let arguments = arguments.iter().map(|node| operand(node, input)).collect::<Parse<_>>()?;
            Ok(Resolved::Function { name: name.clone(), arguments })
        }
        Kind::Call(name, _) => Err(Problem::NotAnUpdateFunction(name.clone()).into()),
        Kind::Signed(sign, _) => Err(Problem::OperandCount { function: (*sign).to_owned(), count: 1 }.into()),
        Kind::Is(..) => StatementError::unsupported("IS operator is not supported in update expressions"),
        other => {
            let operator = match other {
                Kind::Arithmetic(operator, _) => operator,
                Kind::Compare(comparator, _) => comparator.symbol(),
                Kind::Not(_) => "not",
                Kind::All(_) => "and",
                Kind::Any(_) => "or",
                Kind::Between(_) => "between",
                Kind::In(..) => "in",
                _ => "missing",
            };
            StatementError::unsupported(format!("Unsupported operator in Update Expression. Operator: {operator}"))
        }
    }
}
