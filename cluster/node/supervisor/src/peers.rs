//! Other hosts: where they are, and what they answer.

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
    /// Of the region's nodes.
    pub nodes: Arc<Mirror>,
}

impl Peers {
    pub fn new(transport: Arc<Transport>, meta: &MetaClient) -> Self {
        Peers { transport, nodes: Mirror::start(meta.clone(), NODES.to_vec()) }
    }

    fn record(&self, node: &NodeName) -> Result<NodeRecord, String> {
        let entry = self.nodes.get(&node_key(node)).ok_or_else(|| format!("{node} isn't known"))?;
        from_stored(&entry.value)
    }

    pub fn of_kind(&self, kind: NodeKind) -> Vec<NodeRecord> {
        let all = self.nodes.scan_prefix(NODES);
        let nodes = all.iter().filter_map(|entry| from_stored::<NodeRecord>(&entry.value).ok());
        nodes.filter(|node| node.kind == kind).collect()
    }

    pub fn address(&self, node: &NodeName) -> Option<IpAddr> {
        self.record(node).ok().map(|record| record.rpc.ip())
    }

    /// Asks another host's node.
    pub async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        node: &NodeName,
        question: &Q,
        limit: Duration,
    ) -> Result<A, String> {
        self.transport.set_address(node, self.record(node)?.rpc);
        let payload = Bytes::from(to_stored(question)?);
        let answer = self.transport.call(node, Kind::Engines, 0, payload, Instant::now() + limit).await;
        from_message(&answer.map_err(|e| format!("{node}: {e}"))?)
    }

    /// Asks these nodes, as the control nodes, one after another until one can answer. `failure`: why an answer is none.
    pub async fn call_any<Q: Serialize, A: DeserializeOwned>(
        &self,
        nodes: &[NodeName],
        question: &Q,
        limit: Duration,
        failure: impl Fn(&A) -> Option<String>,
    ) -> Result<A, String> {
        let payload = Bytes::from(to_stored(question)?);
        let mut last = "there is no node to ask".to_owned();
        for node in nodes {
            let answer = self.transport.call(node, Kind::Engines, 0, payload.clone(), Instant::now() + limit).await;
            last = match answer {
                Ok(answer) => {
                    let answer = from_message(&answer)?;
                    match failure(&answer) {
                        Some(why) => format!("{node}: {why}"),
                        None => return Ok(answer),
                    }
                }
                Err(e) => format!("{node}: {e}"),
            };
        }
        Err(last)
    }
}
