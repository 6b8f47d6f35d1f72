//! Builds a data node, runs it, and ends it in order.

use crate::keys;
use crate::registration::{REMOVED, Refusal, deregistered, register, wait_while_removed};
use crate::relay::ToControlNodes;
use crate::settings::Settings;
use crate::usage;
use anyhow::{Context, Result};
use breakwater_accounts_contract::{AccountFence, SyncHandler};
use breakwater_audit::{DataEvents, Spool, SpoolMetrics, trails};
use breakwater_consensus::{FirstId, GroupMetrics, Groups, Member, Place, discard_damaged, is_rebuilding};
use breakwater_dynamodb::node::{Front, FrontSettings, IndexMetrics, Replicas, work_without_me};
use breakwater_faults_contract::api;
use breakwater_front::{FrontBuilder, Server};
use breakwater_guard::{Guard, GuardMetrics, Usages};
use breakwater_iam_contract::DelayedAuthorizer;
use breakwater_identity::{CertificateMetrics, Joining, PeerIdentity};
use breakwater_kms_contract::{remove_legacy_key, store_keys};
use breakwater_meta::formats::{self, FormatError};
use breakwater_meta::records::NodeRecord;
use breakwater_meta::{MetaClient, Mirror, MirrorMetrics, removed};
use breakwater_metrics::{MetricSender, Minute, publish};
use breakwater_net::Listener;
use breakwater_node::{Pages, Shutdown, disk};
use breakwater_rehearsal::Rehearsals;
use breakwater_replicas::{Exporter, detect_rollback, restore_and_recover, restore_disk_id};
use breakwater_signatures::DerivedKeys;
use breakwater_storage::Engine;
use breakwater_topology::api_faults;
use breakwater_transport::{Kind, Transport};
use breakwater_types::{Formats, NodeKind, NodeName, Scope, SharedClock};
use serde_json::json;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

/// These need KMS, the storage of backups, or AWS Config's enforced rules, which only control nodes can reach.
const BY_CONTROL_NODES: &[&str] = &[
    "CreateBackup",
    "CreateTable",
    "DeleteBackup",
    "DescribeBackup",
    "DescribeExport",
    "DescribeImport",
    "ExportTableToPointInTime",
    "ImportTable",
    "ListBackups",
    "ListExports",
    "ListImports",
    "RestoreTableFromBackup",
    "RestoreTableToPointInTime",
    "TagResource",
    "UntagResource",
    "UpdateContinuousBackups",
    "UpdateTable",
];

const START_MAX: Duration = Duration::from_secs(3_600);
/// A node that has run before goes on without the control store after this.
const CONTROL_STORE_WAIT: Duration = Duration::from_secs(1);
/// How long a node that never heard of trails waits for them before it serves.
const TRAILS_WAIT: Duration = Duration::from_secs(10);

/// Runs the node until it is stopped, or until its storage fails.
pub async fn run(settings: Settings, shutdown: Shutdown) -> Result<()> {
    let opened: OnceLock<Member> = OnceLock::new();
    tokio::select! {
        stopped = serve(settings, shutdown, &opened) => stopped,
        error = disk::failed(|| opened.get()?.failure()) => Err(error),
    }
}

async fn serve(settings: Settings, shutdown: Shutdown, opened: &OnceLock<Member>) -> Result<()> {
    let pages = Pages::new(json!({"name": settings.common.name, "kind": "dynamo", "zone": settings.common.zone}));
    if let Some(how) = breakwater_dynamodb::BROKEN.or(breakwater_storage::BROKEN) {
        tracing::error!(how, "this node is broken on purpose: it loses data or answers wrongly");
    }
    if breakwater_front::UNCHECKED {
        tracing::error!("this node is for a benchmark only: it checks neither signatures nor policies");
    }
    let common = &settings.common;
    breakwater_net::set_source(common.address);
    pages.serve(common.at(common.metrics_port)).await.context("metrics port")?;
    pages.serve_admin(&common.run_dir.join("dynamo-node.sock")).context("admin socket")?;
    let node = tokio::select! {
        started = start(&settings, &pages, opened) => started?,
        () = shutdown.asked() => return Ok(()),
    };
    tracing::info!(front = %node.server.local_addr(), "ready");
    let is_removed = tokio::select! {
        () = shutdown.asked() => false,
        () = deregistered(&node.nodes, &node.refusal) => true,
    };
    pages.not_ready("stopping");
    let bound = Duration::from_millis(settings.common.drain_ms);
    node.groups.hand_over(Instant::now() + bound / 4).await;
    node.server.drain(Duration::from_millis(600), bound / 2).await;
    node.stop.send_replace(true);
    node.groups.shutdown().await;
    // After its restart, the node waits until it is added again.
    anyhow::ensure!(!is_removed, REMOVED);
    Ok(())
}

