//! Updates a group in place, and replaces its obsolete instances in batches if its `UpdatePolicy` says so.
//!
//! Each round decides from the group's description, so the next leader continues with the instances that are left. A
//! rollback is the same procedure with the previous properties and policy: the new instances are then the obsolete ones.

use super::capacity::{Group, instance_id, wait_until_gone, wait_until_stable};
use super::{GROUP_NAME, SIZES, failed, group_type};
use crate::signals::Quorum;
use crate::update_policy::{LAUNCH_PROPERTIES, RollingPolicy};
use crate::worker::Worker;
use breakwater_descriptions::stack::{Change, Comparison, Stop, text};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const DESIRED: &str = "DesiredCapacity";

/// The state of a group's update in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// See [`Worker::step`].
    step: String,
    /// When the stack's operation began.
    started_unix_ms: i64,
    /// The desired capacity to return to, while it is raised. A failed update leaves it raised for the rollback: the
    /// group's own choice of an instance to terminate might be the one that still works.
    capacity: Option<usize>,
    /// The processes that this update has suspended.
    suspended: Vec<String>,
    /// The instances that aren't waited for: those that existed before, and those of finished batches.
    settled: BTreeSet<String>,
    /// The instances that existed before the subnets were changed.
    misplaced: BTreeSet<String>,
    /// The number of obsolete instances, once the first round has counted them.
    total: Option<usize>,
    failures: usize,
}

/// What a round does when all new instances are ready.
#[derive(Debug, PartialEq, Eq)]
enum Move {
    RaiseCapacity(usize),
    /// Terminates obsolete instances. The last `unreplaced` of them give back the raised capacity.
    Terminate {
        count: usize,
        unreplaced: usize,
    },
}

/// `surplus` is how far the desired capacity is raised. `in_service_min` must be less than `size_max`.
fn next_move(policy: &RollingPolicy, obsolete: usize, desired: usize, surplus: usize, size_max: usize) -> Move {
    let batch = policy.batch_size_max.min(obsolete);
    let needed = (policy.in_service_min + batch).min(size_max);
    if desired < needed {
        return Move::RaiseCapacity(needed);
    }
    let count = batch.min(desired - policy.in_service_min);
    Move::Terminate { count, unreplaced: surplus.saturating_sub(obsolete - count).min(count) }
}

/// Whether the group would launch an instance differently now.
fn is_outdated(group: &Group, instance: &Value) -> bool {
    let (current, used) = (&group.0["LaunchTemplate"], &instance["LaunchTemplate"]);
    let is_numbered = current["Version"].as_str().is_some_and(|version| !version.starts_with('$'));
    group.0["LaunchConfigurationName"] != instance["LaunchConfigurationName"]
        || current["LaunchTemplateId"] != used["LaunchTemplateId"]
        || (is_numbered && current["Version"] != used["Version"])
}

fn joined<'i>(ids: impl IntoIterator<Item = &'i String>) -> String {
    Vec::from_iter(ids.into_iter().map(String::as_str)).join(",")
}

async fn call(worker: &Worker, operation: &'static str, mut request: Value) -> Result<(), Stop> {
    request[GROUP_NAME] = worker.resource.physical.as_str().into();
    worker.call(group_type(), operation, request).await.map(drop).map_err(failed)
}

pub async fn update(worker: &mut Worker, change: &mut Change) -> Result<Value, Stop> {
    let group = Group::describe(worker).await?;
    begin(worker, &mut change.comparison, &group).await?;
    let outcome = change_group(worker, change).await;
    if let Err(Stop::Retry) = outcome {
        return outcome;
    }
    let processes = worker.details.rollout.suspended.clone();
    let resumed = match processes.is_empty() {
        true => Ok(()),
        false => call(worker, "ResumeProcesses", json!({"ScalingProcesses": processes})).await,
    };
    if resumed.is_ok() {
        worker.details.rollout.suspended.clear();
    }
    let attributes = outcome?;
    resumed?;
    worker.details.rollout = Rollout::default();
    Ok(attributes)
}

