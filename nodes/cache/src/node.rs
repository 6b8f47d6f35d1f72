//! Starts a cache-node, runs it, and shuts it down gracefully.

use crate::copies;
use crate::handler::EnginesHandler;
use crate::installed::Installed;
use crate::lease::GrantedLeases;
use crate::limits::ConnectionLimits;
use crate::member::{self, Key};
use crate::metrics::{self, MetricValues, ServerMetrics};
use crate::proxy::Fence;
use crate::relay::Relay;
use crate::settings::Settings;
use anyhow::{Context, Result};
use breakwater_backup_contract::Restore;
use breakwater_bootstrap::JoiningNode;
use breakwater_cache_contract::copies::{COPIES, CopyRecord};
use breakwater_cache_contract::outages::{OUTAGES, PowerOutage};
use breakwater_cache_contract::servers::{CACHES, CacheRecord, Published, Report};
use breakwater_faults_contract::impairments;
use breakwater_identity::Credentials;
use breakwater_metrics::{MetricSender, Minute, publish};
use breakwater_node::{Pages, Shutdown, raise_open_files_limit};
use breakwater_rehearsal::{LIST_PATH, Rehearsals};
use breakwater_supervisor::{Peers, Records, supervise_all};
use breakwater_transport::Kind;
use breakwater_types::{NodeKind, NodeName, SharedClock, Zone};
use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, setrlimit};
use serde_json::json;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{OnceCell, watch};
use tokio::time::Instant;

const START_TIMEOUT: Duration = Duration::from_secs(3_600);

/// A primary that accepts writes.
#[derive(Clone)]
pub struct ActivePrimary {
    pub generation: u64,
    pub fence: Arc<Fence>,
    pub folder: PathBuf,
    /// It is set when the primary steps down.
    pub keeps_connections: Arc<OnceCell<bool>>,
}

/// The state that all members on a host share.
pub struct Host {
    pub me: NodeName,
    pub address: IpAddr,
    zone: Option<Zone>,
    clock: SharedClock,
    outages: Records<PowerOutage>,
    pub caches: Records<CacheRecord>,
    pub copies: Records<CopyRecord>,
    pub peers: Peers,
    pub rehearsals: Arc<Rehearsals>,
    /// The control nodes.
    pub control: Vec<NodeName>,
    pub data: PathBuf,
    pub restore: Restore,
    pub identity: PathBuf,
    pub log: PathBuf,
    pub engines: Arc<Installed>,
    pub certificate: Arc<Credentials>,
    pub limits: ConnectionLimits,
    pub published: Published,
    pub reports: Mutex<BTreeMap<Key, Report>>,
    pub primaries: Mutex<BTreeMap<Key, ActivePrimary>>,
    /// The members' relays, in rehearsal mode.
    pub relays: Mutex<BTreeMap<Key, Weak<Relay>>>,
    pub granted_leases: GrantedLeases,
    pub metric_values: Mutex<MetricValues>,
}

impl Host {
    pub fn folder(&self, key: &Key) -> PathBuf {
        self.data.join(format!("{}-{}", key.0, key.1))
    }

    /// Whether an experiment or a scenario has interrupted the power of the cache's servers in this zone.
    pub fn has_outage(&self, record: &CacheRecord) -> bool {
        let records = self.rehearsals.records(impairments::PREFIX);
        if impairments::is_powered_off(&records, &record.owner, self.zone.as_ref(), self.clock.unix_ms()) {
            return true;
        }
        self.outages.all().iter().any(|outage| {
            outage.owner == record.owner
                && self.zone.as_ref() == Some(&outage.zone)
                && self.clock.unix_ms() < outage.ends_unix_ms
        })
    }
}

pub async fn run(settings: Settings, shutdown: Shutdown) -> Result<()> {
    let common = &settings.common;
    // A core dump of this node would contain data keys, and one of a server, which inherits the limit, its cache.
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).context("disabling core dumps")?;
    let pages = Pages::new(json!({"name": common.name, "kind": "cache", "zone": common.zone}));
    breakwater_net::set_source(common.address);
    pages.serve(common.at(common.metrics_port)).await.context("metrics port")?;
    pages.serve_admin(&common.run_dir.join("cache-node.sock")).context("admin socket")?;
    // Calls are served until the members have stopped, because a stopping primary coordinates its failover with other
    // hosts.
    let (stop, stopping) = watch::channel(false);
    let (stop_calls, calls_stopping) = watch::channel(false);
    let host = tokio::select! {
        started = start(&settings, &pages, calls_stopping) => started?,
        () = shutdown.asked() => return Ok(()),
    };
    let members = tokio::spawn(supervise_members(host, stopping));
    pages.ready();
    tracing::info!("ready");
    shutdown.asked().await;
    pages.not_ready("stopping");
    stop.send_replace(true);
    // Each server stops gracefully, or is killed after its own timeout.
    let _ = members.await;
    stop_calls.send_replace(true);
    Ok(())
}

