//! Replaces the region's CA while it runs. An interrupted rotation is continued by repeating it.

use crate::region::{publish_ca, write_private};
use crate::survey::Survey;
use crate::waiting::retry;
use crate::{Region, backup, upgrade};
use anyhow::{Result, bail, ensure};
use breakwater_identity::{RELOAD_INTERVAL, Rotation, identity_dir};
use breakwater_types::{NodeKind, SystemClock};
use serde_json::json;
use std::collections::BTreeMap;
use std::fs;
use std::thread::sleep;
use std::time::Duration;

/// The [`Boots`] from before the next CA was published.
const EARLIER_BOOTS: &str = "ca-rotation.json";
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(120);
/// Agents, the servers of databases and caches, and ACM renew their certificates within this time of the nodes.
const RENEWAL_DELAY: Duration = Duration::from_secs(8);

/// The first process of each running instance.
type Boots = BTreeMap<String, u32>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Prepare,
    Rotate,
    /// It rotates although instances or peers don't trust the new CA.
    Force,
}

/// Calls the hosts that can run instances.
fn call_compute_hosts(region: &Region, path: &str) -> Result<Vec<serde_json::Value>> {
    let hosts = region.hosts.iter().filter(|host| host.kind == NodeKind::Compute && region.backup_client(host).is_ok());
    hosts.map(|host| region.ask(host, path, "")).collect()
}

fn boots(region: &Region) -> Result<Boots> {
    let hosts: Vec<Boots> = serde_json::from_value(call_compute_hosts(region, "/instances/boots")?.into())?;
    Ok(hosts.into_iter().flatten().collect())
}

pub fn is_prepared(region: &Region) -> bool {
    region.root.join(EARLIER_BOOTS).exists()
}

/// Returns the running instances that don't trust the new CA.
pub fn run(region: &Region, mode: Mode, report: &mut dyn FnMut(&str)) -> Result<Vec<String>> {
    let root = &region.root;
    let _lock = upgrade::lock(region)?;
    backup::restore::must_be_finished(region)?;
    if let Some((host, reason)) = region.hosts.iter().find_map(|host| Some((host, region.why_not_ready(host)?))) {
        bail!("all hosts must be ready, and {} isn't ({reason}): start or replace it first", host.name);
    }
    // This fails while a node of an earlier release runs, which wouldn't reload the CA.
    Survey::take(region, &[])?.inventory()?;

    let rotation = Rotation::prepare(root, &region.settings.region, SystemClock::shared())?;
    publish_ca(root, &region.hosts)?;
    if !is_prepared(region) {
        call_compute_hosts(region, "/functions/retire")?;
        write_private(&root.join(EARLIER_BOOTS), &serde_json::to_vec(&boots(region)?)?)?;
        // Databases and caches reload the CAs meanwhile.
        sleep(RELOAD_INTERVAL);
    }
    report(&format!("all hosts trust both CAs, which are in {}", region.ca_pem().display()));
    let earlier: Boots = serde_json::from_slice(&fs::read(root.join(EARLIER_BOOTS))?)?;
    let outdated =
        Vec::from_iter(boots(region)?.into_iter().filter(|(id, pid)| earlier.get(id) == Some(pid)).map(|(id, _)| id));
    if mode == Mode::Prepare {
        return Ok(outdated);
    }
    let names = outdated.join(", ");
    ensure!(
        outdated.is_empty() || mode == Mode::Force,
        "instances get the new CA when they boot. Reboot {names} and repeat this, or use --force"
    );
    ensure!(
        mode == Mode::Force || region.call_control("/peers/list", &json!({}))? == json!([]),
        "peer regions trust only the current CA. With --force, you must peer them again, and create their replicas of this \
         region's databases again"
    );

    rotation.switch(root)?;
    report("renewing all certificates");
    for host in region.hosts.iter().filter(|host| host.kind != NodeKind::Edge) {
        retry(RENEWAL_TIMEOUT, || {
            let is_renewed = rotation.is_renewed(&identity_dir(root, &host.name));
            ensure!(is_renewed, "{} hasn't renewed its certificate. Both CAs work until you repeat this", host.name);
            Ok(())
        })?;
    }
    sleep(breakwater_runtime::load::stretch(RENEWAL_DELAY));
    // A host opens its connections again, so one zone does at a time.
    let mut hosts = Vec::from_iter(&region.hosts);
    hosts.sort_by_key(|host| &host.zone);
    report("dropping the previous CA");
    for zone in hosts.chunk_by(|a, b| a.zone == b.zone) {
        zone.iter().try_for_each(|host| rotation.drop_previous(&identity_dir(root, &host.name)))?;
        sleep(RELOAD_INTERVAL);
    }
    publish_ca(root, &region.hosts)?;
    call_compute_hosts(region, "/functions/retire")?;
    fs::remove_file(root.join(EARLIER_BOOTS))?;
    rotation.finish(root)?;
    Ok(outdated)
}
