//! Applies and undoes faults of hosts, and records them.

use super::ledger::{Ledger, SlowLinks};
use crate::chaos::{self, Action};
use crate::{Host, Region, pages};
use anyhow::{Context, Result, ensure};
use breakwater_faults_contract::hosts::{FaultKind, SLOW_MS_MAX};
use breakwater_types::NodeKind;
use breakwater_types::node_faults::{NODE_FAULTS_FILE, NodeFaults, RELOAD_PATH};
use std::fs::{self, File};
use std::io::Write;
use std::time::Duration;

/// A process that doesn't respond is paused or down. It reads the file when it is resumed or started.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(3);

pub fn names(hosts: &[&Host]) -> Vec<String> {
    hosts.iter().map(|host| host.name.to_string()).collect()
}

pub fn named<'a>(region: &'a Region, names: &[String]) -> Vec<&'a Host> {
    region.hosts.iter().filter(|host| names.contains(&host.name.to_string())).collect()
}

/// Records an action of [`chaos::act`] just before it is done, so that its event precedes its effects.
pub fn record(region: &Region, action: Action, target: &str, hosts: &[&Host], source: &str) {
    if hosts.is_empty() {
        return;
    }
    let names = names(hosts);
    let is_undo = matches!(action, Action::Start | Action::Resume | Action::Heal);
    let change = match action.undo().unwrap_or(action) {
        Action::Start | Action::Restart => Some(FaultKind::Kill),
        Action::Resume => Some(FaultKind::Pause),
        Action::Heal => Some(FaultKind::Cut),
        _ => None,
    };
    Ledger::record(region, |ledger| {
        if change == Some(FaultKind::Kill) {
            ledger.set_host_fault(&names, FaultKind::Pause, false);
            // A container stays disconnected, but a new process isn't.
            if !region.driver.bears_down(Action::Cut) {
                ledger.set_host_fault(&names, FaultKind::Cut, false);
            }
        }
        if let Some(kind) = change {
            ledger.set_host_fault(&names, kind, action.undo().is_some());
        }
        ledger.add_event(action.word(), target, &names, source, is_undo);
    });
}

/// Records that `up` is about to start the hosts that were killed.
pub fn record_start_of_all(region: &Region) {
    let killed = Ledger::load(region).hosts_with(FaultKind::Kill);
    let hosts: Vec<&Host> = region.hosts.iter().filter(|host| killed.contains(&host.name.to_string())).collect();
    record(region, Action::Start, "all", &hosts, "up");
}

/// Does an action on those of the hosts that it changes, and returns a line for each.
pub fn act(region: &Region, action: Action, target: &str, hosts: &[&Host], source: &str) -> Result<Vec<String>> {
    let (mut hosts, _) = chaos::split_down(region, action, hosts);
    // A process cuts and heals itself, which it can't while it is paused.
    if matches!(action, Action::Cut | Action::Heal) && !region.driver.bears_down(action) {
        hosts.retain(|host| chaos::nothing_to_undo(region, Action::Resume, host).is_some());
    }
    let is_changed = |host: &&Host| chaos::nothing_to_undo(region, action, host).is_none();
    let changed: Vec<&Host> = hosts.iter().copied().filter(is_changed).collect();
    record(region, action, target, &changed, source);
    // An agent stays cut off when its node restarts, which the node's status doesn't show.
    let result = chaos::act(region, action, if action == Action::Heal { &hosts } else { &changed });
    if action == Action::Resume {
        reload(region, &changed)?;
    }
    result?;
    Ok(changed.iter().map(|host| format!("{} {}", action.word(), host.name)).collect())
}

/// The hosts to which a fault of this kind applies.
pub fn applicable<'a>(kind: FaultKind, target: &str, mut hosts: Vec<&'a Host>) -> Result<Vec<&'a Host>> {
    if let FaultKind::Slow { ms } = kind {
        ensure!(ms <= SLOW_MS_MAX, "a link can be delayed by at most {SLOW_MS_MAX} ms");
    }
    hosts.retain(|host| host.kind != NodeKind::Edge);
    ensure!(!hosts.is_empty(), "this fault doesn't apply to the edge");
    if kind == FaultKind::Replace {
        ensure!(hosts.iter().all(|host| host.kind == NodeKind::Dynamo), "replace applies only to dynamo-nodes");
    }
    if kind == FaultKind::FillDisk {
        hosts.retain(|host| matches!(host.kind, NodeKind::Control | NodeKind::Dynamo | NodeKind::Sql));
        ensure!(
            !hosts.is_empty(),
            "fill-disk applies to control-nodes, dynamo-nodes and sql-nodes, and {target} has none"
        );
    }
    Ok(hosts)
}

