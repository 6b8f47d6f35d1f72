//! Builds the [`Platform`] that services start from.

use super::START_TIMEOUT;
use super::identities::Identities;
use super::network::Network;
use super::service_groups::ServiceGroups;
use super::stores::Stores;
use crate::blobs;
use crate::faults::controller::ControllerLink;
use crate::gateway::FrontGateway;
use crate::settings::Settings;
use anyhow::{Context, Result};
use breakwater_audit::{DataEvents, Spool, trails};
use breakwater_aws::Call;
use breakwater_aws::audit::{DataCall, Pending};
use breakwater_backup_contract::Restore;
use breakwater_consensus::Group;
use breakwater_control_hosts::FaultGate;
use breakwater_dynamodb as dynamodb;
use breakwater_faults_contract::hosts::CRASH_MARKERS;
use breakwater_meta::Mirror;
use breakwater_metrics::{MetricSender, publish};
use breakwater_rehearsal::Rehearsals;
use breakwater_resources::{Leadership, Platform, Tasks, crash_guard};
use breakwater_types::{Scope, SharedClock};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

/// The platform, and the parts of it that the node needs with their own types.
pub struct Base {
    pub meta_group: Arc<Group>,
    pub platform: Arc<Platform>,
    pub tables: Arc<dynamodb::node::Context>,
    pub spool: Arc<Spool>,
    pub gateway: Arc<FrontGateway>,
    pub controller: Arc<ControllerLink>,
}

impl Base {
    pub async fn start(
        settings: &Settings,
        network: &Network,
        stores: &Stores,
        identities: &Identities,
        clock: &SharedClock,
    ) -> Result<Base> {
        let (Network { transport, meta, .. }, formats) = (network, stores.formats.clone());
        let tasks = start_tasks(settings, network, stores, clock).await?;
        let rehearsals = identities.iam.rehearsals.clone();
        let front = start_tables(settings, network, stores, clock, &rehearsals).await;
        let tables = front.context();
        identities.guard.know_tags({
            let tables = tables.clone();
            move |arn| tables.tags_of(arn)
        });
        let nodes = tables.nodes.clone();
        stores.series.follow_accounts(identities.iam.mirror.clone());
        stores.maintain(settings, meta, &nodes, &tasks);
        let spool = start_spool(settings, network, stores, &front).await?;
        let blobs =
            blobs::start(settings, stores.keys.clone(), transport, meta, nodes.clone(), formats.clone()).await?;
        crate::backup::import_blobs(blobs.clone(), restore(settings)).await?;
        let gateway = Arc::new(FrontGateway {
            front: OnceLock::new(),
            meta: meta.clone(),
            identities: identities.iam.mirror.clone(),
            recorder: spool.clone(),
            clock: clock.clone(),
            secret_keys: identities.iam.keys.clone(),
            region: settings.common.region.clone(),
            sessions: Default::default(),
        });
        let controller = Arc::new(ControllerLink::default());
        let platform = Arc::new(Platform {
            region: settings.common.region.clone(),
            clock: clock.clone(),
            meta: meta.clone(),
            formats,
            transport: transport.clone(),
            groups: Arc::new(ServiceGroups::new(stores, meta.clone(), nodes.clone())),
            nodes,
            control_nodes: settings.control_nodes(),
            blobs,
            secret_keys: identities.iam.keys.clone(),
            authorizer: FaultGate::around(identities.fence.clone(), settings.faults_allowed, settings.is_joined()),
            recorder: spool.clone(),
            tasks,
            gateway: gateway.clone(),
            vpcs: Default::default(),
            queues: Default::default(),
            internal_queues: Arc::default(),
            functions: Arc::default(),
            events: Arc::default(),
            drops: Arc::default(),
            api_faults: Mirror::start(meta.clone(), breakwater_faults_contract::api::PREFIX.into()),
            delays: identities.iam.delays.clone(),
            rehearsals,
            direct_reads: Arc::default(),
            flows: Default::default(),
            flushes: Arc::default(),
            mounts: Default::default(),
            account_cleanups: Default::default(),
        });
        let sender = MetricSender::new(transport.clone(), settings.control_nodes());
        publish(sender, clock.clone(), platform.drops.metrics.clone());
        Ok(Base { meta_group: stores.meta_group.clone(), platform, tables, spool, gateway, controller })
    }
}

