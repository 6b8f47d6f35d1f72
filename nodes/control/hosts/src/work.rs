//! Lists the databases, caches, DAX nodes, instances and volumes of a host.

use crate::records::scan;
use crate::{Context, deadline};
use anyhow::{Error, Result, ensure};
use breakwater_cache_contract::servers::{self as cache, CacheRecord};
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_compute_contract::volumes::{Volume, VolumeState};
use breakwater_compute_contract::{Resource, prefix};
use breakwater_dax_contract::{CLUSTERS, ClusterRecord};
use breakwater_hosts_contract::Work;
use breakwater_meta::records::{NodeRecord, from_stored, node_key};
use breakwater_sql_contract::{self as sql, DatabaseRecord, FaultKind};
use breakwater_types::{NodeKind, NodeName};
use serde::de::DeserializeOwned;
use std::time::Duration;

const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// None if the host doesn't respond.
pub async fn sql_reports(ctx: &Context, host: &NodeName) -> Option<Vec<sql::Report>> {
    let response = ctx.peers.call(host, &sql::NodeRequest::Reports, POLL_TIMEOUT).await;
    if let Ok(sql::NodeResponse::Reports { reports, .. }) = response { Some(reports) } else { None }
}

pub async fn cache_reports(ctx: &Context, host: &NodeName) -> Option<Vec<cache::Report>> {
    let response = ctx.peers.call(host, &cache::NodeRequest::Reports, POLL_TIMEOUT).await;
    if let Ok(cache::NodeResponse::Reports { reports, .. }) = response { Some(reports) } else { None }
}

/// Whether a server is the running primary, or receives the writes of the current one.
pub fn is_serving(record: &DatabaseRecord, host: &NodeName, reports: &[sql::Report]) -> bool {
    reports.iter().filter(|report| report.id == record.id && report.is_running).any(|report| {
        let is_current = record.source.is_some() || report.generation == record.group.generation;
        is_current && (record.group.primary == *host || report.timeline.is_some())
    })
}

pub fn is_synced(record: &CacheRecord, member: u8, reports: &[cache::Report]) -> bool {
    let mut own = reports.iter().filter(|report| report.id == record.id && report.n == member);
    own.any(|report| report.is_running && report.is_synced && report.generation == record.group.generation)
}

async fn records<T: DeserializeOwned>(ctx: &Context, prefix: &[u8]) -> Result<Vec<T>> {
    scan(&ctx.platform.meta, prefix).await?.iter().map(|entry| from_stored(&entry.value).map_err(Error::msg)).collect()
}

/// `owner` is a key such as `aws/ACCOUNT/REGION/rds/db/NAME`.
pub fn describe(kind: &str, owner: &[u8]) -> String {
    match String::from_utf8_lossy(owner).split('/').collect::<Vec<_>>()[..] {
        [_, account, .., name] => format!("{kind} {name} ({account})"),
        _ => kind.to_owned(),
    }
}

async fn add_databases(ctx: &Context, host: &NodeName, work: &mut Work) -> Result<()> {
    let reports = sql_reports(ctx, host).await.unwrap_or_default();
    let all: Vec<DatabaseRecord> = records(ctx, sql::PREFIX).await?;
    for record in all.iter().filter(|record| !record.is_deleted && record.nodes.contains(host)) {
        let name = describe(if record.is_halted() { "stopped database" } else { "database" }, &record.owner);
        let group = &record.group;
        // A database that its user has broken must not block upgrades.
        let is_broken = record.restore_failed
            || record
                .fault
                .as_ref()
                .is_some_and(|it| matches!(it.kind, FaultKind::Failed | FaultKind::IncompatibleParameters));
        let is_in_sync = group.standby.is_some() && !group.is_promoting && is_serving(record, host, &reports);
        if record.nodes.len() > 1 && !record.is_halted() && !is_broken && !is_in_sync {
            work.unsettled.push(name.clone());
        }
        if record.source.is_none() && group.primary == *host && group.standby.is_none() {
            work.sole_copies.push(name.clone());
        }
        work.all.push(name);
    }
    Ok(())
}

async fn add_caches(ctx: &Context, host: &NodeName, work: &mut Work) -> Result<()> {
    let reports = cache_reports(ctx, host).await.unwrap_or_default();
    for record in records::<CacheRecord>(ctx, cache::CACHES).await? {
        for member in record.members.iter().filter(|member| member.host == *host) {
            let is_in_sync = record.group.standby.is_some() && is_synced(&record, member.n, &reports);
            if record.engine == cache::Engine::Redis && record.members.len() > 1 && !is_in_sync {
                work.unsettled.push(describe("cache", &record.owner));
            }
            work.all.push(describe("cache", &record.owner));
        }
    }
    Ok(())
}

async fn add_compute(ctx: &Context, host: &NodeName, work: &mut Work) -> Result<()> {
    let instances: Vec<Instance> = records(ctx, &prefix(Instance::KIND, None)).await?;
    let own = instances.iter().filter(|it| it.host == *host && it.state != InstanceState::Terminated);
    work.all.extend(own.map(|it| format!("instance {} ({})", it.id, it.account)));
    let volumes: Vec<Volume> = records(ctx, &prefix(Volume::KIND, None)).await?;
    let intact = volumes.iter().filter(|it| !matches!(it.state, VolumeState::Failed(_)));
    for volume in intact.filter(|it| it.host == *host || it.moving_from.as_ref() == Some(host)) {
        let name = format!("volume {} ({})", volume.id, volume.account);
        let has_data = volume.state == VolumeState::Ready || volume.moving_from.as_ref() == Some(host);
        work.sole_copies.extend(has_data.then(|| name.clone()));
        work.all.push(name);
    }
    Ok(())
}

pub async fn of_host(ctx: &Context, host: &NodeName) -> Result<Work> {
    let mut work = Work::default();
    let Some(entry) = ctx.platform.meta.get(&node_key(host), deadline()).await? else { return Ok(work) };
    ensure!(ctx.peers.nodes.wait_for(entry.mod_revision, deadline()).await, "this node's list of hosts lags behind");
    match from_stored::<NodeRecord>(&entry.value).map_err(Error::msg)?.kind {
        NodeKind::Sql => add_databases(ctx, host, &mut work).await?,
        NodeKind::Cache => add_caches(ctx, host, &mut work).await?,
        NodeKind::Compute => add_compute(ctx, host, &mut work).await?,
        NodeKind::Dax => {
            let clusters: Vec<ClusterRecord> = records(ctx, CLUSTERS).await?;
            work.all.extend(
                clusters.iter().filter(|it| it.nodes.contains(host)).map(|it| describe("DAX cluster", &it.owner)),
            );
        }
        _ => {}
    }
    Ok(work)
}
