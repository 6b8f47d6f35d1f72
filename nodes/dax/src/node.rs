//! Starts a dax-node, runs it, and shuts it down cleanly.

use crate::cluster::{Host, Node};
use crate::control::Control;
use crate::dynamodb::DynamoDb;
use crate::listener;
use crate::metrics::{self, CacheMetrics, Nodes};
use crate::settings::{Settings, read_dynamos};
use anyhow::{Context, Result};
use breakwater_bootstrap::JoiningNode;
use breakwater_dax_contract::{CLUSTERS, ClusterRecord, LISTS, NodeRequest};
use breakwater_meta::Mirror;
use breakwater_meta::records::{NODES, from_message, from_stored, to_stored};
use breakwater_metrics::{MetricSender, Minute, publish};
use breakwater_net::idle;
use breakwater_node::{Pages, Shutdown};
use breakwater_transport::{Handler, Inbound, Kind, Refusal};
use breakwater_types::{NodeKind, NodeName};
use breakwater_uring::Workers;
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const START_TIMEOUT: Duration = Duration::from_secs(3_600);
/// How often clusters are reconciled and their other nodes are probed.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(1);

pub async fn run(settings: Settings, shutdown: Shutdown) -> Result<()> {
    let common = &settings.common;
    let pages = Pages::new(json!({"name": common.name, "kind": "dax", "zone": common.zone}));
    breakwater_net::set_source(common.address);
    pages.serve(common.at(common.metrics_port)).await.context("metrics port")?;
    pages.serve_admin(&common.run_dir.join("dax-node.sock")).context("admin socket")?;
    let (stop, stopping) = watch::channel(false);
    let clusters = tokio::select! {
        started = start(&settings, &pages, stopping) => started?,
        () = shutdown.asked() => return Ok(()),
    };
    pages.ready();
    tracing::info!("ready");
    tokio::select! {
        () = clusters.follow() => {}
        () = follow_dynamos(&clusters.host.dynamodb) => {}
        () = shutdown.asked() => {}
    }
    pages.not_ready("stopping");
    if let Some(workers) = &clusters.host.workers {
        workers.stop().await;
    }
    stop.send_replace(true);
    Ok(())
}

/// Follows the setting `dynamos`, which changes when a data node is added or removed.
async fn follow_dynamos(dynamodb: &DynamoDb) {
    let mut dynamos = breakwater_node::follow_setting(Vec::new(), read_dynamos);
    while dynamos.changed().await.is_ok() {
        let fronts = dynamos.borrow_and_update().clone();
        if !fronts.is_empty() {
            dynamodb.set_fronts(fronts);
        }
    }
}

/// Applies invalidations from other dax-nodes, and reports which clusters have a node here.
struct NodesHandler(Nodes);

impl Handler for NodesHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let request = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let nodes = self.0.lock().clone();
            if let NodeRequest::Invalidate { cluster, keys } = request
                && let Some(node) = nodes.get(&cluster)
            {
                node.invalidate(&keys);
            }
            let listening = nodes.into_iter().filter(|(_, node)| node.is_listening.load(Ordering::Relaxed));
            let running: Vec<String> = listening.map(|(id, _)| id).collect();
            to_stored(&running).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}

async fn start_workers(settings: &Settings) -> Option<Workers> {
    if !settings.io_uring {
        return None;
    }
    let started = Workers::start(settings.common.threads).await;
    started.inspect_err(|e| tracing::info!(error = %e, "io_uring is unavailable, serving clients with epoll")).ok()
}

