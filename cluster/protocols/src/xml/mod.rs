//! XML bodies, for the Query protocol, ec2Query and rest-xml.

mod document;
mod read;
mod write;

pub(crate) use read::{MALFORMED, read_document};
pub(crate) use write::{Writer, element};
