//! DynamoDB's dialect of PartiQL: turns a statement's text and parameters into a typed plan, without any IO.
//!
//! [`Statement::parse`] reads the text and needs no table. [`Statement::plan`] applies the table's key schema and
//! determines which keys to read, or what to write. Conditions, updates and projections compile to those of
//! `breakwater-items`, so a statement can do nothing that Query, Scan, PutItem, UpdateItem and DeleteItem can't.
//!
//! This crate must not know HTTP, policies, partitions or an async runtime.
//!
//! Invariants:
//! - No input causes a panic, nests deeper than [`NESTING_MAX`] or takes more than linear time to parse.
//! - A plan reads and writes only the partition keys that [`Plan::partition_keys`] returns. Authorization relies on
//!   this.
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

/// The maximum length of a statement, in characters.
pub const STATEMENT_LENGTH_MAX: usize = 8_192;
/// The maximum size of all parameters together, which is AWS's limit on an expression's values. It matters because the
/// condition is sent with every key that is read.
pub const PARAMETERS_BYTES_MAX: usize = 2 << 20;
