//! Registers this node in the control store, unless an operator has removed it from the region.

use anyhow::{Result, ensure};
use breakwater_dynamodb::tables::nodes::removed_key;
use breakwater_meta::records::{self, NodeRecord};
use breakwater_meta::{Compare, MetaClient, Mirror, Op, Txn};
use breakwater_net::idle;
use breakwater_node::Pages;
use breakwater_transport::Transport;
use breakwater_types::NodeName;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const REGISTER_TIMEOUT: Duration = Duration::from_secs(3_600);
const READ_TIMEOUT: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
pub const REMOVED: &str = "this node was removed from the region";

/// Control nodes refuse the connections of a removed node, so it can't always read its own state.
pub struct Refusal {
    pub transport: Arc<Transport>,
    pub control: Vec<NodeName>,
}

impl Refusal {
    fn is_refused(&self) -> bool {
        self.transport.is_refused_by(&self.control)
    }
}

/// Returns `None` if the control store is unreachable.
async fn is_removed(meta: &MetaClient, refusal: &Refusal) -> Option<bool> {
    let marker = meta.get(&removed_key(refusal.transport.name()), Instant::now() + READ_TIMEOUT).await;
    // A refusal from before the node was added again must have expired, or it would stop the node.
    if refusal.is_refused() { Some(true) } else { marker.ok().map(|entry| entry.is_some()) }
}

/// Waits while this node is removed. Without the control store, a node that isn't known to be removed starts.
pub async fn wait_while_removed(meta: &MetaClient, refusal: &Refusal, pages: &Pages) {
    if is_removed(meta, refusal).await != Some(true) {
        return;
    }
    pages.not_ready(REMOVED);
    while is_removed(meta, refusal).await != Some(false) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Completes when this node is refused or its record has been deleted, which only its removal does.
pub async fn deregistered(nodes: &Mirror, refusal: &Refusal) {
    let key = records::node_key(refusal.transport.name());
    while nodes.get(&key).is_some() && !refusal.is_refused() {
        tokio::time::sleep(idle::aligned(POLL_INTERVAL)).await;
    }
}

/// Tells the control store who and where this node is. It must know before replicas start, unless it was told the same
/// before: then nobody waits for it.
pub async fn register(record: NodeRecord, nodes: Arc<Mirror>, meta: MetaClient) -> Result<()> {
    let key = records::node_key(&record.name);
    let value = records::to_stored(&record).map_err(anyhow::Error::msg)?;
    let compares = vec![Compare::Absent(removed_key(&record.name))];
    let txn = Txn { compares, success: vec![Op::put(key.clone(), value)], failure: vec![] };
    let stored = move |nodes: &Mirror| nodes.get(&key).and_then(|e| records::from_stored::<NodeRecord>(&e.value).ok());
    if stored(&nodes).as_ref() != Some(&record) {
        let deadline = Instant::now() + REGISTER_TIMEOUT;
        let outcome = meta.txn(txn, deadline).await?;
        ensure!(outcome.succeeded, REMOVED);
        nodes.wait_for(outcome.revision, deadline).await;
        return Ok(());
    }
    // What was kept may be older than what the control store knows.
    tokio::spawn(async move {
        while !nodes.is_fresh() {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        if stored(&nodes).as_ref() != Some(&record)
            && let Err(e) = meta.txn(txn, Instant::now() + REGISTER_TIMEOUT).await
        {
            tracing::error!(error = %e, "this node's record could not be put right");
        }
    });
    Ok(())
}
