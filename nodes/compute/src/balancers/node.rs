//! The reconciler of one load balancer's node.

use super::access_logs::Delivery;
use super::certificates::Renewals;
use super::config::{self, Environment, ROOT_DIRECTORY, Servers, backend_name};
use super::functions::FunctionServer;
use super::metrics::{self, Meter};
use super::plan::NodePlan;
use super::process::{self, NAMESPACE_FILE, Process};
use super::rehearsal::Kernel;
use super::runtime::Statistics;
use super::targets::{TargetKey, Targets};
use super::{Serving, certificates, directory};
use crate::host::Host;
use crate::network::{self, Namespace, RunningBalancer};
use anyhow::{Context, Result};
use breakwater_balancer_contract::routes::NodeSockets;
use breakwater_balancer_contract::targets::{Health, TargetKind};
use rustix::mount::{UnmountFlags, unmount};
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

const SAVED_FILE: &str = "node.json";
/// How often the node reads HAProxy's statistics and starts the checks that are due.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const METRICS_INTERVAL: Duration = Duration::from_secs(5);
const START_RETRY_DELAY: Duration = Duration::from_secs(2);
/// A new node waits this long for the first checks, so that it doesn't respond with 503 beside nodes that have targets.
const WARM_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// Other hosts may not accept the packets of a new node yet, so in rehearsal mode too it repeats failed checks this long.
const QUICK_CHECKS_TIME: Duration = Duration::from_secs(10);
/// The user `nobody` among the ids of instances.
const USER_OFFSET: u32 = 65_534;
/// A connection fails after about 3 s without an acknowledgement, so that a request to a dead zone is retried.
pub const PARAMETERS: &[(&str, &str)] = &[("ipv4/tcp_retries2", "3")];

/// What the next compute-node needs to take over a running HAProxy.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Saved {
    generation: u64,
    config: String,
    edge_port: Option<u16>,
    health: Vec<(TargetKey, Health)>,
}

struct Proxy {
    process: Process,
    /// Its configuration without servers.
    config: String,
    edge_port: Option<u16>,
    /// The latest reading. That of a process that is being replaced stays as it was, because its socket is closed.
    statistics: Option<Statistics>,
    meter: Meter,
}

pub struct Node {
    host: Arc<Host>,
    plan: Arc<NodePlan>,
    directory: PathBuf,
    /// With the time at which it was connected to the VPC.
    namespace: Option<(Namespace, Instant)>,
    kernel: Kernel,
    edge_listener: Option<TcpListener>,
    /// None until a target group is for a function.
    functions: Option<FunctionServer>,
    /// None until access logs are on.
    access_logs: Option<Delivery>,
    renewals: Renewals,
    current: Option<Proxy>,
    /// They finish their connections.
    replaced: Vec<Proxy>,
    targets: Targets,
    is_warm: bool,
    saved: Option<Saved>,
    next_start: Instant,
    next_sample: Instant,
}

/// Kills a node's processes and removes all that it had, except the files with these names.
pub async fn remove(host: &Host, interface_id: &str, retained: &'static [&'static str]) {
    host.balancers.serving.lock().remove(interface_id);
    network::disconnect_balancer(host, interface_id);
    let directory = directory(host).join(interface_id);
    let remove = move || -> std::io::Result<()> {
        let processes = process::generations(&directory).into_iter().filter_map(|n| Process::open(&directory, n));
        processes.for_each(|process| process.kill());
        // If it stays mounted, removing it fails.
        let _ = unmount(directory.join(NAMESPACE_FILE), UnmountFlags::DETACH);
        if retained.is_empty() {
            return fs::remove_dir_all(directory);
        }
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else if !retained.iter().any(|name| entry.path().ends_with(name)) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    };
    if let Ok(Err(error)) = tokio::task::spawn_blocking(remove).await
        && error.kind() != ErrorKind::NotFound
    {
        tracing::warn!(interface = interface_id, %error, "failed to remove a load balancer's files, will retry at the next start");
    }
}

