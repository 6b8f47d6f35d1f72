//! Decides whether the node may run, and maintains the agent's pages `/ready` and `/settled`.
//!
//! A host has settled when it has caught up after its node's start, so that the next host of its kind may stop. It then stays
//! settled while its node is ready: the failure of another host must not make all of them look unhealthy.

use super::host::{Host, Mark};
use super::http::{PAGE_TIMEOUT, status_at};
use super::{Agent, faults, local, sync};
use anyhow::{Context, Result, bail, ensure};
use breakwater_hosts_contract::{Port, Work};
use breakwater_membership::{HostState, Interruption, Request};
use breakwater_node::{Pages, Shutdown};
use breakwater_types::{GroupId, NodeKind};
use futures::future::join_all;
use rustix::process::Signal;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::UdpSocket;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(1);
/// Without a control host, a node starts with the stored view after this time.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);
const SETTLED_PATH: &str = "/settled";

/// Makes the machine accept the whole endpoint range.
async fn add_route(host: &Host) -> Result<()> {
    let site = &host.view().roster.site;
    if UdpSocket::bind((site.address(0), 0)).is_ok() {
        return Ok(());
    }
    let arguments = ["route", "replace", "local", &site.endpoint_range.to_string(), "dev", "lo"];
    let output =
        tokio::process::Command::new("ip").args(arguments).output().await.context("failed to run ip, from iproute2")?;
    ensure!(
        output.status.success(),
        "`ip {}` failed: {}",
        arguments.join(" "),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(())
}

/// Fails with the reason why the node must not run.
async fn prepare(agent: &Agent, started_at: Instant) -> Result<()> {
    let host = &agent.host;
    if host.has(Mark::Revoked) {
        if agent.service.pid().is_none() {
            faults::signal_all(host, None, Signal::KILL);
        }
        bail!(
            "{} was removed or replaced. To join again, stop this host and erase {}",
            host.me.name,
            host.settings.dir.display()
        );
    }
    let is_current = agent.links.is_known() || agent.service.pid().is_some() || started_at.elapsed() > SYNC_TIMEOUT;
    ensure!(is_current, "waiting for a control host");
    if host.view().roster.site.is_restoring {
        ensure!(!host.has(Mark::NeedsRestoreOrder) && host.me.kind != NodeKind::Edge, "waiting for the restore");
        agent.imports.listener(host).await?;
    } else if host.restore().is_running() || host.has(Mark::NeedsRestoreOrder) {
        host.restore().finish()?;
        host.clear(Mark::NeedsRestoreOrder)?;
    }
    if host.has(Mark::NeedsRootKey) {
        local::fetch_root_key(host).await?;
    }
    if host.me.kind == NodeKind::Edge {
        add_route(host).await?;
    }
    ensure!(agent.faults.interruption() != Some(Interruption::Down), "an injected fault has ended its node");
    Ok(())
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

async fn check_ready(agent: &Agent) -> Result<()> {
    let host = &agent.host;
    ensure!(agent.faults.interruption().is_none() && !breakwater_net::cuts().is_cut(), "it has an injected fault");
    if host.me.kind == NodeKind::Edge {
        // Without data nodes it still serves everything else, and without control nodes DynamoDB.
        ensure!(
            items(&host.node_status().await?["backends"]).any(|it| it["takes_connections"] == true),
            "it reaches no front door"
        );
        return Ok(());
    }
    let (status, reason) = host.request(host.me.kind, "/ready", None, PAGE_TIMEOUT).await?;
    ensure!(status == 200, "{}", reason.trim());
    Ok(())
}

/// `pages` are those of all nodes of the kind. Only a leader knows whether a follower is current, and only other nodes know
/// of the replicas that an empty disk lacks.
fn check_replicas(own: &Value, pages: &[Value]) -> Result<()> {
    ensure!(own["rebuilding"] != true, "it is rebuilding its store");
    let mut newest = BTreeMap::new();
    for (page, group) in pages.iter().flat_map(|page| items(&page["groups"]).map(move |group| (page, group))) {
        let rank = (group["term"].as_u64(), group["leader"] == page["name"]);
        let best = newest.entry(group["group"].as_u64()).or_insert((rank, group));
        if rank > best.0 {
            *best = (rank, group);
        }
    }
    let local = BTreeMap::from_iter(items(&own["groups"]).map(|group| (group["group"].as_u64(), group)));
    for (id, ((_, is_from_leader), group)) in newest {
        let name = group["what"].as_str().unwrap_or("a group");
        let members = Vec::from_iter(items(&group["members"]).filter(|member| member["node"] == own["name"]));
        // No table has a group that is called by its number.
        if name.starts_with("group ") || (members.is_empty() && id >= Some(GroupId::FIRST_PARTITION.0)) {
            continue;
        }
        ensure!(is_from_leader || group["role"] == "resting", "{name} has no leader");
        let is_voter = matches!(members[..], [it] if it["voter"] == true && it["healthy"] != false && it["raft_id"] == own["raft_id"]);
        ensure!(
            is_voter && local.get(&id).is_some_and(|it| it["role"] != "stopped"),
            "its replica of {name} is catching up"
        );
    }
    Ok(())
}

async fn check_settled(agent: &Agent) -> Result<()> {
    let host = &agent.host;
    let status = host.node_status().await?;
    match host.me.kind {
        NodeKind::Control | NodeKind::Dynamo => {
            let pages = join_all(host.view().addresses(host.me.kind, Port::Status).map(|(_, page)| status_at(page)));
            let pages = Vec::from_iter(pages.await.into_iter().flatten());
            ensure!(
                pages.iter().any(|it| it["zone"] != status["zone"] && it["ready"] == true),
                "no other zone is ready"
            );
            check_replicas(&status, &pages)?;
        }
        NodeKind::Blob => ensure!(status["is_settled"] == true, "it is copying the chunks that it lacks"),
        NodeKind::Sql | NodeKind::Cache => {
            let work: Work = sync::call_control(agent, &Request::Work(host.me.name.clone())).await?;
            ensure!(work.unsettled.is_empty(), "waiting for a standby of the {}", work.unsettled.join(", "));
        }
        NodeKind::Compute if host.has(Mark::IsSuccessor) && status["unavailable"].is_null() => {
            host.action::<()>("/volumes/report-lost", "").await?;
            host.clear(Mark::IsSuccessor)?;
        }
        _ => {}
    }
    Ok(())
}

async fn follow(agent: &Agent, pages: &Pages) {
    let host = &agent.host;
    let started_at = Instant::now();
    let mut settled_process = None;
    loop {
        if UdpSocket::bind((host.location.address, 0))
            .is_err_and(|error| error.kind() == std::io::ErrorKind::AddrNotAvailable)
        {
            tracing::error!(
                "the machine no longer has this host's address, so the agent ends and must be started again"
            );
            return crate::service::send(std::process::id(), Signal::TERM);
        }
        let prepared = prepare(agent, started_at).await;
        agent.service.want(prepared.is_ok());
        let process = agent.service.pid();
        let ready = if prepared.is_ok() { check_ready(agent).await } else { prepared };
        let is_draining = host.view().roster.host(&host.me.name).is_ok_and(|it| it.state == HostState::Draining);
        match &ready {
            Ok(()) if is_draining && host.me.kind == NodeKind::Edge => pages.not_ready("draining"),
            Ok(()) => pages.ready(),
            Err(error) => pages.not_ready(format!("{error:#}")),
        }
        let settled = if ready.is_ok() && process != settled_process { check_settled(agent).await } else { ready };
        let settled = settled.map_err(|error| format!("{error:#}"));
        settled_process = process.filter(|_| settled.is_ok());
        pages.set_probe(SETTLED_PATH, settled.clone());
        let unsettled = settled.err();
        if agent.presence.borrow().unsettled != unsettled {
            tracing::info!(
                reason = unsettled,
                "the host {}",
                if unsettled.is_none() { "has settled" } else { "isn't settled" }
            );
            agent.presence.send_modify(|presence| presence.unsettled = unsettled);
        }
        tokio::time::sleep(breakwater_net::idle::aligned(INTERVAL)).await;
    }
}

pub async fn run(agent: Arc<Agent>, pages: Pages, shutdown: Shutdown) {
    tokio::select! {
        () = follow(&agent, &pages) => {}
        () = shutdown.asked() => {}
    }
    pages.not_ready("stopping");
    pages.set_probe(SETTLED_PATH, Err("stopping".to_owned()));
    agent.presence.send_modify(|presence| presence.unsettled = Some("stopping".to_owned()));
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_replica_has_settled_only_if_its_leader_says_so() {
        let page = |name: &str, member: Value| {
            let group =
                json!({"group": 1_000, "what": "table t partition 0", "term": 2, "leader": "b", "members": [member]});
            json!({"name": name, "raft_id": 7, "groups": [group]})
        };
        let member = |raft_id: u64, voter: bool, healthy: Option<bool>| json!({"node": "a", "raft_id": raft_id, "voter": voter, "healthy": healthy});
        let own = page("a", member(7, true, None));
        let is_settled = |own: &Value, member| check_replicas(own, &[own.clone(), page("b", member)]).is_ok();
        assert!(is_settled(&own, member(7, true, Some(true))));
        assert!(!is_settled(&own, member(7, true, Some(false))), "it is behind");
        assert!(!is_settled(&own, member(7, false, Some(true))), "it is a learner");
        assert!(
            !is_settled(&json!({"name": "a", "raft_id": 8, "groups": []}), member(7, true, None)),
            "its disk is new"
        );
        assert!(check_replicas(&own, std::slice::from_ref(&own)).is_err(), "the leader doesn't respond");
    }
}
