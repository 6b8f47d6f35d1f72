//! Gives a worker to each rule whose remediation has work. An idle region has no markers, so nothing is read.

use crate::prelude::*;
use crate::record::{Compliance, Evaluation};
use crate::remediation::automation;
use crate::remediation::plan::{Resources, Violation, plan};
use crate::remediation::record::{
    Configuration, Exception, PENDING_PREFIX, Pending, ResourceKey, RuleKeys, Run, RunState,
};
use crate::remediation::settings::Settings;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Mirror, Txn};
use breakwater_resources::{Leadership, Pass, Task, TaskError};
use breakwater_types::Scope;
use futures::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

/// A worker that has exited early is replaced within this time.
const RESTART_INTERVAL: Duration = Duration::from_secs(1);
/// Each poll leaves an audit event, so the interval grows while a run doesn't change.
const POLL_INTERVAL_MS_MIN: i64 = 200;
const POLL_INTERVAL_MS_MAX: i64 = 15_000;
const STORE_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of resources in one transaction.
const BATCH_MAX: usize = 25;

pub struct Remediate(pub Arc<Context>);

impl Task for Remediate {
    const NAME: &'static str = "config.remediate";
    const INTERVAL: Duration = Duration::from_secs(60);
    const FIRST_DELAY: Duration = Duration::ZERO;
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.remediation.pending)
    }

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        for marker in pass.decode_all::<Pending>(&self.0.remediation.pending.scan_prefix(PENDING_PREFIX.as_bytes())) {
            let Pending { scope, rule, due_unix_ms } = marker.record.clone();
            let wait_ms = due_unix_ms.saturating_sub(self.0.clock.unix_ms());
            if wait_ms > 0 {
                pass.run_again_in(milliseconds(wait_ms).min(Self::INTERVAL));
                continue;
            }
            let worker = Worker { ctx: self.0.clone(), scope, rule };
            pass.spawn_worker("task.remediation", marker.id(), worker.run(pass.leadership().clone()));
            pass.run_again_in(RESTART_INTERVAL);
        }
        Ok(())
    }
}

fn milliseconds(count: i64) -> Duration {
    Duration::from_millis(count.try_into().unwrap_or(0))
}

/// A rule's resources as they are stored, with the revisions of their runs and exceptions by key.
#[derive(Default)]
struct Snapshot {
    resources: Resources,
    revisions: HashMap<Vec<u8>, u64>,
}

impl Snapshot {
    fn unchanged(&self, key: Vec<u8>) -> Compare {
        match self.revisions.get(&key) {
            Some(revision) => Compare::ModRevision(key, *revision),
            None => Compare::Absent(key),
        }
    }
}

fn put_or_delete<T: Serialize>(key: Vec<u8>, record: Option<&T>) -> Result<Op, AwsError> {
    match record {
        Some(record) => put(key, record),
        None => Ok(Op::Delete { key }),
    }
}

fn running(resources: &mut Resources) -> impl Iterator<Item = &mut Run> {
    resources.values_mut().filter_map(|resource| resource.run.as_mut()).filter(|run| run.state == RunState::InProgress)
}

struct Worker {
    ctx: Arc<Context>,
    scope: Scope,
    rule: String,
}

