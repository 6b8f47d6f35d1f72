//! The wire protocol of Amazon DAX, as a server needs it: clients' messages become requests in DynamoDB's own API, and
//! its answers become DAX's replies.
//!
//! This crate must not know sockets, clocks, keys or an async runtime. What it needs to know of tables and attribute
//! lists comes through [`Lookups`].
//!
//! For each connection:
//! 1. [`MessageReader::next`] gives the next [`Message`] of the received bytes. [`MessageReader::plain_get`] reads a simple GetItem
//!    without copying it, for a cache hit.
//! 2. An [`Authorization`] is split by [`Authorization::scope`] and checked by the caller. It has no reply.
//! 3. Questions about the cluster have replies of their own, as [`endpoints_reply`].
//! 4. For an [`Operation`] the caller looks up [`Operation::tables`] and [`Operation::attribute_lists`], has DynamoDB
//!    carry out [`Operation::request`], and sends [`Operation::reply`].
//!
//! Invariants:
//! - No input panics, recurses without a bound, or takes more memory than a fixed multiple of its size.
//! - Bytes are scanned once, in however many pieces a message arrives.
//! - Attribute names never become syntax of an expression.
//!
//! The protocol has no public description: facts come from the behaviour of the official clients for Python, JavaScript
//! and Go, and `tests/wire` has messages of theirs.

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