struct Running {
    groups: Arc<Groups>,
    nodes: Arc<Mirror>,
    refusal: Refusal,
    server: Server,
    stop: tokio::sync::watch::Sender<bool>,
}

async fn start(settings: &Settings, pages: &Pages, opened: &OnceLock<Member>) -> Result<Running> {
    let common = settings.common.clone();
    disk::wait_for_space(&common.data_dir, pages).await;
    let clock = common.clock();
    let joining = Joining {
        dir: common.identity_dir.clone(),
        identity: PeerIdentity {
            name: common.name.clone(),
            kind: NodeKind::Dynamo,
            zone: common.zone.clone(),
            region: common.region.clone(),
        },
        address: common.address,
        join: common.join.iter().map(|j| (j.name.clone(), j.address)).collect(),
        clock: clock.clone(),
    };
    pages.not_ready("waits for a control node to certify this host");
    let certificate = joining.credentials().await?;
    tokio::spawn(joining.keep_renewed(certificate.clone(), None));

    let transport = Transport::new(certificate.clone(), Default::default());
    for node in common.control.iter().chain(&common.kms) {
        transport.set_address(&node.name, node.address);
    }
    let control: Vec<NodeName> = common.control.iter().map(|c| c.name.clone()).collect();
    let meta = MetaClient::new(transport.clone(), control.clone());
    let refusal = Refusal { transport: transport.clone(), control: control.clone() };
    wait_while_removed(&meta, &refusal, pages).await;
    let scope = Arc::new(Scope::new(common.account.clone(), common.region.clone()));
    let formats = Arc::new(Formats::default());
    let front_settings = FrontSettings {
        scope: scope.clone(),
        zone: common.zone.clone(),
        partitions_min: settings.partitions_min,
        scaling: settings.table_scaling,
        expiry_delay: settings.expiry_delay,
        clock: clock.clone(),
        formats: formats.clone(),
        kept: None,
        rehearsals: Arc::default(),
    };
    let kms: Vec<NodeName> = common.kms.iter().map(|node| node.name.clone()).collect();
    let store_keys = store_keys(&common.identity_dir, &kms, &transport, &|why| pages.not_ready(why)).await?;
    let place = Place {
        name: common.name.clone(),
        data_dir: common.data_dir.clone(),
        identity_dir: common.identity_dir.clone(),
        keys: store_keys,
        first: FirstId::Random,
        engine: settings.engine,
        power_loss: settings.power_loss,
    };
    let work_without_me = {
        let (settings, transport, meta) = (front_settings.clone(), transport.clone(), meta.clone());
        move || work_without_me(settings.clone(), transport.clone(), meta.clone())
    };
    restore_disk_id(&common)?;
    let member = Member::open_or_rebuild(place, &work_without_me, &|why| pages.not_ready(why)).await?;
    opened.get_or_init(|| member.clone());
    remove_legacy_key(&common.identity_dir)?;
    let groups = Groups::open(
        member.raft_id,
        transport.clone(),
        member.log.clone(),
        member.store.clone(),
        &[NodeKind::Dynamo],
        Default::default(),
    );
    pages.register(|registry| {
        registry.register_collector(Box::new(CertificateMetrics(certificate.clone())));
        registry.register_collector(Box::new(GroupMetrics::new(&groups)));
    });
    // A node that skips its syncs on purpose must get as far as losing data.
    if breakwater_storage::BROKEN.is_none() {
        detect_rollback(&common, &member, &groups, &transport).await;
    }
    member.watch_damage(&groups);
    restore_and_recover(&common, groups.clone(), pages, |_| Ok(Vec::new())).await?;
    let exporter = Exporter::start(&common, &member, &groups, &transport);
    breakwater_backup_contract::serve(&common.run_dir, move || {
        let mut session = exporter.session();
        Box::new(move |request, output| session.handle(request, output))
    })?;
    let keys = Arc::new(DerivedKeys::default());
    keys::load(&*member.store, &keys);
    tokio::spawn(keys::follow(transport.clone(), control.clone(), member.store.clone(), keys.clone()));

    let states = Mirror::start_kept(meta.clone(), removed::NODE_STATES.to_vec(), member.store.clone(), clock.clone());
    removed::refuse(states, transport.clone());
    let (stop, mut stopping) = tokio::sync::watch::channel(false);
    let rpc = Listener::bind(common.at(common.rpc_port)).await.context("rpc port")?;
    tokio::spawn(transport.clone().serve(
        rpc,
        Box::pin(async move {
            // The sender lives until this node ends.
            let _ = stopping.wait_for(|s| *s).await;
        }),
    ));

    // What a node that has run before kept of the control store is enough to begin with.
    pages.not_ready("waits for the control store");
    let rehearsals = Rehearsals::follow(meta.clone());
    let front_settings =
        FrontSettings { kept: Some(member.store.clone()), rehearsals: rehearsals.clone(), ..front_settings };
    let front = Front::start(front_settings, transport.clone(), meta.clone()).await;
    let identities = Mirror::start_kept(
        meta.clone(),
        breakwater_guard::records::PREFIX.to_vec(),
        member.store.clone(),
        clock.clone(),
    );
    identities.filled(Instant::now() + START_MAX).await;
    let guard = Guard::bounded(identities.clone(), common.region.as_str(), settings.callers.identities_stale_ms_max);
    guard.know_tags({
        let tables = front.context();
        move |arn| tables.tags_of(arn)
    });
    let usages = Usages::new(guard.clone());
    let delayed = DelayedAuthorizer::new(guard.clone(), rehearsals.clone());
    let fence = AccountFence::new(delayed.clone(), identities.clone());
    let region = common.region.clone();
    let sync = SyncHandler { fence: fence.clone(), credentials: keys.clone(), region, clock: clock.clone() };
    transport.register(Kind::Keys, &[NodeKind::Control], Arc::new(sync));
    let record = NodeRecord {
        name: common.name.clone(),
        kind: NodeKind::Dynamo,
        zone: common.zone.clone(),
        rpc: SocketAddr::new(common.address, common.rpc_port),
        raft_id: member.raft_id,
        is_draining: false,
    };
    let context = front.context();
    follow_formats(&common.name, &meta, &member.store, &clock, formats.clone()).await?;
    register(record, context.nodes.clone(), meta.clone()).await?;
    let meta_of_trails = meta.clone();
    let faults = api_faults::follow(Mirror::start(meta.clone(), api::PREFIX.into()));
    pages.action(breakwater_rehearsal::LIST_PATH, {
        let rehearsals = rehearsals.clone();
        move |_| std::future::ready(Ok(json!(rehearsals.switches())))
    });
    pages.action(api::LIST_PATH, {
        let (faults, clock) = (faults.clone(), clock.clone());
        move |_| std::future::ready(Ok(json!(faults.active(clock.unix_ms()))))
    });
    let replicas = Replicas::start(groups.clone(), &transport, meta, &context, clock.clone(), formats.clone());
    pages.register(|registry| registry.register_collector(Box::new(IndexMetrics::new(&replicas))));
    pages.register(|registry| registry.register_collector(Box::new(replicas.throughput_metrics())));
    pages.register(|registry| replicas.register_move_metrics(registry));
    let minute = Arc::new(Minute::default());
    publish(MetricSender::new(transport.clone(), control.clone()), clock.clone(), minute.clone());
    replicas.report_consumption(minute);
    tokio::spawn(usage::tell(
        usages.clone(),
        transport.clone(),
        control.clone(),
        formats.clone(),
        settings.callers.uses_every,
    ));
    let (active, spooling) = (formats.clone(), formats);
    context.router.serve_locally(replicas.clone());
    let (tables, whole) = (context.tables.clone(), replicas.clone());
    tokio::spawn(discard_damaged(common.data_dir.clone(), move || whole.has_all(&tables)));
    pages.action("/faults/stale", {
        let replicas = replicas.clone();
        move |body| std::future::ready(replicas.make_stale(&body))
    });
    let data_dir = common.data_dir.clone();
    let reported = groups.clone();
    pages.set_status(move || {
        let mut status = replicas.status();
        status["problems"] = reported.problems().into();
        status["raft_id"] = member.raft_id.into();
        status["control_store"] = context.mirror_status();
        status["format"] = active.active().into();
        status["rebuilding"] = is_rebuilding(&data_dir).into();
        status
    });

    pages.not_ready("waits for signing keys");
    while !keys_of_today(&keys, &clock) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let trails = Mirror::start_kept(meta_of_trails, trails::PREFIX.to_vec(), member.store.clone(), clock.clone());
    // Data calls leave events from the first one on; what a node has kept is enough to begin with.
    if !trails.filled(Instant::now() + TRAILS_WAIT).await {
        tracing::warn!("no control node has told of trails yet: until one does, data calls leave no events");
    }
    let data_events = DataEvents::start(trails.clone(), front.data_calls());
    let relay = Arc::new(ToControlNodes::new(transport.clone(), control.clone()));
    let (log, store) = (member.log.clone(), member.store.clone());
    let spool = Spool::start(log, store, transport.clone(), control, spooling, data_events)?;
    let listener = Listener::bind(common.at(settings.front_port)).await.context("front port")?;
    let ready = pages.clone();
    let mut built = None;
    pages.register(|registry| {
        let mut mirrors = front.context().mirrors();
        mirrors.push(("iam", identities));
        mirrors.push(("trails", trails));
        registry.register_collector(Box::new(MirrorMetrics(mirrors)));
        registry.register_collector(Box::new(GuardMetrics(guard.clone())));
        registry.register_collector(Box::new(SpoolMetrics(spool.clone())));
        built = Some(
            FrontBuilder::new((*scope).clone(), keys, fence, spool, clock, registry)
                .ready(move || ready.is_ready())
                .usage(usages)
                .faults(faults)
                .rehearsals(rehearsals)
                .key_check(move |call, service| delayed.check_access_key(call, service))
                .mount(breakwater_dynamodb_management::service(), front.context())
                .mount(breakwater_dynamodb::streams_service(), front.context())
                .others(relay, BY_CONTROL_NODES)
                .build(),
        );
    });
    let door = built.context("the front door was not built")?;
    breakwater_topology::samples::serve(&transport, &door, &groups);
    let server = Server::start_behind(common.trusted_proxies, listener, door, Some(certificate.front_server()?))?;
    let routing = front.context();
    server.prefer_node(move || routing.router.preferred_node());
    pages.ready();
    Ok(Running { groups, nodes: front.context().nodes.clone(), refusal, server, stop })
}

