//! `breakwater node` and `breakwater upgrade` in a region on several machines.

use super::wait;
use crate::cli::node::Node;
use crate::cli::output::{print, say};
use crate::remote::Remote;
use anyhow::{Result, bail, ensure};
use breakwater_hosts_contract::{Formats, KINDS, Port, Work};
use breakwater_membership::{Change, Description, Failure, HostRecord, HostState, Request, Roster, is_one_per_zone};
use breakwater_types::{NodeKind, NodeName};
use serde_json::{Value, json};
use std::time::Duration;

const DRAIN_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);
/// It outlasts an election.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
/// For the site's health check to notice that an edge is draining.
const ROUTE_DELAY: Duration = Duration::from_secs(5);
const LISTED_MAX: usize = 5;

/// A host, or the hosts of a slot. Control hosts come last, because the other drains need them.
fn select(roster: &Roster, target: &str) -> Result<Vec<(NodeName, HostRecord)>> {
    let selected = roster.hosts.iter().filter(|(name, host)| name.as_str() == target || host.slot == target);
    let mut selected = Vec::from_iter(selected.map(|(name, host)| (name.clone(), host.clone())));
    ensure!(!selected.is_empty(), "there is no host or slot {target:?}: `breakwater node list` lists them");
    selected.sort_by_key(|(_, host)| (is_one_per_zone(host.kind), host.kind == NodeKind::Control));
    Ok(selected)
}

fn set_state(remote: &Remote, name: &NodeName, state: HostState) -> Result<()> {
    wait(CHANGE_TIMEOUT, || remote.change(Change::SetState(name.clone(), state)).map(drop))
}

/// Fails with what is left to do.
fn check_drained(remote: &Remote, name: &NodeName, before: &HostRecord) -> Result<()> {
    if !is_one_per_zone(before.kind) {
        let work = remote.call::<Work>(&Request::Work(name.clone()))?.all;
        let more = if work.len() > LISTED_MAX { ", and more" } else { "" };
        ensure!(work.is_empty(), "{name} to move {}{more}", work[..work.len().min(LISTED_MAX)].join(", "));
        return Ok(());
    }
    let Description { view, present } = remote.describe()?;
    ensure!(view.roster.host(name)?.generation > before.generation, "the spare host to take over {name}");
    ensure!(present.get(name).is_some_and(|it| it.unsettled.is_none()), "the new {name} to settle");
    Ok(())
}

fn drain(remote: &Remote, mut roster: Roster, hosts: &[(NodeName, HostRecord)]) -> Result<()> {
    let hosts = || hosts.iter().filter(|(_, host)| host.state != HostState::Removed);
    // Nothing begins unless all of them can be drained.
    hosts()
        .try_for_each(|(name, _)| roster.apply(&Change::SetState(name.clone(), HostState::Draining)))
        .map_err(Failure::refused)?;
    hosts()
        .filter(|(_, host)| !is_one_per_zone(host.kind))
        .try_for_each(|(name, _)| set_state(remote, name, HostState::Draining))?;
    for (name, host) in hosts() {
        if is_one_per_zone(host.kind) {
            set_state(remote, name, HostState::Draining)?;
        } else if host.kind == NodeKind::Edge {
            std::thread::sleep(ROUTE_DELAY);
        }
        wait(DRAIN_TIMEOUT, || check_drained(remote, name, host))?;
        say(&if is_one_per_zone(host.kind) {
            format!("moved {name} to its spare, and revoked the previous host")
        } else {
            format!("drained {name}")
        });
    }
    Ok(())
}

fn print_table(rows: &[Value], columns: &[&str]) -> Result<()> {
    let header = Value::from_iter(columns.iter().map(|column| (*column, column.to_uppercase())));
    let rows = Vec::from_iter([&header].into_iter().chain(rows));
    let cell = |row: &Value, column: &str| row[column].as_str().unwrap_or("-").replace(char::is_control, " ");
    let widths =
        Vec::from_iter(columns.iter().map(|column| rows.iter().map(|row| cell(row, column).len()).max().unwrap_or(0)));
    for row in &rows {
        let cells = columns.iter().zip(&widths).map(|(column, width)| format!("{:<width$}  ", cell(row, column)));
        print(String::from_iter(cells).trim_end())?;
    }
    Ok(())
}