/// Sets the delay of the links between the hosts and all others. Zero removes it.
pub fn set_slow(region: &Region, target: &str, hosts: &[&Host], ms: u64, source: &str) -> Result<()> {
    let names = names(hosts);
    Ledger::update(region, |ledger| {
        let had_delay = ledger.slow.iter().any(|slow| slow.hosts.iter().any(|name| names.contains(name)));
        for slow in &mut ledger.slow {
            let count = slow.hosts.len();
            slow.hosts.retain(|name| !names.contains(name));
            if slow.hosts.len() < count {
                slow.target = slow.hosts.join(",");
            }
        }
        ledger.slow.retain(|slow| !slow.hosts.is_empty());
        ledger.slow.extend((ms > 0).then(|| SlowLinks { target: target.to_owned(), hosts: names.clone(), ms }));
        if had_delay || ms > 0 {
            let action = if ms > 0 { FaultKind::Slow { ms }.to_string() } else { "end slow".to_owned() };
            ledger.add_event(&action, target, &names, source, ms == 0);
        }
    })?;
    write_node_faults(region)
}

pub fn set_disk_full(region: &Region, target: &str, hosts: &[&Host], is_full: bool, source: &str) -> Result<()> {
    let names = names(hosts);
    Ledger::update(region, |ledger| {
        ledger.set_host_fault(&names, FaultKind::FillDisk, is_full);
        ledger.add_event(if is_full { "fill-disk" } else { "end fill-disk" }, target, &names, source, !is_full);
    })?;
    write_node_faults(region)
}

pub fn inject(region: &Region, kind: FaultKind, target: &str, hosts: &[&Host], source: &str) -> Result<()> {
    match kind {
        FaultKind::Slow { ms } => set_slow(region, target, hosts, ms, source),
        FaultKind::FillDisk => set_disk_full(region, target, hosts, true, source),
        _ => {
            let action = Action::parse(kind.word()).with_context(|| format!("{kind} doesn't apply to hosts"))?;
            act(region, action, target, hosts, source).map(drop)
        }
    }
}

pub fn undo(region: &Region, kind: FaultKind, target: &str, hosts: &[&Host], source: &str) -> Result<()> {
    match kind.host_state() {
        Some(FaultKind::Kill) => act(region, Action::Start, target, hosts, source).map(drop),
        Some(FaultKind::Pause) => act(region, Action::Resume, target, hosts, source).map(drop),
        Some(FaultKind::Cut) => heal(region, target, hosts, source),
        Some(FaultKind::Slow { .. }) => set_slow(region, target, hosts, 0, source),
        Some(FaultKind::FillDisk) => set_disk_full(region, target, hosts, false, source),
        _ => Ok(()),
    }
}

/// Fails while a host that is cut off is also paused. A retry touches only those hosts.
fn heal(region: &Region, target: &str, hosts: &[&Host], source: &str) -> Result<()> {
    let cut = Ledger::load(region).hosts_with(FaultKind::Cut);
    let hosts: Vec<&Host> = hosts.iter().copied().filter(|host| cut.contains(&host.name.to_string())).collect();
    let is_paused = |host: &&Host| chaos::nothing_to_undo(region, Action::Resume, host).is_none();
    let paused: Vec<&Host> = hosts.iter().copied().filter(is_paused).collect();
    act(region, Action::Heal, target, &hosts, source)?;
    ensure!(paused.is_empty(), "{} can't be healed until it is resumed", names(&paused).join(", "));
    // This includes nodes that have restarted, and so were no longer cut off.
    Ledger::update(region, |ledger| ledger.set_host_fault(&names(&hosts), FaultKind::Cut, false))
}

