//! Starts a kms-node, runs it, and shuts it down gracefully.

use crate::handler::VaultHandler;
use crate::metrics::Metrics;
use crate::root;
use crate::settings::Settings;
use crate::store_keys::StoreKeysHandler;
use crate::vault::Vault;
use anyhow::{Context, Result};
use breakwater_bootstrap::JoiningNode;
use breakwater_meta::{Mirror, removed};
use breakwater_node::{Pages, Shutdown};
use breakwater_transport::Kind;
use breakwater_types::NodeKind;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const START_TIMEOUT: Duration = Duration::from_secs(3_600);
/// Lets responses that are in flight complete.
const DRAIN_DELAY: Duration = Duration::from_millis(200);

pub async fn run(settings: Settings, shutdown: Shutdown) -> Result<()> {
    let common = &settings.common;
    let pages = Pages::new(json!({"name": common.name, "kind": "kms", "zone": common.zone}));
    breakwater_net::set_source(common.address);
    pages.serve(common.at(common.metrics_port)).await.context("metrics port")?;
    pages.serve_admin(&common.run_dir.join("kms-node.sock")).context("admin socket")?;
    let stop = tokio::select! {
        started = start(&settings, &pages) => started?,
        () = shutdown.asked() => return Ok(()),
    };
    pages.ready();
    tracing::info!("ready");
    shutdown.asked().await;
    pages.not_ready("stopping");
    tokio::time::sleep(DRAIN_DELAY).await;
    stop.send_replace(true);
    Ok(())
}

async fn start(settings: &Settings, pages: &Pages) -> Result<tokio::sync::watch::Sender<bool>> {
    let common = &settings.common;
    let joining = JoiningNode::with_certificate(common, NodeKind::Kms, &settings.peers, pages).await?;
    let (transport, meta) = (joining.transport.clone(), joining.meta.clone());
    pages.not_ready("waiting for the root key");
    let root = root::get(settings, &transport, pages).await?;
    pages.action("/seal-by-token", {
        let (token, dir, root) = (settings.token.clone(), common.identity_dir.clone(), root.clone());
        move |_| root::seal_by_token(token.clone(), dir.clone(), root.clone())
    });
    let vault = Arc::new(Vault::new(root.clone()));
    // This must not wait for the control store, whose nodes need their keys to open it.
    let nodes_with_stores =
        [NodeKind::Control, NodeKind::Dynamo, NodeKind::Dax, NodeKind::Cache, NodeKind::Sql, NodeKind::Blob];
    transport.register(Kind::StoreKeys, &nodes_with_stores, Arc::new(StoreKeysHandler(vault.clone())));
    removed::refuse(Mirror::start(meta.clone(), removed::NODE_STATES.to_vec()), transport.clone());
    let (stop, stopping) = tokio::sync::watch::channel(false);
    joining.serve(stopping).await?;
    joining.wait_for_control_store(pages).await?;
    root::verify_against_region(&root, &meta, Instant::now() + START_TIMEOUT).await?;
    pages.set_status({
        let vault = vault.clone();
        move || json!({"root_key": vault.root().id(), "open_keys": vault.open_keys()})
    });
    let metrics = Metrics::register(pages, vault.clone());
    transport.register(Kind::Hsm, &[NodeKind::Control, NodeKind::Kms], Arc::new(VaultHandler { vault, metrics }));

    joining.announce().await?;
    Ok(stop)
}
