//! `host-agent join`: a host of a region on several machines, as systemd or Kubernetes starts it.
//!
//! An empty host first gets an identity ([`enrolment`]). From then on it follows the control hosts ([`sync`]), derives its
//! node's files from their view ([`node_files`]), and carries out what they pass on from operators ([`local`]).

mod audit;
mod control;
mod enrolment;
mod faults;
mod host;
mod http;
mod local;
mod node_files;
pub mod node_label;
mod probes;
mod registry;
mod server;
mod settings;
mod sync;

pub use host::Host;
pub use settings::node_environment;

use crate::service::Service;
use anyhow::{Context, Result};
use breakwater_hosts_contract::Port;
use breakwater_membership::Presence;
use breakwater_node::{ConfigError, Pages, Shutdown, Source};
use breakwater_types::NodeKind;
use futures::FutureExt;
use rustix::process::Signal;
use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

pub const SUBCOMMAND: &str = "join";
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// An edge's probe fails meanwhile, so that the route moves first. A cache-node outlasts control nodes that stop with it:
/// while the control store works, its primaries would fail over to standbys that are stopping too.
const STOP_DELAY: Duration = Duration::from_secs(5);
/// The unit and the chart allow 45 s for the whole stop.
const POWER_OFF_TIMEOUT: Duration = Duration::from_secs(25);

/// What the tasks of a running agent share.
pub struct Agent {
    host: Host,
    service: Arc<Service>,
    presence: watch::Sender<Presence>,
    links: sync::Links,
    faults: faults::Faults,
    imports: local::Imports,
    /// Only on a control host.
    registry: Option<registry::Registry>,
}

impl Agent {
    /// Runs the node until the agent is asked to end. Nothing of the host outlives it, as under Kubernetes and systemd.
    pub async fn supervise(&self, shutdown: Shutdown) -> Result<()> {
        let host = &self.host;
        let before_stop = async {
            faults::signal_all(host, self.service.pid(), Signal::CONT);
            match host.me.kind {
                NodeKind::Edge | NodeKind::Cache => tokio::time::sleep(STOP_DELAY).await,
                // A node that is starting, or that can't run instances, doesn't have the action.
                kind @ NodeKind::Compute => {
                    _ = host.request(kind, "/instances/shutdown", Some("{}"), POWER_OFF_TIMEOUT).await
                }
                _ => {}
            }
        };
        let result = self.service.run(shutdown, before_stop).await;
        faults::signal_all(host, None, Signal::KILL);
        result
    }
}

/// Probes and `kubectl port-forward` use the loopback address.
pub fn listen_address(own: IpAddr) -> IpAddr {
    if own.is_loopback() { own } else { Ipv4Addr::UNSPECIFIED.into() }
}

async fn listen(own: IpAddr, kind: NodeKind) -> Result<TcpListener> {
    let port = Port::Agent.of(kind);
    TcpListener::bind((listen_address(own), port)).await.with_context(|| format!("failed to listen on port {port}"))
}

/// A host that belongs to a region, before its agent starts.
pub struct Entered {
    pub host: Host,
    terminate: tokio::signal::unix::Signal,
}

impl Entered {
    /// Whether SIGTERM arrived between joining and now. Call this once [`Shutdown`] receives the signal.
    pub fn was_terminated(&mut self) -> bool {
        self.terminate.recv().now_or_never().is_some()
    }
}

/// Returns once the host belongs to a region, with the agent's settings. None if the process should end instead.
pub fn enter(arguments: impl Iterator<Item = OsString>) -> Result<Option<(Entered, crate::Settings)>> {
    let text = |it: OsString| it.to_string_lossy().into_owned();
    let texts = |(name, value)| (text(name), text(value));
    let mut source = Source::read(arguments.map(text), std::env::vars_os().map(texts));
    let own = settings::Settings::read(&mut source);
    match source.finish("host-agent join") {
        Err(ConfigError::Help(help)) => {
            println!("{help}");
            return Ok(None);
        }
        other => other?,
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    // The first process of a container ignores signals for which it has no handler.
    let mut terminate = runtime.block_on(async { signal(SignalKind::terminate()) })?;
    let host = runtime.block_on(async {
        tokio::select! {
            host = Host::open(own) => host.map(Some),
            _ = terminate.recv() => Ok(None),
        }
    });
    runtime.shutdown_background();
    let Some(host) = host? else { return Ok(None) };
    let config = host.settings.dir.join(node_files::AGENT_CONFIG);
    let mut source = Source::read(["--config".to_owned(), text(config.into())], node_environment().map(texts));
    let mut settings = crate::read(&mut source);
    source.finish("host-agent")?;
    let (_, service, ..) = &mut settings;
    service.is_joined = true;
    Ok(Some((Entered { host, terminate }, settings)))
}

pub async fn start(host: Host, service: Arc<Service>, pages: Pages, shutdown: Shutdown) -> Result<Arc<Agent>> {
    service.want(false);
    let listener = listen(host.location.address, host.me.kind).await?;
    let presence = Presence { version: env!("CARGO_PKG_VERSION").to_owned(), unsettled: Some("starting".to_owned()) };
    let agent = Arc::new(Agent {
        registry: (host.me.kind == NodeKind::Control).then(registry::Registry::new),
        faults: faults::Faults::new(&host),
        host,
        service,
        presence: watch::Sender::new(presence),
        links: sync::Links::default(),
        imports: local::Imports::default(),
    });
    tokio::spawn(server::run(agent.clone(), listener));
    tokio::spawn(sync::run(agent.clone()));
    tokio::spawn(registry::follow_store(agent.clone()));
    tokio::spawn(faults::undo_when_due(agent.clone()));
    tokio::spawn(probes::run(agent.clone(), pages, shutdown));
    Ok(agent)
}