impl Node {
    pub fn new(host: &Arc<Host>, plan: Arc<NodePlan>) -> Node {
        let directory = directory(host).join(&plan.interface_id);
        Node {
            host: host.clone(),
            kernel: Kernel::new(&directory),
            directory,
            plan,
            namespace: None,
            edge_listener: None,
            functions: None,
            access_logs: None,
            renewals: Renewals::default(),
            current: None,
            replaced: Vec::new(),
            targets: Targets::default(),
            is_warm: false,
            saved: None,
            next_start: Instant::now(),
            next_sample: Instant::now(),
        }
    }

    /// Returns None unless the node's HAProxy is still running.
    pub fn recover(host: &Arc<Host>, plan: Arc<NodePlan>) -> Option<Node> {
        let mut node = Node::new(host, plan);
        let saved: Saved = serde_json::from_slice(&fs::read(node.directory.join(SAVED_FILE)).ok()?).ok()?;
        let proxy = |process| {
            let meter = Meter::recovered();
            Proxy { process, config: saved.config.clone(), edge_port: saved.edge_port, statistics: None, meter }
        };
        node.current = Some(proxy(Process::open(&node.directory, saved.generation)?));
        for generation in process::generations(&node.directory).into_iter().filter(|n| *n != saved.generation) {
            match Process::open(&node.directory, generation) {
                Some(process) => {
                    process.stop_gracefully();
                    node.replaced.push(proxy(process));
                }
                None => process::remove_files(&node.directory, generation),
            }
        }
        network::add_balancer(host, &node.describe().ok()?);
        (node.targets, node.is_warm) = (Targets::restore(saved.health), true);
        node.publish();
        Some(node)
    }

    /// Reconciles until the plan is None, removes the node, and returns the id of its interface.
    pub async fn run(mut self, plans: watch::Receiver<Option<Arc<NodePlan>>>) -> String {
        let mut removed = plans.clone();
        let is_removed = tokio::select! {
            () = self.serve(plans) => false,
            is_removed = async { removed.wait_for(Option::is_none).await.is_ok() } => is_removed,
        };
        // Otherwise the compute-node is stopping, and HAProxy keeps running.
        if is_removed {
            remove(&self.host, &self.plan.interface_id, &[]).await;
        }
        self.plan.interface_id.clone()
    }

