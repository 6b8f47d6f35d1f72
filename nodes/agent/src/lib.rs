//! `host-agent`: on every host beside the node. Starts, stops and watches the host's service, reports on the host.
//! It is also the agent of Systems Manager, on hosts and in instances: see [`commands`].

mod commands;
mod connection;
mod crashes;
mod host;
mod joined;
mod log_rotation;
mod metadata;
mod packages;
mod service;
mod session;

pub use packages::fuzz_apt;

use anyhow::{Context, Result};
use breakwater_node::{Common, Pages, Source, run, settings};
use breakwater_types::NodeKind;
use commands::host::HostCommands;
use futures::FutureExt;
use joined::Entered;
use metadata::Metadata;
use serde_json::json;
use service::{Service, ServiceSettings};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long another process may keep the agent's port, as an agent before this one that is still ending.
const PORT_WAIT: Duration = Duration::from_secs(10);
const SCRUB_INTERVAL: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(100);

type Settings = (Common, ServiceSettings, Metadata, NodeKind, HostCommands);

fn read(source: &mut Source) -> Settings {
    let common = Common::read_with_one_thread(source);
    let (service, metadata) = (ServiceSettings::read(source), Metadata::read(source));
    (common, service, metadata, connection::read_kind(source), HostCommands::read(source))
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

async fn scrub_identity(folder: PathBuf) {
    loop {
        tokio::time::sleep(SCRUB_INTERVAL).await;
        breakwater_identity::repair_folder(&folder);
    }
}

/// Runs the subcommand that the first argument names, or else a host's agent until a shutdown signal.
#[must_use]
pub fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    let result = match arguments.next().as_ref().and_then(|name| name.to_str()) {
        Some(commands::instance::SUBCOMMAND) => commands::instance::run(),
        Some(commands::runner::SUBCOMMAND) => commands::runner::run(&Vec::from_iter(arguments.map(PathBuf::from))),
        Some(session::SUBCOMMAND) => session::run(),
        Some(joined::node_label::SUBCOMMAND) => joined::node_label::run(&Vec::from_iter(arguments)),
        Some(joined::SUBCOMMAND) => match joined::enter(arguments) {
            Ok(Some((entered, settings))) => return run_on_host(settings, Some(entered)),
            other => other.map(drop),
        },
        _ => return settings("host-agent", read).map_or_else(|code| code, |settings| run_on_host(settings, None)),
    };
    result.map_or_else(
        |error| {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    )
}

fn run_on_host((common, service, metadata, kind, commands): Settings, mut entered: Option<Entered>) -> ExitCode {
    run("host-agent", &common.clone(), |shutdown| async move {
        if entered.as_mut().is_some_and(Entered::was_terminated) {
            return Ok(());
        }
        let joined = entered.map(|entered| entered.host);
        breakwater_identity::repair_folder(&common.identity_dir);
        tokio::spawn(scrub_identity(common.identity_dir.clone()));
        let pages = Pages::new(json!({"name": common.name, "kind": "agent", "zone": common.zone}));
        pages.register(|registry| registry.register_collector(Box::new(host::Host::new(&common.data_dir))));
        tokio::spawn(log_rotation::run(service.log_dir.clone()));
        let service = Arc::new(Service::new(service, &common.run_dir, &common.identity_dir));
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
        commands.register(&pages);
        let address = if joined.is_some() { joined::listen_address(common.address) } else { common.address };
        serve(&pages, (address, common.metrics_port).into()).await?;
        pages.serve_admin(&common.run_dir.join("host-agent.sock"))?;
        let joined = match joined {
            Some(host) => Some(joined::start(host, service.clone(), pages, shutdown.clone()).await?),
            None => {
                pages.ready();
                None
            }
        };
        // So that the other side can tell hosts apart.
        breakwater_net::set_source(common.address);
        let connection = connection::connect(&common, kind);
        metadata.start(&common, connection.clone()).await;
        if !common.control.is_empty() {
            tokio::spawn(connection.then(move |transport| commands.run(common, transport)));
        }
        match joined {
            Some(agent) => agent.supervise(shutdown).await,
            None => service.run(shutdown, async {}).await,
        }
    })
}
