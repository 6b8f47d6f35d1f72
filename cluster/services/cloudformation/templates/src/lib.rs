//! CloudFormation templates: parses JSON and YAML, validates the structure, applies transforms, orders resources by
//! their dependencies, and evaluates intrinsic functions and rules.
//!
//! This crate must not: do I/O, or know resource types.
//!
//! Parsing and evaluation have limits of depth, steps and bytes ([`Budget`]), which are checked before memory is
//! allocated. Services run them on the kit's pool of evaluations, whose deadline then stops them.
//!
//! Start reading at [`Template::read`], then [`Scope::resolve`].

mod budget;
mod cidr;
mod document;
mod extensions;
mod functions;
mod parameters;
mod policies;
mod references;
mod rules;
mod scalars;
mod sub;
mod template;
mod transforms;
mod yaml;

pub use budget::Budget;
pub use document::{decode, read as read_document};
pub use functions::{Resolver, Scope, UNKNOWN, has_unknown};
pub use parameters::{Parameter, Values};
pub use policies::Policies;
pub use references::References;
pub use rules::{Inventory, Lookup};
pub use scalars::{flag, text};
pub use template::{Output, Resource, Template};

/// An invalid template or parameter, with AWS's message: clients search for parts of it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TemplateError(pub String);

pub(crate) fn invalid<T>(message: impl Into<String>) -> Result<T, TemplateError> {
    Err(TemplateError(message.into()))
}
