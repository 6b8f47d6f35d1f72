//! The networks of instances, of [`functions`] and of load balancers' nodes.
//!
//! Each VPC with such a member on this host has a [`router`]: a network namespace with a veth link to each member, and
//! none to the machine. Its nftables [`ruleset`] enforces the security groups and network [`acls`]. Traffic leaves a
//! router only through the node: packets for other hosts and peered VPCs through the [`tunnel`], and TCP connections
//! through the [`services`] that the node listens for in the router.
//! Connections to [`public`] addresses come in the same way.
//!
//! Rehearsal mode and scenarios add [`faults`] to all of these paths.
//!
//! Traffic between the instances of one host continues while the node restarts. All other traffic pauses or is reset.

mod acls;
mod api;
mod clients;
mod commands;
mod disruptions;
mod dns;
mod egress;
mod exposure;
mod faults;
mod flow_logs;
mod functions;
mod guest;
pub mod ingress;
mod listening;
mod losses;
mod machine;
mod moving_names;
mod names;
mod outbound;
mod plan;
mod public;
mod relay;
mod router;
mod ruleset;
mod services;
mod sockets;
mod splice;
mod tun_device;
mod tunnel;

pub use clients::{REGION_CA, client_variables, environment_files, environment_variables, read_ca};
pub use commands::Namespace;
pub use dns::fuzz_dns;
pub use functions::{EnvironmentLink, attach_environment};
pub use losses::{announce_host_loss, set_lost};
pub use plan::RunningBalancer;
pub use tunnel::fuzz_packets;

use crate::host::{Host, RunningInstance};
use crate::sandbox::check_program;
use anyhow::{Context, Result, anyhow};
use breakwater_meta::records::NodeRecord;
use breakwater_node::Source;
use breakwater_transport::Kind;
use breakwater_types::NodeKind;
use faults::FaultSources;
use ipnet::Ipv4Net;
use parking_lot::RwLock;
use plan::{HostPlan, Owner, VpcKey};
use router::{Router, RouterHandle};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OnceCell, watch};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY_MIN: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct Settings {
    pub api: SocketAddr,
    pub api_reported: Option<SocketAddr>,
    pub public_interface: Option<String>,
}

impl Settings {
    pub fn read(source: &mut Source) -> Settings {
        Settings {
            api: source.required("api", "the address at which this host reaches the region's AWS endpoint"),
            api_reported: source
                .optional("api_reported", "the AWS endpoint's address as the machine's clients know it"),
            public_interface: source.optional(
                "public_interface",
                "the interface to add public addresses to, or auto for the one with the host's address",
            ),
        }
    }
}

#[derive(Default)]
pub struct State {
    plan: watch::Sender<Arc<HostPlan>>,
    routers: RwLock<BTreeMap<VpcKey, Arc<RouterHandle>>>,
    own_network: OnceCell<Ipv4Net>,
    /// By the id of their interface.
    balancers: watch::Sender<BTreeMap<String, RunningBalancer>>,
    /// The result of the last attempt to connect each member, by the name of its link.
    results: watch::Sender<BTreeMap<String, Result<(), String>>>,
    gateways: functions::Gateways,
    losses: losses::Losses,
    flow_reports: flow_logs::Reports,
}

/// Returns a result for each thing that the machine needs. It must be quick and leave nothing behind.
pub fn check() -> Vec<Result<()>> {
    let programs = [check_program("ip", &["-V"], "iproute2"), check_program("nft", &["--version"], "nftables")];
    programs.into_iter().map(|output| output.map(drop)).chain([tun_device::open_device().map(drop)]).collect()
}

/// Reconciles until the node stops. If it returns, the node restarts.
pub async fn run(host: Arc<Host>) -> Result<()> {
    let handler = Arc::new(tunnel::PeerHandler(host.clone()));
    host.peers.transport.register(Kind::Packets, &[NodeKind::Compute], handler);
    host.peers.transport.register_datagrams(
        Kind::Packets,
        &[NodeKind::Compute],
        tunnel::datagram_handler(host.clone()),
    );
    tokio::try_join!(
        reconcile_routers(&host),
        machine::reconcile_public_addresses(&host),
        losses::run(&host),
        ingress::run(&host),
        flow_logs::report(&host)
    )
    .map(drop)
}

