//! Applies faults to this host, and undoes them on a local timer, so that none outlasts a lost workstation.
//!
//! The agent itself keeps running, and its own port is never cut.

use super::host::Host;
use super::http::PAGE_TIMEOUT;
use super::{Agent, CALL_TIMEOUT, RETRY_DELAY};
use crate::service::{send, started};
use anyhow::{Result, ensure};
use breakwater_hosts_contract::COMMAND_PATH;
use breakwater_identity::joined::update_file;
use breakwater_membership::{Fault, HostRequest, Interruption};
use breakwater_types::NodeKind;
use breakwater_types::node_faults::{NODE_FAULTS_FILE, NodeFaults, RELOAD_PATH};
use parking_lot::Mutex;
use rustix::process::Signal;
use serde_json::json;
use std::fs;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// These admin actions would bypass the timer or the roster's checks.
const RESERVED: [&str; 5] = [COMMAND_PATH, "/faults/cut", "/faults/arm", "/services/", "/dynamodb/nodes"];
const FAULTS: [&str; 6] =
    ["/faults/", "/instances/", "/functions/", "/dynamodb/throttle", "/dynamodb/split", "/dynamodb/move"];
/// Among those, the ones that list or end faults.
const HARMLESS: [&str; 8] = ["list", "remove", "end", "reload", "poll", "boots", "resume", "heal"];
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Default)]
pub struct Faults {
    interruption: Mutex<Option<Interruption>>,
    /// When the oldest of the current faults began.
    since: tokio::sync::Mutex<Option<Instant>>,
}

impl Faults {
    /// Ends what the previous agent has left.
    pub fn new(host: &Host) -> Faults {
        let _ = fs::remove_file(host.settings.run_dir().join(NODE_FAULTS_FILE));
        signal_all(host, None, Signal::CONT);
        Faults::default()
    }

    pub fn interruption(&self) -> Option<Interruption> {
        *self.interruption.lock()
    }
}

/// Fails unless the request is allowed now.
pub fn check(agent: &Agent, request: &HostRequest) -> Result<()> {
    let is_fault = match request {
        HostRequest::Fault(fault) => !fault.is_undo(),
        HostRequest::Http { path, body: Some(_), .. } => {
            let is_reserved = RESERVED.iter().any(|prefix| path.starts_with(prefix)) || path.contains(['?', '#']);
            ensure!(!is_reserved, "this action isn't available on several machines");
            FAULTS.iter().any(|prefix| path.starts_with(prefix))
                && !path.rsplit('/').next().is_some_and(|it| HARMLESS.contains(&it))
        }
        _ => false,
    };
    let is_allowed = agent.host.view().roster.site.fault_seconds_max.is_some();
    ensure!(
        !is_fault || is_allowed,
        "faults are off in this region: `breakwater region faults allow` switches them on"
    );
    Ok(())
}

/// The process that holds a compute-node's instances, which outlives the node.
fn sandbox(host: &Host) -> Option<u32> {
    let text = fs::read_to_string(host.settings.run_dir().join("sandbox.pid")).ok()?;
    let (pid, start) = text.trim().split_once(' ')?;
    pid.parse().ok().filter(|pid| started(*pid).is_some_and(|at| at.to_string() == start))
}

/// Signals the node, its servers and its instances, parents first.
pub fn signal_all(host: &Host, node: Option<u32>, signal: Signal) {
    let parent = |pid: u32| {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        Some((pid, stat.rsplit_once(')')?.1.split_whitespace().nth(1)?.parse::<u32>().ok()?))
    };
    let mut level = Vec::from_iter(node.into_iter().chain(sandbox(host)));
    let entries = fs::read_dir("/proc").into_iter().filter(|_| !level.is_empty()).flatten().flatten();
    let mut others = Vec::from_iter(entries.filter_map(|entry| parent(entry.file_name().to_str()?.parse().ok()?)));
    while !level.is_empty() {
        level.iter().for_each(|pid| send(*pid, signal));
        level = others.extract_if(.., |(_, parent)| level.contains(parent)).map(|(pid, _)| pid).collect();
    }
}

