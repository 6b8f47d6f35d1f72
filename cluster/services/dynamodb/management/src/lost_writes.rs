//! Starts again what is derived from a table's changes, after `breakwater recover` has given up some of them.
//!
//! A partition then numbers new changes like lost ones, which an index, a stream's reader or the archive may have seen, and
//! would skip. An index may also have lost changes that its table no longer retains.

use crate::recovery::record::{Archive, ArchiveId};
use breakwater_aws::AwsError;
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::errors::from_meta;
use breakwater_dynamodb::operations::global_indexes::add_with_limits;
use breakwater_dynamodb::operations::new_partitions::NewPartitions;
use breakwater_dynamodb::operations::stream_specification;
use breakwater_dynamodb::tables::{self, RecoveryRecord, TableRecord, TableStatus};
use breakwater_meta::{Compare, Op, Txn};
use breakwater_node::Pages;
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const STORE_TIMEOUT: Duration = Duration::from_secs(10);
/// Partitions may have received configurations that the control store has lost.
const SKIPPED_NUMBERS: u32 = 1_000;
const REPORTS_PER_TRANSACTION: usize = 500;

#[derive(Deserialize)]
struct Request {
    /// Of the table's record.
    key: String,
}

pub fn serve(context: &Arc<Context>, pages: &Pages) {
    let context = context.clone();
    pages.action("/tables/lost-writes", move |body| {
        let context = context.clone();
        async move {
            let request: Request = serde_json::from_slice(&body).map_err(|error| error.to_string())?;
            restart_feeds(&context, request.key.as_bytes())
                .await
                .map(|()| Value::Null)
                .map_err(|error| error.to_string())
        }
    });
}

async fn restart_feeds(context: &Context, key: &[u8]) -> Result<(), AwsError> {
    let deadline = Instant::now() + STORE_TIMEOUT;
    let entry = context.meta.get(key, deadline).await.map_err(from_meta)?;
    let Some(entry) = entry.filter(|_| tables::is_key(key)) else { return Ok(()) };
    let mut table = TableRecord::from_stored(&entry.value).map_err(AwsError::internal)?;
    if table.status != TableStatus::Active {
        return Ok(());
    }
    let previous = table.clone();
    let now_unix_ms = context.settings.clock.unix_ms();
    table.feeds += u64::from(SKIPPED_NUMBERS);
    table.last_number += SKIPPED_NUMBERS;

    // The previous indexes stay in the list meanwhile, so that the new ones get other slots.
    let mut places = NewPartitions::begin(context, deadline).await?;
    for index in previous.global_indexes.iter().filter(|index| index.status != TableStatus::Deleting).cloned() {
        let placement = (&mut places, &context.settings.scaling);
        add_with_limits(&mut table, index.definition, (index.throughput, index.limits), placement, now_unix_ms)?;
    }
    table.global_indexes.drain(..previous.global_indexes.len());
    table.remove_orphans();

    if let Some(stream) = table.streams.last_mut().filter(|stream| stream.closed_unix_ms.is_none()) {
        stream.closed_unix_ms = Some(now_unix_ms);
        let view = stream.view;
        stream_specification::open(&mut table, view, now_unix_ms);
    }
    let mut success = vec![places.take()];
    if let Some(recovery) = table.recovery.take() {
        let id = ArchiveId { table: table.id, number: table.next_number() };
        table.recovery = Some(RecoveryRecord { number: id.number, enabled_unix_ms: now_unix_ms, ..recovery });
        success.push(Archive::new(id, table.name.clone()).put(&table.scope).map_err(AwsError::internal)?);
    }
    table.mark_pending(&previous);
    success.push(Op::put(key, table.to_stored().map_err(AwsError::internal)?));
    let compares = vec![Compare::ModRevision(key.to_vec(), entry.mod_revision), places.compare()];
    if !context.meta.txn(Txn { compares, success, failure: Vec::new() }, deadline).await.map_err(from_meta)?.succeeded {
        return Err(AwsError::unavailable("the table was modified concurrently"));
    }
    let replaced = previous.places().filter(|(place, _)| place.index.is_some()).map(|(_, partition)| partition);
    for reports in crate::states::delete_reports(replaced).chunks(REPORTS_PER_TRANSACTION) {
        context.meta.txn(Txn { success: reports.to_vec(), ..Txn::default() }, deadline).await.map_err(from_meta)?;
    }
    Ok(())
}
