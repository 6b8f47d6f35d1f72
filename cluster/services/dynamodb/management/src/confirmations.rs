//! Clears a table's pending changes once all of its partitions have confirmed them.

use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::tables::{self, PendingChanges, TableRecord};
use breakwater_meta::{Compare, Op, Txn};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use uuid::Uuid;

const PARTITIONS_TIMEOUT: Duration = Duration::from_secs(10);
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Each table has a task of its own, so that one with an unavailable partition delays no other.
#[derive(Default)]
pub(crate) struct Confirmations(HashMap<Uuid, JoinHandle<()>>);

impl Confirmations {
    /// Starts an attempt, unless one is running.
    pub(crate) fn start(&mut self, context: &Arc<Context>, table: &TableRecord) {
        self.0.retain(|_, task| !task.is_finished());
        self.0.entry(table.id).or_insert_with(|| {
            let (context, table) = (context.clone(), table.clone());
            tokio::spawn(async move {
                if let Err(error) = confirm(&context, &table).await {
                    tracing::warn!(table = table.name, error, "failed to confirm change of table, will retry");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            })
        });
    }
}

async fn confirm(context: &Context, table: &TableRecord) -> Result<(), String> {
    context.router.await_config(table, Instant::now() + PARTITIONS_TIMEOUT).await.map_err(|e| e.to_string())?;
    // Splits and moves may have changed the record meanwhile. Only a newer configuration needs another confirmation.
    let current = context.table_now(&table.scope, &table.name).await.map_err(|e| e.to_string())?;
    let Some((current, revision)) = current else { return Ok(()) };
    if current.id != table.id || current.feeds != table.feeds || current.pending.is_empty() {
        return Ok(());
    }
    let key = tables::key(&table.scope, &table.name);
    let confirmed = TableRecord { pending: PendingChanges::default(), ..(*current).clone() };
    let compares = vec![Compare::ModRevision(key.clone(), revision)];
    let txn = Txn { compares, success: vec![Op::put(key, confirmed.to_stored()?)], failure: Vec::new() };
    context.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map(drop).map_err(|e| e.to_string())
}
