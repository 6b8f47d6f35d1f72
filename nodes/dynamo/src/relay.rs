//! Relays requests for the control nodes' services, so that clients can use this node's port for every service.

use breakwater_aws::AwsError;
use breakwater_front::{Relay, RelayedRequest, RelayedResponse};
use breakwater_transport::{CallError, Kind, Refusal, Transport};
use breakwater_types::NodeName;
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::time::Instant;

pub struct ToControlNodes {
    transport: Arc<Transport>,
    nodes: Vec<NodeName>,
    /// The index of the node to try first. It moves past a node that lets a call time out.
    first: Arc<AtomicUsize>,
}

impl ToControlNodes {
    pub fn new(transport: Arc<Transport>, nodes: Vec<NodeName>) -> Self {
        ToControlNodes { transport, nodes, first: Arc::default() }
    }
}

/// Tries the nodes in order, and stops at the first one that may have executed the request.
async fn call_first_available(
    transport: &Transport,
    nodes: &[NodeName],
    first: &AtomicUsize,
    request: Bytes,
    deadline: Instant,
) -> Result<RelayedResponse, AwsError> {
    let mut reason = "no control node is known".to_owned();
    for (index, node) in nodes.iter().enumerate().cycle().skip(first.load(Ordering::Relaxed)).take(nodes.len()) {
        match transport.call(node, Kind::Front, 0, request.clone(), deadline).await {
            Ok(response) => return postcard::from_bytes(&response).map_err(AwsError::internal),
            Err(CallError::Unknown(text) | CallError::Refused(Refusal::Failed, text)) => {
                if Instant::now() >= deadline {
                    first.store(index + 1, Ordering::Relaxed);
                }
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
        let (transport, nodes, first) = (self.transport.clone(), self.nodes.clone(), self.first.clone());
        Box::pin(async move {
            let request = postcard::to_allocvec(&request).map_err(AwsError::internal)?;
            call_first_available(&transport, &nodes, &first, request.into(), deadline).await
        })
    }
}
