//! Rate control: an execution with targets runs one child for each, and shows the children as its steps.

use super::record::{
    Child, Definition, Execution, FanOut, JsonMap, Keys, STEPS_MAX, Status, StepExecution, StopType, deadline,
};
use super::run::{Exit, Run, read};
use super::signals::request_stop;
use crate::nodes::Target;
use crate::prelude::*;
use crate::rate_control::RateControl;
use breakwater_compute_contract::instances::{self, Instance, InstanceState};
use breakwater_documents::Given;
use breakwater_meta::{Mirror, Txn};
use breakwater_runbooks::text;
use std::collections::BTreeSet;
use std::time::Duration;
use uuid::Uuid;

const CONCURRENCY_MAX: usize = 100;
/// The end of a child, which the mirror shows, ends the wait earlier.
const CHILD_WAIT: Duration = Duration::from_secs(3_600);
const RETRY_DELAY: Duration = Duration::from_millis(100);
const EXECUTION_ID: &str = "ExecutionId";

/// Returns a child for each target.
pub fn resolve(ctx: &Context, scope: &Scope, fan_out: &FanOut) -> Result<Vec<Child>, AwsError> {
    let invalid = |message: &str| AwsError::client("InvalidTarget", message.to_owned());
    let values = match (&fan_out.parameter_name, &fan_out.targets[..], &fan_out.target_maps[..]) {
        (None, [], maps) => {
            return Ok(maps
                .iter()
                .map(|given| Child { target: json!(given).to_string(), given: given.clone() })
                .collect());
        }
        (Some(_), [only], []) if only.key == "ParameterValues" || only.key == "InstanceIds" && only.values != ["*"] => {
            let mut seen = BTreeSet::new();
            only.values.iter().filter(|value| seen.insert(*value)).cloned().collect()
        }
        (Some(_), targets @ [_, ..], []) => {
            crate::nodes::validate_targets(targets).map_err(|message| invalid(&message))?;
            matching_instances(ctx, scope, targets)
        }
        _ => return Err(invalid("Specify either Targets with TargetParameterName, or TargetMaps.")),
    };
    if values.is_empty() {
        return Err(invalid("No resource matches the targets."));
    } else if values.len() > STEPS_MAX {
        return Err(invalid(&format!("An execution can have at most {STEPS_MAX} targets.")));
    }
    let name = fan_out.parameter_name.clone().unwrap_or_default();
    Ok(values
        .into_iter()
        .map(|target| Child { given: [(name.clone(), vec![target.clone()])].into(), target })
        .collect())
}

/// Unlike those of a command, the instances need not be managed nodes: a runbook may start them.
fn matching_instances(ctx: &Context, scope: &Scope, targets: &[Target]) -> Vec<String> {
    let matches = |instance: &Instance| {
        let tags =
            ctx.ec2.get::<instances::Tags>(&scope.account, &instance.id).map(|stored| stored.tags).unwrap_or_default();
        targets.iter().all(|Target { key, values }| match key.strip_prefix("tag:") {
            Some(name) => tags.get(name).is_some_and(|value| values.contains(value)),
            None if key == "tag-key" => values.iter().any(|name| tags.contains_key(name)),
            None => values.iter().any(|id| id == "*" || *id == instance.id),
        })
    };
    let all = ctx.ec2.of_account::<Instance>(&scope.account).into_iter();
    let alive =
        all.filter(|instance| !matches!(instance.state, InstanceState::ShuttingDown | InstanceState::Terminated));
    alive.filter(matches).map(|instance| instance.id).collect()
}

fn child_keys(run: &Run, step: &StepExecution) -> Keys {
    Keys::new(&run.keys.scope, &step.outputs.0.get(EXECUTION_ID).map(text).unwrap_or_default())
}

