//! `edge-node`: the one address that clients know. Forwards connections to front doors that are alive; stateless.

mod backend;
mod connections;
mod databases;
mod forward;
mod handover;
mod liveness;
mod names;
mod probe;
mod silence;
mod status_page;

use backend::Backends;
use breakwater_hosts_contract::Port;
use breakwater_node::{Common, Named, Pages, Source, run, settings};
use breakwater_types::NodeKind;
use databases::Databases;
use forward::{Forwarder, Metrics};
use names::{DnsServer, Names, follow_zones};
use serde_json::json;
use std::net::{IpAddr, SocketAddr};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

const CONNECTIONS_MAX: usize = 4_096;
/// This is enough for two memcached nodes at AWS's limit of 65,000 clients each.
const DATABASE_CONNECTIONS_MAX: usize = 1 << 17;
const NAME_CONNECTIONS_MAX: usize = 1 << 15;
/// The client's socket, and the server's socket or the lifeline.
const FILES_PER_CONNECTION: usize = 2;

struct Ports {
    front: SocketAddr,
    dynamodb: SocketAddr,
    console: Option<SocketAddr>,
    databases: Option<IpAddr>,
    peers: Peers,
    connections_max: usize,
    database_connections_max: usize,
    first_byte_ms: u64,
    assigns_names: bool,
}

fn read(source: &mut Source) -> (Common, Ports) {
    let common = Common::read(source);
    let connections_max = source.or("connections_max", CONNECTIONS_MAX, "open connections of each port");
    // A configured `connections_max` also applies to databases, as it did before they had their own setting.
    let database_default = if connections_max == CONNECTIONS_MAX { DATABASE_CONNECTIONS_MAX } else { connections_max };
    let ports = Ports {
        front: source.required("front", "where the region's AWS endpoint is published"),
        dynamodb: source.required("dynamodb", "where the DynamoDB endpoint of the data nodes is published"),
        console: source.optional("console", "another port for the AWS endpoint, where browsers block the first one"),
        databases: source.optional("databases", "address at which the endpoints of databases are published"),
        peers: Peers::read(source),
        connections_max,
        database_connections_max: source.or(
            "database_connections_max",
            database_default,
            "open connections to all databases and caches",
        ),
        first_byte_ms: source.or("first_byte_ms", 10_000, "in which a client says something"),
        assigns_names: source.or("assign_names", false, "add the addresses of load balancers to the host's interface"),
    };
    (common, ports)
}

/// The settings that change when a host is added, removed or gets another address. They are read again every second.
#[derive(Clone, PartialEq)]
struct Peers {
    controls: Vec<Named>,
    fronts: Vec<Named>,
    dynamos: Vec<Named>,
    computes: Vec<Named>,
}

impl Peers {
    fn read(source: &mut Source) -> Peers {
        Peers {
            controls: source.or("controls", vec![], "pages of control nodes, which know the databases"),
            fronts: source.required("fronts", "front doors of control nodes"),
            dynamos: source.required("dynamos", "front doors of dynamo nodes; read again every second"),
            computes: source.or("computes", vec![], "pages of compute-nodes whose public addresses this edge forwards"),
        }
    }
}

fn follow_backends(mut peers: tokio::sync::watch::Receiver<Peers>, list: fn(&Peers) -> &[Named]) -> Arc<Backends> {
    let backends = Backends::watch(list(&peers.borrow_and_update()));
    let updated = backends.clone();
    tokio::spawn(async move {
        while peers.changed().await.is_ok() {
            updated.set(list(&peers.borrow_and_update()));
        }
    });
    backends
}

