//! Runs associations where they are due, one execution of each at a time, and reports their compliance.

use super::events;
use super::record::{ASSOCIATION, AssociationRecord, ExecutionRecord, execution_key, history_prefix};
use super::state::{NO_TARGET, PREFIX, State};
use crate::dispatch::history::expire_later;
use crate::dispatch::{
    Invocation, Job, JobKind, POLL_INTERVAL, Run, Status, can_resolve, delete_prefix, read, resolve, write,
};
use crate::inventory::{AssociationCompliance, set_association_compliance};
use crate::prelude::*;
use crate::rate_control::RateControl;
use crate::{documents, nodes};
use breakwater_meta::{Mirror, Op};
use breakwater_resources::{Pass, Task, TaskError, Versioned};
use std::collections::BTreeSet;
use std::time::Duration;

pub struct RunAssociations {
    ctx: Arc<Context>,
    pub mirror: Arc<Mirror>,
}

impl RunAssociations {
    pub fn new(ctx: &Arc<Context>) -> RunAssociations {
        RunAssociations { ctx: ctx.clone(), mirror: ctx.platform.mirror(PREFIX.as_bytes()) }
    }
}

/// What the last scan found. Until one of these changes, no association has work.
#[derive(Default)]
pub struct Waiting {
    /// Those of the mirrors of associations, nodes and instances.
    revisions: [u64; 3],
    until_unix_s: i64,
    offline_nodes: BTreeSet<(Scope, String)>,
}

fn is_online(ctx: &Context, scope: &Scope, id: &str) -> bool {
    nodes::find(ctx, scope, id).is_some_and(|node| nodes::is_online(ctx, &node))
}

/// What a state should become, and the targets that are due and can run now.
struct Plan {
    state: State,
    is_due_everywhere: bool,
    ready: Vec<String>,
    offline: Vec<String>,
}

impl Plan {
    fn new(ctx: &Context, current: &State) -> Plan {
        let (mut state, kind) = (current.clone(), current.trigger.kind);
        let matching = match &current.trigger.targets[..] {
            [] if kind == JobKind::Automation => vec![NO_TARGET.to_owned()],
            targets => resolve(ctx, &state.scope, kind, targets),
        };
        let is_due_everywhere = state.plan(&matching, ctx.clock.unix_s());
        let due = state.targets.iter().filter(|(_, target)| target.is_due).map(|(id, _)| id.clone());
        let (ready, offline) = due.partition(|id| kind == JobKind::Automation || is_online(ctx, &state.scope, id));
        Plan { state, is_due_everywhere, ready, offline }
    }
}

impl Task for RunAssociations {
    const NAME: &'static str = "ssm.run_associations";
    const INTERVAL: Duration = POLL_INTERVAL;
    const RECORDS: &'static [&'static [u8]] = &[PREFIX.as_bytes()];
    type State = Waiting;

    async fn run_once(&self, pass: &Pass, waiting: &mut Waiting) -> Result<(), TaskError> {
        let ctx = &self.ctx;
        let revisions = [&self.mirror, &ctx.nodes.mirror, &ctx.ec2.mirror].map(|mirror| mirror.revision());
        let is_idle = revisions == waiting.revisions
            && ctx.clock.unix_s() < waiting.until_unix_s
            && !waiting.offline_nodes.iter().any(|(scope, id)| is_online(ctx, scope, id));
        if is_idle || !can_resolve(ctx) {
            return Ok(());
        }
        *waiting = Waiting { revisions, until_unix_s: i64::MAX, offline_nodes: BTreeSet::new() };
        for stored in pass.decode_all::<State>(&self.mirror.scan_prefix(PREFIX.as_bytes())) {
            let state = &stored.record;
            if !state.is_deleted && state.running.is_none() {
                let plan = Plan::new(ctx, state);
                if plan.state == *state && plan.ready.is_empty() {
                    waiting.until_unix_s = waiting.until_unix_s.min(state.next_unix_s.unwrap_or(i64::MAX));
                    waiting.offline_nodes.extend(plan.offline.into_iter().map(|id| (state.scope.clone(), id)));
                    continue;
                }
            }
            waiting.until_unix_s = 0;
            pass.spawn_worker("task.association", stored.id(), reconcile(ctx.clone(), stored.key.clone()));
        }
        Ok(())
    }
}

