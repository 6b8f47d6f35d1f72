//! Starts a compute-node and its parts. Instances keep running when it stops.

use crate::flushes::{Flushes, LogSource};
use crate::host::{CALL_TIMEOUT, Control, Host};
use crate::sandbox::Sandbox;
use crate::settings::Settings;
use crate::{agent, balancers, functions, images, instances, network, requirements, sessions, snapshots, volumes};
use anyhow::{Context, Result, bail};
use breakwater_balancer_contract::access_logs::FLUSH_GROUP;
use breakwater_balancer_contract::targets::HEALTH_GROUP;
use breakwater_balancer_contract::traffic::TRAFFIC_GROUP;
use breakwater_bootstrap::JoiningNode;
use breakwater_compute_contract::instances::HostReport;
use breakwater_compute_contract::{ControlRequest, NodeRequest, PREFIX, Response, View};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_meta::{Mirror, formats};
use breakwater_metrics::{MetricSender, Minute, publish};
use breakwater_net::idle;
use breakwater_node::{Pages, Shutdown, raise_open_files_limit};
use breakwater_rehearsal::Rehearsals;
use breakwater_supervisor::Peers;
use breakwater_transport::{Handler, Inbound, Kind, Refusal};
use breakwater_types::{Formats, NodeKind};
use bytes::Bytes;
use futures::future::BoxFuture;
use serde_json::json;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

const START_TIMEOUT: Duration = Duration::from_secs(3_600);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// How often the node checks whether programs that were missing have been installed.
const REQUIREMENTS_INTERVAL: Duration = Duration::from_secs(5);

pub async fn run(settings: Settings, sandbox: Result<Sandbox>, shutdown: Shutdown) -> Result<()> {
    let common = settings.common.clone();
    let pages = Pages::new(json!({"name": common.name, "kind": "compute", "zone": common.zone}));
    breakwater_net::set_source(common.address);
    // The connections of a single instance would use up the usual limit.
    raise_open_files_limit();
    pages.serve(common.at(common.metrics_port)).await.context("metrics port")?;
    pages.serve_admin(&common.run_dir.join("compute-node.sock")).context("admin socket")?;
    let (stop, stopping) = watch::channel(false);
    let functions = OnceLock::<Arc<functions::Functions>>::new();
    let flushes = Arc::<Flushes>::default();
    pages.action("/logs/flush", {
        let flushes = flushes.clone();
        move |_| {
            let flushes = flushes.clone();
            async move {
                flushes.run(None).await;
                Ok(serde_json::Value::Null)
            }
        }
    });
    // Running calls need the node's network until they end.
    let drained = async {
        shutdown.asked().await;
        if let Some(functions) = functions.get() {
            functions.drain().await;
        }
        flushes.run(None).await;
    };
    let result = tokio::select! {
        result = serve(settings, sandbox, &pages, stopping, &functions, flushes.clone()) => result,
        () = drained => Ok(()),
    };
    pages.not_ready("stopping");
    stop.send_replace(true);
    result
}

async fn serve(
    settings: Settings,
    sandbox: Result<Sandbox>,
    pages: &Pages,
    stopping: watch::Receiver<bool>,
    started_functions: &OnceLock<Arc<functions::Functions>>,
    flushes: Arc<Flushes>,
) -> Result<()> {
    let joining = JoiningNode::with_certificate(&settings.common, NodeKind::Compute, &[], pages).await?;
    joining.wait_for_control_store(pages).await?;
    joining.serve(stopping).await?;
    joining.announce().await?;
    let control = Control { transport: joining.transport.clone(), nodes: joining.control.clone() };
    let sandbox = wait_for_requirements(&settings, sandbox, &control, pages).await;
    let host = new_host(settings, sandbox, control, &joining, flushes).await?;
    volumes::region_backup::import(&host, pages).await?;
    instances::recover(&host, pages).await?;
    balancers::recover(&host).await?;
    agent::program::remove_unused(&host);
    let mut parts = JoinSet::new();
    parts.spawn(agent::run(host.clone()));
    parts.spawn(instances::run(host.clone()));
    parts.spawn(network::run(host.clone()));
    parts.spawn(balancers::run(host.clone()));
    parts.spawn(volumes::run(host.clone()));
    parts.spawn(volumes::pauses::run(host.clone()));
    parts.spawn(snapshots::run(host.clone()));
    parts.spawn(images::run(host.clone()));
    let functions = functions::start(&host).await?;
    started_functions.get_or_init(|| functions.clone());
    parts.spawn(follow_idleness(host.clone(), functions.environment_count()));
    joining.transport.register(
        Kind::Engines,
        &[NodeKind::Control, NodeKind::Compute],
        Arc::new(ControlHandler(host.clone())),
    );
    sessions::register(&host);
    volumes::region_backup::serve(&host, pages)?;
    pages.action("/functions/retire", {
        let functions = functions.clone();
        move |_| {
            functions.retire_environments();
            std::future::ready(Ok(serde_json::Value::Null))
        }
    });
    let rehearsals = host.rehearsals.clone();
    pages.action(breakwater_rehearsal::LIST_PATH, move |_| std::future::ready(Ok(json!(rehearsals.switches()))));
    pages.set_status({
        let host = host.clone();
        move || {
            let instances: Vec<_> = host.running.borrow().keys().cloned().collect();
            json!({
                "instances": instances,
                "image": images::progress(&host),
                "balancers": balancers::status(&host),
                "environments": *functions.environment_count().borrow(),
            })
        }
    });
    // A host that restarts while the control nodes are down must still run its instances.
    let _ = tokio::time::timeout(CALL_TIMEOUT, report(&host.control, &host.settings, None)).await;
    pages.ready();
    tracing::info!("ready");
    let reported = async {
        report(&host.control, &host.settings, None).await;
        std::future::pending().await
    };
    // The agent restarts the node.
    tokio::select! {
        Some(ended) = parts.join_next() => ended?.and_then(|()| bail!("a part of the node stopped")),
        exited = host.sandbox.exited() => exited.and_then(|()| bail!("the sandbox was killed")),
        never = reported => never,
    }
}

