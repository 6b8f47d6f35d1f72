//! Converts literals and parameters to attribute values.

use crate::error::StatementError;
use crate::expression::{Kind, Node, Parse, format_span};
use breakwater_items::json::ValueError;
use breakwater_items::{AttributeValue, Item, Number};

/// A statement's parameters, and its text for reporting positions in errors.
#[derive(Clone, Copy)]
pub struct Input<'a> {
    pub text: &'a str,
    pub parameters: &'a [AttributeValue],
}

/// Returns the value of a literal or parameter, or `None` if the node depends on the item.
pub fn value(node: &Node, input: Input<'_>) -> Parse<Option<AttributeValue>> {
    let constant = matches!(
        node.kind,
        Kind::Null
            | Kind::Bool(_)
            | Kind::Text(_)
            | Kind::Number(_)
            | Kind::Parameter(_)
            | Kind::List(_)
            | Kind::Map(_)
            | Kind::Set(_)
    );
    if !constant {
        return Ok(None);
    }
    if let Kind::Parameter(index) = node.kind {
        return input.parameters.get(index).cloned().map(Some).ok_or(StatementError::ParameterCount);
    }
    let value = literal(node, "root", input)?;
    if value.nests_too_deep() { StatementError::unsupported(ValueError::TooDeep.to_string()) } else { Ok(Some(value)) }
}

/// `under` is the path from the outermost literal, in AWS's notation: `root.name[3]`.
fn literal(node: &Node, under: &str, input: Input<'_>) -> Parse<AttributeValue> {
    Ok(match &node.kind {
        Kind::Null => AttributeValue::Null,
        Kind::Bool(value) => AttributeValue::Bool(*value),
        Kind::Text(text) => AttributeValue::S(text.clone()),
        Kind::Number(text) => AttributeValue::N(number(text, under)?),
        Kind::List(nodes) => {
            let element = |(n, node)| literal(node, &format!("{under}[{n}]"), input);
            AttributeValue::L(nodes.iter().enumerate().map(element).collect::<Parse<_>>()?)
        }
        Kind::Map(members) => {
            AttributeValue::M(map(members, |name, node| literal(node, &format!("{under}.{name}"), input))?)
        }
        Kind::Set(nodes) => set(node, nodes, under, input)?,
        other => {
            let what = match other {
                Kind::Parameter(_) => "Parameter",
                Kind::Path(_) => "VariableReference",
                Kind::Missing => "MISSING",
                _ => "Expression",
            };
            let at = format_span(input.text, node.span);
            return StatementError::unsupported(format!("Unsupported data type: {what} under key {under} at {at}"));
        }
    })
}

fn map(members: &[(String, Node)], value: impl Fn(&str, &Node) -> Parse<AttributeValue>) -> Parse<Item> {
    let mut item = Item::new();
    for (name, node) in members {
        if item.insert(name.clone(), value(name, node)?).is_some() {
            return StatementError::unsupported(format!("Duplicate attribute name: {name}"));
        }
    }
    Ok(item)
}

fn number(text: &str, under: &str) -> Parse<Number> {
    text.parse().map_err(|e| StatementError::Unsupported(format!("{e} under {under}")))
}

fn set(set_node: &Node, nodes: &[Node], under: &str, input: Input<'_>) -> Parse<AttributeValue> {
    let texts = nodes.iter().map(|node| if let Kind::Text(text) = &node.kind { Some(text.clone()) } else { None });
    let numbers = nodes.iter().map(|node| if let Kind::Number(text) = &node.kind { Some(text) } else { None });
    let (members, set) = if nodes.is_empty() {
        return StatementError::unsupported("Empty bags are not supported");
    } else if let Some(texts) = texts.collect::<Option<std::collections::BTreeSet<_>>>() {
        (texts.len(), AttributeValue::SS(texts))
    } else if let Some(numbers) = numbers.collect::<Option<Vec<_>>>() {
        let numbers =
            numbers.into_iter().map(|text| number(text, under)).collect::<Parse<std::collections::BTreeSet<_>>>()?;
        (numbers.len(), AttributeValue::NS(numbers))
    } else {
        let invalid =
            nodes.iter().find(|node| !matches!(node.kind, Kind::Text(_) | Kind::Number(_))).unwrap_or(set_node);
        return StatementError::unsupported(format!(
            "Unsupported data type in Bag. DynamoDB only supports either numbers or strings in bags at {}",
            format_span(input.text, invalid.span)
        ));
    };
    match members == nodes.len() {
        true => Ok(set),
        false => StatementError::unsupported("Input collection contains duplicates"),
    }
}

/// Converts the item of an INSERT. Its top-level attributes may be parameters, but nested values may not.
pub fn item(node: &Node, input: Input<'_>) -> Parse<Item> {
    let Kind::Map(members) = &node.kind else {
        return StatementError::unsupported(
            "Unsupported format in item expression. Please use struct format {...} to express item values for insert \
             statement.",
        );
    };
    map(members, |name, node| match value(node, input)? {
        Some(value) => Ok(value),
        None => literal(node, &format!("root.{name}"), input),
    })
}