/// Takes steps until the association must wait.
async fn reconcile(ctx: Arc<Context>, key: Vec<u8>) -> Result<(), TaskError> {
    while let Some(stored) = read::<State>(&ctx, key.clone()).await? {
        let ops = match &stored.record.running {
            _ if stored.record.is_deleted => remove(&ctx, &stored).await?,
            Some(execution_id) => advance(&ctx, &stored, execution_id).await?,
            None => start(&ctx, &stored).await?,
        };
        if ops.is_empty() || !write(&ctx, vec![stored.unchanged()], ops).await? {
            break;
        }
    }
    Ok(())
}

async fn remove(ctx: &Context, stored: &Versioned<State>) -> Result<Vec<Op>, TaskError> {
    let State { scope, id, targets, .. } = &stored.record;
    for target in targets.keys() {
        set_compliance(ctx, &stored.record, target, None).await?;
    }
    Ok(vec![stored.delete(), delete_prefix(execution_key(scope, id, "")), delete_prefix(history_prefix(scope, id))])
}

/// A runbook's targets may be any text, but only managed nodes have compliance.
async fn set_compliance(
    ctx: &Context,
    state: &State,
    target: &str,
    compliance: Option<AssociationCompliance>,
) -> Result<(), AwsError> {
    if nodes::find(ctx, &state.scope, target).is_none() {
        return Ok(());
    }
    set_association_compliance(ctx, &state.scope, target, &state.id, compliance).await
}

/// Follows the targets, and stores an execution if any are ready. Nothing is sent before it is stored.
async fn start(ctx: &Context, stored: &Versioned<State>) -> Result<Vec<Op>, TaskError> {
    // A node that was tagged or untagged before the association was changed must count as such.
    nodes::catch_up(ctx, crate::dispatch::deadline()).await?;
    let Plan { mut state, is_due_everywhere, ready, offline } = Plan::new(ctx, &stored.record);
    for target in stored.record.targets.keys().filter(|target| !state.targets.contains_key(*target)) {
        set_compliance(ctx, &state, target, None).await?;
    }
    let mut ops = Vec::new();
    if !ready.is_empty() || is_due_everywhere && offline.is_empty() {
        let Some(association) = read(ctx, ASSOCIATION.key(&state.scope, &state.id)).await? else { return Ok(ops) };
        let execution = new_execution(ctx, &state, association.record, &ready).await?;
        for (_, target) in state.targets.iter_mut().filter(|(id, _)| ready.contains(id)) {
            (target.is_due, target.status) = (false, Status::Pending);
        }
        (state.running, state.last_run_unix_ms) = (Some(execution.id.clone()), Some(execution.created_unix_ms));
        ops.extend(execution.put()?);
        ops.extend(events::of_execution(ctx, &state, None, &execution).await?);
        ops.push(expire_later(ctx, &state.scope, &execution.id, vec![execution.key(), execution.history_key()])?);
    }
    if state != stored.record {
        ops.push(put(stored.key.clone(), &state)?);
    }
    Ok(ops)
}

