//! Measured values: what CloudWatch calls a metric, and how a node sends what it measures to the control nodes.
//!
//! This crate must not: know where values are kept, or how they are asked for.
//!
//! Invariants: a parcel that is sent twice counts once, because its source numbers it; values that could not be sent wait in
//! memory within a bound, and the newest are sent first.

mod courier;
mod datum;
mod inlet;
mod publisher;
mod stats;
mod unit;
mod wire;

pub use courier::MetricSender;
pub use datum::{Datum, MetricName, Parcel, Reply, SeriesId};
pub use inlet::{Batcher, SubmitError};
pub use publisher::{Counter, Minute, publish};
pub use stats::Stats;
pub use unit::Unit;
pub use wire::{from_message, to_message};
