//! The Guard policy language, version 2, in which custom rules of AWS Config are written.
//!
//! AWS's `cfn-guard` crate limits neither the depth nor the work of an evaluation, so a rule that refers to itself
//! would overflow the stack of a control node. Here every step is charged to a budget.
//!
//! This crate must not: do I/O, or know AWS Config's records. Start reading at [`Policy`].

mod compare;
mod data;
mod evaluate;
mod literals;
mod parse;
mod query;
mod scanner;
mod syntax;

use breakwater_evaluation::{Budget, Limits};
use serde_json::Value;

/// The limits of evaluating one policy on one resource.
pub const LIMITS: Limits = Limits::steps(2_000_000);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GuardError {
    #[error("line {line}, column {column}: {message}")]
    Syntax { line: usize, column: usize, message: String },
    #[error("rules or variables refer to themselves, or are nested too deeply")]
    TooDeep,
    #[error("the evaluation needs too many steps")]
    TooComplex,
    #[error("the variable {0} isn't defined where it is used")]
    UndefinedVariable(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Pass,
    Fail,
    /// No rule applies to the data.
    Skip,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Report {
    pub status: Status,
    /// For each clause that made a rule fail, its custom message or a description.
    pub failures: Vec<String>,
    /// The status of each rule without parameters.
    pub rules: Vec<(String, Status)>,
}

pub struct Policy(syntax::File);

impl Policy {
    pub fn parse(text: &str) -> Result<Policy, GuardError> {
        parse::file(text).map(Policy)
    }

    pub fn evaluate(&self, data: &Value, budget: &Budget) -> Result<Report, GuardError> {
        evaluate::file(&self.0, &data::Data::from_json(data, 0)?, budget)
    }
}
