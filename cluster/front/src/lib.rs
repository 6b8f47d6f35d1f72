//! The region's front door: HTTP, limits, and the way of a request to the operation that it names.
//!
//! This crate must not: know any service's data model, Raft, or another node; call anything over the network on a
//! request's way, but for what a [`Relay`] hands on; let a secret reach a log or an error.
//!
//! Invariants: nothing runs unless a good signature and an authorizer's yes came before, but for operations that say they
//! are open, whose caller an authorizer weighs as they prove it; a bound that is reached
//! answers before anything is done; no input, and no handler's panic, ends the process.
//!
//! Start reading at [`front`].

mod absent;
mod addresses;
mod answer;
mod body;
mod compression;
mod connection;
pub mod front;
pub mod limits;
mod metrics;
mod mount;
mod mounts;
mod objects;
mod relay;
pub mod server;
mod unchecked;

pub use addresses::Addresses;
pub use connection::{BoxError, RouteBody};
pub use front::{Front, FrontBuilder, HEALTH_PATH, Origin, Route};
pub use limits::Limits;
pub use relay::{Relay, RelayedRequest, RelayedResponse};
pub use server::Server;
pub use unchecked::UNCHECKED;
