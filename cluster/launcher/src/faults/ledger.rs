//! The record of injected faults, `faults/ledger.json` in the region's folder.

use super::now_unix_ms;
use crate::Region;
use crate::region::{create_folder, write_private};
use anyhow::{Context, Result};
use breakwater_faults_contract::hosts::{
    FaultEvent, FaultKind, FaultState, HostState, INSTANCE_PREFIX, OrderedFault, Report,
};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

const EVENTS_MAX: usize = 200;
/// Ended orders are retained so that a repeated order has no effect.
const ENDED_ORDERS_MAX: usize = 200;
/// A node's admin socket takes 64 KiB.
const REPORT_BYTES_MAX: usize = 56 << 10;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ledger {
    /// The faults of each host, except slow links.
    pub hosts: BTreeMap<String, Vec<FaultKind>>,
    pub slow: Vec<SlowLinks>,
    pub resources: Vec<ResourceFault>,
    /// The faults that control nodes have ordered, oldest first.
    pub orders: Vec<OrderedFault>,
    pub events: Vec<FaultEvent>,
}

/// The links between these hosts and all others are slow.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SlowLinks {
    pub target: String,
    pub hosts: Vec<String>,
    pub ms: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ResourceFault {
    Stale { table: String, ms: u64, account: Option<AccountId> },
    Throttle { table: String, account: Option<AccountId> },
    KilledInstance { id: String },
    PausedInstance { id: String },
}

impl ResourceFault {
    /// What an order leaves on a table or an instance until it is undone.
    pub fn of(fault: &OrderedFault) -> Option<ResourceFault> {
        let table = fault.target.clone();
        let account = fault.account.clone();
        match (fault.kind, fault.target.strip_prefix(INSTANCE_PREFIX)) {
            (FaultKind::Stale { ms }, _) => Some(ResourceFault::Stale { table, ms, account }),
            (FaultKind::Throttle { .. }, _) => Some(ResourceFault::Throttle { table, account }),
            (FaultKind::Kill, Some(id)) => Some(ResourceFault::KilledInstance { id: id.to_owned() }),
            (FaultKind::Pause, Some(id)) => Some(ResourceFault::PausedInstance { id: id.to_owned() }),
            _ => None,
        }
    }

    pub fn has_same_target(&self, other: &ResourceFault) -> bool {
        match (self, other) {
            (ResourceFault::Stale { table, account, .. }, ResourceFault::Stale { table: name, account: owner, .. }) => {
                table == name && account == owner
            }
            _ => self == other,
        }
    }
}

impl fmt::Display for ResourceFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ResourceFault::Stale { table, ms, .. } => write!(f, "stale {table} by {ms} ms"),
            ResourceFault::Throttle { table, .. } => write!(f, "throttle {table}"),
            ResourceFault::KilledInstance { id } => write!(f, "kill instance:{id}"),
            ResourceFault::PausedInstance { id } => write!(f, "pause instance:{id}"),
        }
    }
}

/// Counts this process's changes of the ledger, so that the controller acts on them at once.
static CHANGES: Mutex<u64> = Mutex::new(0);
static CHANGED: Condvar = Condvar::new();

/// Waits until this process has changed the ledger more than `count` times, or for the timeout. Returns the new count.
pub fn wait_for_change(count: u64, timeout: Duration) -> u64 {
    let changes = CHANGES.lock().unwrap_or_else(PoisonError::into_inner);
    let waited = CHANGED.wait_timeout_while(changes, timeout, |changes| *changes == count);
    *waited.unwrap_or_else(PoisonError::into_inner).0
}

pub fn folder(region: &Region) -> PathBuf {
    region.root.join("faults")
}

pub fn path(region: &Region) -> PathBuf {
    folder(region).join("ledger.json")
}

impl Ledger {
    pub fn exists(region: &Region) -> bool {
        path(region).exists()
    }

    /// Empty if the file is missing or unreadable, so that a damaged one can't block `chaos clear`.
    pub fn load(region: &Region) -> Ledger {
        fs::read(path(region)).ok().and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default()
    }

