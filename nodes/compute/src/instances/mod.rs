//! Boots, supervises and stops instances.

use crate::host::*;
use anyhow::Result;
use breakwater_compute_contract::Response;
use breakwater_compute_contract::instances::InstanceQuery;
use breakwater_node::Pages;
use breakwater_node::Source;
use std::sync::Arc;

/// The first argument of the program when it runs [`run_step`].
pub const STEP: &str = "instance";

pub fn run_step(_arguments: &[String]) -> Result<()> {
    todo!()
}

#[derive(Clone, Debug)]
pub struct Settings {
    pub memory_mib: u64,
    pub vcpus: u32,
}

impl Settings {
    pub fn read(source: &mut Source) -> Settings {
        Settings {
            memory_mib: source.or(
                "instance_memory_mib",
                65_536,
                "the memory that the types of a host's instances may add up to",
            ),
            vcpus: source.or(
                "instance_vcpus",
                128,
                "the virtual CPUs that the types of a host's instances may add up to",
            ),
        }
    }
}

#[derive(Default)]
pub struct State {}

/// Fails with what the machine lacks. It must be quick and leave nothing behind.
pub fn check(_settings: &crate::settings::Settings, _sandbox: &crate::sandbox::Sandbox) -> Result<()> {
    Ok(())
}

/// Reconciles until the node stops. If it returns, the node restarts.
pub async fn run(_host: Arc<Host>) -> Result<()> {
    std::future::pending().await
}

/// Finds the instances that outlived the previous node, fills `Host::running`, and registers the admin actions.
pub async fn recover(_host: &Arc<Host>, _pages: &Pages) -> Result<()> {
    Ok(())
}

pub async fn answer(_host: &Arc<Host>, _query: InstanceQuery) -> Response {
    todo!()
}