async fn reconcile_routers(host: &Arc<Host>) -> Result<()> {
    let (mut records, mut running) = (host.view.mirror.changed(), host.running.subscribe());
    let (mut balancers, mut nodes) = (host.network.balancers.subscribe(), host.peers.nodes.changed());
    let mut rehearsals = host.rehearsals.changed();
    let mut lost = host.network.losses.instances.subscribe();
    let mut gateways = host.network.gateways.all.subscribe();
    let mut routers = BTreeMap::new();
    let mut retry_delay = RETRY_DELAY_MIN;
    loop {
        records.mark_unchanged();
        nodes.mark_unchanged();
        rehearsals.mark_unchanged();
        let lost_instances = lost.borrow_and_update().clone();
        let mut owners: Vec<_> = running.borrow_and_update().values().cloned().map(Owner::Instance).collect();
        owners.extend(balancers.borrow_and_update().values().cloned().map(Owner::Balancer));
        let is_current = |gateway: &&Arc<functions::Gateway>| gateway.is_current(&host.view);
        owners.extend(gateways.borrow_and_update().values().filter(is_current).cloned().map(Owner::Functions));
        let hosts = host.peers.of_kind(NodeKind::Compute);
        let faults = FaultSources::read(host, &hosts, &lost_instances.boots);
        let (plan, mut results) = HostPlan::read(
            &host.view,
            &owners,
            &NodeRecord::zonal_hosts(&host.peers.nodes),
            &faults,
            &host.rehearsals,
            host.clock.unix_ms(),
        );
        let plan = Arc::new(plan);
        host.network.plan.send_replace(plan.clone());
        losses::update(host);
        results.extend(apply(host, &plan, &mut routers).await);
        losses::update(host);
        host.network.losses.applied_revision.send_replace(lost_instances.revision);
        let has_failed = results.values().any(Result::is_err);
        let previous = host.network.results.send_replace(results.clone());
        for instance in owners.iter().filter_map(Owner::instance) {
            let link = plan::instance_link_name(instance);
            if let Some(result @ Err(error)) = results.get(&link)
                && previous.get(&link) != Some(result)
            {
                tracing::warn!(instance = instance.id, error, "failed to configure the instance's network, will retry");
            }
        }
        retry_delay = if has_failed { RETRY_DELAY_MAX.min(retry_delay * 2) } else { RETRY_DELAY_MIN };
        let left_ms = plan.expires_unix_ms().map(|end| u64::try_from(end - host.clock.unix_ms()).unwrap_or(0));
        tokio::select! {
            () = tokio::time::sleep(Duration::from_millis(left_ms.unwrap_or(0))), if left_ms.is_some() => {}
            changed = records.changed() => changed?,
            changed = running.changed() => changed?,
            changed = balancers.changed() => changed?,
            changed = gateways.changed() => changed?,
            changed = nodes.changed() => changed?,
            changed = rehearsals.changed() => changed?,
            changed = lost.changed() => changed?,
            () = tokio::time::sleep(retry_delay), if has_failed => {}
        }
    }
}

async fn apply(
    host: &Arc<Host>,
    plan: &HostPlan,
    routers: &mut BTreeMap<VpcKey, Router>,
) -> BTreeMap<String, Result<(), String>> {
    let updates = plan.vpcs.iter().map(|(key, vpc)| {
        let existing = routers.remove(key);
        async move {
            let opened = match existing {
                Some(router) => Ok(router),
                None => Router::open(host, key, vpc.clone()).await,
            };
            match opened {
                Ok(mut router) => (router.apply(host, vpc, plan).await, Some((key.clone(), router))),
                Err(error) => (router::fail_all(vpc, &error), None),
            }
        }
    });
    let (results, updated): (Vec<_>, Vec<_>) = futures::future::join_all(updates).await.into_iter().unzip();
    *routers = updated.into_iter().flatten().collect();
    *host.network.routers.write() = routers.iter().map(|(key, router)| (key.clone(), router.handle.clone())).collect();
    if let Err(error) = router::remove_unused(host, plan.vpcs.keys()).await {
        tracing::warn!(
            error = format!("{error:#}"),
            "failed to remove an unused router, will retry at the next change"
        );
    }
    results.into_iter().flatten().collect()
}

/// Gives a booting instance its interface `eth0`, addresses and routes, and returns once its rules are enforced. The
/// instance is already in `Host::running`. What belongs to it is removed when it leaves that map.
pub async fn connect(host: &Arc<Host>, instance: &RunningInstance) -> Result<()> {
    wait_for_link(host, &plan::instance_link_name(instance)).await.context("failed to configure the instance's network")
}

/// Makes a load balancer's node a member of its VPC, until [`disconnect_balancer`].
pub fn add_balancer(host: &Host, balancer: &RunningBalancer) {
    host.network.balancers.send_modify(|all| drop(all.insert(balancer.interface_id.clone(), balancer.clone())));
}

/// Like [`add_balancer`], but returns only once the node has its interface and its rules are enforced.
pub async fn connect_balancer(host: &Host, balancer: &RunningBalancer) -> Result<()> {
    add_balancer(host, balancer);
    let link = Owner::Balancer(balancer.clone()).link_name();
    wait_for_link(host, &link).await.context("failed to configure the load balancer's network")
}

pub fn disconnect_balancer(host: &Host, interface_id: &str) {
    host.network.balancers.send_if_modified(|all| all.remove(interface_id).is_some());
}

async fn wait_for_link(host: &Host, link: &str) -> Result<()> {
    let mut results = host.network.results.subscribe();
    let connected = results.wait_for(|results| results.get(link).is_some_and(Result::is_ok));
    if tokio::time::timeout(CONNECT_TIMEOUT, connected).await.is_ok_and(|waited| waited.is_ok()) {
        return Ok(());
    }
    let error = results.borrow().get(link).cloned().and_then(Result::err);
    Err(anyhow!(error.unwrap_or_else(|| "timed out".to_owned())))
}