/// The node is idle while it has no instances, load balancers or environments of functions.
async fn follow_idleness(host: Arc<Host>, mut environments: watch::Receiver<usize>) -> Result<()> {
    let (mut instances, mut balancers) = (host.running.subscribe(), host.balancers.has_nodes.subscribe());
    loop {
        idle::set_node_idle(instances.borrow().is_empty() && !*balancers.borrow() && *environments.borrow() == 0);
        tokio::select! {
            changed = instances.changed() => changed?,
            changed = environments.changed() => changed?,
            changed = balancers.changed() => changed?,
        }
    }
}

/// On a machine that can't run instances the node is ready all the same, and RunInstances returns the reason.
async fn wait_for_requirements(
    settings: &Settings,
    sandbox: Result<Sandbox>,
    control: &Control,
    pages: &Pages,
) -> Sandbox {
    let announce = async |problem: String| {
        tracing::warn!(problem, "this host can't run instances");
        functions::refuse(control, &problem);
        let status = json!({"instances": [], "unavailable": problem});
        pages.set_status(move || status.clone());
        pages.ready();
        report(control, settings, Some(problem)).await;
    };
    let sandbox = match sandbox {
        Ok(sandbox) => sandbox,
        Err(error) => {
            announce(format!("{error:#}")).await;
            return std::future::pending().await;
        }
    };
    let mut announced = None;
    loop {
        let Err(error) = requirements::check(settings, &sandbox) else { return sandbox };
        let problem = format!("{error:#}");
        if announced.replace(problem.clone()).as_ref() != Some(&problem) {
            announce(problem).await;
        }
        tokio::time::sleep(REQUIREMENTS_INTERVAL).await;
    }
}

async fn report(control: &Control, settings: &Settings, problem: Option<String>) {
    let (memory_mib, vcpus) = (settings.instances.memory_mib, settings.instances.vcpus);
    let request = ControlRequest::Host(HostReport { memory_mib, vcpus, problem });
    while let Err(error) = control.call::<()>(&request, CALL_TIMEOUT).await {
        tracing::debug!(%error, "failed to report the host's capacity, will retry");
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn new_host(
    settings: Settings,
    sandbox: Sandbox,
    control: Control,
    joining: &JoiningNode,
    flushes: Arc<Flushes>,
) -> Result<Arc<Host>> {
    let mirror = Mirror::start(joining.meta.clone(), PREFIX.to_vec());
    // A control node that lags behind may fill the mirror. The instances and volumes that it lacks would look deleted.
    let deadline = Instant::now() + START_TIMEOUT;
    let revision = joining.meta.revision(deadline).await?;
    anyhow::ensure!(mirror.wait_for(revision, deadline).await, "failed to read EC2's records");
    let active_format = Arc::new(Formats::default());
    let format_mirror = Mirror::start(joining.meta.clone(), formats::FORMATS.to_vec());
    format_mirror.filled(deadline).await;
    formats::follow(format_mirror, active_format.clone());
    // Otherwise a restart would reconfigure load balancers and routers twice.
    let rehearsal_mirror = Mirror::start(joining.meta.clone(), breakwater_rehearsal::PREFIX.into());
    if active_format.active() >= breakwater_types::formats::INTEGRITY {
        rehearsal_mirror.filled(deadline).await;
    }
    let (clock, metrics) = (settings.common.clock(), Arc::new(Minute::default()));
    publish(MetricSender::new(joining.transport.clone(), joining.control.clone()), clock.clone(), metrics.clone());
    Ok(Arc::new(Host {
        name: settings.common.name.clone(),
        settings,
        clock,
        sandbox,
        view: View { mirror },
        control,
        peers: Peers::new(joining.transport.clone(), &joining.meta),
        formats: active_format,
        rehearsals: Rehearsals::follow_mirror(rehearsal_mirror),
        metrics,
        flushes,
        running: watch::Sender::default(),
        instances: Default::default(),
        network: Default::default(),
        balancers: Default::default(),
        volumes: Default::default(),
        images: Default::default(),
        packages: Default::default(),
        metadata: Default::default(),
        agent_program: Default::default(),
    }))
}

struct ControlHandler(Arc<Host>);

impl Handler for ControlHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            if call.from.kind == NodeKind::Compute {
                return volumes::moves::serve(&self.0, call).await;
            }
            let malformed = |error| (Refusal::Malformed, error);
            let response: Response = if call.group == HEALTH_GROUP {
                balancers::report_health(&self.0, &from_message(&call.payload).map_err(malformed)?)
            } else if call.group == TRAFFIC_GROUP {
                balancers::report_traffic(&self.0, &from_message(&call.payload).map_err(malformed)?).await
            } else if call.group == FLUSH_GROUP {
                let source = LogSource::Balancer(from_message(&call.payload).map_err(malformed)?);
                self.0.flushes.run(Some(source)).await;
                Ok(Bytes::new())
            } else {
                match from_message(&call.payload).map_err(malformed)? {
                    NodeRequest::Instance(query) => instances::answer(&self.0, query).await,
                }
            };
            to_stored(&response).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}
