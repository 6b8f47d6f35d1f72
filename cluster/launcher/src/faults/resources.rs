//! Applies and undoes faults of tables and instances, and records them.

use super::ledger::{Ledger, ResourceFault};
use super::reconcile::{failed, set_state};
use crate::chaos::{self, Action};
use crate::tables::{self, Outcome, Target, ThrottleMode};
use crate::{Region, Status, instances};
use anyhow::{Context, Result, anyhow};
use breakwater_faults_contract::hosts::{FaultKind, FaultState, OrderedFault};

/// Records a fault, or its end.
pub fn record(region: &Region, fault: ResourceFault, is_set: bool, source: &str) {
    Ledger::record(region, |ledger| {
        let text = fault.to_string();
        let (action, target) = text.split_once(' ').unwrap_or_default();
        let action = if is_set { action.to_owned() } else { format!("end {action}") };
        ledger.add_event(&action, target.split(' ').next().unwrap_or_default(), &[], source, !is_set);
        ledger.set_resource_fault(fault, is_set);
    });
}

/// Sets a fault, or undoes it. `throttle_mode` is that of a throttle that is set.
fn apply(region: &Region, fault: &ResourceFault, is_set: bool, throttle_mode: ThrottleMode) -> Result<()> {
    match fault {
        ResourceFault::Stale { table, ms, account } => {
            chaos::stale(region, table, account.as_ref(), if is_set { *ms } else { 0 }).map(drop)
        }
        ResourceFault::Throttle { table, account } => {
            tables::throttle(region, &Target { account: account.clone(), ..Target::table(table) }, throttle_mode)
        }
        ResourceFault::KilledInstance { id } => {
            instances::act(region, if is_set { Action::Kill } else { Action::Start }, id).map(drop)
        }
        ResourceFault::PausedInstance { id } => {
            instances::act(region, if is_set { Action::Pause } else { Action::Resume }, id).map(drop)
        }
    }
}

pub fn inject(region: &Region, order: &OrderedFault) -> Result<()> {
    if matches!(order.kind, FaultKind::Split | FaultKind::Move) {
        return change_partitions(region, order);
    }
    let fault = ResourceFault::of(order).with_context(|| format!("{} doesn't apply to this target", order.kind))?;
    let mode = match order.kind {
        FaultKind::Throttle { has_burst: false } => ThrottleMode::NoBurst,
        _ => ThrottleMode::Enforce,
    };
    // The record comes first, so that the fault is undone even if the controller dies now.
    let was_recorded = Ledger::update(region, |ledger| {
        let was_recorded = ledger.resources.iter().any(|other| other.has_same_target(&fault));
        ledger.set_resource_fault(fault.clone(), true);
        was_recorded
    })?;
    match apply(region, &fault, true, mode) {
        Ok(()) => record(region, fault, true, &order.source),
        // An instance that is already off can't be killed.
        Err(_) if was_recorded && order.kind == FaultKind::Kill => {}
        Err(error) => {
            if !was_recorded {
                // Some replicas of a table may already lag.
                let _ = apply(region, &fault, false, ThrottleMode::Off);
                Ledger::record(region, |ledger| ledger.set_resource_fault(fault, false));
            }
            return Err(error);
        }
    }
    Ok(())
}

pub fn end(region: &Region, fault: &ResourceFault, source: &str) -> Result<()> {
    let result = apply(region, fault, false, ThrottleMode::Off);
    // If all hosts work, a refusal means that the table or instance no longer exists.
    if result.is_err() && !Status::gather(region).hosts.iter().all(|host| host.is_well()) {
        return result;
    }
    record(region, fault.clone(), false, source);
    Ok(())
}

/// Starts a split or a move, and a thread that ends the order once that is complete.
fn change_partitions(region: &Region, order: &OrderedFault) -> Result<()> {
    type Wait = Box<dyn FnOnce(&Region) -> Result<Vec<Outcome>> + Send>;
    let region = region.reopen()?;
    let target = Target { account: order.account.clone(), index: order.index.clone(), ..Target::parse(&order.target)? };
    let wait: Wait = if order.kind == FaultKind::Split {
        let groups = tables::start_split(&region, &target)?;
        Box::new(move |region| tables::wait_for_splits(region, &target, &groups, None))
    } else {
        let started = tables::start_move(&region, &target)?;
        Box::new(move |region| Ok(vec![tables::wait_for_move(region, &target, &started, None)?]))
    };
    let OrderedFault { id, kind, .. } = order.clone();
    std::thread::Builder::new().spawn(move || {
        let state = match wait(&region) {
            Ok(outcomes) if outcomes.contains(&Outcome::Cancelled) => failed(&anyhow!("the {kind} was cancelled")),
            Ok(_) => FaultState::Ended,
            Err(error) => failed(&error),
        };
        if let Err(error) = set_state(&region, &id, |fault| !fault.has_ended(), state) {
            eprintln!("failed to record the end of {id}, which will end at its deadline: {error:#}");
        }
    })?;
    Ok(())
}
