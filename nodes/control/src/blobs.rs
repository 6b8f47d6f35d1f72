//! This node's part in keeping blobs.

use crate::settings::Settings;
use anyhow::{Context, Result};
use breakwater_blobs::{Blobs, Parts};
use breakwater_meta::{MetaClient, Mirror};
use breakwater_storage::KeyProvider;
use breakwater_transport::Transport;
use breakwater_types::Formats;
use std::sync::Arc;

pub fn folder(common: &breakwater_node::Common) -> std::path::PathBuf {
    common.data_dir.join("blobs")
}

/// Every control node holds chunks, unless the region has blob-nodes.
pub async fn start(
    settings: &Settings,
    provider: Arc<dyn KeyProvider>,
    transport: &Arc<Transport>,
    meta: &MetaClient,
    nodes: Arc<Mirror>,
    formats: Arc<Formats>,
) -> Result<Arc<Blobs>> {
    let common = &settings.common;
    let parts = Parts {
        transport: transport.clone(),
        meta: meta.clone(),
        nodes,
        holders: common.control.iter().map(|control| control.name.clone()).collect(),
        formats,
        clock: common.clock(),
        dir: folder(common),
        disk: settings.power_loss.disk(),
        provider,
    };
    let settings = breakwater_blobs::Settings {
        reserve_bytes: settings.disk_reserve_bytes,
        uses_blob_nodes: settings.is_joined(),
        ..Default::default()
    };
    Blobs::start(parts, settings).await.context("the blobs' chunks on this node")
}
