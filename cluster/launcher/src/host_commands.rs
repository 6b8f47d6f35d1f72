//! `up --host-commands`: Systems Manager's commands on hosts that are processes of this machine.

use crate::Region;
use crate::hosts::{Host, Settings};
use crate::pages::{self, AdminError};
use crate::pid_file::running;
use crate::region::write_private;
use anyhow::{Result, bail};
use breakwater_types::NodeKind;
use std::fs;
use std::path::Path;

/// Stores the setting, and gives it to the agents that are running. The region must be opened again to start others.
pub fn set(region: &Region, is_allowed: bool) -> Result<()> {
    let settings = Settings { host_commands: is_allowed, ..region.settings.clone() };
    write_private(&region.root.join("region.json"), &serde_json::to_vec_pretty(&settings)?)?;
    let path = if is_allowed { "/commands/allow" } else { "/commands/refuse" };
    let is_outdated = |host: &&Host| {
        let run_dir = host.dir(&region.root).join("run");
        match pages::admin(&run_dir.join(format!("{}.sock", NodeKind::Agent.binary())), path, "") {
            Ok(_) => false,
            // An agent of an older release doesn't know the request, and runs no commands.
            Err(AdminError::Refused(_)) => is_allowed,
            Err(AdminError::NoAnswer(_)) => running(&run_dir.join("agent.pid")).is_some(),
        }
    };
    let outdated: Vec<&str> = region.hosts.iter().filter(is_outdated).map(|host| host.name.as_str()).collect();
    if !outdated.is_empty() {
        bail!("the setting is stored, but these hosts get it only when they restart: {}", outdated.join(", "));
    }
    Ok(())
}

/// The processes that run the scripts of a host's commands. They outlive its agent, but not the host.
pub fn runners(host_dir: &Path) -> Vec<u32> {
    let commands = fs::read_dir(host_dir.join("data/commands/active")).into_iter().flatten().flatten();
    commands.filter_map(|command| running(&command.path().join("runner.pid"))).collect()
}