/// Records the state before the first call, and decides which sizes are sent.
async fn begin(worker: &mut Worker, comparison: &mut Comparison, group: &Group) -> Result<(), Stop> {
    let (step, started_unix_ms) = (worker.step("Rollout"), worker.stack.started_unix_ms);
    let (policy, rollout) = (&worker.details.update_policy, &mut worker.details.rollout);
    let differs = |name: &str| comparison.new.differs(&comparison.old, name);
    if rollout.step != step {
        let earlier = Some(std::mem::take(rollout)).filter(|earlier| earlier.started_unix_ms == started_unix_ms);
        let Rollout { capacity, mut suspended, .. } = earlier.unwrap_or_default();
        let will_replace_instances =
            LAUNCH_PROPERTIES.into_iter().any(differs) || group.instances().any(|one| is_outdated(group, one));
        let processes = policy.rolling.iter().flat_map(|rolling| &rolling.suspended_processes);
        suspended.extend(processes.filter(|process| will_replace_instances && !group.has_suspended(process)).cloned());
        let settled = group.instance_ids();
        let misplaced = if differs("VPCZoneIdentifier") { settled.clone() } else { BTreeSet::new() };
        *rollout = Rollout { step, started_unix_ms, capacity, suspended, settled, misplaced, total: None, failures: 0 };
    }
    let named = |name: &str| text(comparison.new.effective.get(name)?);
    let is_reset = |name: &&str| {
        !policy.ignores_unmodified_sizes && named(name).is_some_and(|size| size != group.size(name).to_string())
    };
    let reset = Vec::from_iter(SIZES.into_iter().filter(is_reset).map(str::to_owned));
    if let Some(capacity) = &mut rollout.capacity {
        let is_sent = differs(DESIRED) || !policy.ignores_unmodified_sizes;
        *capacity = named(DESIRED).filter(|_| is_sent).and_then(|size| size.parse().ok()).unwrap_or(*capacity);
        comparison.new.effective.remove(DESIRED);
    }
    comparison.uncertain.extend(reset);
    worker.store(false).await
}

async fn change_group(worker: &mut Worker, change: &mut Change) -> Result<Value, Stop> {
    let processes = worker.details.rollout.suspended.clone();
    if !processes.is_empty() {
        let request = json!({GROUP_NAME: worker.resource.physical, "ScalingProcesses": processes});
        if let Err(e) = worker.call(group_type(), "SuspendProcesses", request).await {
            if e.status < 500 && !change.is_partial {
                worker.details.rollout.suspended.clear();
            }
            return Err(failed(e));
        }
    }
    let attributes = worker.apply(change).await?;
    change.is_changed = true;
    if let Some(policy) = worker.details.update_policy.rolling.clone() {
        while replace_batch(worker, &policy).await? {}
    }
    if let Some(capacity) = worker.details.rollout.capacity {
        let group = Group::describe(worker).await?;
        let capacity = capacity.min(group.size("MaxSize")).max(group.size("MinSize"));
        call(worker, "UpdateAutoScalingGroup", json!({DESIRED: capacity})).await?;
    }
    wait_until_stable(worker).await?;
    Ok(attributes)
}

/// Makes one move, and returns false once no obsolete instance is left.
async fn replace_batch(worker: &mut Worker, policy: &RollingPolicy) -> Result<bool, Stop> {
    worker.check_update_continues()?;
    let group = wait_until_stable(worker).await?;
    let rollout = &worker.details.rollout;
    let is_obsolete = |one: &&Value| is_outdated(&group, one) || rollout.misplaced.contains(&instance_id(one));
    let (obsolete, current): (Vec<&Value>, Vec<&Value>) = group.in_service().partition(is_obsolete);
    let obsolete = Vec::from_iter(obsolete.into_iter().map(instance_id));
    let new = BTreeSet::from_iter(current.into_iter().map(instance_id).filter(|id| !rollout.settled.contains(id)));
    if rollout.total.is_none() {
        worker.details.rollout.total = Some(obsolete.len() + new.len());
        if !obsolete.is_empty() {
            worker.report(format!(
                "Rolling update initiated. Terminating {} obsolete instance(s) in batches of {}, while keeping at least {} instance(s) in service.",
                obsolete.len(), policy.batch_size_max, policy.in_service_min)).await?;
        }
    }
    if !new.is_empty() {
        return wait_for_batch(worker, policy, new).await.map(|()| true);
    }
    if obsolete.is_empty() {
        return Ok(false);
    }
    let (desired, size_max) = (group.size(DESIRED), group.size("MaxSize"));
    if policy.in_service_min >= size_max {
        return Err(Stop::Failed(format!(
            "MinInstancesInService must be less than the group's MaxSize, which is {size_max}."
        )));
    }
    if let Some(process) = ["Launch", "Terminate"].into_iter().find(|process| group.has_suspended(process)) {
        return Err(Stop::Failed(format!("Instances can't be replaced while the process {process} is suspended.")));
    }
    let capacity = worker.details.rollout.capacity.unwrap_or(desired);
    match next_move(
        policy,
        obsolete.len(),
        desired,
        desired.saturating_sub(capacity.max(group.size("MinSize"))),
        size_max,
    ) {
        Move::RaiseCapacity(raised) => {
            worker.details.rollout.capacity = Some(capacity);
            worker.report(format!("Temporarily setting autoscaling group DesiredCapacity to {raised}.")).await?;
            call(worker, "UpdateAutoScalingGroup", json!({DESIRED: raised})).await?;
        }
        Move::Terminate { count, unreplaced } => terminate(worker, &obsolete[..count], unreplaced).await?,
    }
    Ok(true)
}

