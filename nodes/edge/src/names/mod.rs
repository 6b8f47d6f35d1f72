//! The DNS names of load balancers and environments. A name is an address, at which this node listens.
//!
//! Each connection is forwarded to a node of the load balancer, with a PROXY header that names the client, or to an
//! instance's public address. The routes come from the control nodes, and stay in effect while none responds. A node on
//! this machine gets the connection itself.

mod addresses;
mod dns;
mod hosts;
mod node_loss;
mod public_addresses;
mod public_zones;
mod silent_addresses;

pub use dns::DnsServer;
pub use public_addresses::PublicAddresses;
pub use public_zones::{ZonesOffer, follow_zones};

use breakwater_balancer_contract::routes::{NodeSockets, Route, RouteTarget, Routes};
use breakwater_names_contract::Table;
use breakwater_net::{Listener, Stream};
use hosts::Hosts;
use node_loss::NodeLink;
use serde::Deserialize;
use serde_json::Value;
use silent_addresses::SilentAddresses;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

const FIRST_UNPRIVILEGED_PORT: u16 = 1_024;
/// Added to a privileged port that the machine refuses, as for public addresses.
const FALLBACK_OFFSET: u16 = 8_000;
/// How often listeners that failed, and the addresses of the interface, are set up again.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(2);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a client waits for a node to accept its connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(50);
const BUFFER_BYTES: usize = 16 << 10;

/// Takes the newest routes from the pages of the control nodes, and returns whether they differ. A page is None if its
/// node didn't respond. That node may be the only one that is up to date, so older routes then replace nothing.
pub fn update_routes(current: &mut Routes, pages: &[Option<Value>]) -> bool {
    let read = |page: &Option<Value>| Routes::deserialize(page.as_ref()?.get("names")?).ok();
    let all: Vec<_> = pages.iter().filter_map(read).collect();
    let is_complete = all.len() == pages.len();
    match all.into_iter().max_by_key(|routes| routes.revision) {
        Some(newest) if is_complete || newest.revision >= current.revision => {
            let previous = std::mem::replace(current, newest);
            previous.revision == 0 || previous.routes != current.routes || previous.dns != current.dns
        }
        _ => false,
    }
}

pub struct Names {
    /// The port of the status pages, which is the same on all compute hosts.
    pub status_port: u16,
    /// This node's own address, if it must add the names to the interface that has it.
    pub interface_address: Option<IpAddr>,
    /// The maximum number of connections across all names.
    pub open_max: usize,
    /// Gets the table of real names once their addresses are listened at.
    pub table: watch::Sender<Option<Table>>,
    /// None where compute-nodes listen at public addresses themselves.
    pub public: Option<Arc<PublicAddresses>>,
}

struct OpenListener {
    target: watch::Sender<RouteTarget>,
    machine_port: u16,
    task: JoinSet<()>,
}

/// What the connections of one listener share.
struct Forwarder {
    /// The name, and the port as its target knows it.
    address: SocketAddrV4,
    machine_port: u16,
    target: watch::Receiver<RouteTarget>,
    hosts: Arc<Hosts>,
    public: Option<Arc<PublicAddresses>>,
}

