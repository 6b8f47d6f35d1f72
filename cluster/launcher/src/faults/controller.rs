//! The fault controller: it takes orders from the control nodes, carries them out, and undoes faults when their time is up.
//!
//! It runs outside all hosts, as the user who started the region. Only that user can open the admin sockets that it polls.

use super::ledger::{self, Ledger};
use super::{controller_process, orders, reconcile};
use crate::{Host, Region};
use anyhow::Result;
use breakwater_faults_contract::hosts::{FaultState, Order, POLL_PATH, Poll, PollResponse, Report};
use breakwater_types::NodeKind;
use std::os::unix::fs::MetadataExt;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

const POLL_WAIT: Duration = Duration::from_secs(8);
const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How often the ledger is checked for changes by the command line, and for faults that are due.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Lets a control node respond to its client before an order kills it.
const RESPONSE_DELAY: Duration = Duration::from_millis(100);
/// Containers can be removed without `breakwater down`, so the controller exits after this long without control nodes.
const ABANDONED_TIMEOUT: Duration = Duration::from_secs(600);

struct ControlNode<'a> {
    region: &'a Region,
    host: &'a Host,
    /// The lock keeps an older report from overtaking a newer one.
    sent_report: Mutex<Option<Report>>,
    responded_at: Mutex<Instant>,
}

impl ControlNode<'_> {
    fn call(&self, poll: &Poll) -> Result<PollResponse> {
        let body = serde_json::to_string(poll)?;
        let response =
            self.region.post_action(self.host, POLL_PATH, &body, Duration::from_millis(poll.wait_ms) + CALL_TIMEOUT)?;
        *self.responded_at.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
        Ok(serde_json::from_str(&response)?)
    }

    /// Sends results, and the report if it has changed or the node has lost it.
    fn send(&self, results: Vec<(u64, Result<Vec<String>, String>)>, has_report: bool) -> Result<()> {
        let mut sent = self.sent_report.lock().unwrap_or_else(PoisonError::into_inner);
        // Data nodes may have been added or removed.
        let region = self.region.reopen()?;
        let current = Some(Ledger::load(&region).report(&region));
        let report = current.clone().filter(|_| !has_report || current != *sent);
        if report.is_some() || !results.is_empty() {
            *sent = None;
            self.call(&Poll { report, results, wait_ms: 0 })?;
            *sent = current;
        }
        Ok(())
    }

    fn poll_once(&self) -> Result<Vec<(u64, Order)>> {
        let wait_ms = POLL_WAIT.as_millis() as u64;
        let response = self.call(&Poll { report: None, results: Vec::new(), wait_ms })?;
        if response.orders.is_empty() {
            self.send(Vec::new(), response.has_report)?;
        }
        Ok(response.orders)
    }

    fn carry_out(&self, number: u64, order: Order) {
        let result = self.region.reopen().and_then(|region| orders::carry_out(&region, order));
        // A node that doesn't get the result fails its call after a timeout.
        let _ = self.send(vec![(number, result.map_err(|e| format!("{e:#}")))], true);
    }

    fn is_abandoned(&self) -> bool {
        self.responded_at.lock().unwrap_or_else(PoisonError::into_inner).elapsed() > ABANDONED_TIMEOUT
    }
}

/// Calls `act` with the ledger at each check, and with whether it has changed.
fn watch_ledger(region: &Region, mut act: impl FnMut(&Ledger, bool)) -> ! {
    let mut version = None;
    let mut current = Ledger::default();
    let mut changes = 0;
    loop {
        let file = ledger::path(region).metadata().ok();
        let found = file.map(|file| (file.ino(), file.mtime(), file.mtime_nsec(), changes));
        let has_changed = std::mem::replace(&mut version, found) != found;
        if has_changed {
            current = Ledger::load(region);
        }
        act(&current, has_changed);
        changes = ledger::wait_for_change(changes, CHECK_INTERVAL);
    }
}

/// Runs until the process is stopped or replaced, or the region is gone.
pub fn run(region: &Region) -> ! {
    let controls = region.hosts.iter().filter(|host| host.kind == NodeKind::Control);
    let node =
        |host| ControlNode { region, host, sent_report: Mutex::default(), responded_at: Mutex::new(Instant::now()) };
    let nodes: Vec<ControlNode> = controls.map(node).collect();
    thread::scope(|scope| {
        for node in &nodes {
            scope.spawn(move || {
                loop {
                    let Ok(orders) = node.poll_once() else {
                        thread::sleep(RETRY_DELAY);
                        continue;
                    };
                    // Some orders wait for hosts. A node has a bounded number of orders in progress.
                    for (number, order) in orders {
                        scope.spawn(move || node.carry_out(number, order));
                    }
                }
            });
        }
        scope.spawn(|| {
            watch_ledger(region, |ledger, _| {
                if !reconcile::has_work(ledger) {
                    return;
                }
                if ledger.orders.iter().any(|fault| fault.state == FaultState::Starting && !fault.hosts.is_empty()) {
                    thread::sleep(RESPONSE_DELAY);
                }
                if let Err(error) = region.reopen().and_then(|region| reconcile::reconcile(&region, ledger)) {
                    eprintln!("failed to carry out an order: {error:#}");
                    thread::sleep(4 * RETRY_DELAY);
                }
            })
        });
        watch_ledger(region, |ledger, has_changed| {
            let has_timed_faults = ledger.orders.iter().any(|fault| !fault.has_ended() && fault.ends_unix_ms.is_some());
            let is_abandoned = !has_timed_faults && nodes.iter().all(ControlNode::is_abandoned);
            if is_abandoned || !controller_process::is_current_process(region) {
                std::process::exit(0);
            }
            for node in nodes.iter().filter(|_| has_changed) {
                // A node that misses this report gets it after its next poll.
                scope.spawn(move || drop(node.send(Vec::new(), true)));
            }
        })
    })
}
