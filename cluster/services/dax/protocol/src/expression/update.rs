//! Converts update expressions. Clients send a list of actions, which DynamoDB's syntax groups by kind.

use super::{PATH, Tree, VARIABLE};
use crate::cbor::{Malformed, Remaining};

const SET: i64 = 19;
const ADD: i64 = 20;
const DELETE: i64 = 21;
const REMOVE: i64 = 22;
const IF_NOT_EXISTS: i64 = 23;
const LIST_APPEND: i64 = 24;
const PLUS: i64 = 25;
const MINUS: i64 = 26;

/// The maximum nesting of functions. It is more than fits into DynamoDB's 4 KiB of expression text.
const DEPTH_MAX: usize = 300;

impl Tree<'_> {
    pub(super) fn update(&mut self) -> Result<String, Malformed> {
        let mut sections =
            [("SET ", String::new()), ("REMOVE ", String::new()), ("ADD ", String::new()), ("DELETE ", String::new())];
        let mut actions = self.reader.array()?;
        while self.reader.more(&mut actions)? {
            let (operator, mut left) = self.node()?;
            let section = match operator {
                SET => 0,
                REMOVE => 1,
                ADD => 2,
                DELETE => 3,
                _ => return Err(Malformed("unknown action of an update")),
            };
            self.reader.expect(&mut left)?;
            self.step(PATH)?;
            match operator {
                SET => {
                    self.text.push('=');
                    self.reader.expect(&mut left)?;
                    self.sum()?;
                }
                ADD | DELETE => {
                    self.text.push(' ');
                    self.reader.expect(&mut left)?;
                    self.step(VARIABLE)?;
                }
                _ => {}
            }
            self.reader.end(left)?;
            let (_, section) = &mut sections[section];
            if !section.is_empty() {
                section.push(',');
            }
            section.push_str(&std::mem::take(&mut self.text));
        }
        let sections = sections.iter().filter(|(_, actions)| !actions.is_empty());
        Ok(sections.map(|(name, actions)| format!("{name}{actions}")).collect::<Vec<_>>().join(" "))
    }

    /// Writes a node that must be of the `expected` kind, a path or a variable.
    fn step(&mut self, expected: i64) -> Result<(), Malformed> {
        match self.node()? {
            (PATH, left) if expected == PATH => self.path(left),
            (VARIABLE, left) if expected == VARIABLE => self.variable(left),
            _ => Err(Malformed("unknown operand of an update")),
        }
    }

    /// Writes the value of a SET: one operand, or the sum or difference of two.
    fn sum(&mut self) -> Result<(), Malformed> {
        let (operator, mut left) = self.node()?;
        let sign = match operator {
            PLUS => '+',
            MINUS => '-',
            _ => return self.value(operator, left, 0),
        };
        self.reader.expect(&mut left)?;
        let (first, inner) = self.node()?;
        self.value(first, inner, 0)?;
        self.text.push(sign);
        self.reader.expect(&mut left)?;
        let (second, inner) = self.node()?;
        self.value(second, inner, 0)?;
        self.reader.end(left)
    }

    fn value(&mut self, operator: i64, mut left: Remaining, depth: usize) -> Result<(), Malformed> {
        let function = match operator {
            PATH => return self.path(left),
            VARIABLE => return self.variable(left),
            IF_NOT_EXISTS => "if_not_exists(",
            LIST_APPEND => "list_append(",
            _ => return Err(Malformed("unknown operand of an update")),
        };
        if depth > DEPTH_MAX {
            return Err(Malformed("an expression is nested too deeply"));
        }
        self.text.push_str(function);
        for separator in [',', ')'] {
            self.reader.expect(&mut left)?;
            let (operator, inner) = self.node()?;
            self.value(operator, inner, depth + 1)?;
            self.text.push(separator);
        }
        self.reader.end(left)
    }
}
