//! Builds a control node, runs it, and ends it in order.

use crate::calls::Counted;
use crate::gateway::FrontGateway;
use crate::health::Health;
use crate::join::MetaLedger;
use crate::members;
use crate::relayed::RelayedHandler;
use crate::services::{self, Endpoints, NodeParts};
use crate::session_keys;
use crate::settings::Settings;
use crate::signing_keys::KeysHandler;
use crate::{account_deletion, blobs, instances};
use anyhow::{Context, Result};
use breakwater_audit::{AuditMetrics, AuditService, DataEvents, Spool, SpoolMetrics, outbox, trails};
use breakwater_aws::Call;
use breakwater_aws::audit::Pending;
use breakwater_blobs::BlobMetrics;
use breakwater_consensus::{
    FirstId, Group, GroupMetrics, Groups, Member, Place, StartError, discard_damaged, is_rebuilding, note_damage,
    raft_id_of,
};
use breakwater_console::Console;
use breakwater_dynamodb as dynamodb;
use breakwater_front::{FrontBuilder, Server};
use breakwater_guard::{Guard, GuardMetrics, Usages};
use breakwater_iam::accounts;
use breakwater_iam::credentials;
use breakwater_iam::last_use as usage;
use breakwater_iam::passwords::root;
use breakwater_identity::{CertificateMetrics, JoinService, Joining, PeerIdentity, load_ca};
use breakwater_kms_contract::store_keys;
use breakwater_meta::formats;
use breakwater_meta::records::{self, NodeRecord};
use breakwater_meta::{MetaClient, MetaMachine, MetaService, Mirror, MirrorMetrics, Op, Txn};
use breakwater_metrics_store::{MetricsService, SeriesMetrics};
use breakwater_net::Listener;
use breakwater_node::{Pages, Shutdown, disk};
use breakwater_resources::{Leadership, Platform, TaskMetrics, Tasks, crash_guard};
use breakwater_signatures::SecretKeys;
use breakwater_transport::{Kind, Transport};
use breakwater_types::formats::{EVENTS, Formats, METRICS};
use breakwater_types::{GroupId, NodeKind, NodeName, Scope};
use futures::future::BoxFuture;
use serde_json::json;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;
use {breakwater_cloudtrail as cloudtrail, breakwater_console as console, breakwater_iam as iam};

/// What a control node waits for at most before it says that it can't start.
const START_MAX: Duration = Duration::from_secs(3_600);
/// How long the other control nodes are asked whether they work without this one.
const OTHERS_WAIT: Duration = Duration::from_secs(5);
const FORMAT_EVERY: Duration = Duration::from_secs(1);

/// Runs the node until it is stopped, or until its storage fails.
pub async fn run(settings: Settings, shutdown: Shutdown) -> Result<()> {
    let health = Arc::new(Health::default());
    tokio::select! {
        stopped = serve(settings, shutdown, health.clone()) => stopped,
        error = disk::failed(|| health.storage_failure()) => Err(error),
    }
}

