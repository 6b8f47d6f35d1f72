//! This node's replicas of the control store, the audit events and the metrics.

use super::network::Network;
use crate::backup;
use crate::health::Health;
use crate::members;
use crate::settings::Settings;
use anyhow::{Context, Result};
use breakwater_audit::{AuditService, outbox};
use breakwater_consensus::{
    FirstId, Group, GroupMetrics, Groups, Member, Place, StartError, discard_damaged, is_rebuilding, note_damage,
    raft_id_of,
};
use breakwater_identity::CertificateMetrics;
use breakwater_kms_contract::store_keys;
use breakwater_meta::{MetaClient, MetaMachine, MetaService, Mirror, formats, removed};
use breakwater_metrics_store::MetricsService;
use breakwater_net::Listener;
use breakwater_node::Pages;
use breakwater_replicas::{Exporter, detect_rollback, restore_and_recover, restore_disk_id};
use breakwater_resources::{Pass, Task, TaskError, Tasks};
use breakwater_storage::KeyProvider;
use breakwater_types::formats::{EVENTS, Formats, METRICS};
use breakwater_types::{GroupId, NodeKind, NodeName, SharedClock};
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long to wait for proof that the other control nodes work without this one.
const QUORUM_CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const FORMAT_POLL_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub struct Stores {
    pub member: Member,
    /// Wraps the keys that the stores are encrypted with.
    pub keys: Arc<dyn KeyProvider>,
    pub groups: Arc<Groups>,
    pub meta_group: Arc<Group>,
    pub audit: Arc<AuditService>,
    pub series: Arc<MetricsService>,
    pub formats: Arc<Formats>,
    /// What `formats` follows.
    pub formats_mirror: Arc<Mirror>,
    founders: BTreeMap<u64, NodeName>,
}

/// Opens the files, or rebuilds them if they are damaged and the other nodes have a quorum.
async fn open_member(settings: &Settings, network: &Network, pages: &Pages) -> Result<(Member, Arc<dyn KeyProvider>)> {
    let (common, transport) = (&settings.common, &network.transport);
    let report = |reason| pages.not_ready(reason);
    let kms: Vec<NodeName> = common.kms.iter().map(|node| node.name.clone()).collect();
    let store_keys = store_keys(&common.identity_dir, &kms, transport, &report).await?;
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
    // The other groups of control nodes have the same members, and are in the same files.
    let others_have_quorum = move || -> BoxFuture<'static, Result<(), String>> {
        let others = others.clone();
        Box::pin(async move {
            let revision = others.revision(Instant::now() + QUORUM_CHECK_TIMEOUT).await;
            revision.map(|_| ()).map_err(|e| e.to_string())
        })
    };
    restore_disk_id(common)?;
    let member = Member::open_or_rebuild(place, &others_have_quorum, &report).await?;
    Ok((member, store_keys))
}

/// Ends the node when its replica can't read an entry. If the entry is corrupt, the next start rebuilds the store.
async fn report_failure(machine: Arc<MetaMachine>, data_dir: PathBuf, health: Arc<Health>) {
    let failure = machine.failed().await;
    if failure.is_corrupt()
        && let Err(error) = note_damage(&data_dir, &failure.to_string())
    {
        tracing::error!(%error, "failed to mark the store as damaged");
    }
    health.replica_failure.get_or_init(|| failure);
}

impl Stores {
    /// Starts the replica of the control store, and serves other nodes.
    pub async fn open(
        settings: &Settings,
        network: &Network,
        clock: &SharedClock,
        pages: &Pages,
        health: &Arc<Health>,
    ) -> Result<Stores> {
        let (common, Network { certificate, transport, meta, .. }) = (&settings.common, network);
        let (member, keys) = open_member(settings, network, pages).await?;
        health.member.get_or_init(|| member.clone());
        let groups = Groups::open(
            member.raft_id,
            transport.clone(),
            member.log.clone(),
            member.store.clone(),
            &[NodeKind::Control],
            Default::default(),
        );
        if breakwater_storage::BROKEN.is_none() {
            detect_rollback(common, &member, &groups, transport).await;
        }
        member.watch_damage(&groups);
        restore_and_recover(common, groups.clone(), pages, backup::commands_after_loss).await?;
        backup::serve(common, Exporter::start(common, &member, &groups, transport), health.clone())?;
        pages.register(|registry| {
            registry.register_collector(Box::new(CertificateMetrics(certificate.clone())));
            registry.register_collector(Box::new(GroupMetrics::new(&groups)));
        });
        let machine = Arc::new(MetaMachine::new(member.store.clone()));
        meta.set_replica(machine.clone());
        let founders: BTreeMap<u64, NodeName> =
            common.control.iter().map(|c| (raft_id_of(&c.name, 1), c.name.clone())).collect();
        let started = groups.start(GroupId::META, machine.clone(), founders.clone()).await;
        if let Err(e) = &started
            && e.is_damage()
        {
            note_damage(&common.data_dir, &e.to_string())?;
        }
        let meta_group = started?;
        tokio::spawn(report_failure(machine.clone(), common.data_dir.clone(), health.clone()));
        pages.set_status({
            let health = health.clone();
            let (groups, raft_id, data_dir) = (groups.clone(), member.raft_id, common.data_dir.clone());
            move || {
                let name = |id| GroupId::CONTROL.iter().find(|(other, _)| *other == id).map_or("", |(_, name)| name);
                let mut status = breakwater_dynamodb::node::status_of(&groups, |id| name(id).to_owned());
                status["raft_id"] = raft_id.into();
                status["rebuilding"] = is_rebuilding(&data_dir).into();
                health.describe(&mut status);
                if let Some(problems) = status["problems"].as_array_mut() {
                    problems.extend(groups.problems().into_iter().map(Into::into));
                }
                status
            }
        });
        pages.set_status_part("routes", {
            let health = health.clone();
            move || {
                let mut status = serde_json::json!({});
                health.describe_routes(&mut status);
                status
            }
        });
        MetaService::start(meta_group.clone(), machine, transport, clock.clone());
        removed::refuse(Mirror::start(meta.clone(), removed::NODE_STATES.to_vec()), transport.clone());
        let rpc = Listener::bind(common.at(common.rpc_port)).await.context("rpc port")?;
        tokio::spawn(transport.clone().serve(rpc, network.stopped()));

        let formats = Arc::new(Formats::default());
        let audit = AuditService::start(transport, formats.clone(), clock.clone());
        let series = MetricsService::start(transport, clock.clone());
        let formats_mirror = Mirror::start(meta.clone(), formats::FORMATS.to_vec());
        formats::follow(formats_mirror.clone(), formats.clone());
        Ok(Stores { member, keys, groups, meta_group, audit, series, formats, formats_mirror, founders })
    }

