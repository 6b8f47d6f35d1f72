//! `kms-node`: creates and uses the master keys of KMS. Outside this process they exist only sealed under the root key.
//!
//! This crate must not: write key material or the root key to a disk, a log or an error.
//!
//! Start reading at [`vault`].

mod handler;
#[cfg(test)]
mod known_answers;
mod metrics;
mod node;
mod protect;
mod root;
mod seal;
mod settings;
mod store_keys;
mod token;
mod unsealed;
mod vault;

use breakwater_node::{run, settings as read_settings};
use settings::Settings;
use std::process::ExitCode;

/// Runs the node until it receives a signal to stop.
#[must_use]
pub fn main() -> ExitCode {
    let settings = match read_settings("kms-node", Settings::read) {
        Ok(settings) => settings,
        Err(code) => return code,
    };
    protect::process();
    run("kms-node", &settings.common.clone(), |shutdown| node::run(settings, shutdown))
}
