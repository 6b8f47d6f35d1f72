//! Runs this zone's nodes of load balancers.
//!
//! A [`node`] is an HAProxy in a network namespace that [`crate::network`] joins to the VPC like an instance. HAProxy
//! lives in the sandbox, so it keeps serving while the compute-node restarts. The compute-node [`checks`] the targets,
//! tracks their [`health`], and gives HAProxy only those that are in service, through its runtime socket. Every other
//! change starts a new [`process`] with a new [`config`], which takes over the listeners.

mod access_logs;
mod certificates;
mod checks;
mod config;
mod escape;
mod functions;
mod health;
mod metrics;
mod node;
mod plan;
mod process;
mod rehearsal;
mod runtime;
mod sample;
mod targets;
mod traffic;

pub use process::{STEP, check_program, run_step};
pub use runtime::fuzz_haproxy;
pub use traffic::report_traffic;

use crate::host::Host;
use anyhow::{Context, Result};
use breakwater_balancer_contract::routes::{HostStatus, NodeSockets};
use breakwater_balancer_contract::targets::{HealthRequest, TargetReport};
use breakwater_compute_contract::{Failure, Response};
use breakwater_meta::records::to_stored;
use breakwater_types::AccountId;
use node::Node;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::task::JoinSet;

#[derive(Default)]
pub struct State {
    /// By the id of the node's interface.
    serving: Mutex<BTreeMap<String, Serving>>,
    /// The nodes that [`recover`] has found and [`run`] has yet to start, by the same id.
    recovered: Mutex<BTreeMap<String, Node>>,
    pub has_nodes: watch::Sender<bool>,
}

/// A node that takes requests.
struct Serving {
    account: AccountId,
    balancer_id: String,
    sockets: NodeSockets,
    targets: Vec<TargetReport>,
    plan: Arc<plan::NodePlan>,
    runtime: runtime::Runtime,
}

/// It has a directory for each node, named after its interface.
fn directory(host: &Host) -> PathBuf {
    let directory = host.settings.common.run_dir.join("balancers");
    std::path::absolute(&directory).unwrap_or(directory)
}

/// Takes over the nodes that outlived the previous compute-node, and removes the others. It runs before the network's
/// first plan, which would otherwise delete their links.
pub async fn recover(host: &Arc<Host>) -> Result<()> {
    let directory = directory(host);
    let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
    let entries = created.and_then(|()| fs::read_dir(&directory)).with_context(|| directory.display().to_string())?;
    let mut plans = plan::read(host);
    for id in entries.flatten().filter_map(|entry| entry.file_name().into_string().ok()) {
        // A node that starts again delivers the access logs of its previous HAProxy.
        let has_logs = plans.get(&id).is_some_and(|plan| plan.balancer.access_logs.is_some());
        let retained: &[&str] = if has_logs { access_logs::SPOOL_FILES } else { &[] };
        match plans.remove(&id).and_then(|plan| Node::recover(host, plan)) {
            Some(node) => drop(host.balancers.recovered.lock().insert(id, node)),
            None => node::remove(host, &id, retained).await,
        }
    }
    Ok(())
}

/// Reconciles until the compute-node stops. If it returns, the compute-node restarts.
pub async fn run(host: Arc<Host>) -> Result<()> {
    let mut changed = host.view.mirror.changed();
    let mut rehearsals = host.rehearsals.changed();
    let mut nodes = host.peers.nodes.changed();
    let mut recovered = std::mem::take(&mut *host.balancers.recovered.lock());
    let (mut tasks, mut senders) = (JoinSet::new(), BTreeMap::new());
    loop {
        changed.mark_unchanged();
        let mut plans = plan::read(&host);
        host.balancers.has_nodes.send_replace(!plans.is_empty());
        let new: Vec<_> = plans.iter().filter(|(id, _)| !senders.contains_key(*id)).collect();
        let new = new.into_iter().filter(|(id, _)| !recovered.contains_key(*id));
        let new: Vec<_> = new.map(|(id, plan)| (id.clone(), Node::new(&host, plan.clone()))).collect();
        for (id, node) in new.into_iter().chain(std::mem::take(&mut recovered)) {
            let sender = watch::Sender::new(plans.get(&id).cloned());
            tasks.spawn(node.run(sender.subscribe()));
            senders.insert(id, sender);
        }
        for (id, sender) in &senders {
            let plan = plans.remove(id);
            sender.send_if_modified(|current| std::mem::replace(current, plan.clone()) != plan);
        }
        tokio::select! {
            result = changed.changed() => result?,
            result = rehearsals.changed() => result?,
            result = nodes.changed() => result?,
            Some(id) = tasks.join_next() => drop(senders.remove(&id?)),
        }
    }
}

pub fn status(host: &Host) -> HostStatus {
    let has_nodes = *host.balancers.has_nodes.borrow();
    let unavailable = has_nodes.then(process::program).and_then(Result::err).map(|error| error.to_string());
    let serving = host.balancers.serving.lock();
    let nodes = serving.values().map(|node| (node.balancer_id.clone(), node.sockets.clone())).collect();
    HostStatus {
        nodes,
        is_cut: breakwater_net::cuts().is_cut(),
        unavailable,
        public: crate::network::ingress::addresses(),
    }
}

pub fn report_health(host: &Host, request: &HealthRequest) -> Response {
    let serving = host.balancers.serving.lock();
    let is_requested =
        |node: &&Serving| node.account == request.account && node.balancer_id == request.load_balancer_id;
    let targets = serving.values().find(is_requested).map(|node| &node.targets);
    if targets.is_none() {
        process::program().map_err(Failure::permanent)?;
    }
    to_stored(&targets).map(Into::into).map_err(Failure::permanent)
}

/// Connects to this host's node of a load balancer on behalf of `source`. The caller checks the security groups.
pub async fn connect(host: &Host, id: &str, source: SocketAddr, destination: SocketAddr) -> io::Result<UnixStream> {
    let directory = {
        let serving = host.balancers.serving.lock();
        serving.values().find(|node| node.balancer_id == id).map(|node| node.sockets.directory.clone())
    };
    let mut stream = runtime::connect(&directory.ok_or(ErrorKind::HostUnreachable)?, NodeSockets::FILE).await?;
    stream.write_all(&breakwater_net::proxy::header(source, destination)).await?;
    Ok(stream)
}
