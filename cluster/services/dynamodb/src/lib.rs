//! DynamoDB: its operations on items, the router that finds a partition's leader, and what a partition's replica does.
//!
//! Both kinds of front door serve them: control nodes beside every other service, data nodes alone, so that items
//! stay reachable with every control node down. Operations on tables are in `management/`.
//!
//! This crate must not: know HTTP (that is breakwater-aws) or openraft (that is breakwater-consensus).
//!
//! Start reading at [`operations`] for the API, [`router`] for the way of a call, [`partition`] for what happens to an
//! item; [`tables`] has what the control store keeps.

mod affinity;
mod data_calls;
pub mod import_readers;
pub mod node;
pub mod operations;
pub mod partition;
mod planted;
mod recent_writes;
pub mod router;
pub mod rpc;
mod streams;
pub mod tables;
pub mod throughput;
mod transactions;

pub use streams::service as streams_service;
pub use transactions::ledger::is_ledger;

/// How this was broken on purpose when it was built, for proving that tests catch it.
pub const BROKEN: Option<&str> = if cfg!(feature = "broken-ack-before-quorum") {
    Some("broken-ack-before-quorum")
} else if cfg!(feature = "broken-follower-reads") {
    Some("broken-follower-reads")
} else if cfg!(feature = "broken-derived") {
    Some("broken-derived")
} else if cfg!(feature = "broken-split") {
    Some("broken-split")
} else {
    None
};
