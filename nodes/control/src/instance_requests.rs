//! Passes an instance's request to CloudFormation or Elastic Beanstalk. Only the instance's own host may speak for it.

use breakwater_cloudformation::{InstanceRequests, Sender};
use breakwater_compute_contract::instances::{Instance, Tags};
use breakwater_compute_contract::{Failure, Response, View};
use breakwater_elasticbeanstalk::{environments, instance_protocol};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_transport::{Handler, Inbound, Refusal};
use breakwater_types::{AccountId, Region, Scope};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;

const STACKS_GROUP: u64 = 1;
/// The groups of these calls among those of compute-nodes. The calls of the compute contract have the group 0.
pub const GROUPS: [u64; 2] = [STACKS_GROUP, instance_protocol::GROUP];

pub struct InstanceRequestsHandler {
    pub region: Region,
    pub ec2: View,
    pub stacks: InstanceRequests,
    pub environments: environments::InstanceRequests,
}

impl InstanceRequestsHandler {
    /// The request has the account, the instance's id and the HTTP body; the response has the HTTP status and body.
    async fn respond(&self, call: &Inbound) -> Response {
        let (account, id, body): (AccountId, String, Vec<u8>) =
            from_message(&call.payload).map_err(Failure::permanent)?;
        if self.ec2.get::<Instance>(&account, &id).is_none_or(|instance| instance.host != call.from.name) {
            // This node's mirror may be behind.
            return Err(Failure::retryable("the instance isn't on the calling host"));
        }
        let scope = Scope::new(account, self.region.clone());
        let response = if call.group == STACKS_GROUP {
            let tags = self.ec2.get::<Tags>(&scope.account, &id).map(|record| record.tags).unwrap_or_default();
            self.stacks.respond(&scope, &Sender { instance_id: &id, tags: &tags }, &body).await
        } else {
            self.environments.respond(&scope, &id, &body).await
        };
        to_stored(&response).map(Bytes::from).map_err(Failure::permanent)
    }
}

impl Handler for InstanceRequestsHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(
            async move { to_stored(&self.respond(&call).await).map(Bytes::from).map_err(|e| (Refusal::Failed, e)) },
        )
    }
}
