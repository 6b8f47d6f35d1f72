//! What control nodes know: who a client is, and credentials of a cluster's role.

use breakwater_dax_contract::{ControlRequest, ControlResponse};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_transport::{Kind, Transport};
use breakwater_types::NodeName;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PATIENCE: Duration = Duration::from_secs(2);

pub struct Control {
    pub transport: Arc<Transport>,
    pub nodes: Vec<NodeName>,
}

impl Control {
    /// Of the first control node that answers.
    pub async fn ask(&self, question: &ControlRequest) -> Result<ControlResponse, String> {
        let payload = Bytes::from(to_stored(question)?);
        let mut failure = "there is no control node".to_owned();
        for node in &self.nodes {
            match self.transport.call(node, Kind::Engines, 0, payload.clone(), Instant::now() + PATIENCE).await {
                Ok(answer) => return from_message(&answer),
                Err(e) => failure = format!("{node}: {e}"),
            }
        }
        Err(failure)
    }
}
