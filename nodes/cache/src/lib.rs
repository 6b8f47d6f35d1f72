//! `cache-node`: runs the Redis and memcached servers of a host. Control nodes say which caches there are; what a member does follows
//! from its cache's record.
//!
//! Clients reach a server only through this node, which ends their connections when another member leads.
//!
//! This crate must not: know AWS's API.
//!
//! Start reading at [`member`].

mod cluster;
mod copies;
mod door;
mod handler;
mod installed;
mod leave;
mod member;
mod memcached;
mod metrics;
mod node;
mod redis;
mod server;
mod settings;

use breakwater_node::{run, settings as read_settings};
use settings::Settings;
use std::process::ExitCode;

/// Runs the node until it is told to stop.
#[must_use]
pub fn main() -> ExitCode {
    let settings = match read_settings("cache-node", Settings::read) {
        Ok(settings) => settings,
        Err(code) => return code,
    };
    run("cache-node", &settings.common.clone(), |shutdown| node::run(settings, shutdown))
}