impl Names {
    /// Updates the listeners until the sender of the routes is dropped.
    pub async fn run(self, mut routes: watch::Receiver<Routes>) {
        let (hosts, connections) = (Arc::new(Hosts::new(self.status_port)), Arc::new(Semaphore::new(self.open_max)));
        let mut open: BTreeMap<SocketAddrV4, OpenListener> = BTreeMap::new();
        let (mut failed, mut assigned) = (BTreeSet::new(), BTreeSet::new());
        // The targets of addresses that have gone silent. Dropping one would reset its open connections.
        let mut retained: BTreeMap<SocketAddrV4, watch::Sender<RouteTarget>> = BTreeMap::new();
        let mut silent_addresses = SilentAddresses::default();
        loop {
            let current = routes.borrow_and_update().clone();
            let entry = |route: &Route| (SocketAddrV4::new(route.address, route.port), route.target.clone());
            let mut desired: BTreeMap<_, _> = current.routes.iter().map(entry).collect();
            hosts.set(desired.values().flat_map(|target| match target {
                RouteTarget::Balancer { hosts, .. } => hosts.clone(),
                RouteTarget::PublicAddress(_) => Vec::new(),
            }));
            let (silent, table) = silent_addresses.find(&current, &hosts).await;
            retained.retain(|address, _| silent.contains(address) || desired.contains_key(address));
            for (address, target) in desired.extract_if(.., |address, _| silent.contains(address)) {
                if let Some(sender) = retained.get(&address) {
                    sender.send_replace(target);
                }
            }
            if let Some(own) = self.interface_address {
                let names: BTreeSet<_> = desired.keys().chain(&silent).map(|address| *address.ip()).collect();
                if !(names.is_empty() && assigned.is_empty()) {
                    match addresses::assign(own, &names).await {
                        Ok(()) => assigned = names,
                        Err(error) => tracing::warn!(%error, "failed to assign the addresses of names, will retry"),
                    }
                }
            }
            // A listener's own port has priority over the fallback of another.
            let is_desired =
                |address: &SocketAddrV4, port| desired.contains_key(&SocketAddrV4::new(*address.ip(), port));
            let is_unused = |address: &SocketAddrV4, listener: &mut OpenListener| {
                !desired.contains_key(address)
                    || (listener.machine_port != address.port() && is_desired(address, listener.machine_port))
            };
            for (address, mut listener) in open.extract_if(.., is_unused).collect::<Vec<_>>() {
                listener.task.shutdown().await;
                retained.extend(silent.contains(&address).then_some((address, listener.target)));
            }
            silent_addresses.listen(&silent).await;
            failed.retain(|address| desired.contains_key(address));
            for (address, target) in &desired {
                if let Some(listener) = open.get(address) {
                    listener.target.send_if_modified(|current| std::mem::replace(current, target.clone()) != *target);
                    continue;
                }
                let fallback = (address.port() < FIRST_UNPRIVILEGED_PORT).then(|| address.port() + FALLBACK_OFFSET);
                match listen(*address, fallback.filter(|port| !is_desired(address, *port))).await {
                    Ok((listener, machine_port)) => {
                        tracing::info!(%address, machine_port, "listening at a name");
                        let sender = retained.remove(address).unwrap_or_else(|| watch::Sender::new(target.clone()));
                        sender.send_replace(target.clone());
                        let mut task = JoinSet::new();
                        let forwarder = Forwarder {
                            address: *address,
                            machine_port,
                            target: sender.subscribe(),
                            hosts: hosts.clone(),
                            public: self.public.clone(),
                        };
                        task.spawn(Arc::new(forwarder).accept(listener, connections.clone()));
                        open.insert(*address, OpenListener { target: sender, machine_port, task });
                    }
                    Err(error) if failed.insert(*address) => {
                        tracing::warn!(%address, %error, "failed to listen at a name, will retry");
                    }
                    Err(_) => {}
                }
            }
            self.table.send_replace((current.revision != 0).then_some(table));
            tokio::select! {
                changed = routes.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(RECONCILE_INTERVAL), if !desired.is_empty() => {}
            }
        }
    }
}

/// Also returns the port that it has bound.
async fn listen(address: SocketAddrV4, fallback: Option<u16>) -> io::Result<(Listener, u16)> {
    match (Listener::bind(address.into()).await, fallback) {
        (Err(error), Some(port)) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::AddrInUse) => {
            Ok((Listener::bind((*address.ip(), port).into()).await?, port))
        }
        (bound, _) => Ok((bound?, address.port())),
    }
}

trait Connection: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Connection for T {}

/// A socket's path may have only 107 bytes, so this names the directory by a descriptor, which must stay open.
fn socket_path(sockets: &NodeSockets, file: &str) -> io::Result<(File, PathBuf)> {
    let directory = File::open(sockets.directory.join("."))?;
    let path = format!("/proc/self/fd/{}/{file}", directory.as_raw_fd());
    Ok((directory, path.into()))
}

async fn connect_to_node(host: IpAddr, sockets: &NodeSockets, header: &[u8]) -> io::Result<Box<dyn Connection>> {
    let mut node: Box<dyn Connection> = match sockets.port {
        Some(port) => Box::new(breakwater_net::connect(SocketAddr::new(host, port)).await?),
        None => {
            let (_directory, path) = socket_path(sockets, NodeSockets::FILE)?;
            Box::new(Stream::over(UnixStream::connect(path).await?, host))
        }
    };
    node.write_all(header).await?;
    Ok(node)
}

