//! Reports written items to DAX nodes for cache invalidation, from the partitions' journals of recent changes.

use super::replica::{Replica, blocking};
use super::replicas::Replicas;
use crate::partition::split::Phase;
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

/// How long a request waits for a write before it returns an empty response.
const LONG_POLL_TIMEOUT: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The limit per partition in one response.
const RECORDS_MAX: usize = 1_000;

impl Replica {
    /// Returns the keys written after a sequence number, or `None` if this replica has no later write.
    async fn written(self: &Arc<Self>, after: Option<u64>) -> Result<Option<PartitionWrites>, PartitionError> {
        if after.is_some_and(|after| after >= self.partition.machine().last_sequence()) {
            return Ok(None);
        }
        let this = self.clone();
        let found = blocking(move || {
            let machine = this.partition.machine();
            machine.written_after(&this.group.prefix(), after, RECORDS_MAX).map_err(storage_error)
        });
        let found = found.await?;
        let (table, group) = (self.partition.descriptor().table_name.clone(), self.group.id().0);
        let written = PartitionWrites { table, group, upto: found.upto, keys: found.keys };
        Ok(Some(written).filter(|written| after != Some(written.upto)))
    }
}

pub(super) struct WritesHandler(pub Arc<Replicas>);

impl WritesHandler {
    async fn since(&self, request: &WritesRequest) -> Result<Vec<PartitionWrites>, PartitionError> {
        let mut written = Vec::new();
        for replica in request.tables.iter().flat_map(|table| self.0.of_table(table)) {
            let descriptor = replica.partition.descriptor();
            // A cache drops its items when it first hears of a group, so that has to come after the parent's last write.
            let is_open = replica.partition.phase() != Phase::Filling;
            let is_requested = descriptor.scope.account == request.account && descriptor.index.is_none();
            if is_requested && is_open && replica.group.is_leader() {
                written.extend(replica.written(request.known.get(&replica.group.id().0).copied()).await?);
            }
        }
        Ok(written)
    }
}

impl Handler for WritesHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let request: WritesRequest = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let until = Instant::now() + LONG_POLL_TIMEOUT;
            loop {
                let written = self.since(&request).await.map_err(|e| (Refusal::Failed, e.to_string()))?;
                if !written.is_empty() || Instant::now() >= until {
                    return to_stored(&written).map(Bytes::from).map_err(|e| (Refusal::Failed, e));
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        })
    }
}