pub async fn run_children(run: &mut Run, rate: &RateControl) -> Result<(), Exit> {
    let total = run.definition.children.len();
    let (ended, mut running): (Vec<_>, Vec<_>) =
        run.keys.steps(&run.ctx, STEPS_MAX).await?.into_iter().partition(|step| step.status.has_ended());
    let mut errors = ended.iter().filter(|step| step.status != Status::Success).count();
    loop {
        while running.len() < rate.concurrency(total).min(CONCURRENCY_MAX)
            && run.execution().stop.is_none()
            && !rate.is_exceeded(errors, total)
            && let Some(child) = run.definition.children.get(run.cursor.steps_started).cloned()
        {
            running.push(start_child(run, child).await?);
        }
        if running.is_empty() {
            break;
        }
        let children: Vec<Keys> = running.iter().map(|step| child_keys(run, step)).collect();
        let mut delay = CHILD_WAIT;
        if let Some(stop) = run.execution().stop {
            for keys in &children {
                if !stop_child(run, keys, stop).await? {
                    delay = RETRY_DELAY;
                }
            }
        }
        let markers: Vec<Vec<u8>> = children.iter().map(Keys::active).collect();
        run.wait(delay, &|active: &Mirror| markers.iter().any(|key| active.get(key).is_none())).await?;
        let count = running.len();
        for (mut step, keys) in std::mem::take(&mut running).into_iter().zip(children) {
            if run.ctx.automation.active.get(&keys.active()).is_none() && record_end(run, &mut step, &keys).await? {
                errors += usize::from(step.status != Status::Success);
            } else {
                running.push(step);
            }
        }
        if running.len() == count {
            // The mirror may not have the newest child yet.
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
    if errors > 0 && run.execution().stop.is_none() {
        return run.fail(format!("The runbook did not succeed on {errors} of {total} targets.")).await;
    }
    run.finish(Given::new()).await
}

/// A child acts as its parent does, whatever its own parameters say about a role.
async fn start_child(run: &mut Run, child: Child) -> Result<StepExecution, Exit> {
    let (now, parent) = (run.now_unix_ms(), run.execution());
    let keys = Keys::generate(&run.keys.scope, now);
    let execution = Execution {
        id: keys.id.clone(),
        document_name: parent.document_name.clone(),
        document_version: parent.document_version.clone(),
        started_unix_ms: now,
        executed_by: parent.executed_by.clone(),
        parent_id: Some(parent.id.clone()),
        depth: parent.depth,
        target: Some(child.target.clone()),
        tags: parent.tags.clone(),
        ..Execution::default()
    };
    let mut definition = Definition { children: Vec::new(), ..run.definition.clone() };
    definition.given.extend(child.given);
    let step = StepExecution {
        number: run.cursor.steps_started,
        id: Uuid::try_parse(&keys.id).unwrap_or_default(),
        name: child.target,
        status: Status::InProgress,
        started_unix_ms: now,
        outputs: JsonMap([(EXECUTION_ID.to_owned(), json!(keys.id))].into_iter().collect()),
        ..StepExecution::default()
    };
    run.cursor.steps_started += 1;
    let ops = [keys.create(&execution, &definition)?, vec![put(run.keys.step(step.number), &step)?]].concat();
    run.save(ops, &|parent| parent.set_running_status(Status::InProgress)).await?;
    Ok(step)
}

/// Returns false if it must be retried.
async fn stop_child(run: &Run, keys: &Keys, stop: StopType) -> Result<bool, Exit> {
    let mut child = read::<Execution>(&run.ctx, keys.execution()).await?;
    if child.record.stop.is_some() || child.record.status.has_ended() {
        return Ok(true);
    }
    let success = request_stop(keys, &mut child, stop)?;
    let txn = Txn { compares: vec![child.unchanged()], success, failure: vec![] };
    Ok(run.ctx.meta.txn(txn, deadline()).await.is_ok_and(|outcome| outcome.succeeded))
}

/// Returns whether the child has ended.
async fn record_end(run: &mut Run, step: &mut StepExecution, keys: &Keys) -> Result<bool, Exit> {
    let child: Execution = read(&run.ctx, keys.execution()).await?.record;
    if child.status.has_ended() {
        (step.status, step.ended_unix_ms, step.failure_message) =
            (child.status, child.ended_unix_ms, child.failure_message);
        run.save(vec![put(run.keys.step(step.number), step)?], &|_| {}).await?;
    }
    Ok(child.status.has_ended())
}
