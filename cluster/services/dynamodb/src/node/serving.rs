//! The path of a call through a data node, from its group number to the replica that answers or forwards it.

use super::admission::Admission;
use super::forwarding::is_forwarded;
use super::replica::Replica;
use super::replicas::Replicas;
use crate::partition::split::Phase;
use crate::rpc::{PartitionAnswer, PartitionCall, PartitionError, PartitionRequest};
use breakwater_build::boxed;
use breakwater_types::GroupId;
use prometheus_client::collector::Collector;
use std::sync::Arc;
use tokio::time::Instant;

/// Whether a child of a split answers the request only once it is open.
fn needs_open(request: &PartitionRequest) -> bool {
    match request {
        PartitionRequest::Fill(_)
        | PartitionRequest::Open(_)
        | PartitionRequest::HasKey
        | PartitionRequest::Encrypt => false,
        PartitionRequest::Get(get) => !get.keys.is_empty(),
        _ => true,
    }
}

impl Replicas {
    /// Answers a call for a replica of this node.
    #[boxed]
    pub async fn answer(&self, group: GroupId, call: &PartitionCall, deadline: Instant) -> PartitionAnswer {
        if let PartitionRequest::Debit(debits) = &call.request {
            return self.consumption.throttles.apply_debits(call.table_id, debits);
        }
        let Some(replica) = self.get(group) else { return Err(PartitionError::NotLeader { leader: None, term: 0 }) };
        if call.table_id != replica.partition.descriptor().table_id {
            return Err(PartitionError::WrongPartition);
        }
        let is_closed = || is_forwarded(&call.request) && replica.partition.phase() == Phase::Closed;
        if replica.partition.phase() == Phase::Filling && needs_open(&call.request) {
            replica.wait_until_open(deadline).await?;
        }
        if !is_closed() {
            match self.answer_locally(&replica, call, deadline).await {
                Err(PartitionError::NotApplied(_)) if is_closed() => {}
                answer => return answer,
            }
        }
        replica.forward(&call.request, deadline).await
    }

    async fn answer_locally(&self, replica: &Arc<Replica>, call: &PartitionCall, deadline: Instant) -> PartitionAnswer {
        let answer = match self.consumption.throttles.get(call.table_id) {
            None => replica.answer(call, deadline).await,
            // Boxed, so that the future of other requests doesn't grow.
            Some(limited) => Box::pin(Admission::new(replica, limited).answer(call, deadline)).await,
        };
        if replica.group.is_removed() && !matches!(answer, Err(PartitionError::NotLeader { .. })) {
            // The request may have read a store that was being erased.
            return Err(PartitionError::Unknown("the replica was removed from this node".to_owned()));
        }
        replica.record_load(call, &answer);
        self.consumption.record(replica.partition.descriptor().group, call, &answer);
        answer
    }

    /// Returns the Prometheus metrics of throughput limits.
    pub fn throughput_metrics(&self) -> impl Collector + use<> {
        self.consumption.throttles.metrics.clone()
    }
}
