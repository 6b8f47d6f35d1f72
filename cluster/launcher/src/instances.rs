//! Acts on EC2 instances through the admin sockets of compute-nodes.

use crate::chaos::Action;
use crate::pages::AdminError;
use crate::{Host, Region, Status};
use anyhow::{Result, bail};
use breakwater_types::NodeKind;
use serde_json::json;
use std::time::Duration;

/// Instances that haven't powered off by then are killed with their sandbox.
const ACTION_TIMEOUT: Duration = Duration::from_secs(60);

fn compute_hosts(region: &Region) -> Vec<&Host> {
    region.hosts.iter().filter(|host| host.kind == NodeKind::Compute && !region.driver.is_down(host)).collect()
}

fn post(region: &Region, host: &Host, action: &str, body: &str) -> Result<String, AdminError> {
    region.post_action(host, &format!("/instances/{action}"), body, ACTION_TIMEOUT)
}

fn is_paused(region: &Region, host: &Host) -> bool {
    region.driver.condition(host).is_some_and(|condition| condition.state == "paused")
}

/// Powers off all instances, so that their file systems are clean. They boot again when their host starts.
pub fn shut_down(region: &Region) -> Result<()> {
    region.each(&compute_hosts(region), |host| {
        if is_paused(region, host) {
            region.driver.resume(host)?;
        }
        // A node that is starting, or that can't run instances, doesn't have the action. Its sandbox is killed next.
        let _ = post(region, host, "shutdown", "{}");
        Ok(())
    })
}

/// Injects or reverts a fault of one instance, and returns its host.
pub fn act<'a>(region: &'a Region, action: Action, id: &str) -> Result<&'a Host> {
    if !matches!(action, Action::Kill | Action::Start | Action::Pause | Action::Resume) {
        bail!("{} doesn't apply to an instance: its actions are kill, start, pause and resume", action.word());
    }
    let mut hosts = compute_hosts(region);
    hosts.retain(|host| !is_paused(region, host));
    let statuses = Status::gather_from(region, &hosts).hosts;
    let listed = statuses.iter().position(|status| status.instances.iter().any(|instance| instance == id));
    let body = json!({ "id": id }).to_string();
    if let Some(index) = listed {
        let host = hosts[index];
        return match post(region, host, action.word(), &body) {
            Ok(_) => Ok(host),
            Err(error) => bail!("{}: {error}", host.name),
        };
    }
    // A killed instance is on no status page, and only its own host accepts the action.
    if action == Action::Start
        && let Some(host) = hosts.into_iter().find(|host| post(region, host, action.word(), &body).is_ok())
    {
        return Ok(host);
    }
    let state = if action == Action::Start { "killed" } else { "running" };
    bail!("no reachable host has a {state} instance {id:?}: {} lists the instances", region.hints.command("status"))
}