impl Worker {
    fn keys(&self) -> RuleKeys<'_> {
        RuleKeys { scope: &self.scope, rule: &self.rule }
    }

    async fn run(self, leadership: Leadership) -> Result<(), TaskError> {
        while leadership.is_leader() {
            let marker = self.ctx.read::<Pending>(self.keys().pending()).await?;
            let Some(marker) = marker.filter(|marker| marker.record.due_unix_ms <= self.ctx.clock.unix_ms()) else {
                break;
            };
            let Some(delay) = self.reconcile(&marker).await? else { break };
            let mirror = &self.ctx.remediation.pending;
            let rewritten = || mirror.get(&marker.key).filter(|entry| entry.mod_revision > marker.revision);
            mirror.until(Instant::now() + delay, rewritten).await;
        }
        Ok(())
    }

    /// Returns the delay before the next round, or None if no run is in progress.
    async fn reconcile(&self, marker: &Versioned<Pending>) -> Result<Option<Duration>, TaskError> {
        let Some(configuration) = self.ctx.read::<Configuration>(self.keys().configuration()).await? else {
            return self.release(marker, None).await;
        };
        let settings = configuration.record.settings()?;
        let snapshot = self.load(&settings).await?;
        let mut resources = snapshot.resources.clone();
        let calls: Vec<_> =
            running(&mut resources).map(|run| automation::advance(&self.ctx, &self.scope, run)).collect();
        let outcomes = join_all(calls).await;
        let now_unix_ms = self.ctx.clock.unix_ms();
        let due = plan(&settings.policy(configuration.record.generation), &mut resources, now_unix_ms, rand::random());
        let mut delays_ms = Vec::new();
        for run in running(&mut resources) {
            if run.start.is_none() && run.execution_id.is_none() {
                run.start = Some(automation::new_start(&configuration.record, &settings, &run.resource.id));
                delays_ms.push(0);
            }
            delays_ms.push(((now_unix_ms - run.updated_unix_ms) / 4).clamp(POLL_INTERVAL_MS_MIN, POLL_INTERVAL_MS_MAX));
        }
        if !self.save(&configuration, &snapshot, &resources).await? {
            return Ok(Some(Duration::ZERO));
        }
        // The other runs have advanced even if one call failed.
        outcomes.into_iter().collect::<Result<(), _>>()?;
        match delays_ms.into_iter().min() {
            Some(delay_ms) => Ok(Some(milliseconds(due.map_or(delay_ms, |due| delay_ms.min(due - now_unix_ms))))),
            None => self.release(marker, due).await,
        }
    }

    /// Deletes or postpones the marker. If it was written meanwhile, there is another round.
    async fn release(
        &self,
        marker: &Versioned<Pending>,
        due_unix_ms: Option<i64>,
    ) -> Result<Option<Duration>, TaskError> {
        let op = due_unix_ms.map_or_else(|| Ok(marker.delete()), |due| self.keys().wake_at(due))?;
        let is_released = self.write(vec![marker.unchanged()], vec![op]).await?;
        Ok((!is_released).then_some(Duration::ZERO))
    }

    async fn read_all<T: DeserializeOwned>(&self, prefix: &[u8]) -> Result<Vec<Versioned<T>>, TaskError> {
        let entries = self.ctx.entries(prefix).await?.into_iter();
        let decoded = entries.map(|entry| {
            let record = from_stored(&entry.value).map_err(TaskError::Other)?;
            Ok(Versioned { key: entry.key.to_vec(), revision: entry.mod_revision, record })
        });
        decoded.collect()
    }

    async fn load(&self, settings: &Settings) -> Result<Snapshot, TaskError> {
        let mut snapshot = Snapshot::default();
        for stored in self.read_all::<Evaluation>(&Keys(&self.scope).results(Some(&self.rule))).await? {
            let Evaluation { rule, kind, id, compliance, captured_unix_ms, recorded_unix_ms, .. } = stored.record;
            if rule == self.rule && settings.applies_to(&kind) {
                let resource = snapshot.resources.entry(ResourceKey { kind, id }).or_default();
                resource.has_result = true;
                resource.violation = (compliance == Compliance::NonCompliant)
                    .then_some(Violation { captured_unix_ms, recorded_unix_ms });
            }
        }
        for Versioned { key, revision, record } in self.read_all::<Run>(&self.keys().runs()).await? {
            snapshot.revisions.insert(key, revision);
            let resource = snapshot.resources.entry(record.resource.clone()).or_default();
            resource.run = Some(record);
        }
        for Versioned { key, revision, record } in self.read_all::<Exception>(&self.keys().exceptions()).await? {
            snapshot.revisions.insert(key, revision);
            let resource = snapshot.resources.entry(record.resource.clone()).or_default();
            resource.exception = Some(record);
        }
        Ok(snapshot)
    }

    /// Stores what differs from the snapshot. Returns false if a request or another leader has changed the same records.
    async fn save(
        &self,
        configuration: &Versioned<Configuration>,
        snapshot: &Snapshot,
        resources: &Resources,
    ) -> Result<bool, TaskError> {
        let keys = self.keys();
        let changed =
            Vec::from_iter(resources.iter().zip(snapshot.resources.values()).filter(|((_, new), old)| new != old));
        for batch in changed.chunks(BATCH_MAX) {
            let (mut compares, mut ops, mut queues_runs) = (vec![configuration.unchanged()], Vec::new(), false);
            for ((key, new), old) in batch {
                compares.extend([snapshot.unchanged(keys.run(key)), snapshot.unchanged(keys.exception(key))]);
                if new.run != old.run {
                    ops.push(put_or_delete(keys.run(key), new.run.as_ref())?);
                }
                if new.exception != old.exception {
                    ops.push(put_or_delete(keys.exception(key), new.exception.as_ref())?);
                }
                queues_runs |= new.run.as_ref().is_some_and(|run| run.state.is_active() && run.execution_id.is_none());
            }
            // DeleteRemediationConfiguration compares the marker to notice new runs.
            if queues_runs {
                ops.push(keys.wake()?);
            }
            if !self.write(compares, ops).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn write(&self, compares: Vec<Compare>, success: Vec<Op>) -> Result<bool, TaskError> {
        let txn = Txn { compares, success, failure: vec![] };
        Ok(self.ctx.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await?.succeeded)
    }
}
