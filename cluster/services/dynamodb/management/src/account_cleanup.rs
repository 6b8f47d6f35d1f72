//! DynamoDB's part in the reset and the deletion of an account. Tables are deleted as by DeleteTable, but whatever their
//! status and protection, and without a system backup.

use crate::backups::record::{restore_key, table_of};
use breakwater_dynamodb::is_ledger;
use breakwater_dynamodb::tables::{self, TableRecord, TableStatus};
use breakwater_meta::{Entry, Op};
use breakwater_resources::TaskError;
use breakwater_resources::account_cleanup::{AccountCleanup, Purge};
use futures::future::BoxFuture;

const POLLS_PER_ROUND: usize = 10;

pub struct TableCleanup;

/// The hidden copies of all accounts' exports are stored under one account id, which an operator may use too. A copy is
/// deleted with its export.
fn is_of_copy(key: &[u8]) -> bool {
    tables::is_copy(&table_of(key))
}

/// The ledger of all accounts' transactions is stored under that id too.
fn is_of_region(entry: &Entry) -> bool {
    is_of_copy(&entry.key) || TableRecord::from_stored(&entry.value).is_ok_and(|table| is_ledger(&table))
}

async fn has_tables(purge: &Purge) -> Result<bool, TaskError> {
    let mut has_tables = false;
    purge.scan(&tables::prefix(&purge.scope), &mut |entry| has_tables |= !is_of_region(entry)).await?;
    Ok(has_tables)
}

impl AccountCleanup for TableCleanup {
    fn replace(&self, purge: &Purge, entry: &Entry) -> Result<Option<Vec<Op>>, TaskError> {
        if entry.key.starts_with(&restore_key(&purge.scope, "")) {
            return Ok(is_of_copy(&entry.key).then(Vec::new));
        }
        if !entry.key.starts_with(&tables::prefix(&purge.scope)) {
            return Ok(None);
        }
        let Ok(table) = TableRecord::from_stored(&entry.value) else { return Ok(None) };
        if table.status == TableStatus::Deleting || is_of_region(entry) {
            return Ok(Some(Vec::new()));
        }
        // `states` then removes the record together with the reports about its partitions.
        let deleting = TableRecord { status: TableStatus::Deleting, ..table };
        Ok(Some(vec![Op::put(entry.key.to_vec(), deleting.to_stored().map_err(TaskError::Other)?)]))
    }

    fn clean<'a>(&'a self, purge: &'a Purge) -> BoxFuture<'a, Result<(), TaskError>> {
        Box::pin(async move {
            // A table is still active here if the sweep's write lost against another, and then needs another round.
            for _ in 0..POLLS_PER_ROUND {
                if !has_tables(purge).await? || !purge.wait().await {
                    break;
                }
            }
            Ok(())
        })
    }
}
