//! Starts a node that hosts no Raft group, such as a kms-node, sql-node or dax-node. The node obtains a certificate,
//! waits until the control nodes support its kind, serves calls, and registers its address.
//!
//! This crate must not: know what the node does.

use anyhow::{Context, Result};
use breakwater_build::boxed;
use breakwater_identity::{CertificateMetrics, Credentials, Joining, PeerIdentity};
use breakwater_meta::bootstrap::{control_is_older, wait_for_first_format};
use breakwater_meta::records::{self, NodeRecord};
use breakwater_meta::{Compare, MetaClient, Op, Txn, formats};
use breakwater_net::Listener;
use breakwater_node::{Common, Named, Pages};
use breakwater_transport::Transport;
use breakwater_types::{NodeKind, NodeName};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

const START_TIMEOUT: Duration = Duration::from_secs(3_600);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub struct JoiningNode {
    common: Common,
    kind: NodeKind,
    pub certificate: Arc<Credentials>,
    pub transport: Arc<Transport>,
    pub meta: MetaClient,
    /// The control nodes.
    pub control: Vec<NodeName>,
}

impl JoiningNode {
    /// Obtains this host's certificate from a control node. `peers` are the other nodes that it calls during start-up.
    #[boxed]
    pub async fn with_certificate(
        common: &Common,
        kind: NodeKind,
        peers: &[Named],
        pages: &Pages,
    ) -> Result<JoiningNode> {
        let joining = Joining {
            dir: common.identity_dir.clone(),
            identity: PeerIdentity {
                name: common.name.clone(),
                kind,
                zone: common.zone.clone(),
                region: common.region.clone(),
            },
            address: common.address,
            join: common.join.iter().map(|j| (j.name.clone(), j.address)).collect(),
            clock: common.clock(),
        };
        pages.not_ready("waiting for a certificate from a control node");
        let certificate = joining.credentials().await?;
        tokio::spawn(joining.keep_renewed(certificate.clone(), None));
        pages.register(|registry| registry.register_collector(Box::new(CertificateMetrics(certificate.clone()))));
        let transport = Transport::new(certificate.clone(), Default::default());
        for node in common.control.iter().chain(peers) {
            transport.set_address(&node.name, node.address);
        }
        let control: Vec<NodeName> = common.control.iter().map(|c| c.name.clone()).collect();
        let meta = MetaClient::new(transport.clone(), control.clone());
        Ok(JoiningNode { common: common.clone(), kind, certificate, transport, meta, control })
    }

    /// Returns when the control store is available and all control nodes support this kind of node.
    #[boxed]
    pub async fn wait_for_control_store(&self, pages: &Pages) -> Result<()> {
        if control_is_older(&self.transport, &self.control).await {
            // No requests arrive until the control nodes are upgraded, so the upgrade needn't wait for this node.
            let kind = self.kind.binary();
            tracing::warn!(kind, "older control nodes don't support this kind of node, waiting for their upgrade");
            pages.ready();
            while control_is_older(&self.transport, &self.control).await {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        pages.not_ready("waiting for the control store");
        wait_for_first_format(&self.meta).await;
        formats::declare(&self.meta, &self.common.name, Instant::now() + START_TIMEOUT).await?;
        Ok(())
    }

    /// Serves calls from other nodes until this node stops.
    #[boxed]
    pub async fn serve(&self, mut stopping: watch::Receiver<bool>) -> Result<()> {
        let rpc = Listener::bind(self.common.at(self.common.rpc_port)).await.context("rpc port")?;
        tokio::spawn(self.transport.clone().serve(
            rpc,
            Box::pin(async move {
                // The sender lives until this node exits.
                let _ = stopping.wait_for(|s| *s).await;
            }),
        ));
        Ok(())
    }

    /// Registers this node's address in the control store, after which other nodes call it.
    #[boxed]
    pub async fn announce(&self) -> Result<()> {
        let rpc = SocketAddr::new(self.common.address, self.common.rpc_port);
        let (name, zone) = (self.common.name.clone(), self.common.zone.clone());
        let mut record = NodeRecord { name, kind: self.kind, zone, rpc, raft_id: 0, is_draining: false };
        let key = records::node_key(&self.common.name);
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            // A restart doesn't end a drain.
            let stored = self.meta.get(&key, deadline).await?;
            record.is_draining = stored
                .iter()
                .flat_map(|entry| records::from_stored::<NodeRecord>(&entry.value))
                .any(|it| it.is_draining);
            let compares = stored.iter().map(|entry| Compare::ModRevision(key.clone(), entry.mod_revision)).collect();
            let success = vec![Op::put(key.clone(), records::to_stored(&record).map_err(anyhow::Error::msg)?)];
            if self.meta.txn(Txn { compares, success, failure: Vec::new() }, deadline).await?.succeeded {
                return Ok(());
            }
        }
    }
}
