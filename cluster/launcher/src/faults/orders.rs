//! What the controller does with an order: it stores it, and carries it out afterwards.

use super::ledger::{Ledger, Restore, has_ended};
use super::{hosts, now_unix_ms};
use crate::{Host, Region, chaos};
use anyhow::{Result, ensure};
use breakwater_faults_contract::hosts::{FaultState, HostFault, HostFaultKind, Order};

const ACTIVE_ORDERS_MAX: usize = 40;
const ID_BYTES_MAX: usize = 128;
const TEXT_BYTES_MAX: usize = 1_024;

fn resolve<'a>(region: &'a Region, target: &str) -> Result<Vec<&'a Host>> {
    ensure!(target.len() <= TEXT_BYTES_MAX, "the target is too long");
    let mut hosts = Vec::new();
    for one in target.split(',') {
        hosts.extend(chaos::targets(region, one.trim())?);
    }
    hosts.sort_by_key(|host| host.name.as_str());
    hosts.dedup_by_key(|host| host.name.as_str());
    Ok(hosts)
}

fn named<'a>(region: &'a Region, names: &[String]) -> Vec<&'a Host> {
    region.hosts.iter().filter(|host| names.contains(&host.name.to_string())).collect()
}

/// Stores an order, and returns the hosts that it affects.
pub fn accept(region: &Region, order: Order) -> Result<Vec<String>> {
    let check_id = |id: &str| {
        let is_valid = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        ensure!(is_valid && (1..=ID_BYTES_MAX).contains(&id.len()), "the fault's id is invalid");
        Ok(())
    };
    match order {
        Order::Inject { id, kind, target, duration_ms, source } => {
            check_id(&id)?;
            // A role may have moved since the first attempt.
            if let Some(existing) = Ledger::load(region).orders.into_iter().find(|fault| fault.id == id) {
                return Ok(existing.hosts);
            }
            let hosts = hosts::names(&hosts::applicable(kind, &target, resolve(region, &target)?)?);
            let started_unix_ms = now_unix_ms();
            let ends_unix_ms = duration_ms.map(|ms| started_unix_ms.saturating_add_unsigned(ms));
            let state = FaultState::Starting;
            let fault = HostFault { id, kind, target, hosts, source, started_unix_ms, ends_unix_ms, state };
            Ledger::update(region, |ledger| add(ledger, fault))?
        }
        Order::End { id, source } => {
            check_id(&id)?;
            Ledger::update(region, |ledger| end(ledger, id, source))
        }
        Order::Restore { target, source } => {
            let hosts = hosts::names(&resolve(region, &target)?);
            Ledger::update(region, |ledger| {
                ledger.restores.retain(|restore| restore.hosts != hosts);
                ledger.restores.push(Restore { target, hosts: hosts.clone(), source });
            })?;
            Ok(hosts)
        }
    }
}

fn add(ledger: &mut Ledger, fault: HostFault) -> Result<Vec<String>> {
    if let Some(existing) = ledger.orders.iter().find(|existing| existing.id == fault.id) {
        return Ok(existing.hosts.clone());
    }
    // A fault without an end is repeated by each press of a button.
    ledger.end_orders(|other| other.ends_unix_ms.is_none() && (other.kind, &other.hosts) == (fault.kind, &fault.hosts));
    // Nor does such a fault learn that `up` or `chaos` has undone it.
    let (hosts, has_slow_links) = (ledger.hosts.clone(), !ledger.slow.is_empty());
    ledger.end_orders(|other| {
        let lasts = |name| match other.kind {
            HostFaultKind::Slow { .. } => has_slow_links,
            kind => hosts.get(name).is_some_and(|faults| faults.contains(&kind)),
        };
        other.ends_unix_ms.is_none() && other.state == FaultState::Active && !other.hosts.iter().any(lasts)
    });
    let active = ledger.orders.iter().filter(|fault| !has_ended(fault)).count();
    ensure!(active < ACTIVE_ORDERS_MAX, "the region already has {ACTIVE_ORDERS_MAX} faults of hosts");
    ledger.orders.push(fault.clone());
    Ok(fault.hosts)
}

fn end(ledger: &mut Ledger, id: String, source: String) -> Vec<String> {
    if let Some(fault) = ledger.orders.iter_mut().find(|fault| fault.id == id) {
        if !has_ended(fault) {
            fault.state = FaultState::Ending;
        }
        return fault.hosts.clone();
    }
    // The order to inject it may still be on its way through another control node.
    ledger.orders.push(HostFault {
        id,
        kind: HostFaultKind::Kill,
        target: String::new(),
        hosts: Vec::new(),
        source,
        started_unix_ms: now_unix_ms(),
        ends_unix_ms: None,
        state: FaultState::Ended,
    });
    Vec::new()
}

