//! Keeps each target's capacity within its range, and applies its target tracking policies.
//!
//! Every call to another service leaves an audit event. So a target is polled when it, a policy or a firing alarm has
//! changed, and otherwise seldom.

use crate::alarms::{self, Tracking};
use crate::capacity::{self, Scaled};
use crate::prelude::*;
use crate::record::{ACTIVITY, Activity, POLICY, Policy};
use breakwater_resources::{Pass, Task, TaskError, Versioned};
use std::collections::HashMap;
use std::time::Duration;
use uuid::Uuid;

/// These polls notice a capacity that a user has changed.
const IDLE_POLL_INTERVAL_MS: i64 = 300_000;
/// These polls notice the end of a cooldown.
const FIRING_POLL_INTERVAL_MS: i64 = 60_000;
/// It doubles with each failure, up to the idle interval.
const RETRY_DELAY_MS: i64 = 10_000;
const REPLICA_COOLDOWN_DEFAULT_S: i64 = 300;

pub struct ScaleTargets(pub Arc<Context>);

#[derive(Default)]
pub struct LastPoll {
    /// The revisions of the target, its policies and its firing alarms.
    revisions: Vec<u64>,
    next_unix_ms: i64,
    failures: u32,
}

impl Task for ScaleTargets {
    const NAME: &'static str = "autoscaling.scale_targets";
    const INTERVAL: Duration = Duration::from_secs(10);
    /// By the key of the target.
    type State = HashMap<Vec<u8>, LastPoll>;

    async fn run_once(&self, pass: &Pass, polls: &mut Self::State) -> Result<(), TaskError> {
        let ctx = &*self.0;
        polls.retain(|key, _| ctx.records.get(key).is_some());
        for target in pass.decode_all::<Target>(&ctx.records.scan_prefix(b"autoscaling/target/")) {
            let Target { scope, resource, .. } = &target.record;
            let entries = ctx.records.scan_prefix(&POLICY.key(scope, &resource.record_name("")));
            let policies = pass.decode_all::<Policy>(&entries);
            let alarm_names = policies.iter().flat_map(|policy| policy.record.trigger_names());
            let mut revisions: Vec<u64> = alarm_names.filter_map(|name| (ctx.firing_alarms)(scope, &name)).collect();
            let is_firing = !revisions.is_empty();
            revisions.extend(policies.iter().map(|policy| policy.revision).chain([target.revision]));
            let (poll, now) = (polls.entry(target.key.clone()).or_default(), ctx.clock.unix_ms());
            if poll.revisions == revisions && now < poll.next_unix_ms {
                continue;
            }
            let scaling = Scaling { ctx, target: &target.record, policies: &policies, policy_count: entries.len() };
            let succeeded = pass.process("task.scaling", target.id(), scaling.run(is_firing)).await;
            let (delay_ms, failures) = match succeeded {
                true if is_firing => (FIRING_POLL_INTERVAL_MS, 0),
                true => (IDLE_POLL_INTERVAL_MS, 0),
                false => ((RETRY_DELAY_MS << poll.failures.min(5)).min(IDLE_POLL_INTERVAL_MS), poll.failures + 1),
            };
            *poll = LastPoll { revisions, next_unix_ms: now + delay_ms, failures };
        }
        Ok(())
    }
}

/// A desired capacity, with the reason that the scaling activity shows.
struct Proposal {
    capacity: i64,
    cause: String,
}

/// Returns the capacity at which the metric would have its target value.
fn tracking_capacity(scaled: &Scaled<'_>, tracking: &Tracking, current: i64, value: f64) -> i64 {
    let capacity = match scaled {
        // The value is the sum of one minute.
        Scaled::Table { .. } => value / 60.0 / (tracking.target_value / 100.0),
        Scaled::Replicas(_) => current.max(1) as f64 * value / tracking.target_value,
    };
    capacity.ceil() as i64
}

/// One poll of one target.
struct Scaling<'s> {
    ctx: &'s Context,
    target: &'s Target,
    policies: &'s [Versioned<Policy>],
    /// This includes unreadable policies, which must prevent scaling in.
    policy_count: usize,
}

