//! Metric math: [`parse`] parses an expression, and a [`Scope`] computes expressions over series within a
//! [`PointBudget`].

mod budget;
mod evaluate;
mod functions;
mod parse;
mod scope;

pub use budget::{ALARM, PointBudget, REQUEST};
pub use evaluate::{Line, Value};
pub use parse::{Expression, parse};
pub use scope::{Scope, Source};
