//! `cache-node`: runs the Redis and memcached servers of a host. Control nodes write a record for each cache, and this
//! node reconciles its members with it.
//!
//! Clients reach a server only through this node, which closes their connections when another member becomes the
//! primary.
//!
//! This crate must not: know AWS's API.
//!
//! Start reading at [`member`].

mod cluster;
mod copies;
mod error;
mod handler;
mod installed;
mod introductions;
mod lease;
mod limits;
mod logs;
mod member;
mod memcached;
mod metrics;
mod node;
mod proxy;
mod redis;
mod region_backup;
mod relay;
mod requirements;
mod sealed_dump;
mod server;
mod settings;
mod users;

pub use memcached::fuzz_memcached;
pub use redis::fuzz_redis;

use breakwater_node::{run, settings as read_settings};
use settings::Settings;
use std::process::ExitCode;

/// Runs the node until it receives a signal to stop.
#[must_use]
pub fn main() -> ExitCode {
    if breakwater_requirements::is_requested() {
        return requirements::run_step();
    }
    let settings = match read_settings("cache-node", Settings::read) {
        Ok(settings) => settings,
        Err(code) => return code,
    };
    run("cache-node", &settings.common.clone(), |shutdown| node::run(settings, shutdown))
}
