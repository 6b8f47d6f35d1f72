//! Waits until the front doors act on a change of an account.

use crate::Context;
use breakwater_accounts_contract::SyncRequest;
use breakwater_meta::records::{NODES, NodeRecord, from_message, from_stored, to_stored};
use breakwater_transport::Kind;
use breakwater_types::{NodeKind, NodeName};
use bytes::Bytes;
use futures::future::join_all;
use std::time::Duration;
use tokio::time::Instant;

const CALL_TIMEOUT: Duration = Duration::from_secs(1);

impl Context {
    /// Waits until the request holds at each front door, and fails after `timeout`. It doesn't wait for a node that is
    /// unreachable, because tests create and delete accounts while hosts are down.
    pub(crate) async fn sync_front_doors(&self, request: &SyncRequest, timeout: Duration) -> Result<(), String> {
        let payload = Bytes::from(to_stored(request)?);
        let entries = self.platform.nodes.scan_prefix(NODES);
        let nodes = entries.iter().filter_map(|entry| from_stored::<NodeRecord>(&entry.value).ok());
        let front_doors = nodes.filter(|node| matches!(node.kind, NodeKind::Control | NodeKind::Dynamo));
        let deadline = Instant::now() + timeout;
        join_all(front_doors.map(|node| self.sync(node.name, payload.clone(), deadline))).await.into_iter().collect()
    }

    async fn sync(&self, node: NodeName, payload: Bytes, deadline: Instant) -> Result<(), String> {
        while Instant::now() < deadline {
            let response =
                self.platform.transport.call(&node, Kind::Keys, 0, payload.clone(), Instant::now() + CALL_TIMEOUT);
            match response.await.map_err(|e| e.to_string()).and_then(|response| from_message(&response)) {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(error) => {
                    tracing::debug!(%node, error, "failed to reach a front door, continuing without it");
                    return Ok(());
                }
            }
        }
        Err(format!("timed out waiting for {node} to apply the account's change and finish its calls"))
    }
}
