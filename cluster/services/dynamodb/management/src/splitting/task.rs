//! The task that plans splits and removes retired partitions.

use super::plan::{SplitPlan, start_splits};
use super::policy::{Observed, busy_parts, decide, is_busy};
use super::retirement::{removable_unix_ms, remove_expired};
use crate::states::delete_reports;
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::tables::nodes::has_spare_nodes;
use breakwater_dynamodb::tables::{self, TableRecord};
use breakwater_meta::{Compare, Mirror, Op, Txn};
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::{GroupId, formats};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The splits in progress in the region, above which only an operator starts more.
const REGION_SPLITS_MAX: usize = 8;
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval while splits are in progress, since a child may have to split again as soon as it can.
const ACTIVE_INTERVAL: Duration = Duration::from_millis(200);
/// The delay after a partition's first cancelled split. It doubles with each further one.
const BACKOFF: Duration = Duration::from_secs(2);
const BACKOFF_MAX: Duration = Duration::from_secs(600);

pub struct SplitTask {
    pub context: Arc<Context>,
}

#[derive(Debug)]
struct Backoff {
    delay: Duration,
    until: Instant,
}

/// What the task has observed in this term. A new leader starts again, which only delays or hastens a split.
#[derive(Debug, Default)]
pub struct History {
    /// The revisions of the tables and the reports, and whether nodes were spare, after a pass that found nothing to wait for.
    idle_at: Option<(u64, u64, bool)>,
    next_removal_unix_ms: Option<i64>,
    /// By group, and by the number of its logical partition.
    busy_since: HashMap<GroupId, HashMap<u32, Instant>>,
    /// The parents of the splits in progress.
    splitting: HashSet<GroupId>,
    backoffs: HashMap<GroupId, Backoff>,
}

impl History {
    /// Starts a back-off for each split that has disappeared while its parent is still serving.
    pub(super) fn observe_splits<'t>(&mut self, tables: impl Iterator<Item = &'t TableRecord> + Clone, now: Instant) {
        let splitting = tables.clone().flat_map(|table| &table.splits).map(|split| split.parent).collect();
        let before = std::mem::replace(&mut self.splitting, splitting);
        if before.is_empty() && self.backoffs.is_empty() {
            return;
        }
        let places = tables.flat_map(TableRecord::places).filter(|(place, _)| place.role == tables::Role::Serving);
        let serving: HashSet<GroupId> = places.map(|(_, partition)| partition.group).collect();
        self.backoffs.retain(|group, _| serving.contains(group));
        for group in before.difference(&self.splitting).filter(|group| serving.contains(group)) {
            let delay = self.backoffs.get(group).map_or(BACKOFF, |previous| (previous.delay * 2).min(BACKOFF_MAX));
            self.backoffs.insert(*group, Backoff { delay, until: now + delay });
        }
    }

    pub(super) fn is_backing_off(&self, group: GroupId, now: Instant) -> bool {
        self.backoffs.get(&group).is_some_and(|backoff| now < backoff.until)
    }
}

impl Task for SplitTask {
    const NAME: &'static str = "dynamodb.splits";
    const INTERVAL: Duration = Duration::from_secs(1);
    type State = History;

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(self.context.stats.mirror())
    }

    async fn run_once(&self, pass: &Pass, history: &mut History) -> Result<(), TaskError> {
        let ctx = &*self.context;
        let has_spare_nodes = has_spare_nodes(ctx);
        let revisions = (ctx.tables.revision(), ctx.stats.mirror().revision(), has_spare_nodes);
        let is_removal_due = history.next_removal_unix_ms.is_some_and(|time| time <= ctx.settings.clock.unix_ms());
        if ctx.settings.formats.active() < formats::SPLITS || history.idle_at == Some(revisions) && !is_removal_due {
            return Ok(());
        }
        let (tables, loads, now) = (ctx.all_tables(), ctx.stats.loads(), Instant::now());
        history.observe_splits(tables.iter().map(|(_, table)| &**table), now);
        let division = |group| {
            tables
                .iter()
                .find_map(|(_, table)| table.find(group).map(|(place, record)| table.division(place.index, record)))
        };
        let previous = std::mem::take(&mut history.busy_since);
        for (group, load) in loads.iter().filter(|(_, load)| is_busy(load, &ctx.settings.scaling)) {
            for part in
                division(*group).into_iter().flat_map(|division| busy_parts(load, division, &ctx.settings.scaling))
            {
                let since = previous.get(group).and_then(|parts| parts.get(&part)).unwrap_or(&now);
                history.busy_since.entry(*group).or_default().insert(part, *since);
            }
        }
        history.next_removal_unix_ms = None;

        let mut is_idle = history.busy_since.is_empty();
        let (scaling, now_unix_ms) = (&ctx.settings.scaling, ctx.settings.clock.unix_ms());
        for (revision, table) in &tables {
            let observe = |group| Observed {
                size: ctx.stats.size(group),
                busy: history
                    .busy_since
                    .get(&group)
                    .and_then(|parts| Some((loads.get(&group)?, now - *parts.values().min()?))),
                must_wait: history.is_backing_off(group, now),
            };
            let mut plans = decide(table, observe, scaling, has_spare_nodes);
            plans.truncate(REGION_SPLITS_MAX.saturating_sub(history.splitting.len()));
            let removal = table.retired.iter().filter_map(|retired| removable_unix_ms(table, retired, scaling)).min();
            history.next_removal_unix_ms = history.next_removal_unix_ms.into_iter().chain(removal).min();
            if !table.splits.is_empty() {
                pass.run_again_in(ACTIVE_INTERVAL);
            }
            if plans.is_empty() && removal.is_none_or(|time| time > now_unix_ms) {
                continue;
            }
            is_idle = false;
            let work = async {
                match plans.is_empty() {
                    true => self.remove_retired(table, *revision, now_unix_ms).await,
                    false => self.start(table, *revision, &plans, history).await,
                }
            };
            if pass.process("task.splits", (&tables::key(&table.scope, &table.name), *revision), work).await {
                pass.run_again_in(ACTIVE_INTERVAL);
            }
        }
        is_idle &= history.backoffs.values().all(|backoff| backoff.until <= now);
        history.idle_at = is_idle.then_some(revisions);
        Ok(())
    }
}

impl SplitTask {
    async fn start(
        &self,
        table: &TableRecord,
        revision: u64,
        plans: &[SplitPlan],
        history: &mut History,
    ) -> Result<(), TaskError> {
        let (ctx, deadline) = (&*self.context, Instant::now() + STORE_TIMEOUT);
        if let Some(revision) = start_splits(ctx, (table, revision), plans, deadline).await? {
            history.splitting.extend(plans.iter().map(|plan| plan.parent));
            // Otherwise the next pass could take these splits for cancelled ones.
            ctx.tables.wait_for(revision, deadline).await;
        }
        Ok(())
    }

    /// Replicas delete themselves when their group is gone from the record.
    async fn remove_retired(&self, table: &TableRecord, revision: u64, now_unix_ms: i64) -> Result<(), TaskError> {
        let (mut table, key) = (table.clone(), tables::key(&table.scope, &table.name));
        let removed = remove_expired(&mut table, &self.context.settings.scaling, now_unix_ms);
        let mut success = delete_reports(removed.iter());
        success.push(Op::put(key.clone(), table.to_stored().map_err(TaskError::Other)?));
        let txn = Txn { compares: vec![Compare::ModRevision(key, revision)], success, failure: vec![] };
        if self.context.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await?.succeeded {
            tracing::info!(table = table.name, count = removed.len(), "removed retired partitions");
        }
        Ok(())
    }
}