/// The agent's own links to nodes have the same faults.
async fn tell_both(host: &Host, path: &str, body: &str) -> Result<()> {
    host.request(NodeKind::Agent, path, Some(body), PAGE_TIMEOUT).await?;
    host.request(host.me.kind, path, Some(body), PAGE_TIMEOUT).await.map(drop)
}

async fn carry_out(agent: &Agent, fault: &Fault) -> Result<()> {
    let Agent { host, service, faults, .. } = agent;
    let signal = |signals: &[Signal]| signals.iter().for_each(|signal| signal_all(host, service.pid(), *signal));
    let end = |which| faults.interruption.lock().take_if(|current| *current == which);
    match fault {
        Fault::Kill | Fault::Stop => {
            *faults.interruption.lock() = Some(Interruption::Down);
            // A stopped process neither starts another, nor sees its servers die.
            signal(if matches!(fault, Fault::Kill) { &[Signal::STOP, Signal::KILL] } else { &[Signal::CONT] });
            service.want(false);
            let deadline = Instant::now() + CALL_TIMEOUT;
            while service.pid().is_some() && Instant::now() < deadline {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            breakwater_net::cuts().heal();
        }
        Fault::KillNode => service.pid().into_iter().for_each(|pid| send(pid, Signal::KILL)),
        Fault::Start => _ = end(Interruption::Down),
        Fault::Pause => {
            faults.interruption.lock().get_or_insert(Interruption::Paused);
            // A server may have started a process during the first round.
            signal(&[Signal::STOP, Signal::STOP]);
        }
        Fault::Resume => end(Interruption::Paused).into_iter().for_each(|_| signal(&[Signal::CONT])),
        Fault::Cut { except } => tell_both(host, "/faults/cut", &json!({ "except": except }).to_string()).await?,
        Fault::Heal if service.pid().is_none() => breakwater_net::cuts().heal(),
        Fault::Heal => tell_both(host, "/faults/heal", "").await?,
        Fault::Set(node_faults) => {
            let path = host.settings.run_dir().join(NODE_FAULTS_FILE);
            if !fault.is_undo() {
                update_file(&path, &serde_json::to_vec(node_faults)?)?;
            } else if path.exists() {
                fs::remove_file(path)?;
            }
            // A node that is down reads the file when it starts.
            let _ = tell_both(host, RELOAD_PATH, "").await;
        }
    }
    Ok(())
}

pub async fn apply(agent: &Agent, fault: Fault) -> Result<()> {
    let mut since = agent.faults.since.lock().await;
    since.get_or_insert_with(Instant::now);
    carry_out(agent, &fault).await?;
    let has_file = agent.host.settings.run_dir().join(NODE_FAULTS_FILE).exists();
    if agent.faults.interruption().is_none() && !breakwater_net::cuts().is_cut() && !has_file {
        *since = None;
    }
    Ok(())
}

pub async fn undo_when_due(agent: Arc<Agent>) {
    loop {
        tokio::time::sleep(breakwater_net::idle::aligned(RETRY_DELAY)).await;
        let limit = Duration::from_secs(agent.host.view().roster.site.fault_seconds_max.unwrap_or(0).into());
        let mut since = agent.faults.since.lock().await;
        if since.is_some_and(|since| since.elapsed() >= limit) {
            tracing::info!("ending this host's faults, because their time is up");
            let mut result = Ok(());
            for undo in [Fault::Resume, Fault::Heal, Fault::Set(NodeFaults::default()), Fault::Start] {
                result = carry_out(&agent, &undo).await.and(result);
            }
            match result {
                Ok(()) => *since = None,
                Err(error) => tracing::warn!(%error, "failed to end a fault, will retry"),
            }
        }
    }
}
