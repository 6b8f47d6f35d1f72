//! Launches and terminates instances to reach a capacity, and spreads them over the zones.

use super::{Check, Inputs, capacity, is_counted, is_settled, victims};
use crate::records::{Group, Health, Launch, Lifecycle, Member, Process, Purpose, at};

/// It bounds the size of a transaction, and the number of concurrent calls.
pub(super) const BATCH_MAX: usize = 50;
/// A zone takes instances from the others once it has been reachable for this long.
const REBALANCE_AFTER_MS: i64 = 10_000;

pub(super) fn terminate_all(group: &mut Group, now: i64) {
    let cause =
        format!("{} a user request force deleting AutoScaling group changed the desired capacity to 0.", at(now));
    let is_left = |member: &Member| !member.state.is_terminating() && member.state != Lifecycle::Detaching;
    for _ in 0..BATCH_MAX {
        let Some(index) = group.members.iter().position(is_left) else { return };
        group.terminate(index, &cause, now);
    }
}

/// The instances that a zone has or is about to get, without those that a refresh will replace.
fn load(group: &Group, zone: &str) -> usize {
    let members = group.members.iter().filter(|one| one.zone == zone && is_counted(group, one) && !one.is_outdated);
    members.count() + group.launches.iter().filter(|launch| launch.placement.zone == zone).count()
}

/// Returns the zone with the fewest instances among those that are accepted and not backing off.
fn emptiest_zone(group: &Group, inputs: Inputs<'_>, accepts: impl Fn(Check) -> bool) -> Option<String> {
    let is_open = |zone: &&str| {
        accepts(inputs.observed.zone(zone))
            && group.backoffs.get(*zone).is_none_or(|one| one.until_unix_ms <= inputs.now)
    };
    let mut zones: Vec<&str> = group.zones().into_iter().collect();
    // Each group prefers another zone, so that small groups don't all use the same host.
    let first = (group.seed % zones.len().max(1) as u128) as usize;
    zones.rotate_left(first);
    zones.into_iter().filter(is_open).min_by_key(|zone| load(group, zone)).map(str::to_owned)
}

fn launch(group: &mut Group, zone: &str, purpose: Purpose, cause: &str, now: i64) {
    let in_zone: Vec<_> = group.placements.iter().filter(|placement| placement.zone == zone).cloned().collect();
    let failures = group.backoffs.get(zone).map_or(0, |backoff| backoff.failures as usize);
    // The subnets of a zone take turns, also after a failure.
    let Some(placement) = in_zone.get((load(group, zone) + failures) % in_zone.len().max(1)).cloned() else { return };
    let activity = group.begin_activity("Launching a new EC2 instance".to_owned(), cause, zone, now);
    let source = group.launch_source().clone();
    group.launches.push(Launch { activity, placement, source, purpose, is_outdated: false });
}

fn scale_out(group: &mut Group, inputs: Inputs<'_>, target: i64) {
    let current = capacity(group);
    let cause = format!(
        "{}{} an instance was started in response to a difference between desired and actual capacity, increasing the \
         capacity from {current} to {target}.",
        group.capacity_cause,
        at(inputs.now)
    );
    let is_unreachable = |member: &Member| member.state.is_active() && member.health == Health::Unreachable;
    let purpose = if group.members.iter().any(is_unreachable) { Purpose::Substitute } else { Purpose::Capacity };
    // Without a reachable zone the launch is still tried, so that its activity shows the error.
    let are_all_down = group.zones().iter().all(|zone| inputs.observed.zone(zone).has_failed_for(0));
    for _ in (current..target).take(BATCH_MAX.saturating_sub(group.launches.len())) {
        let Some(zone) = emptiest_zone(group, inputs, |zone| are_all_down || !zone.has_failed_for(0)) else { return };
        launch(group, &zone, purpose, &cause, inputs.now);
    }
}

fn scale_in(group: &mut Group, inputs: Inputs<'_>, target: i64) {
    let is_surge = |member: &&Member| is_counted(group, member) && member.purpose == Purpose::Surge;
    let (current, surge) = (capacity(group), group.members.iter().filter(is_surge).count() as i64);
    let allowed = if target == 0 { 0 } else { target + surge };
    let cause = format!(
        "{}{} an instance was taken out of service in response to a difference between desired and actual capacity, \
         shrinking the capacity from {current} to {target}.",
        group.capacity_cause,
        at(inputs.now)
    );
    for _ in (allowed..current).take(BATCH_MAX) {
        let is_candidate = |member: &Member| !member.is_protected && (target == 0 || member.purpose != Purpose::Surge);
        let Some(index) = victims::choose(group, inputs.now, is_candidate) else { return };
        group.terminate(index, &cause, inputs.now);
    }
}

/// Launches one instance more than desired if another is misplaced or too old. Scaling in later terminates that one.
fn surge(group: &mut Group, inputs: Inputs<'_>) {
    let Some(zone) = emptiest_zone(group, inputs, |zone| zone.has_passed_for(REBALANCE_AFTER_MS)) else { return };
    let zones = group.zones();
    let movable = || group.members.iter().filter(|member| is_counted(group, member) && !member.is_protected);
    let is_misplaced =
        |one: &Member| !zones.contains(one.zone.as_str()) || load(group, &one.zone) > load(group, &zone) + 1;
    let (zone, reason) = if let Some(member) = movable().find(|member| victims::is_expired(group, member, inputs.now)) {
        let is_usable = zones.contains(member.zone.as_str())
            && group.backoffs.get(&member.zone).is_none_or(|one| one.until_unix_ms <= inputs.now);
        (
            if is_usable { member.zone.clone() } else { zone },
            "to replace one that reached the maximum instance lifetime",
        )
    } else if group.runs(Process::AZRebalance) && movable().any(is_misplaced) {
        (zone, "to aid in balancing the group's zones")
    } else {
        return;
    };
    launch(group, &zone, Purpose::Surge, &format!("{} an instance was launched {reason}.", at(inputs.now)), inputs.now);
}

pub(super) fn adjust(group: &mut Group, inputs: Inputs<'_>, target: i64) {
    let is_healthy = group.members.iter().all(|member| !member.state.is_active() || member.health == Health::Healthy);
    for index in 0..group.members.len() {
        let is_over = match group.members[index].purpose {
            Purpose::Capacity => false,
            Purpose::Surge => inputs.is_ready(group, &group.members[index]),
            Purpose::Substitute => is_healthy && capacity(group) <= target,
        };
        if is_over {
            group.members[index].purpose = Purpose::Capacity;
        }
    }
    let (can_launch, can_terminate) = (group.runs(Process::Launch), group.runs(Process::Terminate));
    match capacity(group).cmp(&target) {
        std::cmp::Ordering::Less if can_launch => scale_out(group, inputs, target),
        // A launch can't be withdrawn, and takes only a moment.
        std::cmp::Ordering::Greater if can_terminate && group.launches.is_empty() => scale_in(group, inputs, target),
        std::cmp::Ordering::Equal if is_settled(group) => {
            group.capacity_cause.clear();
            if can_launch && can_terminate && is_healthy && group.active_refresh().is_none() {
                surge(group, inputs);
            }
        }
        _ => {}
    }
}
