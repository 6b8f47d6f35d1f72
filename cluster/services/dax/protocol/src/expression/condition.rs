//! Conditions, filters and key conditions.

use breakwater_items::expression::build::MAX_OPERATORS;

use super::{PATH, Tree, VARIABLE};
use crate::cbor::{Malformed, Remaining};

/// The index is the operator's number. Note the unusual order of 3 and 5.
const COMPARATORS: [&str; 6] = ["=", "<>", "<", ">=", ">", "<="];
const AND: i64 = 6;
const OR: i64 = 7;
const NOT: i64 = 8;
const BETWEEN: i64 = 9;
const IN: i64 = 10;
const SIZE: i64 = 16;

/// Returns the name and the number of arguments of a function that is a condition.
fn function(operator: i64) -> Option<(&'static str, usize)> {
    Some(match operator {
        11 => ("attribute_exists", 1),
        12 => ("attribute_not_exists", 1),
        13 => ("attribute_type", 2),
        14 => ("begins_with", 2),
        15 => ("contains", 2),
        _ => return None,
    })
}

/// The operator that encloses a condition. Parentheses are written only inside an operator that binds more tightly,
/// because DynamoDB rejects redundant ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Enclosing {
    Root,
    Or,
    And,
    Not,
}

impl Tree<'_> {
    pub(super) fn condition(&mut self, enclosing: Enclosing, depth: usize) -> Result<(), Malformed> {
        // This is DynamoDB's limit on the operators of an expression.
        if depth > MAX_OPERATORS {
            return Err(Malformed("an expression has too many operators"));
        }
        let (operator, mut left) = self.node()?;
        match operator {
            AND | OR => {
                let (own, word) = if operator == AND { (Enclosing::And, " AND ") } else { (Enclosing::Or, " OR ") };
                self.enclosed(enclosing > own, |tree| {
                    tree.reader.expect(&mut left)?;
                    tree.condition(own, depth + 1)?;
                    tree.text.push_str(word);
                    tree.reader.expect(&mut left)?;
                    tree.condition(own, depth + 1)
                })?;
            }
            NOT => self.enclosed(enclosing == Enclosing::Not, |tree| {
                tree.text.push_str("NOT ");
                tree.reader.expect(&mut left)?;
                tree.condition(Enclosing::Not, depth + 1)
            })?,
            BETWEEN => {
                self.operand(&mut left)?;
                self.text.push_str(" BETWEEN ");
                self.operand(&mut left)?;
                self.text.push_str(" AND ");
                self.operand(&mut left)?;
            }
            IN => {
                self.operand(&mut left)?;
                self.text.push_str(" IN (");
                self.reader.expect(&mut left)?;
                let mut candidates = self.reader.array()?;
                let mut separator = "";
                while self.reader.more(&mut candidates)? {
                    self.text.push_str(separator);
                    separator = ",";
                    self.any_operand()?;
                }
                self.text.push(')');
            }
            _ => {
                if let Some((name, arguments)) = function(operator) {
                    self.call(name, arguments, &mut left)?;
                } else {
                    let comparator = usize::try_from(operator).ok().and_then(|operator| COMPARATORS.get(operator));
                    let comparator = comparator.ok_or(Malformed("unknown operator of a condition"))?;
                    self.operand(&mut left)?;
                    self.text.push_str(comparator);
                    self.operand(&mut left)?;
                }
            }
        }
        self.reader.end(left)
    }

    fn enclosed(
        &mut self,
        parentheses: bool,
        write: impl FnOnce(&mut Self) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        if !parentheses {
            return write(self);
        }
        self.text.push('(');
        write(self)?;
        self.text.push(')');
        Ok(())
    }

    fn call(&mut self, name: &str, arguments: usize, left: &mut Remaining) -> Result<(), Malformed> {
        self.text.push_str(name);
        for argument in 0..arguments {
            self.text.push(if argument == 0 { '(' } else { ',' });
            self.operand(left)?;
        }
        self.text.push(')');
        Ok(())
    }

    /// Writes the next argument of a node.
    fn operand(&mut self, left: &mut Remaining) -> Result<(), Malformed> {
        self.reader.expect(left)?;
        self.any_operand()
    }

    fn any_operand(&mut self) -> Result<(), Malformed> {
        let (operator, mut left) = self.node()?;
        match operator {
            VARIABLE => self.variable(left),
            PATH => self.path(left),
            SIZE => {
                self.text.push_str("size(");
                self.reader.expect(&mut left)?;
                let (operator, inner) = self.node()?;
                match operator {
                    VARIABLE => self.variable(inner)?,
                    PATH => self.path(inner)?,
                    _ => return Err(Malformed("unknown argument of size")),
                }
                self.text.push(')');
                self.reader.end(left)
            }
            _ => Err(Malformed("unknown operand of a condition")),
        }
    }
}
