//! The networks of instances.

use crate::host::*;
use anyhow::Result;
use breakwater_node::Source;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct Settings {}

impl Settings {
    pub fn read(_source: &mut Source) -> Settings {
        Settings {}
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
