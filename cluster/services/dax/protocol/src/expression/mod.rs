//! Converts the expression trees that clients send to DynamoDB's expression syntax.
//!
//! Attribute names and values appear in the text as `#0` and `:0`, so that no name can be mistaken for syntax.
//!
//! A tree is `[version, node, values]`. A node is `[operator, argument…]`. Variables are indexes into the values.

mod condition;
mod placeholders;
mod projection;
mod update;

pub(crate) use placeholders::Placeholders;
pub(crate) use projection::Projection;

use serde_json::Value;

use crate::cbor::{Budget, Head, Malformed, Reader, Remaining, tag};
use crate::failure::Failure;
use crate::value;

const VERSION: i64 = 1;

/// These operators occur in more than one kind of expression.
const VARIABLE: i64 = 17;
const PATH: i64 = 18;

/// A value of the tree, which gets a placeholder when it is first used.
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
    /// Positions the reader at the tree's root node.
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

    /// Starts reading a node, and returns its operator and its unread arguments.
    fn node(&mut self) -> Result<(i64, Remaining), Malformed> {
        let mut left = self.reader.array()?;
        self.reader.expect(&mut left)?;
        Ok((self.reader.integer()?, left))
    }

    /// Writes a path such as `#0.#1[2]`. The node's operator has been read.
    fn path(&mut self, mut left: Remaining) -> Result<(), Malformed> {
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

    /// Writes a placeholder such as `:0`. The node's operator has been read.
    fn variable(&mut self, mut left: Remaining) -> Result<(), Malformed> {
        self.reader.expect(&mut left)?;
        let position = usize::try_from(self.reader.integer()?).ok();
        self.reader.end(left)?;
        let variable = position.and_then(|position| self.variables.get_mut(position));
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

/// Converts a ConditionExpression, FilterExpression or KeyConditionExpression.
pub(crate) fn condition(encoded: &[u8], budget: &Budget, placeholders: &mut Placeholders) -> Result<String, Failure> {
    let mut tree = Tree::open(encoded, budget, placeholders)?;
    tree.condition(condition::Enclosing::Root, 0)?;
    Ok(tree.text)
}

/// Converts an UpdateExpression.
pub(crate) fn update(encoded: &[u8], budget: &Budget, placeholders: &mut Placeholders) -> Result<String, Failure> {
    let mut tree = Tree::open(encoded, budget, placeholders)?;
    Ok(tree.update()?)
}

#[cfg(test)]
mod tests;
