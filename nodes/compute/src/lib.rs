//! `compute-node`: runs the EC2 instances and Lambda functions of one host, with their networks and volumes, and its
//! zone's load balancers.
//!
//! Everything that the node creates in the kernel lives in a [`sandbox`], which outlives the node and dies with the
//! host. So the node holds no state that it can't recover from its records and that sandbox.
//!
//! This crate must not: know AWS's API, or change the machine's own mounts, routes or firewall.
//!
//! Start reading at [`node`].

mod agent;
mod balancers;
mod flushes;
mod functions;
mod host;
mod images;
mod instances;
mod metadata;
mod network;
mod node;
mod packages;
mod requirements;
mod sandbox;
mod sessions;
mod settings;
mod snapshots;
mod volumes;

pub use balancers::fuzz_haproxy;
pub use functions::fuzz_function_code;
pub use network::{fuzz_dns, fuzz_packets};
pub use packages::fuzz_package_index;
pub use volumes::fuzz_volume;

use breakwater_node::{run, settings as read_settings};
use sandbox::Sandbox;
use settings::Settings;
use std::process::ExitCode;

/// Runs the node until it receives a shutdown signal. Steps that need a process of their own, in other namespaces, run
/// the same program with the step as its first argument.
#[must_use]
pub fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    let step = match arguments.split_first().map(|(step, rest)| (step.as_str(), rest)) {
        Some((sandbox::STEP, rest)) => sandbox::run_step(rest),
        Some((instances::STEP, rest)) => instances::run_step(rest),
        Some((volumes::STEP, rest)) => volumes::run_step(rest),
        Some((images::STEP, rest)) => images::run_step(rest),
        Some((balancers::STEP, rest)) => balancers::run_step(rest),
        Some((functions::ENVIRONMENT_STEP, [])) => functions::run_environment_step(),
        Some((functions::RUNTIME_STEP, rest)) => functions::run_runtime_step(rest),
        Some((breakwater_requirements::STEP | breakwater_requirements::TRIALS_STEP, _)) => {
            return requirements::run_step();
        }
        _ => return run_node(),
    };
    step.map_or_else(
        |error| {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

fn run_node() -> ExitCode {
    let settings = match read_settings("compute-node", Settings::read) {
        Ok(settings) => settings,
        Err(code) => return code,
    };
    // Only a process with a single thread can join a user or mount namespace.
    let sandbox = Sandbox::enter(&settings.common.run_dir);
    run("compute-node", &settings.common.clone(), |shutdown| node::run(settings, sandbox, shutdown))
}
