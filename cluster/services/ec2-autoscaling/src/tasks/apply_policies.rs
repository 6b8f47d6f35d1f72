//! Runs the policies that are actions of CloudWatch alarms: when an alarm changes its state, and again in each period
//! while it stays in that state.

use crate::context::elements;
use crate::planner::policies::{self, Trigger};
use crate::prelude::*;
use breakwater_meta::Mirror;
use breakwater_resources::{Pass, Task, TaskError};
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

/// The data in an alarm's reason is used for this long after the change of state, and later the metric itself.
const REASON_AGE_MS_MAX: i64 = 10_000;

pub struct ApplyPolicies(pub Arc<Context>);

/// An alarm whose current state has a policy as an action.
struct Firing<'a> {
    alarm: &'a Value,
    policy: &'a Policy,
}

impl Firing<'_> {
    fn name(&self) -> String {
        self.alarm["AlarmName"].as_str().unwrap_or_default().to_owned()
    }

    fn key(&self) -> (String, String) {
        (self.policy.id.clone(), self.name())
    }

    fn transitioned_unix_ms(&self) -> i64 {
        (self.alarm["StateTransitionedTimestamp"].as_f64().unwrap_or_default() * 1_000.0).round() as i64
    }

    /// The record's time keeps a new leader from repeating what the previous one has just done.
    fn is_due(&self, last_runs: &LastRuns, now: i64) -> bool {
        let interval_ms = self.alarm["Period"].as_i64().unwrap_or(60).clamp(10, 60) * 1_000;
        let (transitioned, executed) = (self.transitioned_unix_ms(), self.policy.executed_unix_ms);
        match last_runs.get(&self.key()) {
            Some(&(seen, ran)) => seen != transitioned || now >= ran + interval_ms,
            None => executed < transitioned || now >= executed + interval_ms,
        }
    }

    async fn trigger(&self, ctx: &Context, group: &Group, now: i64) -> Result<Trigger, AwsError> {
        let data: Value =
            serde_json::from_str(self.alarm["StateReasonData"].as_str().unwrap_or_default()).unwrap_or_default();
        let transitioned = self.transitioned_unix_ms();
        let reported = elements(&data["recentDatapoints"]).iter().rev().find_map(Value::as_f64);
        let datapoint = match reported.filter(|_| now < transitioned + REASON_AGE_MS_MAX) {
            _ if matches!(self.policy.rule, Rule::Simple { .. }) => None,
            Some(value) => Some((transitioned, value)),
            None => (ctx.parts.latest_value)(group.scope.clone(), self.name())
                .await?
                .map(|(unix_s, value)| (unix_s * 1_000, value)),
        };
        let (policy_id, threshold) = (self.policy.id.clone(), self.alarm["Threshold"].as_f64());
        Ok(Trigger { policy_id, alarm: Some(self.name()), datapoint, threshold, honors_cooldown: true })
    }
}

fn firing<'a>(group: &'a Group, alarms: &'a [Value]) -> Vec<Firing<'a>> {
    let mut all = Vec::new();
    for policy in group.policies.iter().filter(|policy| policy.is_enabled) {
        let arn = Value::from(policy.arn(group));
        let has_action = |alarm: &&Value| {
            let member = match alarm["StateValue"].as_str() {
                Some("ALARM") => "AlarmActions",
                Some("OK") => "OKActions",
                _ => "InsufficientDataActions",
            };
            alarm["ActionsEnabled"] == true
                && alarm["ActionsSuppressedBy"].is_null()
                && elements(&alarm[member]).contains(&arn)
        };
        // The alarms of an updated target tracking policy exist before the update, and must not be used up by then.
        let own = policy.own_alarms();
        let is_own = |alarm: &&Value| own.is_empty() || own.iter().any(|name| alarm["AlarmName"] == *name);
        all.extend(alarms.iter().filter(has_action).filter(is_own).map(|alarm| Firing { alarm, policy }));
    }
    all
}

/// By policy and alarm: the time of the alarm's change of state, and of the last run.
type LastRuns = HashMap<(String, String), (i64, i64)>;

impl ApplyPolicies {
    async fn apply(&self, group: &Group, alarms: &[Value], last_runs: &mut LastRuns) -> Result<(), TaskError> {
        let (ctx, now) = (&self.0, self.0.now_ms());
        let mut firing = firing(group, alarms);
        if !firing.iter().any(|one| one.is_due(last_runs, now)) {
            return Ok(());
        }
        // Target tracking policies decide together, and running them again changes nothing.
        firing.retain(|one| one.is_due(last_runs, now) || matches!(one.policy.rule, Rule::Tracking { .. }));
        let mut triggers = Vec::new();
        for one in &firing {
            triggers.push(one.trigger(ctx, group, now).await?);
        }
        let executions = |group: &Group| group.policies.iter().map(|policy| policy.executed_unix_ms).max();
        let apply = |current: &mut Group, now| {
            // Otherwise the triggers may have been applied already, by a write whose outcome was unknown.
            if executions(current) == executions(group) && current.runs(Process::AlarmNotification) {
                policies::apply(current, &triggers, now);
            }
        };
        last_runs.extend(firing.iter().map(|one| (one.key(), (one.transitioned_unix_ms(), now))));
        ctx.edit_group(group, apply).await
    }
}

impl Task for ApplyPolicies {
    const NAME: &'static str = "ec2_autoscaling.apply_policies";
    const INTERVAL: Duration = Duration::from_secs(5);
    const RECORDS: &'static [&'static [u8]] = &[GROUPS];
    type State = LastRuns;

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.parts.alarms)
    }

    async fn run_once(&self, pass: &Pass, last_runs: &mut LastRuns) -> Result<(), TaskError> {
        let now = self.0.now_ms();
        last_runs.retain(|_, (_, ran)| now < *ran + 3_600_000);
        let mut alarms = BTreeMap::new();
        for stored in pass.decode_all::<Group>(&self.0.groups.scan_prefix(GROUPS)) {
            let group = &stored.record;
            if !group.policies.is_empty() && group.runs(Process::AlarmNotification) {
                let alarms = alarms
                    .entry(group.scope.key_prefix())
                    .or_insert_with(|| (self.0.parts.scaling_alarms)(&group.scope));
                pass.process("task.scaling", stored.id(), self.apply(group, alarms, last_runs)).await;
            }
        }
        Ok(())
    }
}
