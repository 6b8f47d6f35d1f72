//! What clients see of a database's or a cache's failover in rehearsal mode. The servers fail over at once, and the
//! endpoint follows as late as AWS's.
//!
//! This crate must not: decide on a failover, or know an engine.
//!
//! Invariants:
//! - An [`EndpointRecord`] names the published primary. A server that is ahead of it is in an outage, even before the
//!   leader has stored one. So no control node publishes a new primary early, whenever the leader dies.
//! - Without the record, or with the behaviours off, everything is published at once.
//!
//! Start reading at [`EndpointRecord`].

mod endpoints;
mod plan;
mod record;
mod routes;

pub use endpoints::{Endpoints, account_of};
pub use plan::{HostState, Server};
pub use record::{Cause, EndpointRecord, Outage, PREFIX, Primary, Service};
pub use routes::{Admission, RouteFaults, Slowness, add_faults};
