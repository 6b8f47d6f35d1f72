//! The start of a node that has no store of the region's own, as a kms-node, a sql-node or a dax-node: it is certified, waits until
//! the control store knows nodes of its kind, serves calls, and says where it is.
//!
//! This crate must not: know what the node does.

use anyhow::{Context, Result};
use breakwater_build::boxed;
use breakwater_identity::{CertificateMetrics, Credentials, Joining, PeerIdentity};
use breakwater_meta::bootstrap::{control_is_older, wait_for_first_format};
use breakwater_meta::records::{self, NodeRecord};
use breakwater_meta::{MetaClient, Op, Txn, formats};
use breakwater_net::Listener;
use breakwater_node::{Common, Named, Pages};
use breakwater_transport::Transport;
use breakwater_types::{NodeKind, NodeName};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

const START_MAX: Duration = Duration::from_secs(3_600);
const ATTEMPT: Duration = Duration::from_secs(1);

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
    /// Has a control node certify this host. `peers`: nodes beside control nodes that it calls from the start on.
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
        pages.not_ready("waits for a control node to certify this host");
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

    /// Returns when the control store is there, and all control nodes know nodes of this kind.
    #[boxed]
    pub async fn wait_for_control_store(&self, pages: &Pages) -> Result<()> {
        if control_is_older(&self.transport, &self.control).await {
            // Nobody asks it for anything before they are replaced: an upgrade needn't wait for it.
            let kind = self.kind.binary();
            tracing::warn!(
                kind,
                "control nodes of an earlier version don't know this kind of node: it serves when all are replaced"
            );
            pages.ready();
            while control_is_older(&self.transport, &self.control).await {
                tokio::time::sleep(ATTEMPT).await;
            }
        }
        pages.not_ready("waits for the control store");
        wait_for_first_format(&self.meta).await;
        formats::declare(&self.meta, &self.common.name, Instant::now() + START_MAX).await?;
        Ok(())
    }

    /// Answers other nodes until this one stops.
    #[boxed]
    pub async fn serve(&self, mut stopping: watch::Receiver<bool>) -> Result<()> {
        let rpc = Listener::bind(self.common.at(self.common.rpc_port)).await.context("rpc port")?;
        tokio::spawn(self.transport.clone().serve(
            rpc,
            Box::pin(async move {
                // The sender lives until this node ends.
                let _ = stopping.wait_for(|s| *s).await;
            }),
        ));
        Ok(())
    }

    /// Tells the control store where this node is: it is asked from then on.
    #[boxed]
    pub async fn announce(&self) -> Result<()> {
        let rpc = SocketAddr::new(self.common.address, self.common.rpc_port);
        let (name, zone) = (self.common.name.clone(), self.common.zone.clone());
        let record = NodeRecord { name, kind: self.kind, zone, rpc, raft_id: 0 };
        let value = records::to_stored(&record).map_err(anyhow::Error::msg)?;
        let txn = Txn { success: vec![Op::put(records::node_key(&self.common.name), value)], ..Txn::default() };
        self.meta.txn(txn, Instant::now() + START_MAX).await?;
        Ok(())
    }
}
