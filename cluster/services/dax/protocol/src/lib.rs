//! The server side of Amazon DAX's wire protocol: converts clients' messages to DynamoDB requests, and DynamoDB's
//! responses to DAX replies.
//!
//! This crate must not depend on sockets, clocks, secret keys or an async runtime. It gets key schemas and attribute
//! lists through [`Lookups`].
//!
//! For each connection:
//! 1. [`MessageReader::next`] gives the next [`Message`] of the received bytes. [`MessageReader::plain_get`] reads a simple GetItem
//!    without copying it, for a cache hit.
//! 2. An [`Authorization`] is split by [`Authorization::scope`] and checked by the caller. It has no reply.
//! 3. Requests about the cluster have their own reply functions, such as [`endpoints_reply`].
//! 4. For an [`Operation`], the caller looks up [`Operation::tables`] and [`Operation::attribute_lists`], sends
//!    [`Operation::request`] to DynamoDB, and returns [`Operation::reply`].
//!
//! Invariants:
//! - No input panics, recurses without a bound, or takes more memory than a fixed multiple of its size.
//! - Bytes are scanned once, however a message is fragmented.
//! - Attribute names never become syntax of an expression.
//!
//! The protocol has no public specification. This implementation follows the behaviour of the official clients for
//! Python, JavaScript and Go, and `tests/wire` contains messages captured from them.

mod authorization;
mod cache;
mod capacity;
mod cbor;
mod control;
mod expression;
mod failure;
pub mod fuzz;
mod item;
mod key;
mod lookups;
mod message;
mod method;
mod number;
mod operation;
mod parameters;
mod plain_get;
mod reply;
mod sort_number;
mod value;

pub use authorization::{Authorization, InvalidAuthorization, SERVICE, SignedScope};
pub use cache::{is_of_table, item_key};
pub use cbor::Malformed;
pub use control::{Endpoint, Role, attribute_list_id_reply, attribute_list_reply, endpoints_reply, key_schema_reply};
pub use failure::{CancellationReason, Failure};
pub use lookups::{EMPTY_LIST, Lookups, attribute_list_id};
pub use message::{MESSAGE_BYTES_MAX, Message, MessageReader};
pub use operation::{Operation, Request};
pub use plain_get::PlainGet;
pub use reply::ReplyError;
