//! JSON bodies, for awsJson, rest-json and the Query protocol's JSON responses.

mod read;
mod write;

pub(crate) use read::{object, read};
pub(crate) use write::{string, write};
