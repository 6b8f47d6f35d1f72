//! Runs the detections that DetectStackDrift has recorded. They only read, so the next leader starts one again.

use super::check::{Checker, is_checkable};
use super::records::{
    Detection, DriftSummary, Outcome, RUNNING, ResourceDrift, ResourceStatus, RunningDetection, StackStatus,
    detection_key, store_results, summary_key,
};
use crate::context::STORE_TIMEOUT;
use crate::prelude::*;
use crate::record::stack_key;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Mirror, Txn};
use breakwater_resources::{Leadership, Pass, Task, TaskError};
use futures::future::join_all;
use serde::de::DeserializeOwned;
use std::time::Duration;
use tokio::time::Instant;

/// The number of resources that are read at once. Their results are stored together.
const CONCURRENCY_MAX: usize = 16;

pub struct DetectDrift {
    pub ctx: Arc<Context>,
    /// A mirror of [`RUNNING`].
    pub running: Arc<Mirror>,
}

impl Task for DetectDrift {
    const NAME: &'static str = "cloudformation.detect_drift";
    /// A worker that stopped early is restarted within this time.
    const INTERVAL: Duration = Duration::from_secs(2);
    const RECORDS: &'static [&'static [u8]] = &[RUNNING];
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.running)
    }

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        for running in pass.decode_all::<RunningDetection>(&self.running.scan_prefix(RUNNING)) {
            let work = detect(self.ctx.clone(), pass.leadership().clone(), running.key.clone());
            pass.spawn_worker("task.drift_detection", running.id(), work);
        }
        Ok(())
    }
}

async fn read<T: DeserializeOwned>(ctx: &Context, key: Vec<u8>) -> Result<Option<Versioned<T>>, TaskError> {
    let Some(entry) = ctx.meta.get(&key, Instant::now() + STORE_TIMEOUT).await? else { return Ok(None) };
    let record = from_stored(&entry.value).map_err(TaskError::other)?;
    Ok(Some(Versioned { key, revision: entry.mod_revision, record }))
}

/// Returns whether the comparisons held.
async fn write(ctx: &Context, compares: Vec<Compare>, success: Vec<Op>) -> Result<bool, TaskError> {
    Ok(ctx.meta.txn(Txn { compares, success, failure: vec![] }, Instant::now() + STORE_TIMEOUT).await?.succeeded)
}

/// It returns early after a concurrent change, and the task then starts it again.
async fn detect(ctx: Arc<Context>, leadership: Leadership, key: Vec<u8>) -> Result<(), TaskError> {
    let Some(running) = read::<RunningDetection>(&ctx, key).await? else { return Ok(()) };
    let RunningDetection { detection, scope, stack_name, operation_unix_ms, caller, logical_ids } = &running.record;
    let stored = read::<Stack>(&ctx, stack_key(scope, stack_name)).await?.filter(|Versioned { record, .. }| {
        record.arn() == detection.stack_arn && record.started_unix_ms == *operation_unix_ms && !record.is_in_progress()
    });
    let Some(stored) = stored else {
        let failure = Some("A stack operation began during the drift detection.".to_owned());
        return finish(&ctx, &running, Outcome::Finished { status: StackStatus::Unknown, drifted: 0, failure }).await;
    };
    let stack = &stored.record;
    let is_selected = |deployed: &&StackResource| {
        is_checkable(deployed) && (logical_ids.is_empty() || logical_ids.contains(&deployed.logical))
    };
    let resources: Vec<&StackResource> = stack.resources.iter().filter(is_selected).collect();
    let checker = Checker::new(&ctx, caller.principal(), stack).await.map_err(|e| TaskError::other(e.message))?;
    let mut statuses = Vec::new();
    // A stack with nothing to check gets a summary too.
    for batch in 0..resources.len().div_ceil(CONCURRENCY_MAX).max(1) {
        let checks = resources.iter().skip(batch * CONCURRENCY_MAX).take(CONCURRENCY_MAX);
        let checks: Vec<_> = checks.map(|deployed| checker.check(deployed)).collect();
        let results: Vec<ResourceDrift> = join_all(checks).await;
        let summary = read::<DriftSummary>(&ctx, summary_key(stack)).await?;
        let (compare, ops) = store_results(stack, summary, &results, ctx.clock.unix_ms()).map_err(TaskError::other)?;
        if !leadership.is_leader() || !write(&ctx, vec![running.unchanged(), stored.unchanged(), compare], ops).await? {
            return Ok(());
        }
        statuses.extend(results.iter().map(|result| result.status));
    }
    finish(&ctx, &running, outcome(&resources, &statuses)).await
}

fn outcome(resources: &[&StackResource], statuses: &[ResourceStatus]) -> Outcome {
    let unknown = resources.iter().zip(statuses).filter(|(_, status)| **status == ResourceStatus::Unknown);
    let unknown: Vec<&str> = unknown.map(|(deployed, _)| deployed.logical.as_str()).collect();
    Outcome::Finished {
        status: StackStatus::of(statuses),
        drifted: statuses.iter().filter(|status| status.is_drift()).count(),
        failure: (!unknown.is_empty()).then(|| format!("Failed to detect drift on resources [{}]", unknown.join(", "))),
    }
}

async fn finish(ctx: &Context, running: &Versioned<RunningDetection>, outcome: Outcome) -> Result<(), TaskError> {
    let detection = Detection { outcome, ..running.record.detection.clone() };
    let finished = put(detection_key(&running.record.scope, &detection.id), &detection).map_err(TaskError::other)?;
    let mut ops = vec![finished, running.delete()];
    ops.extend(crate::bus_events::drift_detection(ctx, &running.record.scope, &detection));
    write(ctx, vec![running.unchanged()], ops).await.map(drop)
}
