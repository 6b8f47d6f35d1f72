//! The addresses of other hosts, and calls to their nodes.

use crate::SupervisorError;
use breakwater_meta::records::{NODES, NodeRecord, from_message, from_stored, node_key, to_stored};
use breakwater_meta::{MetaClient, Mirror};
use breakwater_transport::{Kind, Transport};
use breakwater_types::{NodeKind, NodeName};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

pub struct Peers {
    pub transport: Arc<Transport>,
    /// The records of the region's nodes.
    pub nodes: Arc<Mirror>,
}

impl Peers {
    pub fn new(transport: Arc<Transport>, meta: &MetaClient) -> Self {
        Peers { transport, nodes: Mirror::start(meta.clone(), NODES.to_vec()) }
    }

    fn record(&self, node: &NodeName) -> Result<NodeRecord, SupervisorError> {
        let entry = self.nodes.get(&node_key(node)).ok_or_else(|| SupervisorError::UnknownNode(node.clone()))?;
        from_stored(&entry.value).map_err(SupervisorError::Codec)
    }

    pub fn of_kind(&self, kind: NodeKind) -> Vec<NodeRecord> {
        NodeRecord::of_kind(&self.nodes, kind)
    }

    pub fn address(&self, node: &NodeName) -> Option<IpAddr> {
        self.record(node).ok().map(|record| record.rpc.ip())
    }

    pub async fn call<Req: Serialize, Resp: DeserializeOwned>(
        &self,
        node: &NodeName,
        request: &Req,
        timeout: Duration,
    ) -> Result<Resp, SupervisorError> {
        self.transport.set_address(node, self.record(node)?.rpc);
        let payload = Bytes::from(to_stored(request).map_err(SupervisorError::Codec)?);
        let response = self.transport.call(node, Kind::Engines, 0, payload, Instant::now() + timeout).await;
        let response = response.map_err(|source| SupervisorError::Call { node: node.clone(), source })?;
        from_message(&response).map_err(SupervisorError::Codec)
    }

    /// Calls the nodes in turn until one succeeds. `failure` returns the reason if a response reports a failure.
    pub async fn call_any<Req: Serialize, Resp: DeserializeOwned>(
        &self,
        nodes: &[NodeName],
        request: &Req,
        timeout: Duration,
        failure: impl Fn(&Resp) -> Option<String>,
    ) -> Result<Resp, SupervisorError> {
        let payload = Bytes::from(to_stored(request).map_err(SupervisorError::Codec)?);
        let mut last_error = SupervisorError::NoNodes;
        for node in nodes {
            let response = self.transport.call(node, Kind::Engines, 0, payload.clone(), Instant::now() + timeout).await;
            last_error = match response {
                Ok(response) => {
                    let response = from_message(&response).map_err(SupervisorError::Codec)?;
                    match failure(&response) {
                        Some(reason) => SupervisorError::PeerFailed { node: node.clone(), reason },
                        None => return Ok(response),
                    }
                }
                Err(source) => SupervisorError::Call { node: node.clone(), source },
            };
        }
        Err(last_error)
    }
}