async fn copy(client: &mut Stream, server: &mut impl Connection) -> io::Result<()> {
    tokio::io::copy_bidirectional_with_sizes(client, server, BUFFER_BYTES, BUFFER_BYTES).await.map(drop)
}

impl Forwarder {
    async fn accept(self: Arc<Self>, listener: Listener, connections: Arc<Semaphore>) {
        loop {
            match listener.accept().await {
                Ok((client, SocketAddr::V4(source))) => {
                    // At the limit, further clients wait in the kernel's backlog.
                    let Ok(permit) = connections.clone().acquire_owned().await else { return };
                    let forwarder = self.clone();
                    tokio::spawn(async move {
                        if let Err(error) = forwarder.forward(client, source, permit).await {
                            tracing::debug!(address = %forwarder.address, %error, "connection to a name failed");
                        }
                    });
                }
                Ok((_, SocketAddr::V6(_))) => {}
                Err(error) => {
                    tracing::warn!(%error, "failed to accept connection, will retry");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    async fn forward(&self, mut client: Stream, source: SocketAddrV4, permit: OwnedSemaphorePermit) -> io::Result<()> {
        let deadline = Instant::now() + CONNECT_TIMEOUT;
        while Instant::now() < deadline {
            let target = self.target.borrow().clone();
            let (id, hosts, sources) = match target {
                RouteTarget::Balancer { id, hosts, sources, .. } => (id, hosts, sources),
                RouteTarget::PublicAddress(to) => return self.forward_to_instance(client, *source.ip(), to).await,
            };
            if !sources.iter().any(|block| block.contains(source.ip())) {
                return Err(ErrorKind::PermissionDenied.into());
            }
            let header = breakwater_signed_proxy::header(source.into(), self.address.into(), &id);
            for (host, sockets) in self.hosts.order(&id, &hosts) {
                let link = NodeLink { hosts: &self.hosts, host, balancer_id: &id, sockets, target: &self.target };
                let Some(declined) = link.hand_over(client, source.into(), self.address.port()).await? else {
                    return Ok(());
                };
                client = declined;
                let connecting = connect_to_node(link.host.address, &link.sockets, &header);
                let Ok(Ok(node)) = timeout(ATTEMPT_TIMEOUT, connecting).await else { continue };
                return link.forward(client, node, permit).await;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        Err(ErrorKind::TimedOut.into())
    }

    /// The instance's host enforces its security groups. On the machine, it sees the client's own address.
    async fn forward_to_instance(&self, mut client: Stream, source: Ipv4Addr, to: Ipv4Addr) -> io::Result<()> {
        if let Some(public) = &self.public {
            return public.forward(client, SocketAddrV4::new(to, self.address.port())).await;
        }
        // The machine refuses the same ports at both addresses, so both have the same fallback.
        let (from, to) = (source.is_loopback().then_some(source.into()), SocketAddr::from((to, self.machine_port)));
        let mut server = timeout(CONNECT_TIMEOUT, breakwater_net::connect_from(from, to)).await??;
        copy(&mut client, &mut server).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn routes(revision: u64, port: u16) -> Routes {
        let address = Ipv4Addr::LOCALHOST;
        Routes {
            revision,
            routes: vec![Route { address, port, target: RouteTarget::PublicAddress(address) }],
            dns: None,
        }
    }

    #[test]
    fn older_routes_apply_only_if_all_control_nodes_have_none_that_are_newer() {
        let page = |revision, port| Some(json!({"names": routes(revision, port)}));
        let mut current = routes(5, 80);
        assert!(!update_routes(&mut current, &[None, Some(json!({"names": null})), page(4, 81)]));
        assert!(!update_routes(&mut current, &[page(6, 80), page(4, 81), None]));
        assert!(update_routes(&mut current, &[page(7, 82), page(4, 81), None]));
        assert_eq!(current, routes(7, 82));
        assert!(update_routes(&mut current, &[page(2, 83), page(1, 84)]));
        assert_eq!(current, routes(2, 83));
    }
}
