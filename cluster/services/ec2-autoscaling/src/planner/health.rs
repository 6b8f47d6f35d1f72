//! Finds unhealthy instances, and decides when they are terminated.

use super::{Check, Inputs, InstanceStatus, Power, replaces_unhealthy};
use crate::records::{Group, Health, Lifecycle, Member, Process, at};

/// After this long without a response from a host, substitutes for its instances are launched in other zones.
const SUBSTITUTE_AFTER_MS: i64 = 8_000;
/// Its instances are given up only after this long, which is longer than a restart of a compute-node.
const ABANDON_AFTER_MS: i64 = 30_000;
const STATUS_CHECK_TIMEOUT_MS: i64 = 10_000;
const TARGET_CHECK_TIMEOUT_MS: i64 = 3_000;
/// In a group without a grace period, a target group's checks count only after this long. AWS takes minutes to register,
/// check and replace an instance, and templates rely on that to install their software.
const TARGET_GRACE_PERIOD_DEFAULT_MS: i64 = 180_000;
/// When a host returns, its instances may have to boot and to start their applications. They get this long, or their
/// grace period if that is longer.
const RECOVERY_MS: i64 = 60_000;
/// A check's duration is that at its last probe, which may be this old.
const PROBE_AGE_MS_MAX: i64 = 5_000;
/// An instance that shuts itself down this soon delays the next launch, because its successor will do the same.
const EARLY_SHUTDOWN_MS: i64 = 60_000;

/// Whether failed checks can be blamed on the instance.
fn is_past_grace_period(group: &Group, member: &Member, host: Check, now: i64) -> bool {
    let (age_ms, grace_ms) = (now - member.in_service_unix_ms, group.settings.grace_period_s * 1_000);
    let is_host_stable = host.has_passed_for(RECOVERY_MS.max(grace_ms).min(age_ms - PROBE_AGE_MS_MAX));
    member.state == Lifecycle::InService && age_ms >= grace_ms && is_host_stable
}

/// Whether a host has been unreachable for this long while a zone of the group was reachable. The time in which none
/// was, as when a region starts, says nothing about the host.
fn is_down_alone(group: &Group, host: Check, inputs: Inputs<'_>, duration_ms: i64) -> bool {
    let is_up = |zone: &&str| inputs.observed.zone(zone).has_passed_for(duration_ms);
    host.has_failed_for(duration_ms) && group.zones().iter().any(is_up)
}

fn assess(group: &Group, member: &Member, status: &InstanceStatus, inputs: Inputs<'_>) -> Health {
    let unhealthy = |reason: &str| Health::Unhealthy(reason.to_owned());
    let is_checked = is_past_grace_period(group, member, status.host, inputs.now);
    let is_starting =
        group.settings.grace_period_s == 0 && inputs.now - member.in_service_unix_ms < TARGET_GRACE_PERIOD_DEFAULT_MS;
    match status.power {
        Power::Stopped(_) | Power::Terminated(_) if member.state == Lifecycle::InService => {
            unhealthy("an EC2 health check indicating it has been terminated or stopped")
        }
        _ if is_down_alone(group, status.host, inputs, SUBSTITUTE_AFTER_MS) => Health::Unreachable,
        _ if !status.host.has_passed_for(0) => member.health.clone(),
        _ if is_checked && status.status_check.has_failed_for(STATUS_CHECK_TIMEOUT_MS) => {
            unhealthy("an EC2 instance status checks failure")
        }
        _ if is_checked
            && !is_starting
            && group.settings.uses_target_health
            && status.target.has_failed_for(TARGET_CHECK_TIMEOUT_MS) =>
        {
            unhealthy("an ELB system health check failure")
        }
        _ => Health::Healthy,
    }
}

pub(super) fn check(group: &mut Group, inputs: Inputs<'_>) {
    for index in 0..group.members.len() {
        let member = &group.members[index];
        let Some(status) = inputs.status(member) else { continue };
        if !member.state.is_active() || matches!(member.health, Health::Unhealthy(_)) {
            continue;
        }
        let health = assess(group, member, status, inputs);
        if health != Health::Healthy && !group.runs(Process::HealthCheck) {
            continue;
        }
        let has_shut_down = matches!(&status.power, Power::Stopped(reason) | Power::Terminated(reason)
            if reason.starts_with("Client.InstanceInitiatedShutdown"));
        if matches!(health, Health::Unhealthy(_)) {
            if has_shut_down && inputs.now - member.joined_unix_ms < EARLY_SHUTDOWN_MS {
                group.back_off(&member.zone.clone(), inputs.now);
            } else if !member.is_outdated {
                group.count_refresh_failure();
            }
        }
        group.members[index].health = health;
    }
}

pub(super) fn replace(group: &mut Group, inputs: Inputs<'_>) {
    if !replaces_unhealthy(group) {
        return;
    }
    let in_service =
        group.members.iter().filter(|one| one.state == Lifecycle::InService && one.health == Health::Healthy);
    let is_replaced = in_service.count() as i64 >= group.desired;
    let launches_first = group.settings.maintenance.is_some_and(|range| range.min_percent == 100);
    for index in 0..group.members.len() {
        let member = &group.members[index];
        let Some(status) = inputs.status(member) else { continue };
        let reason = match &member.health {
            _ if member.state == Lifecycle::Standby && matches!(status.power, Power::Terminated(_)) => {
                "its termination"
            }
            _ if !member.state.is_active() => continue,
            Health::Unhealthy(reason) if is_replaced || !launches_first || status.power != Power::Running => reason,
            Health::Unreachable if is_replaced && is_down_alone(group, status.host, inputs, ABANDON_AFTER_MS) => {
                "an EC2 system status check failure"
            }
            _ => continue,
        };
        let cause = format!("{} an instance was taken out of service in response to {reason}.", at(inputs.now));
        group.terminate(index, &cause, inputs.now);
    }
}
