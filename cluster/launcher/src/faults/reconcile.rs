//! Applies the faults that orders have stored in the ledger, and undoes those that are due.

use super::ledger::{Ledger, ResourceFault};
use super::{hosts, now_unix_ms, random, resources};
use crate::Region;
use anyhow::Result;
use breakwater_faults_contract::hosts::{FaultKind, FaultState, OrderedFault};
use std::mem::discriminant;

/// A control node's report has to hold the reasons of many faults.
const REASON_CHARACTERS_MAX: usize = 400;

pub fn is_due(fault: &OrderedFault, now_unix_ms: i64) -> bool {
    !fault.has_ended()
        && (fault.state == FaultState::Ending || fault.ends_unix_ms.is_some_and(|end| end <= now_unix_ms))
}

pub fn has_work(ledger: &Ledger) -> bool {
    let now = now_unix_ms();
    ledger.orders.iter().any(|fault| fault.state == FaultState::Starting || is_due(fault, now))
}

pub fn failed(error: &anyhow::Error) -> FaultState {
    FaultState::Failed(format!("{error:#}").chars().take(REASON_CHARACTERS_MAX).collect())
}

/// Changes a fault's state, unless it has changed in a way that `is_expected` rejects.
pub fn set_state(region: &Region, id: &str, is_expected: fn(&OrderedFault) -> bool, state: FaultState) -> Result<()> {
    Ledger::update(region, |ledger| {
        if let Some(fault) = ledger.orders.iter_mut().find(|fault| fault.id == id && is_expected(fault)) {
            fault.state = state;
        }
    })
}

/// Carries out what is due. After an error the rest is still done, and the next call retries.
///
/// It acts only on the faults in `noticed`, because the control node may still be responding to the order of a later one.
pub fn reconcile(region: &Region, noticed: &Ledger) -> Result<()> {
    let mut result = Ok(());
    for id in noticed.orders.iter().filter(|fault| !fault.has_ended()).map(|fault| &fault.id) {
        // The work on the previous fault takes time, and may have ended this one.
        let ledger = Ledger::load(region);
        let now = now_unix_ms();
        let Some(fault) = ledger.orders.iter().find(|fault| fault.id == *id) else { continue };
        if is_due(fault, now) {
            result = result.and(end(region, &ledger, fault, now));
        } else if fault.state == FaultState::Starting {
            let state = match inject(region, fault) {
                Ok(()) if matches!(fault.kind, FaultKind::KillNode | FaultKind::Restart) => FaultState::Ended,
                Ok(()) => FaultState::Active,
                // A fault of several hosts may have been applied to some.
                Err(error) if fault.hosts.is_empty() || undo(region, &ledger, fault, now).is_ok() => failed(&error),
                Err(_) => FaultState::Ending,
            };
            result = result.and(set_state(region, &fault.id, |fault| fault.state == FaultState::Starting, state));
        }
    }
    result
}

fn inject(region: &Region, fault: &OrderedFault) -> Result<()> {
    match fault.kind {
        FaultKind::Random { seed, count } => random::start(region, fault, seed, count),
        _ if fault.hosts.is_empty() => resources::inject(region, fault),
        kind => hosts::inject(region, kind, &fault.target, &hosts::named(region, &fault.hosts), &fault.source),
    }
}

fn end(region: &Region, ledger: &Ledger, fault: &OrderedFault, now_unix_ms: i64) -> Result<()> {
    undo(region, ledger, fault, now_unix_ms)?;
    set_state(region, &fault.id, |fault| !fault.has_ended(), FaultState::Ended)
}

fn undo(region: &Region, ledger: &Ledger, fault: &OrderedFault, now_unix_ms: i64) -> Result<()> {
    if let FaultKind::Random { .. } = fault.kind {
        // Its thread may have added a fault since `ledger` was read.
        let ledger = Ledger::load(region);
        let mut parts = ledger.orders.iter().filter(|other| random::is_part(other, fault) && !other.has_ended());
        return parts.try_for_each(|part| end(region, &ledger, part, now_unix_ms));
    }
    if let Some(resource) = ResourceFault::of(fault) {
        let has_same_target = |other: &ResourceFault| other.has_same_target(&resource);
        let mut others = lasting_others(ledger, fault, now_unix_ms).filter_map(ResourceFault::of);
        let is_released = ledger.resources.iter().any(has_same_target) && !others.any(|other| has_same_target(&other));
        return if is_released { resources::end(region, &resource, &fault.source) } else { Ok(()) };
    }
    let released = hosts::named(region, &released_hosts(ledger, fault, now_unix_ms));
    hosts::undo(region, fault.kind, &fault.target, &released, &fault.source)
}

/// The other faults whose end is still to come. One without an end doesn't count, because it may never be ended.
fn lasting_others<'a>(
    ledger: &'a Ledger,
    fault: &'a OrderedFault,
    now_unix_ms: i64,
) -> impl Iterator<Item = &'a OrderedFault> {
    ledger.orders.iter().filter(move |other| {
        other.id != fault.id && other.ends_unix_ms.is_some() && !other.has_ended() && !is_due(other, now_unix_ms)
    })
}

/// The hosts of a fault that no other fault still needs in the same state.
fn released_hosts(ledger: &Ledger, fault: &OrderedFault, now_unix_ms: i64) -> Vec<String> {
    let state = |fault: &OrderedFault| fault.kind.host_state().as_ref().map(discriminant);
    let others: Vec<&OrderedFault> =
        lasting_others(ledger, fault, now_unix_ms).filter(|other| state(other) == state(fault)).collect();
    fault.hosts.iter().filter(|name| others.iter().all(|other| !other.hosts.contains(name))).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_faults_contract::hosts::Injection;

    fn fault(id: &str, kind: FaultKind, hosts: &[&str], duration_ms: u64) -> OrderedFault {
        let injection = Injection::new(id.to_owned(), kind, String::new(), Some(duration_ms), String::new());
        OrderedFault { hosts: hosts.iter().map(ToString::to_string).collect(), ..OrderedFault::starting(injection, 0) }
    }

    #[test]
    fn a_host_stays_down_until_the_last_of_its_faults_ends() {
        let orders = vec![
            fault("a", FaultKind::Kill, &["x", "y"], 10),
            fault("b", FaultKind::Stop, &["y"], 20),
            fault("c", FaultKind::Cut, &["x"], 30),
        ];
        let ledger = Ledger { orders, ..Ledger::default() };
        assert_eq!(released_hosts(&ledger, &ledger.orders[0], 10), ["x"]);
        assert_eq!(released_hosts(&ledger, &ledger.orders[0], 20), ["x", "y"]);
    }
}
