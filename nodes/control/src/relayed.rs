//! Serves the requests that a data node's front door relays to this node's services.

use breakwater_front::Front;
use breakwater_transport::{Handler, Inbound, Refusal};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;

pub struct RelayedHandler(pub Arc<Front>);

impl Handler for RelayedHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            if !self.0.is_ready() {
                return Err((Refusal::Unhandled, "this front door isn't ready".to_owned()));
            }
            let request = postcard::from_bytes(&call.payload).map_err(|e| (Refusal::Malformed, e.to_string()))?;
            let response = self.0.clone().serve_relayed(request).await;
            let response = response
                .ok_or_else(|| (Refusal::Malformed, "the relayed message is not a valid HTTP request".to_owned()))?;
            postcard::to_allocvec(&response).map(Bytes::from).map_err(|e| (Refusal::Failed, e.to_string()))
        })
    }
}
