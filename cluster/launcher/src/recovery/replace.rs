//! Puts an empty host in the place of another.

use super::plan::{Loss, Plan};
use super::settling;
use crate::chaos::Action;
use crate::faults::{self, now_unix_ms};
use crate::hosts::Place;
use crate::region::{create_folder, host_plans};
use crate::survey::Survey;
use crate::waiting::{RestartCounts, retry};
use crate::{Host, Region, backup, ca_rotation, upgrade};
use anyhow::{Context, Result, bail, ensure};
use breakwater_identity::{RegionKeys, create_successor, identity_dir};
use breakwater_types::NodeKind;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::time::Duration;

const READY_TIMEOUT: Duration = Duration::from_secs(300);
const SURVEY_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn lock(region: &Region) -> Result<File> {
    ensure!(region.place == Place::Processes, "the hosts of a region of containers can't be replaced");
    backup::restore::must_be_finished(region)?;
    upgrade::lock(region)
}

pub(super) fn keys_must_survive(region: &Region, lost: &[&Host]) -> Result<()> {
    let others = Vec::from_iter(region.hosts.iter().filter(|host| !lost.contains(host)).cloned());
    RegionKeys::read(&region.root, &host_plans(&others)).map(drop).context("only a restore from a backup can help")
}

/// The objects of which no surveyed control host has all parts.
pub(super) fn lost_blobs(region: &Region, survey: &mut Survey) -> Result<Vec<Loss>> {
    let has_replicas = |host: &&Host| survey.reports.get(&host.name).is_some_and(|node| !node.replicas.is_empty());
    let controls =
        Vec::from_iter(region.hosts.iter().filter(|host| host.kind == NodeKind::Control).filter(has_replicas));
    let missing = controls.iter().map(|host| survey.missing_blobs(&host.name, i64::MAX)).collect::<Result<Vec<_>>>()?;
    let everywhere = missing.into_iter().reduce(|all, next| &all & &next).into_iter().flatten();
    Ok(everywhere.map(|name| Loss::total(&name, "its contents")).collect())
}

/// Moves the folders of stopped hosts aside, revokes them, and creates their successors' identities.
pub(super) fn retire(region: &Region, hosts: &[&Host], report: &mut dyn FnMut(&str)) -> Result<()> {
    for host in hosts.iter().filter(|host| host.dir(&region.root).exists()) {
        let aside = region.root.join("replaced").join(format!("{}-{}", host.name, now_unix_ms()));
        aside.parent().map_or(Ok(()), create_folder)?;
        fs::rename(host.dir(&region.root), &aside)
            .with_context(|| format!("failed to move the folder of {}", host.name))?;
        report(&format!("moved the previous folder to {}, which you can delete", aside.display()));
    }
    // Each successor's creation gives the root key to all kms hosts that lack it.
    for host in region.hosts.iter().filter(|host| host.kind == NodeKind::Kms) {
        create_folder(&identity_dir(&region.root, &host.name))?;
    }
    for plan in host_plans(&Vec::from_iter(hosts.iter().copied().cloned())) {
        create_successor(&region.root, &plan)?;
        report(&format!("revoked the previous {}", plan.name));
    }
    if hosts.iter().any(|host| host.kind == NodeKind::Control) {
        let rotate = region.hints.command("ca rotate");
        let twice = if ca_rotation::is_prepared(region) { " twice, because it also has the prepared CA's" } else { "" };
        report(&format!("a control host's disk has the CA's key. If it may be compromised, run {rotate}{twice}"));
    }
    Ok(())
}

pub(super) fn start(region: &Region, hosts: &[&Host], report: &mut dyn FnMut(&str)) -> Result<()> {
    let before: RestartCounts = region.restart_counts();
    for host in hosts {
        region.driver.start(host)?;
        faults::hosts::record(region, Action::Start, host.name.as_str(), &[host], faults::CHAOS);
    }
    region.wait_for_hosts(&Vec::from_iter(hosts.iter().copied().cloned()), READY_TIMEOUT, &before, report)
}

/// Fails unless the region works without the host. Returns what only it has.
fn losses_without(region: &Region, host: &Host) -> Result<Vec<Loss>> {
    let mut survey = Survey::take(region, &[host])?;
    let inventory = survey.inventory()?;
    if let Some(loss) = Plan::new(BTreeSet::new(), &survey.reports, &inventory).losses.first() {
        let [up, recover] = ["up", "recover plan"].map(|words| region.hints.command(words));
        bail!(
            "without {}, {} has no majority. {up} starts hosts that are down. If they are lost too, see {recover}",
            host.name,
            loss.what
        );
    }
    let lost = BTreeSet::from([host.name.clone()]);
    let blobs = if host.kind == NodeKind::Control { lost_blobs(region, &mut survey)? } else { Vec::new() };
    Ok(inventory.resources.iter().filter_map(|resource| Loss::of_resource(resource, &lost)).chain(blobs).collect())
}

pub fn replace(region: &Region, name: &str, accepts_loss: bool, report: &mut dyn FnMut(&str)) -> Result<()> {
    let _lock = lock(region)?;
    let host = region.host(name)?;
    keys_must_survive(region, &[host])?;
    let losses = retry(SURVEY_TIMEOUT, || losses_without(region, host))?;
    let losses = Vec::from_iter(losses.iter().map(|loss| format!("the {} loses {}", loss.what, loss.effect)));
    let has_data = fs::read_dir(host.dir(&region.root).join("data")).is_ok_and(|mut entries| entries.next().is_some());
    let is_allowed = accepts_loss || losses.is_empty() || !has_data;
    ensure!(
        is_allowed,
        "{name} has the only copy of some data, so this needs --accept-loss:\n- {}",
        losses.join("\n- ")
    );
    losses.iter().for_each(|loss| report(loss));
    region.driver.power_off(host)?;
    retire(region, &[host], report)?;
    settling::wait_for_failovers(region, &[host]);
    start(region, &[host], report)?;
    settling::wait_for_copies(region, &[host], report)
}