    async fn serve(&mut self, mut plans: watch::Receiver<Option<Arc<NodePlan>>>) {
        let mut last_error = None;
        loop {
            if let Some(plan) = &*plans.borrow_and_update() {
                self.plan = plan.clone();
            }
            let error = self.reconcile().await.err().map(|error| format!("{error:#}"));
            if error.is_some() && error != last_error {
                tracing::warn!(
                    balancer = self.plan.balancer.id,
                    error,
                    "failed to reconcile load balancer, will retry"
                );
                last_error = error;
            }
            let exited = futures::future::OptionFuture::from(self.current.as_ref().map(|proxy| proxy.process.exited()));
            tokio::select! {
                changed = plans.changed() => if changed.is_err() { return },
                () = self.targets.changed(&self.plan) => {}
                Some(()) = exited => {}
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
    }

    async fn reconcile(&mut self) -> Result<()> {
        self.remove_exited();
        let (namespace, connected) = match &self.namespace {
            Some(connected) => connected.clone(),
            None => {
                process::program()?;
                let connected = (self.connect().await?, Instant::now());
                self.namespace.insert(connected).clone()
            }
        };
        let applied = self.kernel.apply(self.plan.mode, &self.directory, &namespace).await;
        let is_strict = self.plan.mode.has_dead_target && connected.elapsed() > QUICK_CHECKS_TIME;
        self.serve_functions(&namespace).await?;
        self.targets.update(&self.host, &self.plan, &namespace, is_strict);
        self.deliver_access_logs();
        let renewed = self.renewals.poll(&self.host, &self.directory, &self.plan.balancer);
        // If a new configuration fails, the current process still follows the targets.
        let started = self.start_if_needed().await;
        self.update_servers().await?;
        self.is_warm |= self.targets.have_results() || connected.elapsed() > WARM_UP_TIMEOUT;
        self.publish();
        if Instant::now() >= self.next_sample {
            self.sample().await?;
        }
        self.save().and(started).and(applied).and(renewed)
    }

    async fn serve_functions(&mut self, namespace: &Namespace) -> Result<()> {
        if let Some(server) = &self.functions {
            server.plan.send_replace(self.plan.clone());
        } else if self.plan.groups.values().any(|group| group.kind != TargetKind::Servers) {
            let started = FunctionServer::start(self.host.clone(), self.plan.clone(), namespace).await;
            self.functions = Some(started.context("failed to listen for the requests to functions")?);
        }
        Ok(())
    }

    fn deliver_access_logs(&mut self) {
        if let Some(delivery) = &self.access_logs {
            delivery.plan.send_replace(self.plan.clone());
        } else if self.plan.balancer.access_logs.is_some() {
            self.access_logs = Some(Delivery::start(self.host.clone(), self.plan.clone(), self.directory.clone()));
        }
    }

    fn remove_exited(&mut self) {
        if let Some(proxy) = self.current.take_if(|proxy| proxy.process.has_exited()) {
            tracing::warn!(balancer = self.plan.balancer.id, "HAProxy exited, starting it again");
            self.host.balancers.serving.lock().remove(&self.plan.interface_id);
            self.replaced.push(proxy);
        }
        for proxy in self.replaced.extract_if(.., |proxy| proxy.process.has_exited()) {
            process::remove_files(&self.directory, proxy.process.generation);
        }
    }

    fn describe(&self) -> Result<RunningBalancer> {
        let namespace = self.directory.join(NAMESPACE_FILE);
        let (account, interface_id) = (self.plan.balancer.account.clone(), self.plan.interface_id.clone());
        Ok(RunningBalancer { account, interface_id, inode: fs::metadata(&namespace)?.ino(), namespace })
    }

    async fn connect(&self) -> Result<Namespace> {
        fs::create_dir_all(self.directory.join(ROOT_DIRECTORY))
            .with_context(|| self.directory.display().to_string())?;
        let namespace = Namespace::open_or_create(self.directory.join(NAMESPACE_FILE)).await?;
        namespace.set_parameters(PARAMETERS).await?;
        network::connect_balancer(&self.host, &self.describe()?).await?;
        Ok(namespace)
    }

    async fn start_if_needed(&mut self) -> Result<()> {
        let settings = &self.host.settings;
        let (address, user) = (settings.common.address, self.host.sandbox.first_instance_id() + USER_OFFSET);
        // The region's AWS endpoint is at the edge.
        let edge = (!address.is_loopback() && network::ingress::port().is_none()).then(|| settings.network.api.ip());
        let environment = Environment { user, edge, has_rehearsed: self.kernel.has_rehearsed };
        let rendered = config::render(&self.plan, environment, &Servers::new());
        let versions = certificates::version_comments(&self.directory, &self.plan.balancer);
        let is_current = |proxy: &Proxy| proxy.config.strip_suffix(&versions) == Some(&rendered);
        if self.current.as_ref().is_some_and(is_current) || Instant::now() < self.next_start {
            return Ok(());
        }
        certificates::remove_unused(&self.directory, &self.plan.balancer).context("failed to remove a certificate")?;
        let fetched = certificates::fetch_missing(&self.host, &self.directory, &self.plan.balancer).await;
        fetched.inspect_err(|_| self.next_start = Instant::now() + START_RETRY_DELAY)?;
        let config = rendered + &certificates::version_comments(&self.directory, &self.plan.balancer);
        if environment.edge.is_some() && self.edge_listener.is_none() {
            self.edge_listener = Some(TcpListener::bind((address, 0)).context("failed to listen for the edge")?);
        }
        let listener = self.edge_listener.as_ref();
        let edge_port = listener.map(TcpListener::local_addr).transpose()?.map(|bound| bound.port());
        let complete = config::render(&self.plan, environment, &self.targets.in_service(&self.plan));
        let previous = self.current.as_ref().map(|proxy| &proxy.process);
        let started = Process::start(&self.host.sandbox, &self.directory, &complete, listener, previous).await;
        let process = started.inspect_err(|_| self.next_start = Instant::now() + START_RETRY_DELAY)?;
        // This is the last chance to read the previous process. If it fails, a few seconds of metrics are lost.
        let _ = self.sample().await;
        let previous =
            self.current.replace(Proxy { process, config, edge_port, statistics: None, meter: Meter::default() });
        let saved = self.save();
        if let Some(previous) = previous {
            previous.process.stop_gracefully();
            self.replaced.push(previous);
        }
        saved
    }

    /// Makes HAProxy's enabled servers those that are in service.
    async fn update_servers(&mut self) -> Result<()> {
        let Some(proxy) = &mut self.current else { return Ok(()) };
        let runtime = &proxy.process.runtime;
        let mut statistics = runtime.statistics().await?;
        for (key, server) in &statistics.servers {
            let before = proxy.statistics.as_ref().and_then(|previous| previous.servers.get(key));
            if !self.plan.mode.has_dead_target && server.failures > before.map_or(0, |before| before.failures) {
                self.targets.suspect(&key.0, key.1);
            }
        }
        let mut has_changed = false;
        for (group, desired) in self.plan.groups.values().zip(self.targets.in_service(&self.plan).into_values()) {
            let backend = backend_name(&group.id);
            if !statistics.connection_errors.contains_key(&backend) {
                continue;
            }
            // Servers are enabled first, so that a group that changes all of them is never empty.
            for address in &desired {
                let server = statistics.servers.get(&(backend.clone(), *address));
                if server.is_none() {
                    let arguments = config::server_arguments(&self.plan, group, *address);
                    runtime.add_server(&backend, *address, &arguments).await?;
                }
                if server.is_none_or(|server| !server.is_enabled) {
                    runtime.enable_server(&backend, *address, group.stickiness_s.is_some()).await?;
                }
            }
            let unused = statistics.servers.iter().filter(|(key, _)| key.0 == backend && !desired.contains(&key.1));
            for ((_, address), server) in unused {
                if server.is_enabled {
                    runtime.disable_server(&backend, *address).await?;
                    has_changed = true;
                } else if server.requests == 0 {
                    runtime.try_delete_server(&backend, *address).await?;
                } else if self.targets.must_close(group, *address) {
                    runtime.close_connections(&backend, *address).await?;
                }
            }
        }
        if has_changed {
            // A server may have taken a request since the first reading.
            let current = runtime.statistics().await?;
            for (key, server) in &mut statistics.servers {
                server.requests = current.servers.get(key).map_or(0, |current| current.requests);
            }
        }
        proxy.statistics = Some(statistics);
        Ok(())
    }

    async fn sample(&mut self) -> Result<()> {
        let Some(proxy) = &mut self.current else { return Ok(()) };
        self.next_sample = Instant::now() + METRICS_INTERVAL;
        let statistics = proxy.process.runtime.statistics().await?;
        let totals = proxy.process.runtime.variables(&metrics::variables(&self.plan)).await?;
        proxy.meter.publish(&self.host, &self.plan, totals, &statistics, &self.targets.counts());
        Ok(())
    }

    fn publish(&self) {
        let Some(current) = self.current.as_ref().filter(|_| self.is_warm) else { return };
        let readings = || self.replaced.iter().chain([current]).filter_map(|proxy| proxy.statistics.as_ref());
        let targets = self.targets.reports(&self.plan, |key| {
            let requests =
                readings().filter_map(|statistics| statistics.servers.get(key)).map(|server| server.requests);
            // Before the first reading, no target may pass for drained.
            requests.sum::<u32>() + u32::from(current.statistics.is_none())
        });
        let serving = Serving {
            account: self.plan.balancer.account.clone(),
            balancer_id: self.plan.balancer.id.clone(),
            sockets: NodeSockets {
                directory: self.directory.clone(),
                port: current.edge_port.or_else(network::ingress::port),
            },
            targets,
            plan: self.plan.clone(),
            runtime: current.process.runtime.clone(),
        };
        self.host.balancers.serving.lock().insert(self.plan.interface_id.clone(), serving);
    }

    fn save(&mut self) -> Result<()> {
        let Some(proxy) = &self.current else { return Ok(()) };
        let (generation, config) = (proxy.process.generation, proxy.config.clone());
        let saved = Saved { generation, config, edge_port: proxy.edge_port, health: self.targets.save() };
        if self.saved.as_ref() != Some(&saved) {
            let (path, temporary) = (self.directory.join(SAVED_FILE), self.directory.join("node.new"));
            let written =
                fs::write(&temporary, serde_json::to_vec(&saved)?).and_then(|()| fs::rename(temporary, &path));
            written.with_context(|| format!("failed to write {}", path.display()))?;
            self.saved = Some(saved);
        }
        Ok(())
    }
}
