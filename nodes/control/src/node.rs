//! Starts a control node step by step, runs it, and stops it in order.

mod identities;
mod network;
mod platform;
mod service_groups;
mod serving;
mod stores;

use crate::health::Health;
use crate::services::{self, NodeParts};
use crate::settings::Settings;
use anyhow::{Context, Result};
use breakwater_front::{Front, Server};
use breakwater_node::{Pages, Shutdown, disk};
use breakwater_resources::Flushes;
use identities::Identities;
use network::Network;
use platform::Base;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use stores::Stores;
use tokio::time::Instant;

/// How long a step of the start may wait for the control store.
const START_TIMEOUT: Duration = Duration::from_secs(3_600);
/// `breakwater down` has buffered logs delivered while the region still has a quorum.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs the node until it is stopped, or until its storage fails.
pub async fn run(settings: Settings, shutdown: Shutdown) -> Result<()> {
    let health = Arc::new(Health::default());
    tokio::select! {
        stopped = serve(settings, shutdown, health.clone()) => stopped,
        error = disk::failed(|| health.storage_failure()) => Err(error),
    }
}

async fn serve(settings: Settings, shutdown: Shutdown, health: Arc<Health>) -> Result<()> {
    if let Some(how) = breakwater_dynamodb::BROKEN.or(breakwater_storage::BROKEN) {
        tracing::error!(how, "this node is broken on purpose: it loses data or answers wrongly");
    }
    let common = &settings.common;
    let pages = Pages::new(json!({"name": common.name, "kind": "control", "zone": common.zone}));
    breakwater_net::set_source(common.address);
    pages.serve(common.at(common.metrics_port)).await.context("metrics port")?;
    pages.serve_admin(&common.run_dir.join("control-node.sock")).context("admin socket")?;
    let node = tokio::select! {
        started = Node::start(&settings, &pages, health) => started?,
        () = shutdown.asked() => return Ok(()),
    };
    pages.ready();
    tracing::info!(front = %node.server.local_addr(), "ready");

    shutdown.asked().await;
    pages.not_ready("stopping");
    node.stop(Duration::from_millis(common.drain_ms)).await;
    Ok(())
}

struct Node {
    network: Network,
    stores: Stores,
    server: Server,
    front: Arc<Front>,
    flushes: Arc<Flushes>,
}

impl Node {
    async fn start(settings: &Settings, pages: &Pages, health: Arc<Health>) -> Result<Node> {
        let clock = settings.common.clock();
        disk::wait_for_space(&settings.common.data_dir, pages).await;
        let network = Network::start(settings, &clock).await?;
        let stores = Stores::open(settings, &network, &clock, pages, &health).await?;
        let identities = Identities::start(settings, &network, &stores, &clock, pages).await?;
        let base = Base::start(settings, &network, &stores, &identities, &clock).await?;
        serving::serve_admin(&base.platform, pages);
        if settings.is_joined() {
            breakwater_control_hosts::start(&base.platform, settings.common.account.clone(), pages);
        }
        serving::serve_hosts(settings, &base.platform, &stores, &identities);
        let parts = NodeParts {
            tables: base.tables.clone(),
            iam: identities.iam.clone(),
            guard: identities.guard.clone(),
            audit: stores.audit.clone(),
            series: stores.series.clone(),
            fault_controller: base.controller.clone(),
            ca: network.ca.clone(),
            database_certificates: network.database_certificates.clone(),
        };
        let (endpoints, web) = services::start(&base.platform, settings, parts, pages)?;
        let observer =
            crate::topology::start(&base.platform, &stores.groups, &base.tables, &endpoints, base.controller.clone());
        health.watch(&base.platform, endpoints);
        breakwater_dynamodb_management::throttling::serve(&base.tables, pages);
        breakwater_dynamodb_management::lost_writes::serve(&base.tables, pages);
        serving::register_metrics(&base, &stores, &identities, pages);
        let (server, front) = serving::open_front(settings, &network, &base, &identities, observer, web, pages).await?;
        breakwater_topology::samples::serve(&network.transport, &front, &stores.groups);
        let flushes = base.platform.flushes.clone();
        pages.action("/logs/flush", move |_| {
            let flushes = flushes.clone();
            async move {
                flushes.run(FLUSH_TIMEOUT).await;
                Ok(serde_json::Value::Null)
            }
        });
        Ok(Node { network, stores, server, front, flushes: base.platform.flushes.clone() })
    }

    async fn stop(self, timeout: Duration) {
        self.stores.groups.hand_over(Instant::now() + timeout / 4).await;
        self.server.drain(Duration::from_millis(600), timeout / 2).await;
        self.front.idle(timeout / 4).await;
        self.flushes.run(timeout / 2).await;
        self.network.stop();
        self.stores.groups.shutdown().await;
    }
}
