//! Passes an instance's request about its stack to CloudFormation. Only the instance's own host may speak for it.

use breakwater_cloudformation::{InstanceRequests, Sender};
use breakwater_compute_contract::instances::{Instance, Tags};
use breakwater_compute_contract::{Failure, Response, View};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_transport::{Handler, Inbound, Refusal};
use breakwater_types::{AccountId, Region, Scope};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;

/// The group of these calls among those of compute-nodes. The calls of the compute contract have the group 0.
pub const GROUP: u64 = 1;

pub struct StackRequestsHandler {
    pub region: Region,
    pub ec2: View,
    pub stacks: InstanceRequests,
}

impl StackRequestsHandler {
    /// The request has the account, the instance's id and the HTTP body; the response has the HTTP status and body.
    async fn respond(&self, call: &Inbound) -> Response {
        let (account, id, body): (AccountId, String, Vec<u8>) =
            from_message(&call.payload).map_err(Failure::permanent)?;
        if self.ec2.get::<Instance>(&account, &id).is_none_or(|instance| instance.host != call.from.name) {
            // This node's mirror may be behind.
            return Err(Failure::retryable("the instance isn't on the calling host"));
        }
        let tags = self.ec2.get::<Tags>(&account, &id).map(|record| record.tags).unwrap_or_default();
        let sender = Sender { instance_id: &id, tags: &tags };
        let response = self.stacks.respond(&Scope::new(account, self.region.clone()), &sender, &body).await;
        to_stored(&response).map(Bytes::from).map_err(Failure::permanent)
    }
}

impl Handler for StackRequestsHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(
            async move { to_stored(&self.respond(&call).await).map(Bytes::from).map_err(|e| (Refusal::Failed, e)) },
        )
    }
}
