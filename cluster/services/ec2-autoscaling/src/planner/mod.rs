//! Decides what a group does next. It does no IO, and reads neither a clock nor a random source.
//!
//! [`plan`] changes the group's record. Once that is stored, [`effects`] lists the calls that the record requires.

mod capacity;
mod effects;
mod health;
mod lifecycle;
pub mod policies;
mod refresh;
mod schedules;
#[cfg(test)]
mod tests;
mod victims;

pub use effects::{Effect, effects};

use crate::records::{Group, Health, Lifecycle, Link, Member, Process};
use std::collections::BTreeMap;

/// Unless the group relies on target health, an instance counts as ready after this long even if it fails those checks.
const TARGET_TIMEOUT_MS: i64 = 60_000;

/// An instance's state in EC2.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Power {
    Pending,
    Running,
    /// It is stopped or shutting down, for this reason.
    Stopped(String),
    Terminated(String),
}

/// The result of a repeated check, with how long this leader has observed it without interruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    Unknown,
    Passing { for_ms: i64 },
    Failing { for_ms: i64 },
}

impl Check {
    fn has_passed_for(self, duration_ms: i64) -> bool {
        matches!(self, Check::Passing { for_ms } if for_ms >= duration_ms)
    }

    fn has_failed_for(self, duration_ms: i64) -> bool {
        matches!(self, Check::Failing { for_ms } if for_ms >= duration_ms)
    }
}

#[derive(Clone, Debug)]
pub struct InstanceStatus {
    pub power: Power,
    /// Whether its host responds.
    pub host: Check,
    pub status_check: Check,
    /// The worst result among its target groups.
    pub target: Check,
}

#[derive(Default)]
pub struct Observed {
    /// An instance is missing if nothing is known about it yet.
    pub instances: BTreeMap<String, InstanceStatus>,
    /// Whether a host of each zone responds.
    pub zones: BTreeMap<String, Check>,
}

impl Observed {
    fn zone(&self, name: &str) -> Check {
        self.zones.get(name).copied().unwrap_or(Check::Unknown)
    }
}

/// The input of one run of the planner.
#[derive(Clone, Copy)]
struct Inputs<'o> {
    observed: &'o Observed,
    now: i64,
}

impl<'o> Inputs<'o> {
    fn status(self, member: &Member) -> Option<&'o InstanceStatus> {
        self.observed.instances.get(&member.id)
    }

    /// Whether an instance can take over the work of another.
    fn is_ready(self, group: &Group, member: &Member) -> bool {
        let is_registered = member.registrations.values().any(|link| *link == Link::Added);
        let passes = self.status(member).is_some_and(|status| status.target.has_passed_for(0));
        let is_overdue =
            !group.settings.uses_target_health && self.now - member.in_service_unix_ms >= TARGET_TIMEOUT_MS;
        member.state == Lifecycle::InService
            && member.health == Health::Healthy
            && (!is_registered || passes || is_overdue)
    }
}

/// Whether an instance counts toward the desired capacity. One that is being replaced doesn't.
fn is_counted(group: &Group, member: &Member) -> bool {
    member.state.is_active() && (member.health == Health::Healthy || !replaces_unhealthy(group))
}

fn replaces_unhealthy(group: &Group) -> bool {
    group.runs(Process::ReplaceUnhealthy) && group.runs(Process::Terminate)
}

fn capacity(group: &Group) -> i64 {
    (group.launches.len() + group.members.iter().filter(|member| is_counted(group, member)).count()) as i64
}

/// Whether no instance is on its way in or out.
pub fn is_settled(group: &Group) -> bool {
    let is_at_rest = |member: &Member| matches!(member.state, Lifecycle::InService | Lifecycle::Standby);
    group.launches.is_empty() && group.members.iter().all(is_at_rest)
}

pub fn plan(group: &mut Group, observed: &Observed, now: i64) {
    let inputs = Inputs { observed, now };
    if group.is_deleting {
        capacity::terminate_all(group, now);
    } else {
        schedules::run_due(group, now);
        health::check(group, inputs);
        health::replace(group, inputs);
        let surge = refresh::advance(group, inputs);
        capacity::adjust(group, inputs, group.desired + surge);
    }
    lifecycle::advance(group, inputs);
}