async fn start(settings: &Settings, pages: &Pages, stopping: watch::Receiver<bool>) -> Result<Arc<Host>> {
    let common = &settings.common;
    let joining = JoiningNode::with_certificate(common, NodeKind::Cache, &[], pages).await?;
    joining.wait_for_control_store(pages).await?;
    let (transport, meta) = (joining.transport.clone(), joining.meta.clone());
    let (caches, peers) = (Records::new(meta.clone(), CACHES), Peers::new(transport.clone(), &meta));
    let rehearsals = Rehearsals::follow(meta.clone());
    pages.action(LIST_PATH, {
        let rehearsals = rehearsals.clone();
        move |_| std::future::ready(Ok(json!(rehearsals.switches())))
    });
    let (copies, outages) = (Records::new(meta.clone(), COPIES), Records::new(meta, OUTAGES));
    for mirror in [&caches.mirror, &copies.mirror, &outages.mirror, &peers.nodes] {
        mirror.filled(Instant::now() + START_TIMEOUT).await;
    }
    let host = Arc::new(Host {
        me: common.name.clone(),
        address: common.address,
        zone: common.zone.clone(),
        clock: common.clock(),
        outages,
        caches,
        copies,
        peers,
        rehearsals,
        control: joining.control.clone(),
        data: common.data_dir.clone(),
        restore: Restore::new(&common.data_dir, &common.run_dir),
        identity: common.identity_dir.clone(),
        log: common.run_dir.with_file_name("log"),
        engines: Installed::start(settings.programs.clone(), &common.data_dir),
        certificate: joining.certificate.clone(),
        limits: ConnectionLimits::new(
            settings.redis_connections_max,
            settings.memcached_connections_max,
            raise_open_files_limit(),
        ),
        published: settings.published,
        reports: Mutex::default(),
        primaries: Mutex::default(),
        relays: Mutex::default(),
        granted_leases: GrantedLeases::default(),
        metric_values: Mutex::default(),
    });
    pages.set_status({
        let host = host.clone();
        move || json!({"members": host.reports.lock().values().collect::<Vec<_>>(), "engines": host.engines.versions()})
    });
    transport.register(Kind::Engines, &[NodeKind::Control, NodeKind::Cache], Arc::new(EnginesHandler(host.clone())));
    pages.register(|registry| registry.register_collector(Box::new(ServerMetrics(host.clone()))));
    let minute = Arc::new(Minute::default());
    publish(MetricSender::new(transport.clone(), joining.control.clone()), common.clock(), minute.clone());
    tokio::spawn(metrics::run(host.clone(), minute));
    tokio::spawn(copies::run(host.clone()));
    crate::region_backup::serve(host.clone(), &common.run_dir)?;
    joining.serve(stopping).await?;
    joining.announce().await?;
    Ok(host)
}

/// Runs a task for each member on this host, until the member is removed or this node stops.
async fn supervise_members(host: Arc<Host>, stopping: watch::Receiver<bool>) {
    let desired = || {
        let assigned = host.caches.all().into_iter().flat_map(|record| {
            let members = record.members.into_iter().filter(|member| member.host == host.me);
            members.map(|member| (record.id.clone(), member.n)).collect::<Vec<_>>()
        });
        // Members that were deleted while this host was down still have files to remove.
        let on_disk = std::fs::read_dir(&host.data).into_iter().flatten().flatten();
        let on_disk = on_disk.filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            let (id, n) = name.rsplit_once('-')?;
            Some((id.to_owned(), n.parse().ok()?))
        });
        assigned.chain(on_disk).collect()
    };
    let supervise = |key: Key| member::supervise(host.clone(), key, stopping.clone());
    supervise_all(host.caches.mirror.changed(), stopping.clone(), desired, supervise).await;
}