    /// Changes the file while no other process or thread does.
    pub fn update<T>(region: &Region, change: impl FnOnce(&mut Ledger) -> T) -> Result<T> {
        create_folder(&folder(region))?;
        let lock_path = folder(region).join("lock");
        let lock = File::create(&lock_path).and_then(|file| file.lock().map(|()| file));
        let _lock = lock.with_context(|| format!("failed to lock {}", lock_path.display()))?;
        let before = Ledger::load(region);
        let mut ledger = before.clone();
        let result = change(&mut ledger);
        ledger.trim();
        if ledger != before {
            write_private(&path(region), &serde_json::to_vec(&ledger)?)?;
            *CHANGES.lock().unwrap_or_else(PoisonError::into_inner) += 1;
            CHANGED.notify_all();
        }
        Ok(result)
    }

    /// For faults that work without the ledger. The folder of a region in containers belongs to root, and the disk may be full.
    pub fn record(region: &Region, change: impl FnOnce(&mut Ledger)) {
        let _ = Ledger::update(region, change);
    }

    /// Whether anything of what an order has injected is still in effect.
    fn lasts(&self, fault: &OrderedFault) -> bool {
        if let Some(resource) = ResourceFault::of(fault) {
            return self.resources.iter().any(|other| other.has_same_target(&resource));
        }
        fault.hosts.iter().any(|name| match fault.kind.host_state() {
            Some(FaultKind::Slow { .. }) => self.slow.iter().any(|slow| slow.hosts.contains(name)),
            Some(state) => self.hosts.get(name).is_some_and(|states| states.contains(&state)),
            None => false,
        })
    }

    fn trim(&mut self) {
        // `up`, `chaos` or another order may have undone a fault. An experiment relies on the end time of its hosts' faults.
        let may_end = |fault: &OrderedFault| fault.ends_unix_ms.is_none() || ResourceFault::of(fault).is_some();
        let active = self.orders.iter().filter(|fault| fault.state == FaultState::Active && may_end(fault));
        let undone: Vec<String> = active.filter(|fault| !self.lasts(fault)).map(|fault| fault.id.clone()).collect();
        self.end_orders(|fault| undone.contains(&fault.id));
        self.hosts.retain(|_, faults| !faults.is_empty());
        self.events.drain(..self.events.len().saturating_sub(EVENTS_MAX));
        let mut excess = self.orders.iter().filter(|fault| fault.has_ended()).count().saturating_sub(ENDED_ORDERS_MAX);
        self.orders.retain(|fault| {
            let is_removed = excess > 0 && fault.has_ended();
            excess -= usize::from(is_removed);
            !is_removed
        });
    }

    pub fn hosts_with(&self, kind: FaultKind) -> Vec<String> {
        self.hosts.iter().filter(|(_, faults)| faults.contains(&kind)).map(|(name, _)| name.clone()).collect()
    }

    pub fn set_host_fault(&mut self, names: &[String], kind: FaultKind, is_set: bool) {
        for name in names {
            let faults = self.hosts.entry(name.clone()).or_default();
            faults.retain(|fault| *fault != kind);
            faults.extend(is_set.then_some(kind));
        }
    }

    pub fn set_resource_fault(&mut self, fault: ResourceFault, is_set: bool) {
        self.resources.retain(|other| !other.has_same_target(&fault));
        self.resources.extend(is_set.then_some(fault));
    }

    /// Marks orders as ended, because their faults were undone in another way.
    pub fn end_orders(&mut self, is_undone: impl Fn(&OrderedFault) -> bool) {
        for fault in self.orders.iter_mut().filter(|fault| !fault.has_ended() && is_undone(fault)) {
            fault.state = FaultState::Ended;
        }
    }

    /// Records that hosts were restored from the state `before`. The controller may have injected faults meanwhile.
    pub fn record_restore(&mut self, before: &Ledger, names: &[String]) {
        let earlier_state = |id: &str| before.orders.iter().find(|fault| fault.id == id).map(|fault| &fault.state);
        let mut faulted_since = Vec::new();
        for fault in self.orders.iter_mut().filter(|fault| !fault.has_ended()) {
            match earlier_state(&fault.id) {
                None => faulted_since.extend(fault.hosts.clone()),
                Some(_) if fault.hosts.is_empty() || !fault.hosts.iter().all(|name| names.contains(name)) => {}
                Some(FaultState::Starting) => fault.state = FaultState::Ending,
                Some(_) => fault.state = FaultState::Ended,
            }
        }
        self.hosts.retain(|name, _| !names.contains(name) || faulted_since.contains(name));
    }

    pub fn add_event(&mut self, action: &str, target: &str, hosts: &[String], source: &str, is_undo: bool) {
        let (action, target, source) = (action.to_owned(), target.to_owned(), source.to_owned());
        self.events.push(FaultEvent {
            at_unix_ms: now_unix_ms(),
            action,
            target,
            hosts: hosts.to_vec(),
            source,
            is_undo,
        });
    }

