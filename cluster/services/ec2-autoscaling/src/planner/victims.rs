//! Chooses the instance to terminate.

use super::is_counted;
use crate::records::{Group, Health, Member, Purpose, Source, TerminationPolicy};
use std::collections::BTreeMap;

const HOUR_MS: i64 = 3_600_000;

pub(super) fn is_expired(group: &Group, member: &Member, now: i64) -> bool {
    group.settings.instance_lifetime_s.is_some_and(|lifetime_s| now - member.joined_unix_ms >= lifetime_s * 1_000)
}

/// Lower is terminated first: an instance of another template or configuration, then the one of the oldest version.
fn source_rank(group: &Group, member: &Member) -> i64 {
    match &member.source {
        Some(source) if source.is_like(&group.source) => source.version_number().unwrap_or(1),
        Some(Source::Configuration(_)) => -1,
        Some(Source::Template { .. }) | None => 0,
    }
}

fn policy_rank(policy: TerminationPolicy, group: &Group, member: &Member, now: i64) -> i64 {
    match policy {
        TerminationPolicy::Default
        | TerminationPolicy::OldestLaunchConfiguration
        | TerminationPolicy::OldestLaunchTemplate => source_rank(group, member),
        TerminationPolicy::OldestInstance => member.joined_unix_ms,
        TerminationPolicy::NewestInstance => -member.joined_unix_ms,
        TerminationPolicy::ClosestToNextInstanceHour => -(now - member.joined_unix_ms).rem_euclid(HOUR_MS),
        // All instances are On-Demand.
        TerminationPolicy::AllocationStrategy => 0,
    }
}

/// Instances that are due for replacement go first. Then the balance of zones counts, and then the group's policies.
pub(super) fn choose(group: &Group, now: i64, is_candidate: impl Fn(&Member) -> bool) -> Option<usize> {
    let counted = || group.members.iter().enumerate().filter(|(_, member)| is_counted(group, member));
    let (zones, mut loads) = (group.zones(), BTreeMap::<&str, i64>::new());
    counted().for_each(|(_, member)| *loads.entry(&member.zone).or_default() += 1);
    let rank = |member: &Member| {
        let reasons = [
            member.health != Health::Healthy,
            member.purpose == Purpose::Substitute,
            member.is_outdated,
            is_expired(group, member, now),
            !zones.contains(member.zone.as_str()),
        ];
        let policies =
            group.settings.termination_policies.iter().chain(&[TerminationPolicy::ClosestToNextInstanceHour]);
        let by_policies: Vec<i64> = policies.map(|policy| policy_rank(*policy, group, member, now)).collect();
        (reasons.map(|applies| !applies), loads.get(member.zone.as_str()).map(|load| -load), by_policies)
    };
    counted().filter(|(_, member)| is_candidate(member)).min_by_key(|(_, member)| rank(member)).map(|(index, _)| index)
}
