//! `dax-node`: a cache before DynamoDB's tables, for the official clients of DAX. Each cluster has a node of its own in the dax-nodes of
//! some hosts, with its own cache.
//!
//! Reads that may be stale are answered from memory. All others, and writes, go to DynamoDB under the cluster's role; a write
//! takes what it changes out of this node's cache.
//!
//! This crate must not: know how messages are encoded ([`breakwater_dax_protocol`]), or AWS's API for clusters.
//!
//! Start reading at [`session`].

mod cache;
mod cluster;
mod control;
mod dynamodb;
mod listener;
mod lookups;
mod metrics;
mod node;
mod session;
mod settings;
mod written;

use breakwater_node::{run, settings as read_settings};
use settings::Settings;
use std::process::ExitCode;

/// Runs the node until it is told to stop.
#[must_use]
pub fn main() -> ExitCode {
    let settings = match read_settings("dax-node", Settings::read) {
        Ok(settings) => settings,
        Err(code) => return code,
    };
    run("dax-node", &settings.common.clone(), |shutdown| node::run(settings, shutdown))
}
