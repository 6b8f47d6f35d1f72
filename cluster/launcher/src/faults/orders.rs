//! What the controller does with an order. It stores the faults that are to begin or end, and [`super::reconcile`] applies
//! them afterwards.

use super::ledger::{Ledger, ResourceFault};
use super::{api, hosts, now_unix_ms, resources};
use crate::{Host, Region, chaos};
use anyhow::{Result, ensure};
use breakwater_faults_contract::hosts::{FaultKind, FaultState, INSTANCE_PREFIX, Injection, Order, OrderedFault};
use breakwater_types::{AccountId, NodeKind};
use std::sync::{Mutex, PoisonError};

const ACTIVE_ORDERS_MAX: usize = 40;
/// Every account may order faults of its tables and instances, so some room is reserved for those of hosts.
const RESOURCE_ORDERS_MAX: usize = 32;
const ID_BYTES_MAX: usize = 128;
const TEXT_BYTES_MAX: usize = 1_024;

/// Returns the hosts that the order affects.
pub fn carry_out(region: &Region, order: Order) -> Result<Vec<String>> {
    match order {
        Order::Inject(injection) => inject(region, injection, |_| true),
        Order::End { id, source } => {
            check_id(&id)?;
            Ledger::update(region, |ledger| end(ledger, id, source))
        }
        Order::Restore { target, source, only } => restore(region, &target, only, &source),
        Order::Clear { source } => super::clear(region, &source, &mut |_| {}).map(|()| Vec::new()),
        Order::Resolve { target, account, kind } => resolve(region, &target, account.as_ref(), kind),
        Order::ListUnready => list_unready(region),
        Order::AwaitFrontDoors { present, absent } => {
            api::wait_for_front_doors(region, &present, &absent).map(|()| Vec::new())
        }
        Order::Refresh => Ok(Vec::new()),
        Order::AwaitRehearsal { account, changed_unix_ms } => {
            super::rehearsal::wait_for_nodes(region, account.as_ref(), changed_unix_ms).map(|()| Vec::new())
        }
    }
}

fn check_id(id: &str) -> Result<()> {
    let is_valid = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    ensure!(is_valid && (1..=ID_BYTES_MAX).contains(&id.len()), "the fault's id is invalid");
    Ok(())
}

fn resolve(region: &Region, target: &str, account: Option<&AccountId>, kind: Option<FaultKind>) -> Result<Vec<String>> {
    ensure!(target.len() <= TEXT_BYTES_MAX, "the target is too long");
    let mut hosts = Vec::new();
    for one in target.split(',') {
        hosts.extend(chaos::targets_in(region, one.trim(), account)?);
    }
    hosts.sort_by_key(|host| host.name.as_str());
    hosts.dedup_by_key(|host| host.name.as_str());
    Ok(hosts::names(&hosts::applicable(kind.unwrap_or(FaultKind::Kill), target, hosts)?))
}

/// Stores a fault, unless the ledger no longer fulfils the condition.
pub fn inject(region: &Region, mut injection: Injection, condition: impl Fn(&Ledger) -> bool) -> Result<Vec<String>> {
    check_id(&injection.id)?;
    // A role may have moved since the first attempt.
    if let Some(existing) = Ledger::load(region).orders.into_iter().find(|fault| fault.id == injection.id) {
        return Ok(existing.hosts);
    }
    let is_of_hosts = !injection.kind.is_of_table() && !injection.target.starts_with(INSTANCE_PREFIX);
    if is_of_hosts && injection.hosts.is_empty() {
        injection.hosts = resolve(region, &injection.target, injection.account.as_ref(), Some(injection.kind))?;
    }
    let fault = OrderedFault::starting(injection, now_unix_ms());
    Ledger::update(region, |ledger| if condition(ledger) { add(ledger, fault) } else { Ok(Vec::new()) })?
}

fn add(ledger: &mut Ledger, fault: OrderedFault) -> Result<Vec<String>> {
    if let Some(existing) = ledger.orders.iter().find(|existing| existing.id == fault.id) {
        return Ok(existing.hosts.clone());
    }
    // A fault without an end is repeated by each press of a button, and the new one replaces it.
    let is_replaced = |other: &OrderedFault| {
        other.ends_unix_ms.is_none()
            && fault.ends_unix_ms.is_none()
            && other.kind == fault.kind
            && other.hosts == fault.hosts
            && ResourceFault::of(other) == ResourceFault::of(&fault)
    };
    let active = || ledger.orders.iter().filter(|other| !other.has_ended() && !is_replaced(other));
    ensure!(active().count() < ACTIVE_ORDERS_MAX, "the region already has {ACTIVE_ORDERS_MAX} faults");
    ensure!(
        !fault.hosts.is_empty() || active().filter(|other| other.hosts.is_empty()).count() < RESOURCE_ORDERS_MAX,
        "the region already has {RESOURCE_ORDERS_MAX} faults of tables and instances"
    );
    ledger.end_orders(is_replaced);
    ledger.orders.push(fault.clone());
    Ok(fault.hosts)
}

