//! `blob-node`: stores the chunks of objects, snapshots and backups in a region on several machines.
//!
//! This crate must not: know what a chunk contains. `breakwater-blobs` has the logic.

use anyhow::{Context, Result};
use breakwater_blobs::{BlobMetrics, Blobs, Parts, Settings};
use breakwater_bootstrap::JoiningNode;
use breakwater_meta::records::{NODES, NodeRecord};
use breakwater_meta::{Mirror, formats};
use breakwater_node::{Common, Pages, Shutdown, Source, disk};
use breakwater_storage::OsDisk;
use breakwater_transport::Transport;
use breakwater_types::NodeKind;
use breakwater_types::formats::Formats;
use serde_json::json;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

const START_TIMEOUT: Duration = Duration::from_secs(3_600);

fn read_settings(source: &mut Source) -> (Common, Settings) {
    let common = Common::read(source);
    source.check(!common.control.is_empty(), "control: at least one control node is required");
    let reserve_bytes = source.optional("disk_reserve_bytes", "free disk space that objects and backups never use");
    (common, Settings { reserve_bytes, uses_blob_nodes: true, ..Settings::default() })
}

/// Runs the node until it receives a signal to stop, or its storage fails.
#[must_use]
pub fn main() -> ExitCode {
    match breakwater_node::settings("blob-node", read_settings) {
        Ok((common, settings)) => {
            breakwater_node::run("blob-node", &common, |shutdown| run(&common, settings, shutdown))
        }
        Err(code) => code,
    }
}

async fn run(common: &Common, settings: Settings, shutdown: Shutdown) -> Result<()> {
    let pages = Pages::new(json!({"name": common.name, "kind": "blob", "zone": common.zone}));
    breakwater_net::set_source(common.address);
    pages.serve(common.at(common.metrics_port)).await.context("metrics port")?;
    pages.serve_admin(&common.run_dir.join("blob-node.sock")).context("admin socket")?;
    let (_stop, stopping) = watch::channel(false);
    let serve = async {
        let blobs = start(common, settings, &pages, stopping).await?;
        pages.ready();
        tracing::info!("ready");
        Err(disk::failed(|| blobs.failure()).await)
    };
    tokio::select! {
        failed = serve => failed,
        () = shutdown.asked() => Ok(()),
    }
}

async fn follow_peers(nodes: Arc<Mirror>, transport: Arc<Transport>) {
    let mut changed = nodes.changed();
    changed.mark_changed();
    while changed.changed().await.is_ok() {
        NodeRecord::of_kind(&nodes, NodeKind::Blob).iter().for_each(|peer| transport.set_address(&peer.name, peer.rpc));
    }
}

async fn start(
    common: &Common,
    settings: Settings,
    pages: &Pages,
    stopping: watch::Receiver<bool>,
) -> Result<Arc<Blobs>> {
    disk::wait_for_space(&common.data_dir, pages).await;
    let joining = JoiningNode::with_certificate(common, NodeKind::Blob, &common.kms, pages).await?;
    let JoiningNode { transport, meta, control, .. } = &joining;
    let kms = Vec::from_iter(common.kms.iter().map(|node| node.name.clone()));
    let report = |reason| pages.not_ready(reason);
    let provider = breakwater_kms_contract::store_keys(&common.identity_dir, &kms, transport, &report).await?;
    joining.wait_for_control_store(pages).await?;
    let active = Arc::new(Formats::default());
    formats::follow(Mirror::start(meta.clone(), formats::FORMATS.to_vec()), active.clone());
    // The first sweep needs a layout that has this node.
    joining.announce().await?;
    let nodes = Mirror::start(meta.clone(), NODES.to_vec());
    let deadline = Instant::now() + START_TIMEOUT;
    anyhow::ensure!(nodes.wait_for(meta.revision(deadline).await?, deadline).await, "failed to read the list of nodes");
    tokio::spawn(follow_peers(nodes.clone(), transport.clone()));
    let parts = Parts {
        transport: transport.clone(),
        meta: meta.clone(),
        nodes: nodes.clone(),
        holders: control.clone(),
        formats: active,
        clock: common.clock(),
        dir: common.data_dir.join("blobs"),
        disk: Arc::new(OsDisk),
        provider,
    };
    let blobs = Blobs::start(parts, settings).await.context("failed to open the chunks")?;
    pages.register(|registry| registry.register_collector(Box::new(BlobMetrics(blobs.clone()))));
    let shown = blobs.clone();
    pages.set_status(move || {
        let (chunks, bytes) = shown.size();
        // They are read first, so that `is_settled` isn't about an earlier layout.
        let active = NodeRecord::of_kind(&nodes, NodeKind::Blob).into_iter().filter(|node| !node.is_draining);
        let holders = Vec::from_iter(active.map(|node| node.name));
        let is_settled = shown.is_settled();
        json!({"holders": holders, "chunks": chunks, "bytes": bytes, "is_settled": is_settled, "problems": shown.problems()})
    });
    joining.serve(stopping).await?;
    Ok(blobs)
}
