//! Tells caches before tables which items were written, from what partitions remember of their last changes.

use super::replica::{Replica, blocking};
use super::replicas::Replicas;
use crate::partition::storage_error;
use crate::rpc::PartitionError;
use breakwater_dax_contract::{PartitionWrites, WritesRequest};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_transport::{Handler, Inbound, Refusal};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a caller waits for a write.
const WAIT: Duration = Duration::from_millis(500);
const LOOK: Duration = Duration::from_millis(20);
/// Of one partition in one answer.
const RECORDS_MAX: usize = 1_000;

impl Replica {
    /// None where nothing was written since, as far as this replica has it.
    async fn written(self: &Arc<Self>, known: Option<u64>) -> Result<Option<PartitionWrites>, PartitionError> {
        if known.is_some_and(|known| known >= self.partition.machine().last_sequence()) {
            return Ok(None);
        }
        let this = self.clone();
        let found = blocking(move || {
            let machine = this.partition.machine();
            machine.written_after(&this.group.prefix(), known, RECORDS_MAX).map_err(storage_error)
        });
        let found = found.await?;
        let (table, group) = (self.partition.descriptor().table_name.clone(), self.group.id().0);
        let written = PartitionWrites { table, group, upto: found.upto, keys: found.keys };
        Ok(Some(written).filter(|written| known != Some(written.upto)))
    }
}

pub(super) struct Writes(pub Arc<Replicas>);

impl Writes {
    async fn since(&self, asked: &WritesRequest) -> Result<Vec<PartitionWrites>, PartitionError> {
        let mut written = Vec::new();
        for replica in asked.tables.iter().flat_map(|table| self.0.of_table(table)) {
            let descriptor = replica.partition.descriptor();
            if descriptor.scope.account == asked.account && descriptor.index.is_none() && replica.group.is_leader() {
                written.extend(replica.written(asked.known.get(&replica.group.id().0).copied()).await?);
            }
        }
        Ok(written)
    }
}

impl Handler for Writes {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let asked: WritesRequest = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let until = Instant::now() + WAIT;
            loop {
                let written = self.since(&asked).await.map_err(|e| (Refusal::Failed, e.to_string()))?;
                if !written.is_empty() || Instant::now() >= until {
                    return to_stored(&written).map(Bytes::from).map_err(|e| (Refusal::Failed, e));
                }
                tokio::time::sleep(LOOK).await;
            }
        })
    }
}