impl Scaling<'_> {
    async fn run(&self, is_firing: bool) -> Result<(), TaskError> {
        let (target, client) = (self.target, self.ctx.as_linked_role(self.target).await?);
        let current = capacity::get(&client, &target.resource).await?;
        // The thresholds belong to a previous capacity. Writing the policy causes another poll.
        if let Some(outdated) = self.policies.iter().find(|policy| policy.record.capacity != current) {
            let policy = Policy { capacity: current, ..outdated.record.clone() };
            alarms::write(&client, &policy).await?;
            return self.ctx.write(vec![outdated.unchanged()], vec![put(outdated.key.clone(), &policy)?]).await;
        }
        let proposal = if !(target.min..=target.max).contains(&current) {
            let cause = "the capacity was outside of the scalable target's range".to_owned();
            Some(Proposal { capacity: current, cause })
        } else if is_firing {
            self.propose(&client, current).await?
        } else {
            None
        };
        let Some(Proposal { capacity, cause }) = proposal else { return Ok(()) };
        let capacity = capacity.clamp(target.min, target.max);
        if capacity == current {
            return Ok(());
        }
        let result = capacity::set(&client, &target.resource, capacity).await;
        let recorded = self.record_activity(capacity, cause, result.as_ref().err()).await;
        result?;
        tracing::info!(target = target.resource.name(), from = current, to = capacity, "changed capacity");
        for stored in self.policies {
            let mut policy = stored.record.clone();
            let scaled =
                if capacity > current { &mut policy.scaled_out_unix_ms } else { &mut policy.scaled_in_unix_ms };
            *scaled = self.ctx.clock.unix_ms();
            self.ctx.write(vec![stored.unchanged()], vec![put(stored.key.clone(), &policy)?]).await?;
        }
        recorded
    }

    /// One policy is enough to scale out, but all must agree to scale in. The largest capacity wins.
    async fn propose(&self, client: &Client, current: i64) -> Result<Option<Proposal>, AwsError> {
        let (scaled, now) = (self.target.resource.scaled()?, self.ctx.clock.unix_ms());
        let default_s = if matches!(scaled, Scaled::Replicas(_)) { REPLICA_COOLDOWN_DEFAULT_S } else { 0 };
        let has_cooled_down = |since_ms: i64, cooldown_s: Option<i64>| {
            now - since_ms >= cooldown_s.unwrap_or(default_s).saturating_mul(1_000)
        };
        let (mut increases, mut decreases) = (Vec::new(), Vec::new());
        for Versioned { record: policy, .. } in self.policies {
            let (tracking, [high, low]) = (policy.tracking()?, alarms::firing_values(client, policy).await?);
            let [high_name, low_name] = policy.trigger_names();
            let proposal = |alarm: &str, value| Proposal {
                capacity: tracking_capacity(&scaled, &tracking, current, value),
                cause: format!("monitor alarm {alarm} in state ALARM triggered policy {}", policy.name),
            };
            if has_cooled_down(policy.scaled_out_unix_ms, tracking.scale_out_cooldown) {
                increases.extend(high.map(|value| proposal(&high_name, value)));
            }
            let last_change = policy.scaled_in_unix_ms.max(policy.scaled_out_unix_ms);
            if has_cooled_down(last_change, tracking.scale_in_cooldown) && tracking.disable_scale_in != Some(true) {
                decreases.extend(low.map(|value| proposal(&low_name, value)));
            }
        }
        // An alarm's state may still be the result of a previous capacity.
        increases.retain(|proposal| proposal.capacity > current);
        decreases.retain(|proposal| proposal.capacity < current);
        let suspended = self.target.suspended;
        let proposals = if !increases.is_empty() && !suspended.dynamic_scaling_out_suspended {
            increases
        } else if decreases.len() == self.policy_count && !suspended.dynamic_scaling_in_suspended {
            decreases
        } else {
            vec![]
        };
        Ok(proposals.into_iter().max_by_key(|proposal| proposal.capacity))
    }

    async fn record_activity(&self, capacity: i64, cause: String, error: Option<&AwsError>) -> Result<(), TaskError> {
        let Target { scope, resource, .. } = self.target;
        let activity = Activity {
            resource: resource.clone(),
            id: Uuid::new_v4().to_string(),
            description: format!("Setting {} to {capacity}.", resource.scalable_dimension),
            cause,
            unix_ms: self.ctx.clock.unix_ms(),
            error: error.map(|e| e.message.to_string()),
        };
        self.ctx.write(vec![], vec![put(ACTIVITY.key(scope, &resource.record_name(&activity.id)), &activity)?]).await
    }
}
