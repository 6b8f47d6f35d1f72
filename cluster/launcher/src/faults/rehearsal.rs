//! Switches rehearsal mode, and finds out which nodes have received a switch.

use super::CHAOS;
use super::ledger::Ledger;
use crate::{Host, Region, Status};
use anyhow::{Result, ensure};
use breakwater_faults_contract::hosts::FaultKind;
use breakwater_rehearsal::{Behaviours, LIST_PATH, Rehearsal};
use breakwater_types::{AccountId, NodeKind};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const LIST_TIMEOUT: Duration = Duration::from_secs(2);
/// A node that takes longer is cut off from the control store.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// None if the node doesn't respond, or has no part in the mode.
fn applied_by(region: &Region, host: &Host) -> Option<Vec<Rehearsal>> {
    let response = region.post_action(host, LIST_PATH, "", LIST_TIMEOUT).ok()?;
    serde_json::from_str(&response).ok()
}

/// Waits until each node that responds has the switch of that time or a later one, or with None has no switch.
pub fn wait_for_nodes(region: &Region, account: Option<&AccountId>, changed_unix_ms: Option<i64>) -> Result<()> {
    let is_done = |switches: &[Rehearsal]| {
        let own = switches.iter().find(|switch| switch.account.as_ref() == account).map(|it| it.changed_unix_ms);
        if changed_unix_ms.is_some() { own >= changed_unix_ms } else { own.is_none() }
    };
    let ledger = Ledger::load(region);
    let unreachable = [ledger.hosts_with(FaultKind::Pause), ledger.hosts_with(FaultKind::Cut)].concat();
    let hosts: Vec<&Host> = region.hosts.iter().filter(|host| !unreachable.contains(&host.name.to_string())).collect();
    let deadline = Instant::now() + PROPAGATION_TIMEOUT;
    region.each(&hosts, |host| {
        while applied_by(region, host).is_some_and(|switches| !is_done(&switches)) && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    })
}

/// Returns all switches as they are afterwards.
pub fn switch_on(
    region: &Region,
    account: Option<&AccountId>,
    behaviours: Behaviours,
    scale: Option<f64>,
    seed: Option<u64>,
) -> Result<Vec<Rehearsal>> {
    // JSON would turn it into null.
    ensure!(scale.is_none_or(f64::is_finite), "the scale must be a number");
    switch(region, account, &json!({"on": {"behaviours": behaviours, "scale": scale, "seed": seed}}))
}

pub fn switch_off(region: &Region, account: Option<&AccountId>, behaviours: Behaviours) -> Result<Vec<Rehearsal>> {
    switch(region, account, &json!({"off": behaviours}))
}

/// `switching` is the region API's `Switching`.
fn switch(region: &Region, account: Option<&AccountId>, switching: &Value) -> Result<Vec<Rehearsal>> {
    let change = json!({"account": account, "switching": switching, "source": CHAOS});
    let switches: Vec<Rehearsal> = serde_json::from_value(region.call_control("/faults/rehearsal/switch", &change)?)?;
    let own = switches.iter().find(|switch| switch.account.as_ref() == account);
    wait_for_nodes(region, account, own.map(|switch| switch.changed_unix_ms))?;
    Ok(switches)
}

/// The switches that the first healthy control node applies.
pub fn list(region: &Region, status: &Status) -> Vec<String> {
    let is_well = |host: &&Host| status.hosts.iter().any(|other| other.name == host.name.as_str() && other.is_well());
    let mut controls = region.hosts.iter().filter(|host| host.kind == NodeKind::Control).filter(is_well);
    controls.find_map(|host| applied_by(region, host)).iter().flatten().map(ToString::to_string).collect()
}