async fn serve(settings: Settings, shutdown: Shutdown, health: Arc<Health>) -> Result<()> {
    if let Some(how) = dynamodb::BROKEN.or(breakwater_storage::BROKEN) {
        tracing::error!(how, "this node is broken on purpose: it loses data or answers wrongly");
    }
    let common = settings.common.clone();
    let clock = common.clock();
    let pages = Pages::new(json!({"name": common.name, "kind": "control", "zone": common.zone}));
    breakwater_net::set_source(common.address);
    pages.serve(common.at(common.metrics_port)).await.context("metrics port")?;
    pages.serve_admin(&common.run_dir.join("control-node.sock")).context("admin socket")?;
    tokio::select! {
        () = disk::wait_for_space(&common.data_dir, &pages) => {}
        () = shutdown.asked() => return Ok(()),
    }

    let joining = Joining {
        dir: common.identity_dir.clone(),
        identity: PeerIdentity {
            name: common.name.clone(),
            kind: NodeKind::Control,
            zone: common.zone.clone(),
            region: common.region.clone(),
        },
        address: common.address,
        join: vec![],
        clock: clock.clone(),
    };
    let caches = settings.caches.own_addresses().map(|address| address.to_string());
    let names: Vec<String> = settings.front_names.iter().cloned().chain(caches).collect();
    let ca = Arc::new(load_ca(&joining)?.with_front_names(&names)?);
    let certificate = joining.control_credentials(&ca)?;
    tokio::spawn(joining.clone().keep_renewed(certificate.clone(), Some(ca.clone())));

    let transport = Transport::new(certificate.clone(), Default::default());
    for node in common.control.iter().chain(&common.kms) {
        transport.set_address(&node.name, node.address);
    }
    let meta = MetaClient::new(transport.clone(), nearest_first(&common.name, &common.control));
    let (stop, stopping) = tokio::sync::watch::channel(false);
    let ended = |mut stopping: tokio::sync::watch::Receiver<bool>| {
        Box::pin(async move {
            // The sender lives until this node ends.
            let _ = stopping.wait_for(|s| *s).await;
        })
    };
    // Before its own stores are open: it certifies the kms-nodes, which open them.
    let join =
        JoinService::new(&common.identity_dir, common.region.clone(), ca.clone(), Arc::new(MetaLedger(meta.clone())))?;
    let join_listener = Listener::bind(common.at(settings.join_port)).await.context("join port")?;
    {
        let (certificate, ended) = (certificate.clone(), ended(stopping.clone()));
        tokio::spawn(async move { join.serve(join_listener, &certificate, ended).await });
    }
    let tell = |why| pages.not_ready(why);
    let kms: Vec<NodeName> = common.kms.iter().map(|node| node.name.clone()).collect();
    let store_keys = tokio::select! {
        opened = store_keys(&common.identity_dir, &kms, &transport, &tell) => opened?,
        () = shutdown.asked() => return Ok(()),
    };
    let place = Place {
        name: common.name.clone(),
        data_dir: common.data_dir.clone(),
        identity_dir: common.identity_dir.clone(),
        keys: store_keys.clone(),
        first: FirstId::Founding,
        engine: settings.engine,
        power_loss: settings.power_loss,
    };
    let others = common.control.iter().map(|c| c.name.clone()).filter(|name| *name != common.name).collect();
    let others = MetaClient::new(transport.clone(), others);
    // The other groups of control nodes have the same members, and lie in the same stores.
    let work_without_me = move || -> BoxFuture<'static, Result<(), String>> {
        let others = others.clone();
        Box::pin(async move {
            let answer = others.revision(Instant::now() + OTHERS_WAIT).await;
            answer.map(|_| ()).map_err(|e| e.to_string())
        })
    };
    let member = tokio::select! {
        opened = Member::open_or_rebuild(place, &work_without_me, &tell) => opened?,
        () = shutdown.asked() => return Ok(()),
    };
    health.member.get_or_init(|| member.clone());
    let groups = Groups::open(
        member.raft_id,
        transport.clone(),
        member.log.clone(),
        member.store.clone(),
        &[NodeKind::Control],
        Default::default(),
    );
    pages.register(|registry| {
        registry.register_collector(Box::new(CertificateMetrics(certificate.clone())));
        registry.register_collector(Box::new(GroupMetrics::new(&groups)));
    });
    let machine = Arc::new(MetaMachine::default());
    let founders: BTreeMap<u64, NodeName> =
        common.control.iter().map(|c| (raft_id_of(&c.name, 1), c.name.clone())).collect();
    let started = groups.start(GroupId::META, machine.clone(), founders.clone()).await;
    if let Err(e) = &started
        && e.is_damage()
    {
        note_damage(&common.data_dir, &e.to_string())?;
    }
    let meta_group = started?;
    // Known later.
    let endpoints_known: Arc<OnceLock<Endpoints>> = Arc::default();
    pages.set_status({
        let (endpoints, health) = (endpoints_known.clone(), health.clone());
        let (groups, raft_id, data_dir) = (groups.clone(), member.raft_id, common.data_dir.clone());
        move || {
            let name = |id| match id {
                GroupId::AUDIT => "audit",
                GroupId::METRICS => "metrics",
                _ => "meta",
            };
            let mut status = dynamodb::node::status_of(&groups, |id| name(id).to_owned());
            status["raft_id"] = raft_id.into();
            status["rebuilding"] = is_rebuilding(&data_dir).into();
            health.describe(&mut status);
            if let Some((rds, dax, caches)) = endpoints.get() {
                let mut routes = rds.hosts.routes(rds.endpoint.1);
                routes.extend(dax.hosts.routes(dax.endpoint.1));
                routes.extend(caches.hosts.routes(&caches.published));
                status["databases"] = routes.into();
            }
            status
        }
    });
    MetaService::start(meta_group.clone(), machine, &transport, clock.clone());
    let rpc = Listener::bind(common.at(common.rpc_port)).await.context("rpc port")?;
    tokio::spawn(transport.clone().serve(rpc, ended(stopping.clone())));

    let format = Arc::new(Formats::default());
    let audit = AuditService::start(&transport, format.clone(), clock.clone());
    let series = MetricsService::start(&transport, clock.clone());
    let known_formats = Mirror::start(meta.clone(), formats::FORMATS.to_vec());
    formats::follow(known_formats.clone(), format.clone());
    let events = Mirror::start(meta.clone(), outbox::PREFIX.to_vec());
    let access_keys = Mirror::start(meta.clone(), credentials::PREFIX.to_vec());
    let sealing_keys = Mirror::start(meta.clone(), session_keys::PREFIX.to_vec());
    let keys_known = session_keys::Keeper::rotation(meta.clone());
    let identities = Mirror::start(meta.clone(), breakwater_guard::records::PREFIX.to_vec());
    let crashes = Mirror::start(meta.clone(), crash_guard::PREFIX.to_vec());
    let start = async {
        pages.not_ready("waits for a quorum of control nodes");
        let root = credentials::load_first(&common.identity_dir, &meta, &clock, Instant::now() + START_MAX).await?;
        let record = NodeRecord {
            name: common.name.clone(),
            kind: NodeKind::Control,
            zone: common.zone.clone(),
            rpc: SocketAddr::new(common.address, common.rpc_port),
            raft_id: member.raft_id,
        };
        formats::declare(&meta, &common.name, Instant::now() + START_MAX).await?;
        let value = records::to_stored(&record).map_err(anyhow::Error::msg)?;
        let txn = Txn { success: vec![Op::put(records::node_key(&common.name), value)], ..Txn::default() };
        meta.txn(txn, Instant::now() + START_MAX).await?;
        pages.not_ready("waits for the control store's contents");
        session_keys::make_first(&meta, Instant::now() + START_MAX).await?;
        // A control node that lags behind may have filled them: nobody may be refused, or let in, because of that.
        let now = meta.revision(Instant::now() + START_MAX).await?;
        for mirror in [&access_keys, &identities, &known_formats, &sealing_keys, &keys_known, &crashes] {
            let shown = mirror.wait_for(now, Instant::now() + START_MAX).await;
            anyhow::ensure!(shown, "the control store's contents didn't arrive");
        }
        let console_keys = console::keys(&meta, Instant::now() + START_MAX).await?;
        anyhow::Ok((console_keys, root))
    };
    let (console_keys, root) = tokio::select! {
        started = start => started?,
        () = shutdown.asked() => return Ok(()),
    };

    let markers = common.run_dir.join("running-tasks");
    crash_guard::start(&markers, meta.clone(), crashes, clock.clone(), format.clone()).context("markers of tasks")?;
    let keys = Arc::new(SecretKeys::new(credentials::read(&access_keys)));
    tokio::spawn(credentials::follow(access_keys.clone(), keys.clone()));
    session_keys::Keeper {
        group: meta_group.clone(),
        meta: meta.clone(),
        mirror: sealing_keys.clone(),
        rotation: keys_known,
        keys: keys.clone(),
        clock: clock.clone(),
        formats: format.clone(),
        period_s: settings.session_key_period_s,
    }
    .start();
    let handler = KeysHandler {
        group: meta_group.clone(),
        session_keys: sealing_keys,
        mirror: access_keys,
        region: common.region.clone(),
        clock: clock.clone(),
    };
    transport.register(Kind::Keys, &[NodeKind::Dynamo], Arc::new(handler));

    if let Some((account, password)) = root {
        tokio::spawn(root::load_first(meta.clone(), clock.clone(), format.clone(), account, password));
    }
    accounts::serve(&pages, &meta, &clock, &format);
    account_deletion::serve(&pages, &meta, &common.account);
    instances::serve(&pages, &meta, &format, &common.region);
    let scope = Arc::new(Scope::new(common.account.clone(), common.region.clone()));
    let front_settings = dynamodb::node::FrontSettings {
        scope: scope.clone(),
        zone: common.zone.clone(),
        partitions_min: settings.partitions_min,
        expiry_delay: Duration::ZERO,
        clock: clock.clone(),
        formats: format.clone(),
        kept: None,
    };
    let guard = Guard::bounded(identities.clone(), common.region.as_str(), settings.callers.identities_stale_ms_max);
    let usages = Usages::new(guard.clone());
    transport.register(Kind::Usage, &[NodeKind::Dynamo], Arc::new(usage::UsageHandler(usages.clone())));
    tokio::spawn(usage::flush_periodically(usages.clone(), meta.clone(), format.clone(), settings.callers.uses_every));
    let iam = Arc::new(iam::Context {
        meta: meta.clone(),
        mirror: identities.clone(),
        clock: clock.clone(),
        keys: keys.clone(),
        formats: format.clone(),
        issuers: Arc::new(iam::issuers::Issuers::default()),
    });
    let front = dynamodb::node::Front::start(front_settings, transport.clone(), meta.clone()).await;
    guard.know_tags({
        let tables = front.context();
        move |arn| tables.tags_of(arn)
    });
    tokio::spawn({
        let group = meta_group.clone();
        dynamodb::node::reconcile(move || group.is_leader(), front.clone())
    });
    tokio::spawn(raise_format(meta_group.clone(), meta.clone()));
    tokio::spawn(members::follow(meta_group.clone(), front.context().nodes.clone()));
    let keeps = |what, from, start: Start| {
        tokio::spawn(keep_group(what, from, start, format.clone(), front.context().nodes.clone()));
    };
    keeps("audit events", EVENTS, {
        let (audit, groups, founders) = (audit.clone(), groups.clone(), founders.clone());
        Box::new(move || {
            let (audit, groups, founders) = (audit.clone(), groups.clone(), founders.clone());
            Box::pin(async move { audit.start_group(&groups, founders).await })
        })
    });
    keeps("metrics", METRICS, {
        let (series, groups) = (series.clone(), groups.clone());
        Box::new(move || {
            let (series, groups, founders) = (series.clone(), groups.clone(), founders.clone());
            Box::pin(async move { series.start_group(&groups, founders).await })
        })
    });
    tokio::spawn(discard_damaged(common.data_dir.clone(), {
        let (group, audit, series) = (meta_group.clone(), audit.clone(), series.clone());
        move || {
            [Some(&group), audit.group(), series.group()]
                .iter()
                .all(|group| group.is_some_and(|group| group.is_voter()))
        }
    }));
    tokio::spawn(audit.clone().empty_outbox(meta.clone(), events));
    tokio::spawn(audit.clone().tidy(settings.audit_bytes_max));
    tokio::spawn(series.clone().run_compaction(settings.metrics_bytes_max));
    let control: Vec<NodeName> = common.control.iter().map(|c| c.name.clone()).collect();
    let spool = {
        let (log, store) = (member.log.clone(), member.store.clone());
        let (transport, format) = (transport.clone(), format.clone());
        let wanted = Mirror::start(meta.clone(), trails::PREFIX.to_vec());
        // Data calls leave events from the first one on.
        wanted.filled(Instant::now() + START_MAX).await;
        let of_tables = front.data_calls();
        let describe = move |call: &Call, pending: &Pending| match pending.service {
            "s3" => breakwater_s3::describe(pending),
            _ => of_tables(call, pending),
        };
        let data_events = DataEvents::start(wanted, Arc::new(describe));
        Spool::start(log, store, transport, control.clone(), format, data_events)?
    };
    spool.heed(audit.outbox_is_full());
    let hosts = instances::Instances {
        group: meta_group.clone(),
        mirror: identities.clone(),
        keys: keys.clone(),
        recorder: spool.clone(),
        region: common.region.clone(),
        account: common.account.clone(),
        clock: clock.clone(),
        lasts_s: i64::from(settings.instance_credentials_s),
        renewals: instances::Renewals::new(Duration::from_secs(settings.instance_credentials_s.into())),
    };
    transport.register(Kind::Instance, &[NodeKind::Agent], Arc::new(hosts));
    let blobs =
        blobs::start(&settings, store_keys, &transport, &meta, front.context().nodes.clone(), format.clone()).await?;
    health.blobs.get_or_init(|| blobs.clone());
    cloudtrail::exports::serve(&pages, &blobs);
    let group = meta_group.clone();
    let tasks =
        Tasks::start(meta.clone(), Leadership(Arc::new(move || group.is_leader().then(|| group.leader().term))));
    health.tasks.get_or_init(|| tasks.clone());
    let gateway = Arc::new(FrontGateway {
        front: OnceLock::new(),
        meta: meta.clone(),
        identities: identities.clone(),
        recorder: spool.clone(),
        clock: clock.clone(),
        sessions: Default::default(),
    });
    let platform = Arc::new(Platform {
        region: common.region.clone(),
        clock: clock.clone(),
        meta: meta.clone(),
        formats: format.clone(),
        transport: transport.clone(),
        nodes: front.context().nodes.clone(),
        blobs: blobs.clone(),
        secret_keys: keys.clone(),
        authorizer: guard.clone(),
        recorder: spool.clone(),
        tasks: tasks.clone(),
        gateway: gateway.clone(),
        mounts: Default::default(),
    });
    let (series_metrics, audit_metrics) = (SeriesMetrics(series.clone()), AuditMetrics(audit.clone()));
    let console = Console::new(iam.clone(), spool.clone(), common.region.clone(), console_keys);
    let parts = NodeParts { tables: front.context(), iam, guard: guard.clone(), audit, series };
    let endpoints = services::start(&platform, &settings, parts)?;
    endpoints_known.get_or_init(|| endpoints.clone());
    tokio::spawn(health.poll_services(endpoints, tasks.leadership().clone()));
    let usages = Arc::new(Counted::start(&platform, control, usages));

    let (server, door) = {
        let listener = Listener::bind(common.at(settings.front_port)).await.context("front port")?;
        let ready = pages.clone();
        let mut built = None;
        pages.register(|registry| {
            let mut mirrors = front.context().mirrors();
            mirrors.push(("iam", identities));
            registry.register_collector(Box::new(MirrorMetrics(mirrors)));
            registry.register_collector(Box::new(GuardMetrics(guard.clone())));
            registry.register_collector(Box::new(SpoolMetrics(spool.clone())));
            registry.register_collector(Box::new(audit_metrics));
            registry.register_collector(Box::new(TaskMetrics(tasks)));
            registry.register_collector(Box::new(series_metrics));
            registry.register_collector(Box::new(BlobMetrics(blobs.clone())));
            let door = FrontBuilder::new((*scope).clone(), keys, guard, spool, clock, registry)
                .ready(move || ready.is_ready())
                .usage(usages)
                .route(console::PATH, console.route());
            let door = std::mem::take(&mut *platform.mounts.lock()).add_to(door).build();
            built = Some(door);
        });
        let door = built.context("the front door was not built")?;
        console.behind(&door);
        gateway.front.get_or_init(|| Arc::downgrade(&door));
        transport.register(Kind::Front, &[NodeKind::Dynamo], Arc::new(RelayedHandler(door.clone())));
        let tls = Some(certificate.front_server()?);
        (Server::start_behind(common.trusted_proxies, listener, door.clone(), tls)?, door)
    };
    pages.ready();
    tracing::info!(front = %server.local_addr(), "ready");

    shutdown.asked().await;
    pages.not_ready("stopping");
    let bound = Duration::from_millis(common.drain_ms);
    groups.hand_over(Instant::now() + bound / 4).await;
    server.drain(Duration::from_millis(600), bound / 2).await;
    door.idle(bound / 4).await;
    stop.send_replace(true);
    groups.shutdown().await;
    Ok(())
}

