//! PartiQL as DynamoDB speaks it: a statement's text and parameters in, a typed plan out, without any IO.
//!
//! [`Statement::parse`] reads the text and needs no table; [`Statement::plan`] fits the statement to a table's keys and
//! says which keys to read, or what to write. Conditions, updates and projections become those of `breakwater-items`, so a
//! statement can do nothing that Query, Scan, PutItem, UpdateItem and DeleteItem can't.
//!
//! This crate must not know HTTP, policies, partitions or an async runtime.
//!
//! Invariants:
//! - No text panics, nests deeper than [`NESTING_MAX`] or takes more than linear time to read.
//! - A plan reads and writes the partition keys that [`Plan::partition_keys`] names and no others: policies are asked about
//!   those.
//!
//! Sources: "PartiQL - a SQL-compatible query language for Amazon DynamoDB" in the developer guide. The texts of errors,
//! and what the guide leaves open, were measured at AWS by the tests of ExtendDB and dynoxide (2026).
//!
//! Start with [`statement`], then [`plan`].

mod condition;
mod error;
mod expression;
mod lexer;
mod plan;
mod redact;
mod statement;
mod update;
mod values;
mod words;

#[cfg(test)]
mod tests;

pub use error::StatementError;
pub use expression::NESTING_MAX;
pub use plan::{Index, KeyRead, Plan, Reading, Reads, Write, WriteAction};
pub use redact::redacted;
pub use statement::{Action, Column, Order, Returning, Statement};

/// Characters of a statement.
pub const STATEMENT_LENGTH_MAX: usize = 8_192;
/// Of all parameters together: AWS's bound on the values of an expression. A condition is sent with every key that is read.
pub const PARAMETERS_BYTES_MAX: usize = 2 << 20;
