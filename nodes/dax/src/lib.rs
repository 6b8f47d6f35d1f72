//! `dax-node`: a cache in front of DynamoDB tables, for the official DAX clients. A cluster has one node, with its own
//! cache, in the dax-node process of each of its hosts.
//!
//! Eventually consistent reads are served from memory. Other reads and all writes go to DynamoDB under the cluster's
//! role, and a write invalidates the items that it changes.
//!
//! This crate must not: know how messages are encoded ([`breakwater_dax_protocol`]), or AWS's API for clusters.
//!
//! Start reading at [`session`].

mod cache;
mod cluster;
mod control;
mod dynamodb;
mod invalidation;
mod listener;
mod lookups;
mod metrics;
mod node;
mod session;
mod settings;

use breakwater_node::{run, settings as read_settings};
use settings::Settings;
use std::process::ExitCode;

/// Runs the node until it receives a shutdown signal.
#[must_use]
pub fn main() -> ExitCode {
    let settings = match read_settings("dax-node", Settings::read) {
        Ok(settings) => settings,
        Err(code) => return code,
    };
    run("dax-node", &settings.common.clone(), |shutdown| node::run(settings, shutdown))
}
