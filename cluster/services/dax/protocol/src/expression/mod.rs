//! Expressions: from the trees that clients send to DynamoDB's text.
//!
//! Attribute names and values stand in the text as `#0` and `:0`, so that no name can be mistaken for syntax.
//!
//! A tree is `[version, node, values]`. A node is `[operator, argument…]`; variables are places in the values.

mod condition;
mod placeholders;
mod projection;
mod update;

pub(crate) use placeholders::Placeholders;
pub(crate) use projection::Projection;

use serde_json::Value;

use crate::cbor::{Budget, Head, Left, Malformed, Reader, tag};
use crate::failure::Failure;
use crate::value;

const VERSION: i64 = 1;

/// The operators that stand in more than one kind of expression.
const VARIABLE: i64 = 17;
const PATH: i64 = 18;

/// Where a value of the tree is in the request.
enum Variable {
    Unused(Value),
    Placeholder(String),
}

/// A tree that is being written as text.
struct Tree<'e> {
    reader: Reader<'e>,
    variables: Vec<Variable>,
    placeholders: &'e mut Placeholders,
    text: String,
}

impl<'e> Tree<'e> {
    /// At the tree's first node.
    fn open(encoded: &'e [u8], budget: &'e Budget, placeholders: &'e mut Placeholders) -> Result<Self, Failure> {
        let mut reader = Reader::new(encoded, budget);
        let mut left = reader.array()?;
        reader.expect(&mut left)?;
        if reader.integer()? != VERSION {
            return Err(Malformed("unknown version of an expression").into());
        }
        reader.expect(&mut left)?;
        let nodes = reader.clone();
        // The values come last, but the text needs them first.
        reader.skip()?;
        let mut variables = Vec::new();
        if reader.more(&mut left)? {
            let mut values = reader.array()?;
            while reader.more(&mut values)? {
                variables.push(Variable::Unused(value::read(&mut reader)?));
            }
            reader.end(left)?;
        }
        reader.finish()?;
        Ok(Tree { reader: nodes, variables, placeholders, text: String::new() })
    }

    /// Begins a node: its operator, and what is left of it.
    fn node(&mut self) -> Result<(i64, Left), Malformed> {
        let mut left = self.reader.array()?;
        self.reader.expect(&mut left)?;
        Ok((self.reader.integer()?, left))
    }

    /// `#0.#1[2]`, after the node's operator.
    fn path(&mut self, mut left: Left) -> Result<(), Malformed> {
        let mut first = true;
        while self.reader.more(&mut left)? {
            match self.reader.peek()? {
                Head::Tag(tag::LIST_INDEX) if !first => {
                    self.reader.head()?;
                    let index = self.reader.integer()?;
                    self.text.push_str(&format!("[{index}]"));
                }
                Head::Text(_) => {
                    if !first {
                        self.text.push('.');
                    }
                    let name = self.reader.text()?;
                    self.placeholders.name(name, &mut self.text);
                }
                _ => return Err(Malformed("expected a step of a document path")),
            }
            first = false;
        }
        if first { Err(Malformed("an empty document path")) } else { Ok(()) }
    }

    /// `:0`, after the node's operator.
    fn variable(&mut self, mut left: Left) -> Result<(), Malformed> {
        self.reader.expect(&mut left)?;
        let place = usize::try_from(self.reader.integer()?).ok();
        self.reader.end(left)?;
        let variable = place.and_then(|place| self.variables.get_mut(place));
        let variable = variable.ok_or(Malformed("an expression lacks a value"))?;
        if let Variable::Unused(value) = variable {
            *variable = Variable::Placeholder(self.placeholders.value(value.take()));
        }
        if let Variable::Placeholder(placeholder) = variable {
            self.text.push_str(placeholder);
        }
        Ok(())
    }
}

/// A ConditionExpression, FilterExpression or KeyConditionExpression.
pub(crate) fn condition(encoded: &[u8], budget: &Budget, placeholders: &mut Placeholders) -> Result<String, Failure> {
    let mut tree = Tree::open(encoded, budget, placeholders)?;
    tree.condition(condition::Place::Alone, 0)?;
    Ok(tree.text)
}

/// An UpdateExpression.
pub(crate) fn update(encoded: &[u8], budget: &Budget, placeholders: &mut Placeholders) -> Result<String, Failure> {
    let mut tree = Tree::open(encoded, budget, placeholders)?;
    Ok(tree.update()?)
}

#[cfg(test)]
mod tests;
