//! Reads all items of a table page by page, without consuming its capacity. It needs the format `SPLITS`.

use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::rpc::{DumpPage, PartitionRequest, PartitionResponse};
use breakwater_dynamodb::tables::TableRecord;
use breakwater_items::key::hash_of_key;
use bytes::Bytes;
use std::time::Duration;
use tokio::time::Instant;

const PAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads the page that begins at `start`, which is `None` or the previous page's `next`. A position stays valid across
/// splits, because the partition is looked up in the table's live record.
pub async fn dump_page(ctx: &Context, table: &TableRecord, start: Option<Bytes>) -> Result<DumpPage, String> {
    let live = ctx.known_table(&table.scope, &table.name).filter(|live| live.id == table.id);
    let table = live.as_deref().unwrap_or(table);
    let start = start.unwrap_or_else(|| Bytes::from_static(&[0; 16]));
    let partition = hash_of_key(&start).and_then(|hash| table.partition_of(hash)).ok_or("invalid dump position")?;
    let request = PartitionRequest::Dump { start };
    match ctx.router.leader_by_id(table.id, partition, request, Instant::now() + PAGE_TIMEOUT).await {
        Ok(PartitionResponse::Dump(page)) => Ok(page),
        Ok(_) => Err("unexpected response type".to_owned()),
        Err(e) => Err(format!("failed to read items of table {}: {e}", table.name)),
    }
}
