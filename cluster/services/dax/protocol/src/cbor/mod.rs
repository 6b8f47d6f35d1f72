//! The part of CBOR (RFC 8949) that DAX's clients write and read.
//!
//! No library is used, because messages have no length prefix: the end of one is found by parsing, which must resume
//! inside an item when more bytes arrive ([`scan`]). The scanner and the reader share the parser for item heads.

mod head;
mod reader;
mod scan;
mod writer;

pub(crate) use head::Head;
pub(crate) use reader::{Budget, Reader, Remaining};
pub(crate) use scan::Scan;
pub(crate) use writer::Writer;

/// The received bytes are not a valid message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed message: {0}")]
pub struct Malformed(pub(crate) &'static str);

/// The tags that the protocol uses.
pub(crate) mod tag {
    pub const POSITIVE_BIGNUM: u64 = 2;
    pub const NEGATIVE_BIGNUM: u64 = 3;
    pub const DECIMAL: u64 = 4;
    pub const STRING_SET: u64 = 3321;
    pub const NUMBER_SET: u64 = 3322;
    pub const BINARY_SET: u64 = 3323;
    /// A list index inside a document path.
    pub const LIST_INDEX: u64 = 3324;
}