fn restore(settings: &Settings) -> Restore {
    Restore::new(&settings.common.data_dir, &settings.common.run_dir)
}

/// No task may run before the counts of crashes are known. The leader's tasks also wait for the end of a restore, during
/// which they would take servers and instances for failed.
async fn start_tasks(settings: &Settings, network: &Network, stores: &Stores, clock: &SharedClock) -> Result<Tasks> {
    let (meta, deadline) = (network.meta.clone(), Instant::now() + START_TIMEOUT);
    let crashes = Mirror::start(meta.clone(), crash_guard::PREFIX.to_vec());
    let is_current = crashes.wait_for(meta.revision(deadline).await?, deadline).await;
    anyhow::ensure!(is_current, "the control store's contents didn't arrive");
    let markers = settings.common.run_dir.join(CRASH_MARKERS);
    crash_guard::start(&markers, meta.clone(), crashes, clock.clone(), stores.formats.clone())
        .context("markers of tasks")?;
    let group = stores.meta_group.clone();
    let restore = restore(settings);
    let is_restored = Arc::new(AtomicBool::new(!restore.is_running()));
    let may_lead = is_restored.clone();
    let term = move || (may_lead.load(Ordering::Relaxed) && group.is_leader()).then(|| group.leader().term);
    let tasks = Tasks::start(meta, Leadership(Arc::new(term)));
    let (group, notified) = (stores.meta_group.clone(), tasks.clone());
    tokio::spawn(async move {
        let mut leader = group.leader();
        restore.finished().await;
        is_restored.store(true, Ordering::Relaxed);
        notified.notify_leader_changed();
        loop {
            leader = group.leader_changed(&leader).await;
            notified.notify_leader_changed();
        }
    });
    Ok(tasks)
}

async fn start_tables(
    settings: &Settings,
    network: &Network,
    stores: &Stores,
    clock: &SharedClock,
    rehearsals: &Arc<Rehearsals>,
) -> dynamodb::node::Front {
    let common = &settings.common;
    let front_settings = dynamodb::node::FrontSettings {
        scope: Arc::new(Scope::new(common.account.clone(), common.region.clone())),
        zone: common.zone.clone(),
        partitions_min: settings.partitions_min,
        scaling: settings.table_scaling,
        expiry_delay: Duration::ZERO,
        clock: clock.clone(),
        formats: stores.formats.clone(),
        kept: None,
        rehearsals: rehearsals.clone(),
    };
    let front = dynamodb::node::Front::start(front_settings, network.transport.clone(), network.meta.clone()).await;
    let group = stores.meta_group.clone();
    tokio::spawn(breakwater_dynamodb_management::reconcile(move || group.is_leader(), front.clone()));
    front
}

/// Starts the local queue of audit events.
async fn start_spool(
    settings: &Settings,
    network: &Network,
    stores: &Stores,
    tables: &dynamodb::node::Front,
) -> Result<Arc<Spool>> {
    let trails = Mirror::start(network.meta.clone(), trails::PREFIX.to_vec());
    // Trails must get the event of the very first data call.
    trails.filled(Instant::now() + START_TIMEOUT).await;
    let describe_table_call = tables.data_calls();
    let describe = move |call: &Call, pending: &Pending| match pending.service {
        "s3" => breakwater_s3::describe(pending),
        "lambda" => breakwater_lambda::describe_data_call(pending),
        "dynamodb" => describe_table_call(call, pending),
        _ => DataCall { parameters: serde_json::Value::Null, api_version: "" },
    };
    let (log, store) = (stores.member.log.clone(), stores.member.store.clone());
    let data_events = DataEvents::start(trails, Arc::new(describe));
    let spool = Spool::start(
        log,
        store,
        network.transport.clone(),
        settings.control_nodes(),
        stores.formats.clone(),
        data_events,
    )?;
    spool.heed(stores.audit.outbox_is_full());
    Ok(spool)
}
