//! CloudFormation templates: parses JSON and YAML, validates the structure, orders resources by their dependencies, and
//! evaluates intrinsic functions.
//!
//! This crate must not: do I/O, or know resource types.
//!
//! Parsing and evaluation have limits of depth, steps and bytes ([`Budget`]), which are checked before memory is
//! allocated.
//!
//! Start reading at [`Template::read`], then [`Scope::resolve`].

mod budget;
mod document;
mod functions;
mod parameters;
mod references;
mod scalars;
mod sub;
mod template;
mod yaml;

pub use budget::Budget;
pub use document::decode;
pub use functions::{Resolver, Scope};
pub use parameters::{Parameter, Values};
pub use scalars::{flag, text};
pub use template::{Output, Resource, Template};

/// An invalid template or parameter, with AWS's message: clients search for parts of it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TemplateError(pub String);

pub(crate) fn invalid<T>(message: impl Into<String>) -> Result<T, TemplateError> {
    Err(TemplateError(message.into()))
}
