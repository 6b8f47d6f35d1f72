//! `recover plan` and `recover apply`. The plan is stored with its progress, so an interrupted `apply` can be repeated.

use super::plan::Plan;
use super::{replace, settling};
use crate::region::write_private;
use crate::survey::Survey;
use crate::waiting::retry;
use crate::{Host, Region};
use anyhow::{Context, Result, bail, ensure};
use breakwater_backup_contract::RECOVERY_ORDER;
use breakwater_identity::{RELOAD_INTERVAL, write_secret};
use breakwater_types::NodeKind;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

const SURVEY_TIMEOUT: Duration = Duration::from_secs(5);
const TABLE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    Planned,
    Accepted,
    /// The lost hosts are revoked, and the survivors have their orders.
    Ordered,
}

fn path(region: &Region) -> PathBuf {
    region.root.join("recovery.json")
}

fn load(region: &Region) -> Result<Option<(Stage, Plan)>> {
    let read = || Ok(serde_json::from_slice(&fs::read(path(region))?)?);
    path(region).exists().then(read).transpose()
}

fn save(region: &Region, stage: Stage, plan: &Plan) -> Result<()> {
    Ok(write_secret(&path(region), &serde_json::to_vec(&(stage, plan))?)?)
}

fn current_plan(region: &Region) -> Result<Plan> {
    let has_identity =
        |host: &Host| host.kind == NodeKind::Edge || host.dir(&region.root).join("identity/ca.pem").exists();
    let lost =
        Vec::from_iter(region.hosts.iter().filter(|host| !has_identity(host) || region.node_status(host).is_none()));
    let start = region.hints.command("chaos start ZONE");
    let has_survivor = |kind| region.hosts.iter().any(|host| host.kind == kind && !lost.contains(&host));
    let can_recover = has_survivor(NodeKind::Control) && has_survivor(NodeKind::Kms);
    ensure!(
        can_recover,
        "a control host and a kms host must be running: start the survivors with {start}, or restore a backup"
    );
    replace::keys_must_survive(region, &lost)?;
    let mut survey = Survey::take(region, &lost)?;
    // Its replicas may be the most recent, or part of a majority.
    for (name, reason) in &survey.absent {
        let has_store = region.host(name.as_str())?.dir(&region.root).join("data/state").exists();
        ensure!(
            !has_store,
            "{reason}. To give its data up, run {}",
            region.hints.command(&format!("chaos kill {name}"))
        );
    }
    let inventory = survey.inventory()?;
    let mut plan = Plan::new(lost.iter().map(|host| host.name.clone()).collect(), &survey.reports, &inventory);
    plan.losses.extend(replace::lost_blobs(region, &mut survey)?);
    Ok(plan)
}

/// It changes nothing else.
pub fn save_plan(region: &Region) -> Result<Plan> {
    let _lock = replace::lock(region)?;
    let mut plan = retry(SURVEY_TIMEOUT, || current_plan(region))?;
    // A further loss during a recovery needs a new plan, which must not forget the first one's work.
    if let Some((stage, previous)) = load(region)? {
        let apply = region.hints.command("recover apply --accept-loss");
        let is_unfinished = stage != Stage::Planned && plan.lost_hosts.is_subset(&previous.lost_hosts);
        ensure!(!is_unfinished, "a recovery was interrupted: {apply} finishes it");
        plan.unfinished_tables =
            if stage == Stage::Planned { previous.unfinished_tables } else { previous.restarted_tables };
    }
    save(region, Stage::Planned, &plan).map(|()| plan)
}

/// Returns the plan to carry out, unless it would lose more than the one that the operator has seen.
fn confirm(region: &Region, seen: Plan) -> Result<Plan> {
    let again = region.hints.command("recover plan");
    let mut plan = retry(SURVEY_TIMEOUT, || current_plan(region))?;
    if let Some(host) = seen.lost_hosts.difference(&plan.lost_hosts).next() {
        bail!("{host} responds again, so less may be lost: run {again}");
    }
    ensure!(seen.covers(&plan), "more would be lost than the plan says: run {again}");
    ensure!(!plan.is_empty(), "there is nothing to recover");
    plan.restarted_tables.extend(seen.unfinished_tables);
    plan.restarted_tables.sort();
    plan.restarted_tables.dedup();
    save(region, Stage::Accepted, &plan).map(|()| plan)
}

pub fn apply(region: &Region, report: &mut dyn FnMut(&str)) -> Result<()> {
    let _lock = replace::lock(region)?;
    let (stage, plan) = load(region)?.with_context(|| format!("run {} first", region.hints.command("recover plan")))?;
    let mut plan = if stage == Stage::Planned { confirm(region, plan)? } else { plan };
    let lost = Vec::from_iter(region.hosts.iter().filter(|host| plan.lost_hosts.contains(&host.name)));
    let order = |host: &Host| host.dir(&region.root).join("data").join(RECOVERY_ORDER);
    if stage != Stage::Ordered {
        region.driver.kill_at_once(&lost)?;
        replace::retire(region, &lost, report)?;
        std::thread::sleep(RELOAD_INTERVAL);
        for (name, groups) in &plan.forced {
            write_private(&order(region.host(name.as_str())?), &serde_json::to_vec(groups)?)?;
        }
        save(region, Stage::Ordered, &plan)?;
    }
    for host in region.hosts.iter().filter(|host| order(host).exists()) {
        report(&format!("restarting {} as the only member of its groups", host.name));
        region.driver.stop(host)?;
    }
    let has_servers = |host: &&Host| matches!(host.kind, NodeKind::Sql | NodeKind::Cache) && lost.contains(host);
    let (later, first): (Vec<&Host>, Vec<&Host>) = region.hosts.iter().partition(has_servers);
    replace::start(region, &first, report)?;
    while let Some(key) = plan.restarted_tables.pop() {
        retry(TABLE_TIMEOUT, || region.call_control("/tables/lost-writes", &json!({ "key": key })))?;
        save(region, Stage::Ordered, &plan)?;
    }
    settling::wait_for_failovers(region, &lost);
    replace::start(region, &later, report)?;
    settling::report_lost_volumes(region, &lost)?;
    // The hosts do the rest by themselves.
    fs::remove_file(path(region))?;
    settling::wait_for_copies(region, &Vec::from_iter(&region.hosts), report)
}
