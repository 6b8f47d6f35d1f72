//! Waits for the instances of a group.

use super::{GROUP_NAME, failed, group_type};
use crate::worker::Worker;
use breakwater_descriptions::json::items;
use breakwater_descriptions::stack::{STABILIZE_TIMEOUT, Stop};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// How long a group may retry failed launches without gaining an instance. It may succeed in another zone.
const LAUNCH_TIMEOUT: Duration = Duration::from_secs(30);
const ACTIVITY_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The description of a group.
pub struct Group(pub Value);

pub fn instance_id(instance: &Value) -> String {
    instance["InstanceId"].as_str().unwrap_or_default().to_owned()
}

fn state(instance: &Value) -> &str {
    instance["LifecycleState"].as_str().unwrap_or_default()
}

fn is_being_deleted(group: &Value) -> bool {
    group["Status"] == "Delete in progress"
}

impl Group {
    pub async fn describe(worker: &Worker) -> Result<Group, Stop> {
        let name = &worker.resource.physical;
        let description = worker.describe(group_type(), name).await.map_err(failed)?;
        description.map(Group).ok_or_else(|| Stop::Failed(format!("The group {name} does not exist.")))
    }

    /// One of [`super::SIZES`].
    pub fn size(&self, name: &str) -> usize {
        self.0[name].as_u64().unwrap_or_default() as usize
    }

    pub fn instances(&self) -> impl Iterator<Item = &Value> {
        items(&self.0["Instances"])
    }

    pub fn instance_ids(&self) -> BTreeSet<String> {
        self.instances().map(instance_id).collect()
    }

    pub fn in_service(&self) -> impl Iterator<Item = &Value> {
        self.instances().filter(|instance| state(instance) == "InService")
    }

    pub fn has_suspended(&self, process: &str) -> bool {
        items(&self.0["SuspendedProcesses"]).any(|suspended| suspended["ProcessName"] == process)
    }

    fn has_pending(&self) -> bool {
        self.instances().any(|instance| state(instance).starts_with("Pending"))
    }

    /// Whether the group is as close to its desired capacity as it can get.
    fn is_stable(&self) -> bool {
        let (count, desired) = (self.in_service().count(), self.size("DesiredCapacity"));
        let will_launch = count < desired && !self.has_suspended("Launch");
        let may_shrink = self.in_service().any(|instance| instance["ProtectedFromScaleIn"] != true);
        let will_terminate = count > desired && may_shrink && !self.has_suspended("Terminate");
        !(self.has_pending() || will_launch || will_terminate)
    }

    fn not_stable(&self, cause: &str) -> Stop {
        let (count, min, max) = (self.in_service().count(), self.size("MinSize"), self.size("MaxSize"));
        Stop::Failed(format!(
            "Group did not stabilize. {{current/minSize/maxSize}} group size = {{{count}/{min}/{max}}}.{cause}"
        ))
    }
}

/// The message of the latest activity, if that began after this time and failed.
async fn latest_failure(worker: &Worker, since_unix_ms: i64) -> Result<Option<String>, Stop> {
    let request = json!({GROUP_NAME: worker.resource.physical, "MaxRecords": 1});
    let response = worker.call(group_type(), "DescribeScalingActivities", request).await.map_err(failed)?;
    let activity = &response["Activities"][0];
    let is_recent = activity["StartTime"].as_f64().is_some_and(|seconds| seconds * 1e3 >= since_unix_ms as f64);
    let has_failed = activity["StatusCode"] == "Failed" || activity["StatusCode"] == "Cancelled";
    Ok((is_recent && has_failed).then(|| activity["StatusMessage"].as_str().unwrap_or_default().to_owned()))
}

/// Waits until the worker's group has its desired capacity in service.
pub async fn wait_until_stable(worker: &Worker) -> Result<Group, Stop> {
    // A launch may have failed between the last event and this call.
    let (started, since_unix_ms) = (Instant::now(), worker.resource.changed_unix_ms);
    let (mut count_max, mut next_activity_poll) = (0, started + LAUNCH_TIMEOUT);
    loop {
        let group = Group::describe(worker).await?;
        if group.is_stable() {
            return Ok(group);
        }
        if group.in_service().count() > count_max {
            (count_max, next_activity_poll) = (group.in_service().count(), Instant::now() + LAUNCH_TIMEOUT);
        } else if started.elapsed() > STABILIZE_TIMEOUT {
            return Err(group.not_stable(""));
        } else if Instant::now() >= next_activity_poll {
            next_activity_poll = Instant::now() + ACTIVITY_POLL_INTERVAL;
            if let Some(message) = latest_failure(worker, since_unix_ms).await? {
                return Err(group.not_stable(&format!(" Failed Scaling Activity: {message}")));
            }
        }
        worker.check_update_continues()?;
        worker.pause().await?;
    }
}

/// Waits until the group has no instance for which `is_leaving` holds, or no longer exists.
pub async fn wait_until_gone(worker: &Worker, name: &str, is_leaving: impl Fn(&Value) -> bool) -> Result<(), Stop> {
    let started = Instant::now();
    while let Some(group) = worker.describe(group_type(), name).await.map_err(failed)?.map(Group) {
        if !group.instances().any(&is_leaving) {
            break;
        }
        if started.elapsed() > STABILIZE_TIMEOUT {
            return Err(group.not_stable(""));
        }
        worker.check_update_continues()?;
        worker.pause().await?;
    }
    Ok(())
}

/// Scales a group to zero, so that its instances finish their requests and pass their lifecycle hooks.
pub async fn drain(worker: &Worker, name: &str) -> Result<(), Stop> {
    let Some(group) = worker.describe(group_type(), name).await.map_err(failed)?.map(Group) else { return Ok(()) };
    // A protected group must keep its instances when its deletion is refused.
    if group.0["DeletionProtection"] == "prevent-all-deletion" || is_being_deleted(&group.0) {
        return Ok(());
    }
    if group.has_suspended("Terminate") || (group.size("DesiredCapacity") == 0 && group.instances().next().is_none()) {
        return Ok(());
    }
    let request = json!({GROUP_NAME: name, "DesiredCapacity": 0, "MaxSize": 0, "MinSize": 0});
    if let Err(e) = worker.call(group_type(), "UpdateAutoScalingGroup", request).await {
        tracing::info!(group = name, code = %e.code, "failed to scale the group in, deleting it with its instances");
        return Ok(());
    }
    let is_leaving =
        |instance: &Value| instance["ProtectedFromScaleIn"] != true && !state(instance).ends_with("Standby");
    wait_until_gone(worker, name, is_leaving).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_stable_when_it_has_nothing_left_to_do() {
        let is_stable = |desired: usize, states: &[&str], suspended: &str| {
            let instances = Vec::from_iter(states.iter().map(|state| json!({"LifecycleState": state})));
            Group(json!({"DesiredCapacity": desired, "Instances": instances, "SuspendedProcesses": [{"ProcessName": suspended}]})).is_stable()
        };
        assert!(is_stable(1, &["InService", "Terminating", "Standby"], ""));
        assert!(!is_stable(1, &["Pending:Wait"], "Launch"));
        assert_eq!(["", "Launch"].map(|process| is_stable(1, &[], process)), [false, true]);
        assert_eq!(["", "Terminate"].map(|process| is_stable(0, &["InService"], process)), [false, true]);
    }
}