fn end(ledger: &mut Ledger, id: String, source: String) -> Vec<String> {
    if let Some(fault) = ledger.orders.iter_mut().find(|fault| fault.id == id) {
        if !fault.has_ended() {
            fault.state = FaultState::Ending;
        }
        return fault.hosts.clone();
    }
    // The order to inject it may still be on its way through another control node.
    let injection = Injection::new(id, FaultKind::Kill, String::new(), None, source);
    ledger.orders.push(OrderedFault { state: FaultState::Ended, ..OrderedFault::starting(injection, now_unix_ms()) });
    Vec::new()
}

fn restore(region: &Region, target: &str, only: Option<FaultKind>, source: &str) -> Result<Vec<String>> {
    if let Some(id) = target.strip_prefix(INSTANCE_PREFIX) {
        let recorded = Ledger::load(region).resources;
        let faults = [
            (FaultKind::Pause, ResourceFault::PausedInstance { id: id.to_owned() }),
            (FaultKind::Kill, ResourceFault::KilledInstance { id: id.to_owned() }),
        ];
        for (kind, fault) in faults {
            if only.is_none_or(|only| only == kind) && recorded.contains(&fault) {
                resources::end(region, &fault, source)?;
            }
        }
        return Ok(Vec::new());
    }
    let names = resolve(region, target, None, None)?;
    let hosts = hosts::named(region, &names);
    match only {
        Some(kind) => hosts::undo(region, kind, target, &hosts, source)?,
        None => drop(hosts::restore(region, target, &hosts, source)?),
    }
    Ok(names)
}

fn list_unready(region: &Region) -> Result<Vec<String>> {
    let hosts: Vec<&Host> = region.hosts.iter().filter(|host| host.kind != NodeKind::Edge).collect();
    let unready = Mutex::new(Vec::new());
    region.each(&hosts, |host| {
        if region.why_not_ready(host).is_some() {
            unready.lock().unwrap_or_else(PoisonError::into_inner).push(host.name.to_string());
        }
        Ok(())
    })?;
    Ok(unready.into_inner().unwrap_or_else(PoisonError::into_inner))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::reconcile::has_work;

    fn kill(id: &str, target: &str, hosts: &[&str]) -> OrderedFault {
        let injection = Injection::new(id.to_owned(), FaultKind::Kill, target.to_owned(), None, String::new());
        OrderedFault { hosts: hosts.iter().map(ToString::to_string).collect(), ..OrderedFault::starting(injection, 0) }
    }

    #[test]
    fn a_fault_that_was_ended_before_it_arrived_is_never_injected() {
        let mut ledger = Ledger::default();
        end(&mut ledger, "a".to_owned(), String::new());
        assert_eq!(add(&mut ledger, kill("a", "x", &["x"])).unwrap(), [""; 0]);
        assert!(!has_work(&ledger));
        add(&mut ledger, kill("b", "x", &["x"])).unwrap();
        add(&mut ledger, kill("b", "y", &["y"])).unwrap();
        assert!(has_work(&ledger) && ledger.orders.len() == 2);
    }

    #[test]
    fn a_repeated_fault_does_not_count_toward_the_limit() {
        let mut ledger = Ledger::default();
        for n in 0..2 * ACTIVE_ORDERS_MAX {
            add(&mut ledger, kill(&n.to_string(), "x", &["x"])).unwrap();
        }
        assert_eq!(ledger.orders.iter().filter(|fault| !fault.has_ended()).count(), 1);
    }

    #[test]
    fn faults_of_instances_leave_room_for_those_of_hosts() {
        let mut ledger = Ledger::default();
        for n in 0..RESOURCE_ORDERS_MAX {
            add(&mut ledger, kill(&n.to_string(), &format!("instance:i-{n}"), &[])).unwrap();
        }
        assert!(add(&mut ledger, kill("a", "instance:i-a", &[])).is_err());
        add(&mut ledger, kill("b", "x", &["x"])).unwrap();
    }
}