async fn new_execution(
    ctx: &Context,
    state: &State,
    association: AssociationRecord,
    targets: &[String],
) -> Result<ExecutionRecord, TaskError> {
    let (scope, id, version) = (&state.scope, uuid::Uuid::new_v4().to_string(), association.latest);
    let (name, settings) = (version.document_name, version.settings);
    let requested = settings.document_version.as_deref().unwrap_or("$DEFAULT");
    // All targets run one version. If the document is gone, each invocation fails with that error.
    let document_version = match documents::resolve(ctx, scope, &name, Some(requested)).await {
        Ok(resolved) => resolved.version,
        Err(error) if error.status >= 500 => return Err(error.into()),
        Err(_) => requested.to_owned(),
    };
    let mut request = json!({"DocumentName": name, "DocumentVersion": document_version});
    if state.trigger.kind == JobKind::Command {
        request["Comment"] = format!("{}:{id}", state.id).into();
    }
    if let Some(location) = settings.s3_location() {
        request["OutputS3BucketName"] = json!(location.output_s3_bucket_name);
        request["OutputS3KeyPrefix"] = location.output_s3_key_prefix.as_deref().unwrap_or_default().into();
    }
    let all = || "100%".to_owned();
    let job = Job {
        kind: state.trigger.kind,
        request: request.to_string(),
        parameters: settings.parameters,
        rate: RateControl {
            max_concurrency: settings.max_concurrency.unwrap_or_else(all),
            max_errors: settings.max_errors.unwrap_or_else(all),
        },
        runs_as: association.runs_as,
        source_arn: ASSOCIATION.arn(scope, &state.id).to_string(),
    };
    let receipts = [execution_key(scope, &state.id, &id), b"/receipt/".to_vec()].concat();
    let invocations = targets.iter().map(|target| Invocation::new(vec![target.clone()])).collect();
    let severity = settings.compliance_severity.unwrap_or_else(|| "UNSPECIFIED".to_owned());
    Ok(ExecutionRecord {
        association_id: association.id,
        id,
        version: version.number,
        document_name: name,
        document_version,
        target_parameter: settings.automation_target_parameter_name,
        compliance_severity: (settings.sync_compliance.as_deref() != Some("MANUAL")).then_some(severity),
        created_unix_ms: ctx.clock.unix_ms(),
        run: Run { scope: scope.clone(), receipts, job, invocations },
    })
}

async fn advance(ctx: &Context, stored: &Versioned<State>, execution_id: &str) -> Result<Vec<Op>, TaskError> {
    let mut state = stored.record.clone();
    let Some(previous) = read::<ExecutionRecord>(ctx, execution_key(&state.scope, &state.id, execution_id)).await?
    else {
        // It has outlasted its history.
        return Ok(vec![put(stored.key.clone(), &State { running: None, ..state })?]);
    };
    let (mut execution, previous) = (previous.record.clone(), previous.record);
    let parameters = |job: &Job, invocation: &Invocation| {
        let target = previous.target_parameter.clone().map(|name| (name, invocation.resource_ids.clone()));
        job.parameters.clone().into_iter().chain(target).collect()
    };
    execution.run.advance(ctx, &parameters).await?;
    for (invocation, before) in execution.run.invocations.iter().zip(&previous.run.invocations) {
        if invocation.status != before.status {
            record_status(ctx, &mut state, &execution, invocation).await?;
        }
    }
    match execution.run.outcome() {
        Some(Status::Success) => (state.running, state.last_success_unix_ms) = (None, Some(ctx.clock.unix_ms())),
        Some(_) => state.running = None,
        None if execution == previous => return Ok(Vec::new()),
        None => {}
    }
    let events = events::of_execution(ctx, &state, Some(&previous), &execution).await?;
    Ok(execution.put()?.into_iter().chain(events).chain([put(stored.key.clone(), &state)?]).collect())
}

async fn record_status(
    ctx: &Context,
    state: &mut State,
    execution: &ExecutionRecord,
    invocation: &Invocation,
) -> Result<(), AwsError> {
    let id = invocation.resource_ids.first().map_or(NO_TARGET, String::as_str);
    if let Some(target) = state.targets.get_mut(id) {
        (target.status, target.ended_unix_ms) = (invocation.status, invocation.end_unix_ms);
        (target.version, target.document_version) = (execution.version, execution.document_version.clone());
        target.details.clone_from(&invocation.details);
    }
    let has_run = matches!(invocation.status, Status::Success | Status::Failed | Status::TimedOut);
    let Some(severity) = execution.compliance_severity.clone().filter(|_| has_run) else { return Ok(()) };
    let compliance = AssociationCompliance {
        is_compliant: invocation.status == Status::Success,
        severity,
        document_name: execution.document_name.clone(),
        document_version: execution.document_version.clone(),
        execution_id: execution.id.clone(),
    };
    set_compliance(ctx, state, id, Some(compliance)).await
}
