//! What runs where in the region, and a timeline of what happened to it. The console draws both as its map.
//! Both kinds of front door also get the injected faults from here, which the map shows too.
//!
//! This crate must not: decide who may see what, or change anything but the timeline.
//!
//! Invariants:
//! - A [`View`] is built from this node's mirrors and its own connections, so it needs no quorum.
//! - The timeline is recorded whether or not a map is open. Requests and lags are sampled only while one is.
//!
//! Start reading at [`observer`].

pub mod api_faults;
pub mod balancers;
mod changes;
mod impairments;
mod liveness;
pub mod model;
pub mod observer;
pub mod rehearsal;
pub mod samples;
mod sources;
pub mod timeline;

pub use observer::{Observer, View};
pub use sources::Sources;
