//! `control-node`: the region's front door and the control plane.
//! Its whole code: the binary, and the ones that tests build of it, only call [`main`].

mod backup;
mod blobs;
mod calls;
mod database_certificates;
mod dax;
mod engines;
mod environment_lookups;
mod faults;
mod gateway;
mod health;
mod instance_requests;
mod instance_roles;
mod instances;
mod join;
mod log_buckets;
mod members;
mod names;
mod node;
mod objects;
mod peer_buckets;
mod readiness;
mod relayed;
mod scaling_groups;
mod service_roles;
mod services;
mod session_keys;
mod settings;
mod signing_keys;
mod topology;

pub use services::{all_services, described_services, install_descriptions};

use breakwater_node::{run, settings as read_settings};
use settings::Settings;
use std::process::ExitCode;

/// Runs the node until it is told to stop.
#[must_use]
pub fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args_os().skip(1));
    if arguments.first().is_some_and(|word| word == "check") {
        install_descriptions();
        return breakwater_check::main(all_services(), &arguments[1..]);
    }
    let settings = match read_settings("control-node", Settings::read) {
        Ok(settings) => settings,
        Err(code) => return code,
    };
    install_descriptions();
    run("control-node", &settings.common.clone(), |shutdown| node::run(settings, shutdown))
}
