//! Collects the planner's input: EC2's records from their mirror, and the results of probes of hosts and targets.

use super::delays;
use crate::context::HostProbe;
use crate::planner::{Check, InstanceStatus, Observed, Power};
use crate::prelude::*;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_resources::{Versioned, zones};
use breakwater_types::{NodeName, Region};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A running instance that its host doesn't list is booting. It fails its status check after this long.
const BOOT_TIMEOUT_MS: i64 = 120_000;

/// Equal results of consecutive probes. Only the time between probes counts, so a paused leader concludes nothing.
#[derive(Clone, Copy)]
struct Streak {
    passes: bool,
    since: Instant,
    duration: Duration,
}

/// The streak of each subject of the last probe.
struct Streaks<K>(BTreeMap<K, Streak>);

impl<K> Default for Streaks<K> {
    fn default() -> Self {
        Streaks(BTreeMap::new())
    }
}

impl<K: Ord> Streaks<K> {
    fn record(&mut self, results: impl IntoIterator<Item = (K, bool)>) {
        let now = Instant::now();
        let streak = |(subject, passes): (K, bool)| {
            let since =
                self.0.get(&subject).filter(|streak| streak.passes == passes).map_or(now, |streak| streak.since);
            (subject, Streak { passes, since, duration: now - since })
        };
        self.0 = results.into_iter().map(streak).collect();
    }

    fn check(&self, subject: &K) -> Check {
        self.0.get(subject).map_or(Check::Unknown, |streak| {
            let for_ms = streak.duration.as_millis() as i64;
            if streak.passes { Check::Passing { for_ms } } else { Check::Failing { for_ms } }
        })
    }
}

/// What this leader's probes have found in its term.
#[derive(Default)]
pub struct Probes {
    hosts: Streaks<NodeName>,
    zones: Streaks<String>,
    status_checks: Streaks<String>,
    /// Whether the host lists each running instance at all.
    listings: Streaks<String>,
    /// By target group and instance.
    targets: Streaks<(String, String)>,
}

impl Probes {
    /// `running` has the id and the host of each running instance of a group.
    pub fn record_hosts(&mut self, region: &Region, hosts: Vec<HostProbe>, running: Vec<(String, NodeName)>) {
        let mut zones = BTreeMap::new();
        for (_, zone, checks) in &hosts {
            *zones.entry(zones::aws_name(region, zone)).or_default() |= checks.is_some();
        }
        self.zones.record(zones);
        self.hosts.record(hosts.iter().map(|(name, _, checks)| (name.clone(), checks.is_some())));
        let checks: BTreeMap<_, _> = hosts.into_iter().filter_map(|(name, _, checks)| Some((name, checks?))).collect();
        let listing =
            |(id, host): (String, NodeName)| checks.get(&host).map(|listed| (id.clone(), listed.contains_key(&id)));
        self.listings.record(running.into_iter().filter_map(listing));
        self.status_checks.record(checks.into_values().flatten());
    }

    /// Takes the target group, the instance and its state there.
    pub fn record_targets(&mut self, targets: Vec<(String, String, &str)>) {
        self.targets.record(targets.into_iter().filter_map(|(arn, id, state)| match state {
            // A target group without a load balancer checks nothing.
            "healthy" | "unused" => Some(((arn, id), true)),
            "unhealthy" => Some(((arn, id), false)),
            _ => None,
        }));
    }

    fn status(&self, member: &Member, instance: &Instance) -> InstanceStatus {
        let reason = instance
            .reason
            .as_ref()
            .map_or_else(|| "The instance was stopped".to_owned(), |one| format!("{}: {}", one.code, one.message));
        let power = match instance.state {
            InstanceState::Pending => Power::Pending,
            InstanceState::Running => Power::Running,
            InstanceState::Stopping | InstanceState::Stopped | InstanceState::ShuttingDown => Power::Stopped(reason),
            InstanceState::Terminated => Power::Terminated(reason),
        };
        let status_check = match self.listings.check(&member.id) {
            Check::Failing { for_ms } if for_ms >= BOOT_TIMEOUT_MS => {
                Check::Failing { for_ms: for_ms - BOOT_TIMEOUT_MS }
            }
            _ => self.status_checks.check(&member.id),
        };
        let registered = member.registrations.iter().filter(|(_, link)| **link == Link::Added);
        let targets = registered.map(|(arn, _)| self.targets.check(&(arn.clone(), member.id.clone())));
        let target = targets.max_by_key(|check| match *check {
            Check::Passing { .. } => -2,
            Check::Unknown => -1,
            Check::Failing { for_ms } => for_ms,
        });
        InstanceStatus {
            power,
            host: self.hosts.check(&instance.host),
            status_check,
            target: target.unwrap_or(Check::Unknown),
        }
    }

    pub fn observe(&self, ctx: &Context, stored: &Versioned<Group>) -> Observed {
        let (view, group) = (&ctx.parts.ec2, &stored.record);
        // An instance's record is older than its group's. So if the mirror is this far, a missing record has expired.
        let is_current = view.mirror.revision() >= stored.revision;
        let status = |member: &Member| match view.get::<Instance>(&group.scope.account, &member.id) {
            Some(instance) => {
                let mut status = self.status(member, &instance);
                delays::apply(ctx, group, member, &instance, &mut status);
                Some((member.id.clone(), status))
            }
            None if is_current && !view.exists::<Instance>(&group.scope.account, &member.id) => {
                let (power, unknown) = (Power::Terminated("The instance no longer exists".to_owned()), Check::Unknown);
                Some((
                    member.id.clone(),
                    InstanceStatus { power, host: unknown, status_check: unknown, target: unknown },
                ))
            }
            None => None,
        };
        let zones = self.zones.0.keys().map(|zone| (zone.clone(), self.zones.check(zone))).collect();
        Observed { instances: group.members.iter().filter_map(status).collect(), zones }
    }
}
