//! Systems Manager's documents: reading them from JSON and YAML, their parameters, and the steps of command documents.
//!
//! Placeholders are replaced in one pass, so a value is never read as a placeholder. Messages name a parameter, never
//! its value. Start reading at [`Document`].
//!
//! This crate must not: do I/O, or know the actions of runbooks.

mod commands;
mod parameters;
mod placeholders;
mod plugins;
mod syntax;
#[cfg(test)]
mod tests;
mod yaml;

pub use parameters::Parameter;

use breakwater_commands_contract::orders::Step;
use breakwater_evaluation::Budget;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// AWS's quota for the content of a document.
pub const CONTENT_BYTES_MAX: usize = 64 << 10;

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

fn invalid<T>(message: impl Into<String>) -> Result<T, Invalid> {
    Err(Invalid(message.into()))
}

#[derive(Clone, Debug)]
pub struct Document {
    pub schema_version: String,
    /// The whole document. YAML's scalars have their JSON types.
    pub body: Value,
    /// In the order of their declarations.
    pub parameters: Vec<Parameter>,
}

impl Document {
    /// Checks what all types of documents share: the syntax and the declarations of parameters.
    pub fn parse(text: &str, format: Format) -> Result<Document, Invalid> {
        let body = syntax::read(text, format)?;
        let Some(schema_version) = syntax::scalar_text(&body["schemaVersion"]) else {
            return invalid("Missing \"schemaVersion\" in the document.");
        };
        let parameters = parameters::declarations(&body["parameters"])?;
        Ok(Document { schema_version, body, parameters })
    }

    /// Writes the document in a format. Comments are lost.
    pub fn to_text(&self, format: Format) -> String {
        match format {
            Format::Json => format!("{:#}", self.body),
            Format::Yaml => yaml::write(&self.body),
        }
    }

    /// The names in Parameter Store that the document, its defaults and these values refer to.
    pub fn stored_names(&self, given: &Given) -> Vec<String> {
        let mut names = BTreeSet::new();
        let mut collect = |text: &str| names.extend(placeholders::stored_names(text).map(str::to_owned));
        for section in ["assumeRole", "variables", "mainSteps", "runtimeConfig"] {
            placeholders::visit_texts(&self.body[section], &mut collect);
        }
        for parameter in &self.parameters {
            if let Ok(value) = parameter.unresolved(given) {
                placeholders::visit_texts(&value, &mut collect);
            }
        }
        names.into_iter().collect()
    }

    /// Applies defaults, and checks types, allowed values, patterns and sizes.
    pub fn bind(&self, given: &Given, stored: &Stored) -> Result<Bound, Invalid> {
        if let Some(name) = given.keys().find(|name| !self.parameters.iter().any(|known| known.name == **name)) {
            return invalid(format!("The document has no parameter \"{name}\"."));
        }
        let (mut substitution, budget) = (placeholders::Substitution::new(stored), Budget::default());
        let bind = |one: &Parameter| Ok((one.name.clone(), one.bind(given, &mut substitution, &budget)?));
        self.parameters.iter().map(bind).collect()
    }

    /// Checks the steps of a command document that is being stored.
    pub fn validate_command(&self) -> Result<(), Invalid> {
        commands::validate(self)
    }

    /// The `PlatformTypes` on which a step of a command document can run at AWS.
    pub fn command_platforms(&self) -> Vec<&'static str> {
        commands::platforms(self)
    }

    /// The steps of a command document, for Linux.
    pub fn command_steps(&self, bound: &Bound, stored: &Stored) -> Result<Vec<Step>, Invalid> {
        commands::steps(self, bound, stored)
    }
}
