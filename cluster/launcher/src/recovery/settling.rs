//! Waits until new hosts have their copies.

use crate::faults::now_unix_ms;
use crate::hosts::ZONES;
use crate::survey::{self, Survey};
use crate::waiting::retry;
use crate::{Host, Region};
use anyhow::{Context, Result, bail, ensure};
use breakwater_backup_contract::{Item, Resource};
use breakwater_types::{NodeKind, NodeName};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const FAILOVER_TIMEOUT: Duration = Duration::from_secs(10);
const SERVER_TIMEOUT: Duration = Duration::from_secs(120);
const COPY_TIMEOUT: Duration = Duration::from_secs(3_600);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

fn includes(hosts: &[&Host], name: &NodeName) -> bool {
    hosts.iter().any(|host| host.name == *name)
}

/// The reports of databases and caches in a node's status.
pub fn servers(status: &Value) -> impl Iterator<Item = &Value> {
    let databases = status["databases"].as_object().into_iter().flat_map(|all| all.values());
    databases.chain(status["members"].as_array().into_iter().flatten())
}

fn is_running_on(region: &Region, resource: &Resource, host: &NodeName) -> bool {
    let (Item::Database(id) | Item::Cache(id)) = &resource.item else { return false };
    let status = region.host(host.as_str()).ok().and_then(|host| region.node_status(host));
    status.is_some_and(|status| servers(&status).any(|server| server["id"] == **id && server["runs"] == true))
}

fn must_be_redundant(region: &Region, resource: &Resource) -> Result<()> {
    let running = resource.copies.iter().filter(|host| is_running_on(region, resource, host)).count();
    ensure!(running >= resource.hosts.len().min(2), "the {} to have all its servers", resource.description);
    Ok(())
}

/// `check` fails with what it is waiting for.
fn wait(timeout: Duration, report: &mut dyn FnMut(&str), mut check: impl FnMut() -> Result<()>) -> Result<()> {
    let mut reported_at = Instant::now();
    let result = retry(timeout, || {
        check().inspect_err(|error| {
            if reported_at.elapsed() > REPORT_INTERVAL {
                report(&format!("waiting for {error:#}"));
                reported_at = Instant::now();
            }
        })
    });
    result.or_else(|error| bail!("timed out waiting for {error:#}"))
}

/// Gives databases and caches time to drop the lost hosts, so that their records don't vouch for the empty successors. Some
/// can't, such as a cache without automatic failover.
pub fn wait_for_failovers(region: &Region, lost: &[&Host]) {
    let is_affected = |resource: &Resource| {
        let lost_copies = resource.copies.iter().filter(|host| includes(lost, host)).count();
        resource.has_servers && (1..resource.copies.len()).contains(&lost_copies)
    };
    let _ = retry(FAILOVER_TIMEOUT, || {
        ensure!(!Survey::take(region, &[])?.inventory()?.resources.iter().any(is_affected), "a failover");
        Ok(())
    });
}

pub fn report_lost_volumes(region: &Region, hosts: &[&Host]) -> Result<()> {
    let runs_instances = |host: &Host| region.node_status(host).is_some_and(|status| status["unavailable"].is_null());
    for host in hosts.iter().filter(|host| host.kind == NodeKind::Compute && runs_instances(host)) {
        retry(SERVER_TIMEOUT, || region.ask(host, "/volumes/report-lost", ""))?;
    }
    Ok(())
}

/// Waits for the servers of these databases and caches.
pub fn wait_for_servers(region: &Region, items: &BTreeSet<Item>, report: &mut dyn FnMut(&str)) -> Result<()> {
    wait(SERVER_TIMEOUT, report, || {
        let resources = Survey::take(region, &[])?.inventory()?.resources;
        let mut awaited = resources.iter().filter(|resource| resource.has_servers && items.contains(&resource.item));
        awaited.try_for_each(|resource| must_be_redundant(region, resource))
    })
}

/// Returns when the loss of another zone would lose nothing that these hosts should have.
pub fn wait_for_copies(region: &Region, hosts: &[&Host], report: &mut dyn FnMut(&str)) -> Result<()> {
    report_lost_volumes(region, hosts)?;
    // Later objects get their copies when they are written.
    let ready_unix_ms = now_unix_ms();
    let copied = wait(COPY_TIMEOUT, report, || {
        let mut survey = Survey::take(region, &[])?;
        let inventory = survey.inventory()?;
        let groups = survey::groups(&survey.reports);
        let members = BTreeSet::from_iter(
            survey.reports.values().flat_map(|node| &node.replicas).map(|it| (it.group, it.member)),
        );
        for (store, ids) in survey::stores(&inventory) {
            for replica in ids.iter().filter_map(|id| groups.get(id)).map(|group| group.replica) {
                let is_present =
                    |(id, host): (&u64, &NodeName)| members.contains(&(replica.group, *id)) || !includes(hosts, host);
                let is_complete = matches!(&replica.voters[..], [voters] if voters.len() >= ZONES.len() && voters.iter().all(is_present));
                ensure!(is_complete, "{store} to have three replicas");
            }
        }
        for resource in &inventory.resources {
            let has_source = || resource.copies.iter().any(|host| is_running_on(region, resource, host));
            if resource.has_servers && resource.hosts.iter().any(|host| includes(hosts, host)) && has_source() {
                must_be_redundant(region, resource)?;
            }
        }
        must_have_blobs(region, &mut survey, hosts, ready_unix_ms)
    });
    copied.with_context(|| {
        format!("the hosts go on copying, and {} shows what is missing", region.hints.command("status"))
    })
}

fn must_have_blobs(region: &Region, survey: &mut Survey, hosts: &[&Host], before_unix_ms: i64) -> Result<()> {
    if !hosts.iter().any(|host| host.kind == NodeKind::Control) {
        return Ok(());
    }
    let controls = region.hosts.iter().filter(|host| host.kind == NodeKind::Control);
    let missing = controls.map(|host| survey.missing_blobs(&host.name, before_unix_ms)).collect::<Result<Vec<_>>>()?;
    // What all of them lack is lost.
    let pending = missing.iter().flatten().filter(|name| !missing.iter().all(|names| names.contains(*name))).count();
    ensure!(pending == 0, "{pending} copies of objects");
    Ok(())
}
