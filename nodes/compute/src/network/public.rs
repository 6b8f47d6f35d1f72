//! Listens on the machine at an instance's public address, for the ports that the instance serves and its groups open.

use super::commands::Namespace;
use super::exposure::{Exposed, Exposure, Mode, Role};
use super::router::RouterHandle;
use super::splice::{ACCEPT_RETRY_DELAY, Purpose, reset_outside, with_timeout};
use super::{ingress, listening};
use breakwater_compute_contract::firewall::Ports;
use breakwater_net::{Listener, Stream};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The kernel has no event for a new listener.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// For each instance. The lowest ports are served.
const LISTENERS_MAX: usize = 64;
const FIRST_UNPRIVILEGED_PORT: u16 = 1_024;
/// Added to a privileged port that the machine refuses.
const FALLBACK_OFFSET: u16 = 8_000;

/// Runs until it is aborted, which closes the listeners.
pub async fn reconcile(
    router: Arc<RouterHandle>,
    private_address: Ipv4Addr,
    guest: Namespace,
    exposure: Arc<Exposure>,
) {
    let mut plans = router.plan.subscribe();
    let mut listeners = Listeners { router, private_address, exposure, open: BTreeMap::new(), failed: BTreeSet::new() };
    let mut has_failed = false;
    loop {
        let plan = plans.borrow_and_update().clone();
        let exposed = plan.members.get(&private_address).and_then(|member| {
            let allowed = plan.network.inbound_ports(&member.interface);
            Some((plan.network.routed_public_address(&member.interface)?, allowed))
        });
        let exposed = exposed.filter(|(_, allowed)| !allowed.is_empty());
        let mut desired = BTreeSet::new();
        if let Some((address, allowed)) = &exposed {
            let found = guest.run(move || listening::ports(private_address)).await;
            if let (Err(error), false) = (&found, has_failed) {
                tracing::warn!(%address, %error, "failed to list the instance's listeners, will retry");
            }
            has_failed = found.is_err();
            let ports = found.unwrap_or_else(|_| listeners.open.keys().map(SocketAddrV4::port).collect());
            let ports = ports.into_iter().filter(|port| allowed.iter().any(|range| range.contains(port)));
            desired.extend(ports.take(LISTENERS_MAX).map(|port| SocketAddrV4::new(*address, port)));
        }
        let is_silent = listeners.exposure.mode() == Mode::Silent;
        if is_silent {
            // A listener that is closed would refuse connections.
            let address = plan.members.get(&private_address).and_then(|member| member.interface.public_address);
            desired = listeners.open.keys().filter(|open| Some(*open.ip()) == address).copied().collect();
        }
        listeners.update(&desired).await;
        tokio::select! {
            _ = plans.changed() => {}
            () = tokio::time::sleep(POLL_INTERVAL), if exposed.is_some() || is_silent => {}
        }
    }
}

struct Listeners {
    router: Arc<RouterHandle>,
    private_address: Ipv4Addr,
    exposure: Arc<Exposure>,
    /// By the public address and the instance's port.
    open: BTreeMap<SocketAddrV4, OpenListener>,
    /// Their failure has been logged.
    failed: BTreeSet<SocketAddrV4>,
}

enum Inlet {
    Socket(Exposed<Listener>),
    Edges(tokio::sync::mpsc::Receiver<(Stream, SocketAddr)>),
}

struct OpenListener {
    machine_port: u16,
    _task: JoinSet<()>,
}

impl Listeners {
    async fn update(&mut self, desired: &BTreeSet<SocketAddrV4>) {
        // A port of the instance has priority over the fallback of another.
        let is_desired = |address: &SocketAddrV4, port| desired.contains(&SocketAddrV4::new(*address.ip(), port));
        self.open.retain(|address, open| {
            desired.contains(address)
                && (open.machine_port == address.port() || !is_desired(address, open.machine_port))
        });
        self.failed.retain(|address| desired.contains(address));
        for address in desired {
            let current = self.open.get(address).map(|open| open.machine_port);
            if current == Some(address.port()) {
                continue;
            }
            // A fallback is temporary: the previous host of an Elastic address may not have released the port yet.
            let mut result = self.listen(*address, address.port()).await;
            if current.is_some() {
                continue;
            }
            let is_refused =
                |error: &io::Error| matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::AddrInUse);
            if address.port() < FIRST_UNPRIVILEGED_PORT
                && result.as_ref().is_err_and(is_refused)
                && !is_desired(address, address.port() + FALLBACK_OFFSET)
            {
                result = self.listen(*address, address.port() + FALLBACK_OFFSET).await;
            }
            if let Err(error) = result
                && self.failed.insert(*address)
            {
                tracing::warn!(%address, %error, "failed to listen at a public address, will retry");
            }
        }
    }

    async fn listen(&mut self, address: SocketAddrV4, machine_port: u16) -> io::Result<()> {
        let listener = if ingress::port().is_some() {
            Inlet::Edges(ingress::listen(address))
        } else {
            let listener = Listener::bind((*address.ip(), machine_port).into()).await?;
            Inlet::Socket(self.exposure.add(listener, Role::Listener(*address.ip())))
        };
        tracing::info!(%address, machine_port, "listening at a public address");
        let mut task = JoinSet::new();
        task.spawn(accept(self.router.clone(), self.private_address, address, listener));
        self.open.insert(address, OpenListener { machine_port, _task: task });
        Ok(())
    }
}

async fn accept(router: Arc<RouterHandle>, private_address: Ipv4Addr, public: SocketAddrV4, mut listener: Inlet) {
    loop {
        let accepted = match &mut listener {
            Inlet::Socket(listener) => listener.socket().accept().await.ok(),
            Inlet::Edges(connections) => connections.recv().await,
        };
        let Some((outside, source)) = accepted else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        let ports = Ports { client: source.port(), server: public.port() };
        let IpAddr::V4(source) = source.ip() else { continue };
        let server = router.instance_at(private_address).filter(|server| {
            let interface = &server.member.interface;
            interface.public_address == Some(*public.ip())
                && server.plan.network.allows_inbound_from(interface, source, ports)
        });
        let Some(server) = server else {
            reset_outside(outside);
            continue;
        };
        let (router, subnet_id) = (router.clone(), server.member.interface.subnet_id.clone());
        let outside = server.connections.exposure.add(outside, Role::Connection);
        server.connections.spawn(Purpose::Inbound, async move {
            match with_timeout(router.connect(private_address, public.port())).await {
                Ok(inside) => tokio::select! {
                    () = outside.splice(inside) => {}
                    () = address_moved(&router, private_address, *public.ip()) => {}
                    () = blocked_by_acl(&router, &subnet_id, source, ports) => {}
                },
                Err(_) => outside.fail().await,
            }
        });
    }
}

/// Unlike security groups, ACLs also apply to open connections.
async fn blocked_by_acl(router: &RouterHandle, subnet_id: &str, source: Ipv4Addr, ports: Ports) {
    // The router outlives this borrow, and with it the sender.
    let _ = router.plan.subscribe().wait_for(|plan| !plan.network.acl_lets_in(subnet_id, source.into(), ports)).await;
}

async fn address_moved(router: &RouterHandle, private_address: Ipv4Addr, public_address: Ipv4Addr) {
    let mut plans = router.plan.subscribe();
    let moved = plans.wait_for(|plan| {
        plan.members.get(&private_address).and_then(|member| member.interface.public_address) != Some(public_address)
    });
    // The router outlives this borrow, and with it the sender.
    let _ = moved.await;
}
