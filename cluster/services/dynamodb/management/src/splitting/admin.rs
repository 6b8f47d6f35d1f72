//! The operator's actions on a control node's admin socket.

use super::plan::{GROUPS_MAX, Obstacle, SplitPlan, room_for_splits, splittable, start_splits};
use super::view;
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::tables::{SplitReason, TableRecord, TableStatus};
use breakwater_node::Pages;
use breakwater_types::formats;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(8);
/// How long a request waits for the last steps of a previous split, which follow its publication at once.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(4);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Registers an action that takes its request as JSON.
pub(crate) fn serve<R, F>(ctx: &Arc<Context>, pages: &Pages, path: &str, act: fn(Arc<Context>, R) -> F)
where
    R: DeserializeOwned + 'static,
    F: Future<Output = Result<Value, String>> + Send + 'static,
{
    let ctx = ctx.clone();
    pages.action(path, move |body| {
        let body = if body.is_empty() { b"{}" } else { &body[..] };
        let work = serde_json::from_slice(body).map(|request| act(ctx.clone(), request));
        async move { work.map_err(|e| format!("invalid request: {e}"))?.await }
    });
}

/// Returns the tables with a name and of an account, where these are given, each with its revision.
async fn matching_tables(ctx: &Context, name: Option<&str>, account: Option<&str>) -> Vec<(u64, Arc<TableRecord>)> {
    // The caller expects to see a change that was just made. Without a quorum, the mirror is the best there is.
    let deadline = Instant::now() + Duration::from_secs(1);
    if let Ok(revision) = ctx.meta.revision(deadline).await {
        ctx.tables.wait_for(revision, deadline.min(Instant::now() + Duration::from_millis(100))).await;
    }
    let mut tables = ctx.all_tables();
    tables.retain(|(_, table)| {
        table.status != TableStatus::Deleting
            && name.is_none_or(|name| table.name == name)
            && account.is_none_or(|account| table.scope.account.as_str() == account)
    });
    tables
}

/// Finds a table by its name. The account is needed only if several accounts have a table of that name.
pub(crate) async fn find_table(ctx: &Context, name: &str, account: Option<&str>) -> Result<Arc<TableRecord>, String> {
    match &matching_tables(ctx, Some(name), account).await[..] {
        [] => Err(no_table(name)),
        [(_, table)] => Ok(table.clone()),
        _ => Err(format!("several accounts have a table {name}, so the account must be specified")),
    }
}

fn no_table(name: &str) -> String {
    format!("table {name} doesn't exist")
}

#[derive(Deserialize)]
pub(super) struct SplitRequest {
    table: String,
    account: Option<String>,
    index: Option<String>,
    partition: Option<usize>,
}

/// The partitions that can't be split, by their ordinal.
type Obstacles = Vec<(usize, Obstacle)>;

impl SplitRequest {
    /// Returns the number of the requested global index.
    fn index_in(&self, table: &TableRecord) -> Result<Option<u32>, String> {
        let Some(name) = &self.index else { return Ok(None) };
        let index = table.global_indexes.iter().find(|index| index.definition.name == *name);
        Ok(Some(index.ok_or_else(|| format!("table {} has no global index {name}", table.name))?.number))
    }

    /// Halves the requested partitions.
    fn plans(&self, table: &TableRecord) -> Result<(Vec<SplitPlan>, Obstacles), String> {
        let index = self.index_in(table)?;
        let map = table.map(index).unwrap_or_default();
        // A number beyond the groups may be that of a logical partition.
        let logical: usize = map.iter().map(|one| table.division(index, one).count as usize).sum();
        let requested =
            self.partition.map(|n| if (map.len()..logical).contains(&n) { n * map.len() / logical } else { n });
        if let Some(ordinal) = requested.filter(|ordinal| *ordinal >= map.len()) {
            return Err(format!("partition {ordinal} doesn't exist: the last one is {}", map.len().saturating_sub(1)));
        }
        let (mut plans, mut obstacles) = (Vec::new(), Vec::new());
        for (ordinal, partition) in map.iter().enumerate().filter(|(n, _)| requested.is_none_or(|p| p == *n)) {
            let lower_end = partition.hash_start.midpoint(partition.hash_end);
            match splittable(table, partition.group) {
                Ok(_) => plans.push(SplitPlan { parent: partition.group, lower_end, reason: SplitReason::Request }),
                Err(obstacle) => obstacles.push((ordinal, obstacle)),
            }
        }
        if plans.len() > room_for_splits(table) {
            return Err(format!("table {} would have more than {GROUPS_MAX} partitions", table.name));
        }
        Ok((plans, obstacles))
    }
}

/// Splits one partition, or each one that can be split now.
pub(super) async fn split(ctx: Arc<Context>, request: SplitRequest) -> Result<Value, String> {
    if ctx.settings.formats.active() < formats::SPLITS {
        return Err("partitions can't be split until every node of the region is upgraded".to_owned());
    }
    let scope = find_table(&ctx, &request.table, request.account.as_deref()).await?.scope.clone();
    let started = Instant::now();
    while started.elapsed() < TIMEOUT {
        let found = ctx.table_now(&scope, &request.table).await.map_err(|e| e.to_string())?;
        let (table, revision) = found.ok_or_else(|| no_table(&request.table))?;
        let (plans, obstacles) = request.plans(&table)?;
        let is_draining = obstacles.iter().any(|(_, obstacle)| *obstacle == Obstacle::ParentNotDrained);
        if !is_draining || started.elapsed() > DRAIN_TIMEOUT {
            if let ([], [(ordinal, obstacle), ..]) = (&plans[..], &obstacles[..]) {
                return Err(format!("partition {ordinal} can't be split: {obstacle}"));
            }
            let stored = start_splits(&ctx, (&table, revision), &plans, started + TIMEOUT).await;
            if stored.map_err(|e| e.cause.map_or_else(|| e.message.into_owned(), String::from))?.is_some() {
                return Ok(json!({"groups": plans.iter().map(|plan| plan.parent.0).collect::<Vec<_>>()}));
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Err(format!("table {} was modified concurrently, try again", request.table))
}

#[derive(Deserialize)]
pub(super) struct PartitionsRequest {
    table: Option<String>,
    account: Option<String>,
}

/// Describes the partitions of the tables with a name, or of all tables.
pub(super) async fn partitions(ctx: Arc<Context>, request: PartitionsRequest) -> Result<Value, String> {
    let tables = matching_tables(&ctx, request.table.as_deref(), request.account.as_deref()).await;
    if let (Some(name), []) = (&request.table, &tables[..]) {
        return Err(no_table(name));
    }
    let loads = ctx.stats.loads();
    let maps: Vec<Value> = tables.iter().flat_map(|(_, table)| view::describe(&ctx, table, &loads)).collect();
    Ok(json!({ "tables": maps }))
}
