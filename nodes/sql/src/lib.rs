//! `sql-node`: runs the PostgreSQL servers of a host. Control nodes say which databases there are; what a server does follows
//! from its database's record.
//!
//! This crate must not: know AWS's API. Who takes over is decided by control nodes ([`breakwater_failover`]).
//!
//! Start reading at [`database`].

mod backoff;
mod backup;
mod ballast;
mod database;
mod diagnosis;
mod files;
mod handler;
mod installed;
mod keeping;
mod log;
mod logins;
mod metrics;
mod node;
mod parameters;
mod pieces;
mod region;
mod restore;
mod server;
mod server_log;
mod session;
mod settings;

use breakwater_node::{run, settings as read_settings};
use settings::Settings;
use std::process::ExitCode;

/// Runs the node until it is told to stop.
#[must_use]
pub fn main() -> ExitCode {
    let settings = match read_settings("sql-node", Settings::read) {
        Ok(settings) => settings,
        Err(code) => return code,
    };
    run("sql-node", &settings.common.clone(), |shutdown| node::run(settings, shutdown))
}
