//! Relays requests for the control nodes' services, so that clients can use this node's port for every service.

use breakwater_aws::AwsError;
use breakwater_front::{Relay, RelayedRequest, RelayedResponse};
use breakwater_transport::{CallError, Kind, Refusal, Transport};
use breakwater_types::NodeName;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;
use tokio::time::Instant;

pub struct ToControlNodes {
    pub transport: Arc<Transport>,
    pub nodes: Vec<NodeName>,
}

/// Tries the nodes in order, and stops at the first one that may have executed the request.
async fn call_first_available(
    transport: &Transport,
    nodes: &[NodeName],
    request: Bytes,
    deadline: Instant,
) -> Result<RelayedResponse, AwsError> {
    let mut reason = "no control node is known".to_owned();
    for node in nodes {
        match transport.call(node, Kind::Front, 0, request.clone(), deadline).await {
            Ok(response) => return postcard::from_bytes(&response).map_err(AwsError::internal),
            Err(CallError::Unknown(text) | CallError::Refused(Refusal::Failed, text)) => {
                return Err(AwsError::internal(format_args!("{node}: {text}")));
            }
            Err(CallError::NotSent(text) | CallError::Refused(_, text)) => reason = format!("{node}: {text}"),
        }
    }
    Err(AwsError::unavailable(reason))
}

impl Relay for ToControlNodes {
    fn relay(
        &self,
        request: RelayedRequest,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<RelayedResponse, AwsError>> {
        let (transport, nodes) = (self.transport.clone(), self.nodes.clone());
        Box::pin(async move {
            let request = postcard::to_allocvec(&request).map_err(AwsError::internal)?;
            call_first_available(&transport, &nodes, request.into(), deadline).await
        })
    }
}