async fn terminate(worker: &mut Worker, batch: &[String], unreplaced: usize) -> Result<(), Stop> {
    let (ids, replaced) = (joined(batch), batch.len() - unreplaced);
    worker.report(format!("Terminating instance(s) [{ids}]; replacing with {replaced} new instance(s).")).await?;
    for (index, id) in batch.iter().enumerate() {
        let request = json!({"InstanceId": id, "ShouldDecrementDesiredCapacity": index >= replaced});
        if let Err(e) = worker.call(group_type(), "TerminateInstanceInAutoScalingGroup", request).await {
            // The group may have begun to terminate the instance itself.
            if Group::describe(worker).await?.in_service().any(|instance| instance_id(instance) == *id) {
                return Err(failed(e));
            }
        }
    }
    wait_until_gone(worker, &worker.resource.physical, |instance| batch.contains(&instance_id(instance))).await?;
    worker.report(format!("Successfully terminated instance(s) [{ids}].")).await
}

/// Waits for the signals of new instances, or for the pause time.
async fn wait_for_batch(worker: &mut Worker, policy: &RollingPolicy, new: BTreeSet<String>) -> Result<(), Stop> {
    if worker.begin_wait(&format!("Batch/{}", joined(&new)), policy.pause_s) {
        let wait =
            if policy.waits_on_signals { "Waiting on resource signals with a timeout of" } else { "Pausing for" };
        let count = new.len();
        worker
            .report(format!("{count} new instance(s) added to autoscaling group - {wait} {} seconds.", policy.pause_s))
            .await?;
    }
    if policy.waits_on_signals {
        let rollout = &worker.details.rollout;
        let total = rollout.total.unwrap_or_default().max(new.len());
        let quorum = Quorum { total, percent: policy.successful_percent, earlier_failures: rollout.failures };
        let failures = worker.wait_for_quorum(quorum, new.len(), Some(&new)).await?;
        worker.details.rollout.failures += failures;
    } else {
        while worker.ctx.clock.unix_ms() < worker.details.wait.deadline_unix_ms {
            worker.check_update_continues()?;
            worker.pause().await?;
        }
    }
    worker.details.rollout.settled.extend(new);
    worker.store(false).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rollout_ends_and_keeps_its_minimum_in_service() {
        for (size_max, batch_size_max) in (1..6).flat_map(|size| (1..7).map(move |batch| (size, batch))) {
            for (capacity, in_service_min) in (1..=size_max).flat_map(|size| (0..size_max).map(move |min| (size, min)))
            {
                let policy = RollingPolicy {
                    batch_size_max,
                    in_service_min,
                    successful_percent: 100,
                    pause_s: 0,
                    waits_on_signals: false,
                    suspended_processes: vec![],
                };
                let (mut obsolete, mut desired) = (capacity, capacity);
                while obsolete > 0 {
                    match next_move(&policy, obsolete, desired, desired - capacity, size_max) {
                        Move::RaiseCapacity(raised) => {
                            assert!(desired < raised && raised <= size_max);
                            desired = raised;
                        }
                        Move::Terminate { count, unreplaced } => {
                            assert!((1..=batch_size_max).contains(&count) && desired - count >= in_service_min);
                            (obsolete, desired) = (obsolete - count, desired - unreplaced);
                        }
                    }
                }
                assert!(desired == capacity || (capacity < in_service_min && desired > capacity));
            }
        }
    }

    #[test]
    fn only_a_numbered_version_is_compared() {
        let launched = |version: &str| json!({"LaunchTemplate": {"LaunchTemplateId": "lt-1", "Version": version}});
        let outdates = |version| is_outdated(&Group(launched(version)), &launched("1"));
        assert_eq!(["1", "2", "$Latest"].map(outdates), [false, true, false]);
        assert!(is_outdated(&Group(json!({"LaunchConfigurationName": "a"})), &json!({})));
    }
}