type Start = Box<dyn Fn() -> BoxFuture<'static, Result<Arc<Group>, StartError>> + Send + Sync>;

/// Starts this node's replica of a group when every node of the region knows of it, which is from a format on, and keeps its members.
async fn keep_group(what: &'static str, from: u32, start: Start, format: Arc<Formats>, nodes: Arc<Mirror>) {
    while format.active() < from {
        tokio::time::sleep(FORMAT_EVERY / 10).await;
    }
    loop {
        match start().await {
            Ok(group) => return members::follow(group, nodes).await,
            Err(e) => tracing::error!(error = %e, "this node can't keep {what} for now"),
        }
        tokio::time::sleep(FORMAT_EVERY).await;
    }
}

/// Where this node leads the control store, it makes the newest format active that all nodes read.
async fn raise_format(meta_group: Arc<Group>, meta: MetaClient) {
    loop {
        if meta_group.is_leader()
            && let Err(e) = formats::raise(&meta, Instant::now() + Duration::from_secs(2)).await
        {
            tracing::warn!(error = %e, "the format stays as it is for now");
        }
        tokio::time::sleep(FORMAT_EVERY).await;
    }
}

/// This node, then the others.
fn nearest_first(me: &NodeName, control: &[breakwater_node::Named]) -> Vec<NodeName> {
    let mut names: Vec<NodeName> = control.iter().map(|c| c.name.clone()).collect();
    names.sort_by_key(|name| name != me);
    names
}
