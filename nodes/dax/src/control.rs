//! The client for control nodes, which authorize DAX clients and issue credentials for a cluster's role.

use breakwater_dax_contract::{ControlRequest, ControlResponse};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_transport::{Kind, Transport};
use breakwater_types::NodeName;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Control {
    pub transport: Arc<Transport>,
    pub nodes: Vec<NodeName>,
}

impl Control {
    /// Returns the response of the first control node that responds.
    pub async fn call(&self, request: &ControlRequest) -> Result<ControlResponse, String> {
        let payload = Bytes::from(to_stored(request)?);
        let mut failure = "there is no control node".to_owned();
        for node in &self.nodes {
            match self.transport.call(node, Kind::Engines, 0, payload.clone(), Instant::now() + CALL_TIMEOUT).await {
                Ok(response) => return from_message(&response),
                Err(e) => failure = format!("{node}: {e}"),
            }
        }
        Err(failure)
    }
}
