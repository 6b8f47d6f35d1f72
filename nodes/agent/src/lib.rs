//! `host-agent`: on every host beside the node. Starts, stops and watches the host's service, reports on the host.

mod commands;
mod host;
mod metadata;
mod packages;
mod service;

use anyhow::{Context, Result};
use breakwater_node::{Common, Pages, Source, run, settings};
use metadata::Metadata;
use serde_json::json;
use service::{Service, ServiceSettings};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long another process may keep the agent's port, as an agent before this one that is still ending.
const PORT_WAIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

fn read(source: &mut Source) -> (Common, ServiceSettings, Metadata) {
    (Common::read(source), ServiceSettings::read(source), Metadata::read(source))
}

async fn serve(pages: &Pages, address: SocketAddr) -> Result<()> {
    let until = Instant::now() + PORT_WAIT;
    loop {
        match pages.serve(address).await {
            Err(e) if e.kind() == ErrorKind::AddrInUse && Instant::now() < until => {
                tracing::warn!(%address, "the port is in use: waits until it is free");
                tokio::time::sleep(PAUSE).await;
            }
            served => return served.map(drop).with_context(|| format!("listening on {address}")),
        }
    }
}

/// Runs the agent until it is told to stop.
#[must_use]
pub fn main() -> ExitCode {
    let (common, service, metadata) = match settings("host-agent", read) {
        Ok(settings) => settings,
        Err(code) => return code,
    };
    run("host-agent", &common.clone(), |shutdown| async move {
        let pages = Pages::new(json!({"name": common.name, "kind": "agent", "zone": common.zone}));
        pages.register(|registry| registry.register_collector(Box::new(host::Host::new(&common.data_dir))));
        let service = Arc::new(Service::new(service, &common.run_dir));
        pages.register(|registry| service.register(registry));
        pages.set_status({
            let (service, data_dir) = (service.clone(), common.data_dir.clone());
            move || {
                let mut status = service.status();
                status["problems"] = Vec::from_iter(breakwater_node::disk::full(&data_dir)).into();
                status
            }
        });
        for (path, action) in [("/services/stop", false), ("/services/start", true)] {
            let service = service.clone();
            pages.action(path, move |_| {
                let service = service.clone();
                async move {
                    service.want(action);
                    Ok(service.status())
                }
            });
        }
        serve(&pages, common.at(common.metrics_port)).await?;
        pages.serve_admin(&common.run_dir.join("host-agent.sock"))?;
        pages.ready();
        // So that the other side can tell hosts apart.
        breakwater_net::set_source(common.address);
        metadata.start(&common).await;
        service.run(shutdown).await
    })
}