    pub fn report(&self, region: &Region) -> Report {
        let hosts = region.hosts.iter().map(|host| {
            let name = host.name.to_string();
            let slow = self.slow.iter().filter(|slow| slow.hosts.contains(&name));
            let mut faults = self.hosts.get(&name).cloned().unwrap_or_default();
            faults.extend(slow.map(|slow| FaultKind::Slow { ms: slow.ms }));
            HostState {
                name,
                kind: host.kind.binary().to_owned(),
                zone: host.zone.as_ref().map(ToString::to_string),
                faults,
            }
        });
        let mut report = Report { hosts: hosts.collect(), faults: self.orders.clone(), events: self.events.clone() };
        while serde_json::to_vec(&report).is_ok_and(|text| text.len() > REPORT_BYTES_MAX) {
            let ended = report.faults.iter().filter(|fault| fault.has_ended()).count();
            match report.faults.iter().position(OrderedFault::has_ended) {
                Some(oldest) if 2 * ended > report.events.len() => drop(report.faults.remove(oldest)),
                _ if report.events.is_empty() => break,
                _ => drop(report.events.drain(..report.events.len().div_ceil(8))),
            }
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_faults_contract::hosts::Injection;

    fn pause(host: &str, state: FaultState) -> OrderedFault {
        let injection = Injection::new(host.to_owned(), FaultKind::Pause, host.to_owned(), Some(1), String::new());
        OrderedFault { hosts: vec![host.to_owned()], state, ..OrderedFault::starting(injection, 0) }
    }

    #[test]
    fn a_fault_that_was_undone_in_another_way_has_ended() {
        let endless = |host| OrderedFault { ends_unix_ms: None, ..pause(host, FaultState::Active) };
        let instance = OrderedFault { hosts: Vec::new(), ..pause("instance:i-1", FaultState::Active) };
        let orders = vec![endless("a"), endless("b"), pause("c", FaultState::Active), instance];
        let mut ledger = Ledger { orders, ..Ledger::default() };
        ledger.set_host_fault(&["a".to_owned()], FaultKind::Pause, true);
        ledger.set_resource_fault(ResourceFault::PausedInstance { id: "i-1".to_owned() }, true);
        let ended = |ledger: &mut Ledger| {
            ledger.trim();
            Vec::from_iter(ledger.orders.iter().map(OrderedFault::has_ended))
        };
        assert_eq!(ended(&mut ledger), [false, true, false, false]);
        ledger.record_restore(&ledger.clone(), &["a".to_owned()]);
        assert_eq!(ended(&mut ledger), [true, true, false, false]);
        ledger.resources.clear();
        assert_eq!(ended(&mut ledger), [true, true, false, true]);
    }

    #[test]
    fn a_ledger_of_an_earlier_release_is_read() {
        let text = r#"{"resources": [{"Stale": {"table": "t", "ms": 5}}], "restores": [], "orders": [{"id": "a", "kind": "kill",
            "target": "x", "hosts": ["x"], "source": "", "started_unix_ms": 0, "ends_unix_ms": null, "state": "active"}]}"#;
        let ledger: Ledger = serde_json::from_str(text).unwrap();
        assert_eq!(ledger.resources, [ResourceFault::Stale { table: "t".to_owned(), ms: 5, account: None }]);
        assert_eq!(ledger.orders[0].kind, FaultKind::Kill);
    }

    #[test]
    fn a_fault_that_is_injected_during_a_restore_is_still_undone() {
        let orders = vec![pause("a", FaultState::Active), pause("b", FaultState::Starting)];
        let before = Ledger { orders, ..Ledger::default() };
        let names = ["a", "b", "c"].map(str::to_owned);
        let orders = names.iter().map(|name| pause(name, FaultState::Active)).collect();
        let mut ledger = Ledger { orders, ..Ledger::default() };
        ledger.set_host_fault(&names, FaultKind::Pause, true);
        ledger.record_restore(&before, &names);
        assert_eq!(ledger.hosts_with(FaultKind::Pause), ["c"]);
        let states: Vec<FaultState> = ledger.orders.into_iter().map(|fault| fault.state).collect();
        assert_eq!(states, [FaultState::Ended, FaultState::Ending, FaultState::Active]);
    }
}
