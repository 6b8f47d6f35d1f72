//! Runs the queries of Logs Insights. After a failover the next leader runs an unfinished query again.

use super::{Slots, deadline};
use crate::context::{Context, EVALUATOR};
use crate::events::{Position, Scan, Selection};
use crate::queries::{QueryRecord, Rows, Status};
use crate::record::{GROUP, LogGroup, QUERIES};
use breakwater_aws::AwsError;
use breakwater_blobs::Also;
use breakwater_logs_language::{Error, Event, Query};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Mirror, Txn};
use breakwater_resources::{Budget, Pass, Task, TaskError, Versioned, evaluate};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

const QUERY_MS_MAX: i64 = 3_600_000;
/// Further queries wait, because each may hold hundreds of megabytes.
const CONCURRENCY_MAX: usize = 4;
const ACCOUNT_CONCURRENCY_MAX: usize = 2;
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub struct RunQueries(pub Arc<Context>);

fn malformed(error: Error) -> AwsError {
    AwsError::client("MalformedQueryException", error.to_string())
}

struct Run {
    ctx: Arc<Context>,
    stored: Versioned<QueryRecord>,
}

impl Run {
    fn should_stop(&self) -> bool {
        self.ctx.mirror.get(&self.stored.key).is_none_or(|entry| entry.mod_revision != self.stored.revision)
            || self.stored.record.created_ms + QUERY_MS_MAX < self.ctx.clock.unix_ms()
    }

    async fn scan(&mut self, group: &LogGroup, mut query: Query) -> Result<Query, AwsError> {
        let ctx = self.ctx.clone();
        let QueryRecord { start_s, end_s, .. } = self.stored.record;
        let [from, until] =
            [start_s, end_s.saturating_add(1)].map(|seconds| Position::at(seconds.saturating_mul(1_000)));
        let mut scan =
            Scan::open(&ctx, group, Selection { from, until, is_backward: false, has_stream: &|_| true }, deadline())
                .await?;
        loop {
            let events = scan.next_batch(usize::MAX, deadline()).await?;
            if events.is_empty() || self.should_stop() {
                return Ok(query);
            }
            self.stored.record.records_scanned += events.len() as u64;
            self.stored.record.bytes_scanned += events.iter().map(|event| event.message.len() as u64).sum::<u64>();
            let log = format!("{}:{}", group.scope.account, group.name);
            let push = move |budget: &Budget| {
                for crate::events::Event { position, ingested_ms, stream, message } in &events {
                    let event = Event {
                        timestamp_ms: position.timestamp,
                        ingestion_ms: *ingested_ms,
                        message,
                        log_stream: stream,
                        log: &log,
                    };
                    query.push(&event, budget)?;
                }
                Ok(query)
            };
            query = evaluate(&EVALUATOR, &group.scope, push).await?.map_err(malformed)?;
        }
    }

    async fn rows(&mut self) -> Result<Rows, AwsError> {
        let QueryRecord { scope, text, limit, groups, .. } = self.stored.record.clone();
        let mut query =
            evaluate(&EVALUATOR, &scope, move |budget| Query::parse(&text, limit, budget)).await?.map_err(malformed)?;
        for (name, id) in groups {
            let entry = self.ctx.mirror.get(&GROUP.key(&scope, &name));
            let group: Option<LogGroup> =
                entry.map(|entry| from_stored(&entry.value)).transpose().map_err(AwsError::internal)?;
            if let Some(group) = group.filter(|group| group.id == id) {
                query = self.scan(&group, query).await?;
            }
        }
        let output = evaluate(&EVALUATOR, &scope, move |budget| query.finish(budget)).await?.map_err(malformed)?;
        self.stored.record.records_matched = output.records_matched;
        Ok(output.rows)
    }

    /// Each write compares the record, so it changes nothing once the query was cancelled.
    async fn complete(mut self) -> Result<(), TaskError> {
        let rows = self.rows().await;
        self.stored.record.status = match &rows {
            _ if self.should_stop() => Status::Timeout,
            Ok(_) => Status::Complete,
            Err(error) if error.status >= 500 || error.code == "ThrottlingException" => {
                return Err(error.clone().into());
            }
            Err(error) => {
                tracing::info!(query = self.stored.record.id, code = %error.code, "query failed");
                Status::Failed
            }
        };
        let Run { ctx, stored } = self;
        let (compares, ops) = (vec![stored.unchanged()], vec![stored.put()?]);
        if let (Status::Complete, Ok(rows)) = (stored.record.status, rows) {
            let blob = to_stored(&rows).map_err(TaskError::other)?.into();
            let name = stored.record.blob_name();
            ctx.blobs
                .put(&name, blob, BTreeMap::new(), Also { compares, ops }, deadline())
                .await
                .map_err(TaskError::other)?;
        } else {
            ctx.meta.txn(Txn { compares, success: ops, failure: Vec::new() }, deadline()).await?;
        }
        // Otherwise the next pass would start it again.
        ctx.mirror.wait_for(ctx.meta.revision(deadline()).await?, deadline()).await;
        Ok(())
    }
}

impl Task for RunQueries {
    const NAME: &'static str = "logs.run_queries";
    const INTERVAL: Duration = Duration::from_secs(1);
    const RECORDS: &'static [&'static [u8]] = &[QUERIES.as_bytes()];
    type State = Slots<CONCURRENCY_MAX>;

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.mirror)
    }

    async fn run_once(&self, pass: &Pass, slots: &mut Self::State) -> Result<(), TaskError> {
        let mut queries = pass.decode_all::<QueryRecord>(&self.0.mirror.scan_prefix(QUERIES.as_bytes()));
        queries.retain(|query| query.record.status == Status::Running);
        queries.sort_by_key(|query| query.record.created_ms);
        let mut by_account = HashMap::new();
        for stored in queries {
            let count: &mut usize = by_account.entry(stored.record.scope.account.clone()).or_default();
            *count += 1;
            if *count > ACCOUNT_CONCURRENCY_MAX {
                continue;
            }
            let slots = slots.0.clone();
            let (key, revision) = (stored.key.clone(), stored.revision);
            let run = Run { ctx: self.0.clone(), stored };
            pass.spawn_worker("task.query", (&key, revision), async move {
                let _slot = slots.acquire().await.map_err(TaskError::other)?;
                let completed = run.complete().await;
                if completed.is_err() {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                completed
            });
        }
        Ok(())
    }
}
