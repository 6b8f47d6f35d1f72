//! Carries out an order for random faults.
//!
//! Each of them is an order of its own with a duration, so it ends even if the controller is restarted. The rest of the
//! sequence is then skipped.

use super::ledger::Ledger;
use super::reconcile::is_due;
use super::{hosts, now_unix_ms, orders};
use crate::Region;
use crate::chaos::{self, Action, RandomFault};
use anyhow::{Context, Result};
use breakwater_faults_contract::hosts::{FaultKind, Injection, OrderedFault};
use rand::SeedableRng;
use rand::rngs::StdRng;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub fn is_part(fault: &OrderedFault, sequence: &OrderedFault) -> bool {
    fault.id.strip_prefix(&sequence.id).is_some_and(|rest| rest.starts_with('-'))
}

pub fn start(region: &Region, order: &OrderedFault, seed: u64, count: u32) -> Result<()> {
    let duration_ms = order.ends_unix_ms.context("random faults need a duration")? - order.started_unix_ms;
    let sequence = Sequence { region: region.reopen()?, order: order.clone() };
    std::thread::Builder::new().spawn(move || sequence.run(seed, count, duration_ms / i64::from(count.max(1))))?;
    Ok(())
}

struct Sequence {
    region: Region,
    order: OrderedFault,
}

impl Sequence {
    fn lasts(&self, ledger: &Ledger) -> bool {
        let mut orders = ledger.orders.iter();
        orders.any(|fault| fault.id == self.order.id && !fault.has_ended() && !is_due(fault, now_unix_ms()))
    }

    /// Returns false if the sequence has ended first.
    fn wait_until(&self, is_done: impl Fn(&Ledger) -> bool) -> bool {
        loop {
            let ledger = Ledger::load(&self.region);
            if !self.lasts(&ledger) || is_done(&ledger) {
                return self.lasts(&ledger);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn run(&self, seed: u64, count: u32, slot_ms: i64) {
        let Sequence { region, order } = self;
        let mut rng = StdRng::seed_from_u64(seed);
        let table = Some(order.target.as_str()).filter(|target| *target != "all");
        for n in 0..count {
            let begins_unix_ms = order.started_unix_ms + slot_ms * i64::from(n) + slot_ms / 10;
            if !self.wait_until(|_| now_unix_ms() >= begins_unix_ms) {
                return;
            }
            let RandomFault { action, target, share } = chaos::draw(region, &mut rng, table, order.account.as_ref());
            let kind = match action {
                Action::Pause => FaultKind::Pause,
                Action::Cut => FaultKind::Cut,
                _ => FaultKind::Kill,
            };
            let id = format!("{}-{n}", order.id);
            let duration_ms = Some((slot_ms as f64 * share) as u64);
            let injection = Injection {
                account: order.account.clone(),
                ..Injection::new(id.clone(), kind, target, duration_ms, order.source.clone())
            };
            match orders::inject(region, injection, |ledger| self.lasts(ledger)) {
                Ok(names) => {
                    self.wait_until(|ledger| ledger.orders.iter().all(|fault| fault.id != id || fault.has_ended()));
                    chaos::let_settle(region, &hosts::named(region, &names));
                }
                Err(error) => eprintln!("failed to inject the random fault {id}, skipping it: {error:#}"),
            }
        }
    }
}
