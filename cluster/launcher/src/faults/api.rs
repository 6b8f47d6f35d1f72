//! Adds, lists and removes faults of the API.

use super::ledger::Ledger;
use super::now_unix_ms;
use crate::{Host, Region, Status};
use anyhow::{Result, ensure};
use breakwater_faults_contract::api::{ApiFault, LIST_PATH};
use breakwater_faults_contract::hosts::FaultKind;
use breakwater_types::NodeKind;
use serde_json::json;
use std::time::{Duration, Instant};

const LIST_TIMEOUT: Duration = Duration::from_secs(2);
/// A front door that takes longer is cut off from the control store.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

fn front_doors(region: &Region) -> impl Iterator<Item = &Host> {
    region.hosts.iter().filter(|host| matches!(host.kind, NodeKind::Control | NodeKind::Dynamo))
}

fn applied_by(region: &Region, host: &Host) -> Option<Vec<ApiFault>> {
    let response = region.post_action(host, LIST_PATH, "", LIST_TIMEOUT).ok()?;
    serde_json::from_str(&response).ok()
}

/// Waits for each front door that responds, so that the user's next call sees the change.
pub fn wait_for_front_doors(region: &Region, present: &[String], absent: &[String]) -> Result<()> {
    let is_done = |faults: &[ApiFault]| {
        let has = |id: &String| faults.iter().any(|fault| fault.id == *id);
        present.iter().all(has) && !absent.iter().any(has)
    };
    let ledger = Ledger::load(region);
    let unreachable = [ledger.hosts_with(FaultKind::Pause), ledger.hosts_with(FaultKind::Cut)].concat();
    let hosts: Vec<&Host> = front_doors(region).filter(|host| !unreachable.contains(&host.name.to_string())).collect();
    let deadline = Instant::now() + PROPAGATION_TIMEOUT;
    region.each(&hosts, |host| {
        while applied_by(region, host).is_some_and(|faults| !is_done(&faults)) && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    })
}

pub fn add(region: &Region, fault: &ApiFault) -> Result<()> {
    region.call_control("/faults/api/add", &json!(fault))?;
    wait_for_front_doors(region, std::slice::from_ref(&fault.id), &[])
}

/// Removes one fault, or all. Returns those that were active.
pub fn remove(region: &Region, id: Option<&str>) -> Result<Vec<ApiFault>> {
    let removed: Vec<ApiFault> = serde_json::from_value(region.call_control("/faults/api/remove", &json!(id))?)?;
    if let Some(id) = id {
        ensure!(!removed.is_empty(), "no fault has the id {id:?}: {} lists them", region.hints.command("status"));
    }
    wait_for_front_doors(region, &[], &Vec::from_iter(removed.iter().map(|fault| fault.id.clone())))?;
    Ok(removed)
}

/// The faults that the first healthy front door applies.
pub fn list(region: &Region, status: &Status) -> Vec<ApiFault> {
    let is_well = |host: &&Host| status.hosts.iter().any(|other| other.name == host.name.as_str() && other.is_well());
    front_doors(region).filter(is_well).find_map(|host| applied_by(region, host)).unwrap_or_default()
}

pub fn describe(fault: &ApiFault) -> String {
    let left = fault.ends_unix_ms.map(|end| format!(", {} s left", (end - now_unix_ms()).max(0) / 1_000));
    let source = if fault.source == super::CHAOS { String::new() } else { format!(", from {}", fault.source) };
    format!("{fault} (id {}{source}{})", fault.id, left.unwrap_or_default())
}