    /// Starts the other replicas, and what maintains them: membership, the storage format and the limits of size.
    pub fn maintain(&self, settings: &Settings, meta: &MetaClient, nodes: &Arc<Mirror>, tasks: &Tasks) {
        let Stores { groups, meta_group, audit, series, founders, .. } = self;
        // On several machines the operator finalizes an upgrade, which can be rolled back until then.
        if !settings.is_joined() {
            tasks.spawn(RaiseFormat(meta.clone()));
        }
        let controls = Vec::from_iter(founders.values().cloned());
        tokio::spawn(members::follow(meta_group.clone(), controls.clone(), nodes.clone()));
        let run = |id, first_format, start: StartGroup| {
            tokio::spawn(run_group(id, first_format, start, self.formats.clone(), controls.clone(), nodes.clone()));
        };
        run(GroupId::AUDIT, EVENTS, {
            let (audit, groups, founders) = (audit.clone(), groups.clone(), founders.clone());
            Box::new(move || {
                let (audit, groups, founders) = (audit.clone(), groups.clone(), founders.clone());
                Box::pin(async move { audit.start_group(&groups, founders).await })
            })
        });
        run(GroupId::METRICS, METRICS, {
            let (series, groups, founders) = (series.clone(), groups.clone(), founders.clone());
            Box::new(move || {
                let (series, groups, founders) = (series.clone(), groups.clone(), founders.clone());
                Box::pin(async move { series.start_group(&groups, founders).await })
            })
        });
        tokio::spawn(discard_damaged(settings.common.data_dir.clone(), {
            let groups = groups.clone();
            move || GroupId::CONTROL.iter().all(|(id, _)| groups.get(*id).is_some_and(|group| group.is_voter()))
        }));
        tokio::spawn(audit.clone().empty_outbox(meta.clone(), Mirror::start(meta.clone(), outbox::PREFIX.to_vec())));
        tokio::spawn(audit.clone().tidy(settings.audit_bytes_max));
        tokio::spawn(series.clone().run_compaction(settings.metrics_bytes_max));
    }
}

pub type StartGroup = Box<dyn Fn() -> BoxFuture<'static, Result<Arc<Group>, StartError>> + Send + Sync>;

pub async fn wait_for_format(formats: &Formats, format: u32) {
    while formats.active() < format {
        tokio::time::sleep(FORMAT_POLL_INTERVAL).await;
    }
}

/// Starts this node's replica of a group once all nodes know the group, which is from `first_format` on, and maintains
/// its members.
pub async fn run_group(
    id: GroupId,
    first_format: u32,
    start: StartGroup,
    formats: Arc<Formats>,
    controls: Vec<NodeName>,
    nodes: Arc<Mirror>,
) {
    wait_for_format(&formats, first_format).await;
    loop {
        match start().await {
            Ok(group) => return members::follow(group, controls, nodes).await,
            Err(e) => tracing::error!(error = %e, group = %id, "failed to start replica, will retry"),
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Activates the newest storage format that all nodes can read.
struct RaiseFormat(MetaClient);

impl Task for RaiseFormat {
    const NAME: &'static str = "cluster.raise_format";
    const INTERVAL: Duration = Duration::from_secs(1);
    const FIRST_DELAY: Duration = Duration::ZERO;
    type State = ();

    async fn run_once(&self, _pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        formats::raise(&self.0, Instant::now() + Duration::from_secs(2)).await.map(drop).map_err(TaskError::other)
    }
}