/// Undoes every fault of the hosts, and returns a line for each change.
pub fn restore(region: &Region, target: &str, hosts: &[&Host], source: &str) -> Result<Vec<String>> {
    let (ledger, all) = (Ledger::load(region), names(hosts));
    let among = |names: &[String]| -> Vec<&Host> {
        hosts.iter().copied().filter(|host| names.contains(&host.name.to_string())).collect()
    };
    let mut lines = act(region, Action::Resume, target, hosts, source)?;
    let slow: Vec<&SlowLinks> = ledger.slow.iter().filter(|slow| !among(&slow.hosts).is_empty()).collect();
    for slow in slow {
        set_slow(region, &slow.target, &among(&slow.hosts), 0, source)?;
        lines.push(format!("ended slow {}", slow.target));
    }
    let full = among(&ledger.hosts_with(FaultKind::FillDisk));
    if !full.is_empty() {
        set_disk_full(region, target, &full, false, source)?;
        lines.extend(full.iter().map(|host| format!("ended fill-disk {}", host.name)));
    }
    // Nodes read their files again even if the ledger was lost.
    write_node_faults(region)?;
    // A node that is restarting can't be reached, and its new process isn't cut off.
    let is_cut = |host: &&Host| {
        region.driver.bears_down(Action::Heal)
            || ledger.hosts_with(FaultKind::Cut).contains(&host.name.to_string())
            || crate::Status::gather_from(region, &[*host]).hosts.iter().any(|status| status.state() == "cut")
    };
    let cut: Vec<&Host> = hosts.iter().copied().filter(is_cut).collect();
    let healed = act(region, Action::Heal, target, &cut, source);
    lines.extend(act(region, Action::Start, target, hosts, source)?);
    lines.extend(healed?);
    Ledger::record(region, |current| current.record_restore(&ledger, &all));
    Ok(lines)
}

fn node_faults(region: &Region, ledger: &Ledger, host: &Host) -> NodeFaults {
    let (name, mut faults) = (host.name.to_string(), NodeFaults::default());
    faults.is_disk_full = ledger.hosts_with(FaultKind::FillDisk).contains(&name);
    // The edge is in no zone, and clients' connections pass through it.
    for peer in region.hosts.iter().filter(|peer| peer.kind != NodeKind::Edge && host.kind != NodeKind::Edge) {
        let crosses = |slow: &&SlowLinks| slow.hosts.contains(&name) != slow.hosts.contains(&peer.name.to_string());
        let ms: u64 = ledger.slow.iter().filter(crosses).map(|slow| slow.ms).sum();
        faults.delays_ms.extend((ms > 0).then_some((peer.address, ms)));
    }
    faults
}

/// Brings each host's file of faults up to date with the ledger.
pub fn write_node_faults(region: &Region) -> Result<()> {
    if let Some(remote) = &region.remote {
        let ledger = Ledger::load(region);
        let hosts = Vec::from_iter(&region.hosts);
        return region.each(&hosts, |host| remote.set_node_faults(&host.name, node_faults(region, &ledger, host)));
    }
    let write_all = |ledger: &mut Ledger| -> Result<Vec<&Host>> {
        let mut changed = Vec::new();
        for host in &region.hosts {
            let (faults, path) =
                (node_faults(region, ledger, host), host.dir(&region.root).join("run").join(NODE_FAULTS_FILE));
            let desired = (faults != NodeFaults::default()).then(|| serde_json::to_vec(&faults)).transpose()?;
            if fs::read(&path).ok() == desired {
                continue;
            }
            let part = path.with_extension("part");
            let _ = fs::remove_file(&part);
            let result = match desired {
                None => fs::remove_file(&path),
                // A new file, so that a link which a container has put there isn't followed.
                Some(text) => File::create_new(&part)
                    .and_then(|mut file| file.write_all(&text))
                    .and_then(|()| fs::rename(&part, &path)),
            };
            result.with_context(|| format!("failed to write {}", path.display()))?;
            changed.push(host);
        }
        Ok(changed)
    };
    let changed =
        if Ledger::exists(region) { Ledger::update(region, write_all)? } else { write_all(&mut Ledger::default()) };
    reload(region, &changed?)
}

pub fn reload(region: &Region, hosts: &[&Host]) -> Result<()> {
    region.each(hosts, |host| {
        for program in [host.kind, NodeKind::Agent] {
            let _ = pages::admin_within(&host.socket(&region.root, program), RELOAD_PATH, "", RELOAD_TIMEOUT);
        }
        Ok(())
    })
}
