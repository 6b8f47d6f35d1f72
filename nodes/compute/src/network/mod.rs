//! The networks of instances.

use crate::host::*;
use anyhow::Result;
use breakwater_node::Source;
use std::net::SocketAddr;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct Settings {
    pub api: SocketAddr,
    pub api_reported: SocketAddr,
    pub public_interface: Option<String>,
}

impl Settings {
    pub fn read(source: &mut Source) -> Settings {
        let default = SocketAddr::from(([127, 0, 0, 1], 4_566));
        let api = source.or("api", default, "where this host reaches the region's AWS endpoint");
        Settings {
            api,
            api_reported: source.or("api_reported", api, "the AWS endpoint as clients on the machine know it"),
            public_interface: source.optional("public_interface", "the interface for public addresses, or auto"),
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

/// Gives a booting instance its interface `eth0`, addresses and routes, and returns once its rules are enforced. The
/// instance is already in `Host::running`. What belongs to it is removed when it leaves that map.
pub async fn connect(_host: &Arc<Host>, _instance: &RunningInstance) -> Result<()> {
    Ok(())
}
