//! How a change of a table's stream, indexes or time to live reaches its partitions, and how it is described meanwhile.
//!
//! The change is stored with [`PendingChanges`]. Each data node passes it on to its replicas, and each partition's
//! leader replicates it. The control plane clears the pending changes when all leaders have confirmed them.

use super::context::Context;
use super::replicas::Replicas;
use crate::tables::{PendingChanges, TableRecord};
use breakwater_build::boxed;
use breakwater_meta::{MetaError, Mirror};
use breakwater_types::Scope;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// How long a description waits for the control store, and then for the partitions.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Passes configurations on to running replicas. It is a task of its own because opening and erasing replicas is slow.
pub(super) async fn follow(replicas: Weak<Replicas>, tables: Arc<Mirror>) {
    let mut changed = tables.changed();
    while changed.changed().await.is_ok() {
        let Some(replicas) = replicas.upgrade() else { return };
        let Some(context) = replicas.context.upgrade() else { return };
        for replica in replicas.all() {
            let descriptor = replica.partition.descriptor();
            // The partitions of an index have the index's id.
            if let Some(table) = context.known_table(&descriptor.scope, &descriptor.table_name)
                && table.id == descriptor.table_id
            {
                replica.feeds.set_desired(table.feed_config());
            }
        }
    }
}

impl Context {
    /// Returns a table with only the changes pending that its partitions don't confirm at once.
    ///
    /// A node whose mirror lags would call the table ACTIVE while its own replicas miss a change. So the control store
    /// is read too, unless it is unavailable.
    #[boxed]
    pub async fn table_to_describe(&self, scope: &Scope, name: &str) -> Result<Option<Arc<TableRecord>>, MetaError> {
        let Some(mut table) = self.table(scope, name).await? else { return Ok(None) };
        if let Ok(Ok(Some((stored, _)))) = tokio::time::timeout(DESCRIBE_TIMEOUT, self.table_now(scope, name)).await
            && stored.id == table.id
            && stored.feeds > table.feeds
        {
            table = stored;
        }
        let deadline = Instant::now() + DESCRIBE_TIMEOUT;
        if !table.pending.is_empty() && self.router.await_config(&table, deadline).await.is_ok() {
            Arc::make_mut(&mut table).pending = PendingChanges::default();
        }
        Ok(Some(table))
    }
}