/// Refused where the region has moved on to a format that this build doesn't read. A node that has run before starts
/// on what it kept, and declares itself when the control store is there.
async fn follow_formats(
    me: &NodeName,
    meta: &MetaClient,
    store: &Arc<dyn Engine>,
    clock: &SharedClock,
    active: Arc<Formats>,
) -> Result<()> {
    let known = Mirror::start_kept(meta.clone(), formats::FORMATS.to_vec(), store.clone(), clock.clone());
    let has_run = formats::is_readable(&known)?;
    let wait = if has_run { CONTROL_STORE_WAIT } else { START_MAX };
    match formats::declare(meta, me, Instant::now() + wait).await {
        Ok(()) => {}
        Err(FormatError::Meta(e)) if has_run => {
            tracing::warn!(error = %e, "the control store is away: on with the format that was kept");
            let (meta, me) = (meta.clone(), me.clone());
            tokio::spawn(async move {
                loop {
                    match formats::declare(&meta, &me, Instant::now() + START_MAX).await {
                        Ok(()) => return,
                        Err(FormatError::Meta(e)) => tracing::warn!(error = %e, "what this build reads isn't declared"),
                        // What it can't read its replicas refuse, and stop.
                        Err(e) => return tracing::error!(error = %e, "this build is too old"),
                    }
                }
            });
        }
        Err(e) => return Err(e.into()),
    }
    formats::follow(known, active);
    Ok(())
}

/// Keys kept from before a long rest are of days that are over.
fn keys_of_today(keys: &DerivedKeys, clock: &SharedClock) -> bool {
    let Ok(now) = time::OffsetDateTime::from_unix_timestamp(clock.unix_s()) else { return false };
    let today = format!("{:04}{:02}{:02}", now.year(), u8::from(now.month()), now.day());
    keys.last_date().is_some_and(|last| last >= today)
}