fn describe(Description { view, present }: &Description) -> Vec<Value> {
    let hosts = KINDS.into_iter().flat_map(|kind| view.roster.of_kind(kind)).map(|(name, host)| {
        let presence = present.get(name);
        json!({
            "host": name,
            "kind": host.kind,
            "zone": host.zone,
            "slot": host.slot,
            "address": view.address(name, Port::Agent).map(|address| address.ip()),
            "state": host.state,
            "generation": host.generation,
            "version": presence.map(|it| &it.version),
            "health": presence.map_or("silent", |it| it.unsettled.as_deref().unwrap_or("settled")),
        })
    });
    hosts.collect()
}

fn list(description: &Description, is_json: bool) -> Result<()> {
    let hosts = describe(description);
    let waiting = Vec::from_iter(description.view.roster.candidates.iter().map(|(id, it)| {
        json!({"id": id, "kind": it.kind, "zone": it.zone, "slot": it.slot, "address": it.address, "reason": it.reason})
    }));
    if is_json {
        return Ok(print(&json!({"hosts": hosts, "waiting": waiting}).to_string())?);
    }
    print_table(&hosts, &["host", "zone", "slot", "address", "state", "health"])?;
    if !waiting.is_empty() {
        print("\nWAITING TO JOIN")?;
        print_table(&waiting, &["id", "kind", "zone", "slot", "address", "reason"])?;
    }
    Ok(())
}

pub fn run(command: &Node, remote: &Remote) -> Result<()> {
    let description = remote.describe()?;
    let roster = &description.view.roster;
    match command {
        Node::List { json } => list(&description, *json)?,
        Node::Approve { id } => {
            remote.change(Change::ApproveHost(id.clone()))?;
            say(&format!("approved {id}"));
        }
        Node::Add { zone: target } => {
            let mut hosts = select(roster, target).unwrap_or_default();
            hosts.retain(|(_, host)| host.state != HostState::Removed);
            ensure!(
                !hosts.is_empty(),
                "on several machines this only undoes a drain: to add a host, start it with a token"
            );
            for (name, _) in hosts {
                set_state(remote, &name, HostState::Active)?;
                say(&format!("{name} takes work again"));
            }
        }
        Node::Drain { node } => drain(remote, roster.clone(), &select(roster, node)?)?,
        Node::Remove { now: true, .. } => {
            bail!("on several machines a host is always drained first, also if it is down")
        }
        Node::Remove { node, .. } if roster.candidates.contains_key(node) => {
            remote.change(Change::DismissHost(node.clone()))?;
            say(&format!("dismissed {node}, which applies again if it is still running"));
        }
        Node::Remove { node, .. } => {
            let hosts = select(roster, node)?;
            drain(remote, roster.clone(), &hosts)?;
            for (name, _) in hosts.iter().filter(|(_, host)| !is_one_per_zone(host.kind)) {
                set_state(remote, name, HostState::Removed)?;
                say(&format!("removed {name}"));
            }
        }
        Node::Replace { .. } => {
            bail!("on several machines, erase the host's folder or delete its volume, and start it again")
        }
    }
    Ok(())
}

pub fn upgrade(remote: &Remote, finalizes: bool) -> Result<()> {
    let Formats { active, readable } = remote.call(&Request::Formats { finalizes })?;
    let mut hosts = describe(&remote.describe()?);
    for host in &mut hosts {
        host["reads"] =
            host["host"].as_str().and_then(|name| readable.get(name)).map(|format| format!("format {format}")).into();
    }
    print_table(&hosts, &["host", "version", "reads", "health"])?;
    let newest = readable.values().copied().max().unwrap_or(active);
    let behind = readable.iter().find(|(_, format)| **format < newest);
    match behind {
        Some((name, _)) if finalizes => {
            bail!("format {active} stays active, because {name} doesn't read format {newest} yet")
        }
        None if newest > active => {
            say(&format!("Format {active} is active. With --finalize, format {newest} follows, and no rollback."))
        }
        _ => say(&format!("Format {active} is active.")),
    }
    Ok(())
}