async fn start(settings: &Settings, pages: &Pages, stopping: watch::Receiver<bool>) -> Result<Clusters> {
    let common = &settings.common;
    let joining = JoiningNode::with_certificate(common, NodeKind::Dax, &[], pages).await?;
    joining.wait_for_control_store(pages).await?;
    let (transport, meta) = (joining.transport.clone(), joining.meta.clone());
    let mirror = |prefix: &[u8]| Mirror::start(meta.clone(), prefix.to_vec());
    let (clusters, nodes, lists) = (mirror(CLUSTERS), mirror(NODES), mirror(LISTS));
    for mirror in [&clusters, &nodes, &lists] {
        mirror.filled(Instant::now() + START_TIMEOUT).await;
    }
    let host = Host {
        address: common.address,
        published: settings.published,
        nodes,
        me: common.name.clone(),
        unreachable: Mutex::default(),
        missed: Mutex::default(),
        meta,
        control: Control { transport: transport.clone(), nodes: joining.control.clone() },
        dynamodb: DynamoDb::new(&common.identity_dir, settings.dynamos.clone(), common.region.clone(), common.clock())?,
        lists,
        clock: common.clock(),
        certificate: joining.certificate.clone(),
        cache_bytes: settings.cache_mb << 20,
        connections_max: settings.connections_max,
        workers: start_workers(settings).await,
        follows_tables: settings.follow_tables,
    };
    let running = Nodes::default();
    pages.register(|registry| registry.register_collector(Box::new(CacheMetrics(running.clone()))));
    let minute = Arc::new(Minute::default());
    publish(MetricSender::new(transport.clone(), joining.control.clone()), common.clock(), minute.clone());
    tokio::spawn(metrics::run(running.clone(), common.name.clone(), minute));
    pages.set_status({
        let running = running.clone();
        move || json!({"clusters": running.lock().values().map(|node| node.cluster.borrow().name.clone()).collect::<Vec<_>>()})
    });
    transport.register(Kind::Engines, &[NodeKind::Control, NodeKind::Dax], Arc::new(NodesHandler(running.clone())));
    joining.serve(stopping).await?;
    joining.announce().await?;
    Ok(Clusters { me: common.name.clone(), host: Arc::new(host), mirror: clusters, running })
}

struct Clusters {
    me: NodeName,
    host: Arc<Host>,
    /// A mirror of [`CLUSTERS`].
    mirror: Arc<Mirror>,
    running: Nodes,
}

impl Clusters {
    /// Runs a task for each cluster that has a node on this host, and stops it when the node is removed.
    async fn follow(&self) {
        let mut tasks: BTreeMap<String, (watch::Sender<ClusterRecord>, JoinHandle<()>)> = BTreeMap::new();
        let mut changed = self.mirror.changed();
        loop {
            let all = self.mirror.scan_prefix(CLUSTERS);
            let records = all.iter().filter_map(|entry| from_stored::<ClusterRecord>(&entry.value).ok());
            let mine: BTreeMap<String, ClusterRecord> =
                records.filter(|cluster| cluster.nodes.contains(&self.me)).map(|one| (one.id.clone(), one)).collect();
            tasks.retain(|id, (_, task)| {
                let stays = mine.contains_key(id);
                if !stays {
                    task.abort();
                    self.running.lock().remove(id);
                }
                stays
            });
            for (id, cluster) in mine {
                match tasks.get(&id) {
                    Some((current, _)) => {
                        let restarts = current.borrow().restarts != cluster.restarts;
                        current.send_if_modified(|current| {
                            let changes = *current != cluster;
                            *current = cluster;
                            changes
                        });
                        if let Some(node) = self.running.lock().get(&id).filter(|_| restarts) {
                            node.items.clear();
                            node.pages.clear();
                        }
                    }
                    None => {
                        let (sender, receiver) = watch::channel(cluster);
                        let node = Arc::new(Node::new(self.host.clone(), receiver));
                        self.running.lock().insert(id.clone(), node.clone());
                        let runs = async move {
                            tokio::join!(listener::serve(node.clone()), node.follow_tables());
                        };
                        tasks.insert(id, (sender, tokio::spawn(runs)));
                    }
                }
            }
            let others: BTreeSet<NodeName> = tasks
                .values()
                .flat_map(|(cluster, _)| cluster.borrow().nodes.clone())
                .filter(|host| *host != self.me)
                .collect();
            idle::set_node_idle(tasks.is_empty());
            self.host.probe(others).await;
            let _ = tokio::time::timeout(idle::aligned(RECONCILE_INTERVAL), changed.changed()).await;
        }
    }
}
