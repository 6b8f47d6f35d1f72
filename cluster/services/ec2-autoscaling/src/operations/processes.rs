//! Switches a group's processes and metrics on and off.

use crate::prelude::*;

pub const OPERATIONS: Operations = &[
    resource_entry::<SuspendProcesses>(),
    resource_entry::<ResumeProcesses>(),
    resource_entry::<EnableMetricsCollection>(),
    resource_entry::<DisableMetricsCollection>(),
];

fn count(group: &Group, accepts: fn(Lifecycle) -> bool) -> i64 {
    group.members.iter().filter(|member| accepts(member.state)).count() as i64
}

fn in_service(group: &Group) -> i64 {
    count(group, |state| state == Lifecycle::InService)
}

fn pending(group: &Group) -> i64 {
    count(group, Lifecycle::is_pending)
}

fn standby(group: &Group) -> i64 {
    count(group, |state| matches!(state, Lifecycle::EnteringStandby | Lifecycle::Standby))
}

fn terminating(group: &Group) -> i64 {
    count(group, Lifecycle::is_terminating)
}

fn total(group: &Group) -> i64 {
    in_service(group) + pending(group) + terminating(group)
}

type Measure = fn(&Group) -> i64;

/// Each instance is one unit of capacity, and no group has a warm pool.
pub const METRICS: [(&str, Measure); 20] = [
    ("GroupMinSize", |group| group.min),
    ("GroupMaxSize", |group| group.max),
    ("GroupDesiredCapacity", |group| group.desired),
    ("GroupInServiceInstances", in_service),
    ("GroupInServiceCapacity", in_service),
    ("GroupPendingInstances", pending),
    ("GroupPendingCapacity", pending),
    ("GroupStandbyInstances", standby),
    ("GroupStandbyCapacity", standby),
    ("GroupTerminatingInstances", terminating),
    ("GroupTerminatingCapacity", terminating),
    ("GroupTotalInstances", total),
    ("GroupTotalCapacity", total),
    ("GroupAndWarmPoolDesiredCapacity", |group| group.desired),
    ("GroupAndWarmPoolTotalCapacity", total),
    ("WarmPoolDesiredCapacity", |_| 0),
    ("WarmPoolPendingCapacity", |_| 0),
    ("WarmPoolTerminatingCapacity", |_| 0),
    ("WarmPoolTotalCapacity", |_| 0),
    ("WarmPoolWarmedCapacity", |_| 0),
];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ProcessesRequest {
    auto_scaling_group_name: String,
    #[serde(default)]
    scaling_processes: Vec<String>,
}

impl ProcessesRequest {
    fn processes(&self) -> Result<Vec<Process>, AwsError> {
        match self.scaling_processes.is_empty() {
            true => Ok(Process::ALL.to_vec()),
            false => self.scaling_processes.iter().map(|name| parse_name("scaling process", name)).collect(),
        }
    }
}

struct SuspendProcesses;

impl ResourceOperation for SuspendProcesses {
    group_operation!(SuspendProcesses, ProcessesRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ProcessesRequest) -> Result<Value, AwsError> {
        ctx.change(call, &request.auto_scaling_group_name, &|group, now| {
            for process in request.processes()? {
                group.suspended.entry(process).or_insert(now);
            }
            Ok(json!({}))
        })
        .await
    }
}

struct ResumeProcesses;

impl ResourceOperation for ResumeProcesses {
    group_operation!(ResumeProcesses, ProcessesRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ProcessesRequest) -> Result<Value, AwsError> {
        let processes = request.processes()?;
        ctx.change_even_if_deleting(call, &request.auto_scaling_group_name, &|group, _| {
            group.suspended.retain(|process, _| !processes.contains(process));
            Ok(json!({}))
        })
        .await
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct MetricsRequest {
    auto_scaling_group_name: String,
    metrics: Vec<String>,
    granularity: String,
}

impl MetricsRequest {
    fn names(&self) -> Result<Vec<String>, AwsError> {
        let all: Vec<String> = METRICS.iter().map(|(name, _)| (*name).to_owned()).collect();
        match self.metrics.iter().find(|name| !all.contains(name)) {
            Some(name) => Err(invalid(format!("The metric '{name}' is not valid."))),
            None => Ok(if self.metrics.is_empty() { all } else { self.metrics.clone() }),
        }
    }
}

struct EnableMetricsCollection;

impl ResourceOperation for EnableMetricsCollection {
    group_operation!(EnableMetricsCollection, MetricsRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: MetricsRequest) -> Result<Value, AwsError> {
        if request.granularity != "1Minute" {
            return Err(invalid("The only valid granularity is 1Minute."));
        }
        ctx.change(call, &request.auto_scaling_group_name, &|group, _| {
            group.enabled_metrics.extend(request.names()?);
            Ok(json!({}))
        })
        .await
    }
}

struct DisableMetricsCollection;

impl ResourceOperation for DisableMetricsCollection {
    group_operation!(DisableMetricsCollection, MetricsRequest);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: MetricsRequest) -> Result<Value, AwsError> {
        let names = request.names()?;
        ctx.change_even_if_deleting(call, &request.auto_scaling_group_name, &|group, _| {
            group.enabled_metrics.retain(|name| !names.contains(name));
            Ok(json!({}))
        })
        .await
    }
}
