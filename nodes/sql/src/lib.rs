//! `sql-node`: runs the PostgreSQL servers of a host. Control nodes write a record for each database, and this node
//! reconciles the server with it.
//!
//! This crate must not: know AWS's API, or decide on failovers, which control nodes do ([`breakwater_failover`]).
//!
//! Start reading at [`database`].

mod archiver;
mod backoff;
mod backup;
mod ballast;
mod config;
mod cpu;
mod credentials;
mod database;
mod diagnosis;
mod error;
mod external_lag;
mod files;
mod handler;
mod iam_auth;
mod installed;
mod limits;
mod metrics;
mod mount;
mod node;
mod parameters;
mod pieces;
mod power;
mod rdsutils;
mod received_wal;
mod region;
mod requirements;
mod restore;
mod server;
mod server_log;
mod session;
mod settings;
mod storage;
mod usage;
mod wal;

pub use iam_auth::fuzz_ldap;
pub use received_wal::fuzz_received_wal;
pub use wal::fuzz_wal;

use breakwater_node::{run, settings as read_settings};
use settings::Settings;
use std::process::ExitCode;

/// Runs the node until it receives a signal to stop.
#[must_use]
pub fn main() -> ExitCode {
    if std::env::args_os().next().is_some_and(|name| name == mount::process::NAME) {
        return mount::process::main();
    }
    if breakwater_requirements::is_requested() {
        return requirements::run_step();
    }
    let settings = match read_settings("sql-node", Settings::read) {
        Ok(settings) => settings,
        Err(code) => return code,
    };
    run("sql-node", &settings.common.clone(), |shutdown| node::run(settings, shutdown))
}
