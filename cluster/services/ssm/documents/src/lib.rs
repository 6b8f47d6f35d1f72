//! Systems Manager's documents: reading them from JSON and YAML, their parameters, and the steps of command documents.
//!
//! This crate must not: do I/O, or know the actions of runbooks.

use breakwater_commands_contract::orders::Step;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Parameters as requests give them.
pub type Given = BTreeMap<String, Vec<String>>;
/// Every parameter of a document, with a value of its declared type. A parameter that Parameter Store supplies, as
/// `{{ssm:name}}`, has that value.
pub type Bound = Map<String, Value>;
/// Values from Parameter Store, by the name that follows `ssm:`.
pub type Stored = BTreeMap<String, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Format {
    Json,
    Yaml,
}

/// A message for the user, which names the line, the step or the parameter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub String);

#[derive(Clone, Debug)]
pub struct Document {
    pub schema_version: String,
    /// The whole document. YAML's scalars have their JSON types.
    pub body: Value,
}

impl Document {
    /// Checks what all types of documents share: the syntax and the declarations of parameters.
    pub fn parse(_text: &str, _format: Format) -> Result<Document, Invalid> {
        todo!()
    }

    /// The names in Parameter Store that the document, its defaults and these values refer to.
    pub fn stored_names(&self, _given: &Given) -> Vec<String> {
        todo!()
    }

    /// Applies defaults, and checks types, allowed values, patterns and sizes.
    pub fn bind(&self, _given: &Given, _stored: &Stored) -> Result<Bound, Invalid> {
        todo!()
    }

    /// The steps of a command document, for Linux.
    pub fn command_steps(&self, _bound: &Bound, _stored: &Stored) -> Result<Vec<Step>, Invalid> {
        todo!()
    }
}