/// Runs the node until it is told to stop.
#[must_use]
pub fn main() -> ExitCode {
    let (common, ports) = match settings("edge-node", read) {
        Ok(settings) => settings,
        Err(code) => return code,
    };
    run("edge-node", &common.clone(), |shutdown| async move {
        let pages = Pages::new(json!({"name": common.name, "kind": "edge", "zone": common.zone}));
        // Front doors trust this address. Of a machine's loopback addresses another one would be taken by itself.
        if common.address.is_loopback() {
            breakwater_net::set_source(common.address);
        }
        let open_files = breakwater_node::raise_open_files_limit();
        silence::set_capacity(open_files / 16);
        let metrics = Metrics::default();
        pages.register(|registry| metrics.register(registry));
        let mut backends = Vec::new();
        let (stop, stopping) = tokio::sync::watch::channel(false);
        let mut forwarding = tokio::task::JoinSet::new();
        let is_joined = common.edge_keys.is_some();
        if is_joined {
            breakwater_signed_proxy::sign_with(breakwater_identity::enrolment_key(&common.identity_dir)?);
        }
        let status_port = |kind| if is_joined { Port::Status.of(kind) } else { common.metrics_port };
        let peers = breakwater_node::follow_setting(ports.peers, Peers::read);
        let fronts = || follow_backends(peers.clone(), |peers| &peers.fronts);
        let console = ports.console.map(|address| (address, fronts()));
        let published =
            [(ports.front, fronts()), (ports.dynamodb, follow_backends(peers.clone(), |peers| &peers.dynamos))];
        for (address, behind) in published.into_iter().chain(console) {
            let listener = breakwater_net::Listener::bind(address).await?;
            backends.push(behind.clone());
            let (metrics, stopping) = (metrics.clone(), stopping.clone());
            let first_byte = Duration::from_millis(ports.first_byte_ms);
            let open_max = ports.connections_max;
            let forwarder = Forwarder { backends: behind, metrics, open_max, first_byte, address, stopping };
            forwarding.spawn(Arc::new(forwarder).run(listener));
        }
        let (table, published_table) = tokio::sync::watch::channel(None);
        let (fetched_zones, zones) = tokio::sync::watch::channel(None);
        let front = Some(ports.front.ip()).filter(|address| !address.is_unspecified()).unwrap_or(common.address);
        tokio::spawn(
            DnsServer { region: common.region.clone(), front, table: published_table.clone(), zones }.run(ports.front),
        );
        pages.set_status_part("names", move || json!({"names": &*published_table.borrow()}));
        if let Some(address) = ports.databases {
            // A quarter of the open files is reserved for the AWS endpoints.
            let open_max = ports.database_connections_max.min(open_files / 4 * 3 / FILES_PER_CONNECTION);
            let stopping = stopping.clone();
            let (names, routes) = tokio::sync::watch::channel(Default::default());
            let (switches, applied) = tokio::sync::watch::channel(None);
            let (zones, offers) = tokio::sync::watch::channel(None);
            tokio::spawn(follow_zones(offers, fetched_zones));
            pages.action(breakwater_rehearsal::LIST_PATH, move |_| {
                std::future::ready(applied.borrow().clone().ok_or_else(|| "the edge has no routes".to_owned()))
            });
            tokio::spawn(
                Databases {
                    address,
                    peers: peers.clone(),
                    status_ports: [NodeKind::Sql, NodeKind::Cache].map(status_port).into(),
                    open_max,
                    names,
                    zones,
                    switches,
                    stopping,
                }
                .run(),
            );
            // Names may use half of that quarter.
            let open_max = NAME_CONNECTIONS_MAX.min(open_files / 8 / FILES_PER_CONNECTION);
            let interface_address = ports.assigns_names.then_some(common.address);
            let public = is_joined.then(|| names::PublicAddresses::start(peers, open_max));
            tokio::spawn(
                Names { status_port: status_port(NodeKind::Compute), interface_address, open_max, table, public }
                    .run(routes),
            );
        }
        pages.set_status({
            let backends = backends.clone();
            move || json!({"backends": backends.iter().flat_map(|b| b.status()).collect::<Vec<_>>()})
        });
        pages.serve(common.at(common.metrics_port)).await?;
        pages.serve_admin(&common.run_dir.join("edge-node.sock"))?;
        let ready = async {
            loop {
                if backends.iter().all(|b| b.any_alive()) {
                    pages.ready();
                } else {
                    pages.not_ready("no front door is alive");
                }
                futures::future::select_all(backends.iter().map(|b| Box::pin(b.changed.notified()))).await;
            }
        };
        tokio::select! {
            () = ready => {}
            () = shutdown.asked() => {}
        }
        pages.not_ready("stopping");
        stop.send_replace(true);
        let bound = Duration::from_millis(common.drain_ms);
        if tokio::time::timeout(bound, forwarding.join_all()).await.is_err() {
            tracing::warn!("connections are cut that didn't end in time");
        }
        Ok(())
    })
}
