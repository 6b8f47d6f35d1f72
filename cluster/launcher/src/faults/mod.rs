//! Injects, lists and ends faults, and runs the fault controller.
//!
//! The command line and the controller share one record of what is injected, the [`ledger`].

pub mod api;
pub mod controller;
pub mod controller_process;
pub mod hosts;
pub mod ledger;
mod orders;
mod random;
mod reconcile;
pub mod rehearsal;
pub mod resources;
pub mod scenarios;

use crate::{Host, Region, Status};
use anyhow::{Result, bail};
use breakwater_faults_contract::hosts::FaultKind;
use ledger::{Ledger, ResourceFault};
use std::time::{Duration, SystemTime};

/// The source of faults that the command line injects.
pub const CHAOS: &str = "chaos";
const READY_TIMEOUT: Duration = Duration::from_secs(60);

pub fn now_unix_ms() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// One line for each fault that lasts.
pub fn list(region: &Region, status: &Status) -> Vec<String> {
    let ledger = Ledger::load(region);
    // A host may have recovered in a way that the ledger doesn't record, such as `docker start`.
    let is_affected = |name: &str| status.hosts.iter().any(|host| host.name == name && !host.is_well());
    let mut lines = Vec::new();
    for kind in [FaultKind::Kill, FaultKind::Pause, FaultKind::Cut, FaultKind::FillDisk] {
        let mut names = ledger.hosts_with(kind);
        names.retain(|name| kind == FaultKind::FillDisk || is_affected(name));
        if !names.is_empty() {
            lines.push(format!("{kind} {}", names.join(", ")));
        }
    }
    lines.extend(ledger.slow.iter().map(|slow| format!("slow {} by {} ms", slow.target, slow.ms)));
    lines.extend(ledger.resources.iter().map(ToString::to_string));
    lines.extend(api::list(region, status).iter().map(api::describe));
    lines.extend(scenarios::list(region, status));
    lines
}

/// Ends every fault. Hosts come first, because the other faults can only be ended through them.
pub fn clear(region: &Region, source: &str, report: &mut dyn FnMut(&str)) -> Result<()> {
    // A random sequence would inject its next fault into a restored region.
    Ledger::record(region, |ledger| ledger.end_orders(|fault| matches!(fault.kind, FaultKind::Random { .. })));
    let before = region.restart_counts();
    let was_killed = |host: &Host, ledger: &Ledger| ledger.hosts_with(FaultKind::Kill).contains(&host.name.to_string());
    let ledger = Ledger::load(region);
    // Hosts that are down for another reason stay down: the user may have stopped the region.
    let is_restored = |host: &&Host| !region.driver.is_down(host) || was_killed(host, &ledger);
    let restored: Vec<&Host> = region.hosts.iter().filter(is_restored).collect();
    let lines = hosts::restore(region, "all", &restored, source)?;
    lines.iter().for_each(|line| report(line));
    if !lines.is_empty() && restored.len() == region.hosts.len() {
        region.wait_started(READY_TIMEOUT, &before, &mut |_| {})?;
    }
    let mut errors = Vec::new();
    for fault in &ledger.resources {
        match resources::end(region, fault, source) {
            Ok(()) => report(&format!("ended {fault}")),
            Err(error) => errors.push(format!("{fault}: {error:#}")),
        }
    }
    match scenarios::end(region, None) {
        Ok(ended) => ended.iter().for_each(|impairment| report(&format!("ended {impairment}"))),
        Err(error) => errors.push(format!("scenarios: {error:#}")),
    }
    match api::remove(region, None) {
        Ok(ended) => ended.iter().for_each(|fault| report(&format!("ended {fault}"))),
        Err(error) => errors.push(format!("faults of the API: {error:#}")),
    }
    if !errors.is_empty() {
        bail!("failed to end {}", errors.join("; "));
    }
    Ok(())
}

/// Stops the controller and discards the faults that end with the region's processes.
pub fn shut_down(region: &Region) -> Result<()> {
    controller_process::stop(region);
    if !Ledger::exists(region) {
        return Ok(());
    }
    Ledger::record(region, |ledger| {
        ledger.end_orders(|fault| !matches!(fault.kind, FaultKind::Throttle { .. }));
        ledger.hosts.clear();
        ledger.slow.clear();
        ledger.resources.retain(|fault| matches!(fault, ResourceFault::Throttle { .. }));
    });
    hosts::write_node_faults(region)
}