fn is_due(fault: &HostFault, now_unix_ms: i64) -> bool {
    !has_ended(fault) && (fault.state == FaultState::Ending || fault.ends_unix_ms.is_some_and(|end| end <= now_unix_ms))
}

pub fn has_work(ledger: &Ledger) -> bool {
    let now = now_unix_ms();
    !ledger.restores.is_empty()
        || ledger.orders.iter().any(|fault| fault.state == FaultState::Starting || is_due(fault, now))
}

/// The hosts of a fault that no other fault of its kind still needs.
fn released_hosts(ledger: &Ledger, fault: &HostFault, now_unix_ms: i64) -> Vec<String> {
    let is_same_kind = |other: &HostFault| std::mem::discriminant(&other.kind) == std::mem::discriminant(&fault.kind);
    let holds = |other: &&HostFault| {
        other.id != fault.id && other.ends_unix_ms.is_some() && !has_ended(other) && !is_due(other, now_unix_ms)
    };
    let others: Vec<&HostFault> = ledger.orders.iter().filter(holds).filter(|other| is_same_kind(other)).collect();
    fault.hosts.iter().filter(|name| others.iter().all(|other| !other.hosts.contains(name))).cloned().collect()
}

/// Carries out what is due. After an error the rest is still done, and the next call retries.
pub fn reconcile(region: &Region) -> Result<()> {
    let (ledger, now) = (Ledger::load(region), now_unix_ms());
    let set_state = |id: &str, is_expected: &dyn Fn(&HostFault) -> bool, state: FaultState| {
        Ledger::update(region, |ledger| {
            if let Some(fault) = ledger.orders.iter_mut().find(|fault| fault.id == id && is_expected(fault)) {
                fault.state = state;
            }
        })
    };
    let mut result = Ok(());
    for fault in &ledger.orders {
        let HostFault { id, kind, target, source, .. } = fault;
        let undo = || hosts::undo(region, *kind, target, &named(region, &released_hosts(&ledger, fault, now)), source);
        if is_due(fault, now) {
            result = result.and(undo().and_then(|()| set_state(id, &|_| true, FaultState::Ended)));
        } else if fault.state == FaultState::Starting {
            let state = match hosts::inject(region, *kind, target, &named(region, &fault.hosts), source) {
                Ok(()) => FaultState::Active,
                Err(error) if undo().is_ok() => FaultState::Failed(format!("{error:#}")),
                Err(_) => FaultState::Ending,
            };
            result = result.and(set_state(id, &|fault| fault.state == FaultState::Starting, state));
        }
    }
    for restore in &ledger.restores {
        // It isn't retried, because it could undo a later fault. The user sees that the host is still down.
        Ledger::update(region, |ledger| ledger.restores.retain(|other| other != restore))?;
        let restored = hosts::restore(region, &restore.target, &named(region, &restore.hosts), &restore.source);
        result = result.and(restored.map(drop));
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kill(id: &str, hosts: &[&str], ends_unix_ms: i64) -> HostFault {
        HostFault {
            id: id.to_owned(),
            kind: HostFaultKind::Kill,
            target: String::new(),
            hosts: hosts.iter().map(ToString::to_string).collect(),
            source: String::new(),
            started_unix_ms: 0,
            ends_unix_ms: Some(ends_unix_ms),
            state: FaultState::Starting,
        }
    }

    #[test]
    fn a_fault_that_was_ended_before_it_arrived_is_never_injected() {
        let mut ledger = Ledger::default();
        end(&mut ledger, "a".to_owned(), String::new());
        assert_eq!(add(&mut ledger, kill("a", &["x"], i64::MAX)).unwrap(), [""; 0]);
        assert!(!has_work(&ledger));
        add(&mut ledger, kill("b", &["x"], i64::MAX)).unwrap();
        add(&mut ledger, kill("b", &["y"], i64::MAX)).unwrap();
        assert!(has_work(&ledger) && ledger.orders.len() == 2);
    }

    #[test]
    fn faults_that_were_undone_otherwise_do_not_count_toward_the_limit() {
        let mut ledger = Ledger::default();
        for n in 0..2 * ACTIVE_ORDERS_MAX {
            let fault = kill(&n.to_string(), &[&format!("host-{n}")], 0);
            add(&mut ledger, HostFault { ends_unix_ms: None, state: FaultState::Active, ..fault }).unwrap();
        }
        assert_eq!(ledger.orders.iter().filter(|fault| !has_ended(fault)).count(), 1);
    }

    #[test]
    fn a_host_stays_down_until_the_last_of_its_faults_ends() {
        let ledger = Ledger { orders: vec![kill("a", &["x", "y"], 10), kill("b", &["y"], 20)], ..Ledger::default() };
        assert_eq!(released_hosts(&ledger, &ledger.orders[0], 10), ["x"]);
        assert_eq!(released_hosts(&ledger, &ledger.orders[0], 20), ["x", "y"]);
    }
}
