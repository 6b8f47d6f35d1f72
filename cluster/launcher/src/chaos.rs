//! What to break, and how: the same words for processes and containers.

use crate::faults::{CHAOS, hosts::record};
use crate::hosts::METRICS_PORT;
use crate::tables::{self, Target};
use crate::{Host, Region, Status};
use anyhow::{Context, Result, bail};
use breakwater_types::{AccountId, NodeKind};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// What a control node's page may take.
const PAGE_MAX: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Kill,
    KillNode,
    KillAgent,
    /// The host's services end in order, as before an upgrade.
    Stop,
    Start,
    Pause,
    Resume,
    Restart,
    Cut,
    Isolate,
    Heal,
    /// The host dies and loses all that it stored; its identity stays.
    Wipe,
    /// A new machine stands in the host's place: nothing of the old one is left, not even its identity.
    Replace,
}

impl Action {
    pub const ALL: [Action; 13] = [
        Action::Kill,
        Action::KillNode,
        Action::KillAgent,
        Action::Stop,
        Action::Start,
        Action::Pause,
        Action::Resume,
        Action::Restart,
        Action::Cut,
        Action::Isolate,
        Action::Heal,
        Action::Wipe,
        Action::Replace,
    ];

    pub fn word(self) -> &'static str {
        match self {
            Action::Kill => "kill",
            Action::KillNode => "kill-node",
            Action::KillAgent => "kill-agent",
            Action::Stop => "stop",
            Action::Start => "start",
            Action::Pause => "pause",
            Action::Resume => "resume",
            Action::Restart => "restart",
            Action::Cut => "cut",
            Action::Isolate => "isolate",
            Action::Heal => "heal",
            Action::Wipe => "wipe",
            Action::Replace => "replace",
        }
    }

    /// For the help of the command line.
    pub fn about(self) -> &'static str {
        match self {
            Action::Kill => "Kill the node and the agent of a host",
            Action::KillNode => "Kill the node; its agent starts it again",
            Action::KillAgent => "Kill the agent; the node goes on",
            Action::Stop => "Stop a host's programs in order",
            Action::Start => "Start a host that is down",
            Action::Pause => "Suspend the node and the agent of a host",
            Action::Resume => "Resume what pause has suspended",
            Action::Restart => "Kill a host and start it",
            Action::Cut => "Disconnect a host from the network",
            Action::Isolate => "Disconnect a host from other hosts, but not from clients",
            Action::Heal => "Undo cut and isolate",
            Action::Wipe => "Kill a host and delete its data, but not its identity",
            Action::Replace => "Put a new machine in the place of a DynamoDB node",
        }
    }

    pub fn parse(word: &str) -> Option<Action> {
        Self::ALL.into_iter().find(|a| a.word() == word)
    }

    /// What undoes it.
    pub fn undo(self) -> Option<Action> {
        match self {
            Action::Kill | Action::KillAgent | Action::Stop | Action::Wipe | Action::Replace => Some(Action::Start),
            Action::Pause => Some(Action::Resume),
            Action::Cut | Action::Isolate => Some(Action::Heal),
            // A node alone is started again by its agent.
            Action::KillNode | Action::Start | Action::Resume | Action::Restart | Action::Heal => None,
        }
    }
}

fn no_leader(region: &Region, what: &str) -> String {
    format!("no host leads {what} now: {} shows all leaders", region.hints.command("status"))
}

/// The host that has a role (`primary`, `standby`, `node`) in an `instance` of RDS, a `cache` of ElastiCache or a `cluster` of DAX, as the
/// control node with the newest news says.
fn engine_host(
    region: &Region,
    role: &str,
    (kind, named): (&str, &str),
    account: Option<&AccountId>,
) -> Option<String> {
    let controls = region.hosts.iter().filter(|host| host.kind == NodeKind::Control);
    let databases = controls.filter_map(|host| {
        let (_, page) = region.get_page(host, METRICS_PORT, "/status", PAGE_MAX).ok()?;
        serde_json::from_str::<Value>(&page).ok()?["databases"].as_array().cloned()
    });
    let is_owned = |database: &Value| account.is_none_or(|account| database["account"] == account.as_str());
    let its = databases.flatten().filter(|database| database[kind] == named && is_owned(database));
    let newest = its.max_by_key(|database| (database["generation"].as_u64(), database["standby"].is_string()))?;
    newest[role].as_str().map(str::to_owned)
}

/// The hosts that a target names: a zone (`az-b`), a host (`dynamo-node-b1`), a kind (`control-node`), a role
/// (`meta-leader`, `dynamodb-leader:TABLE`, `dynamodb-leader:TABLE/PARTITION`, `sql-primary:INSTANCE`, `sql-standby:INSTANCE`,
/// `cache-primary:ID`, `cache-standby:ID`, `dax:CLUSTER`), or `all`.
pub fn targets<'a>(region: &'a Region, target: &str) -> Result<Vec<&'a Host>> {
    targets_in(region, target, None)
}

/// Like [`targets`]. With an account, a role is that of this account's resource.
pub fn targets_in<'a>(region: &'a Region, target: &str, account: Option<&AccountId>) -> Result<Vec<&'a Host>> {
    let named = |names: &[String]| -> Vec<&'a Host> {
        region.hosts.iter().filter(|h| names.iter().any(|n| n == h.name.as_str())).collect()
    };
    if target == "all" {
        return Ok(region.hosts.iter().collect());
    }
    if let Some(role) = target.strip_prefix("dynamodb-leader:") {
        let what = match role.split_once('/') {
            Some((table, partition)) => format!("table {table} partition {partition}"),
            None => format!("table {role}"),
        };
        if let Some(account) = account {
            let leader = tables::leader(region, &Target { account: Some(account.clone()), ..Target::parse(role)? })?;
            return Ok(named(&[leader.with_context(|| no_leader(region, &what))?]));
        }
        let leaders = Status::gather(region).leaders(&what);
        // Only the control nodes know logical partitions.
        if leaders.is_empty()
            && role.contains('/')
            && let Ok(Some(leader)) = Target::parse(role).and_then(|target| tables::leader(region, &target))
        {
            return Ok(named(&[leader]));
        }
        let (host, _) = leaders.first().with_context(|| no_leader(region, &what))?;
        return Ok(named(std::slice::from_ref(host)));
    }
    for (prefix, kind) in [("sql-", "instance"), ("cache-", "cache"), ("dax:", "cluster")] {
        let rest = target
            .strip_prefix(prefix)
            .and_then(|rest| if prefix == "dax:" { Some(("node", rest)) } else { rest.split_once(':') });
        if let Some((role, name)) = rest {
            let host = engine_host(region, role, (kind, name), account);
            return Ok(named(&[host.with_context(|| format!("there is no {kind} {name} with a {role}"))?]));
        }
    }
    if target == "meta-leader" {
        let leaders = Status::gather(region).leaders("meta");
        let (host, _) = leaders.first().with_context(|| no_leader(region, "the control store"))?;
        return Ok(named(std::slice::from_ref(host)));
    }
    let found: Vec<&Host> = region
        .hosts
        .iter()
        .filter(|h| {
            h.name.as_str() == target
                || h.zone.as_ref().is_some_and(|z| z.as_str() == region.settings.own_zone_name(target))
                || h.kind.binary() == target
        })
        .collect();
    if found.is_empty() {
        bail!(
            "no target {target:?}: a zone (az-a or us-east-1a), a host (dynamo-node-a1), a kind (control-node), \
             meta-leader, dynamodb-leader:TABLE, sql-primary:INSTANCE, sql-standby:INSTANCE, cache-primary:ID, \
             cache-standby:ID, dax:CLUSTER or instance:ID"
        );
    }
    Ok(found)
}

/// Whether the target is a role, which another host may have after a fault.
pub fn is_role(target: &str) -> bool {
    target == "meta-leader" || target.contains(':')
}

/// Why `start`, `resume` or `heal` has nothing to undo on a host; none for other actions, or if the host may have the fault.
pub fn nothing_to_undo(region: &Region, action: Action, host: &Host) -> Option<&'static str> {
    match action {
        Action::Start => region.driver.is_up(host).then_some("it is running"),
        Action::Resume => {
            let is_paused = region.driver.condition(host).is_some_and(|condition| condition.state == "paused");
            (!is_paused).then_some("it isn't paused")
        }
        Action::Heal => {
            let status = Status::gather_from(region, &[host]).hosts.pop()?;
            // A node that doesn't respond may be cut off.
            (status.pid.is_some() && status.condition.is_none()).then_some("it isn't cut off")
        }
        _ => None,
    }
}

/// Those of the hosts to which the action does something, and those which it skips, as nothing of them runs.
pub fn split_down<'a>(region: &Region, action: Action, hosts: &[&'a Host]) -> (Vec<&'a Host>, Vec<&'a Host>) {
    let kills_instances = |host: &Host| action == Action::Kill && region.driver.has_sandbox(host);
    let does = |host: &&Host| region.driver.bears_down(action) || !region.driver.is_down(host) || kills_instances(host);
    hosts.iter().copied().partition(does)
}

pub fn act(region: &Region, action: Action, hosts: &[&Host]) -> Result<()> {
    if region.remote.is_some() && matches!(action, Action::Wipe | Action::Replace) {
        bail!("{} isn't available on several machines: erase the host's folder, or delete its volume", action.word());
    }
    let edge = region.hosts.iter().find(|h| h.kind == NodeKind::Edge);
    region.each(hosts, |host| match action {
        Action::Kill => region.driver.kill(host),
        Action::KillNode => region.driver.kill_node(host),
        Action::KillAgent => region.driver.kill_agent(host),
        Action::Stop => region.driver.stop(host),
        Action::Start => region.driver.start(host),
        Action::Pause => region.driver.pause(host),
        Action::Resume => region.driver.resume(host),
        Action::Restart => {
            region.driver.kill(host)?;
            region.driver.start(host)
        }
        Action::Cut => region.driver.cut(host, hosts),
        Action::Isolate => region.driver.isolate(host, edge),
        Action::Heal => region.driver.heal(host),
        Action::Wipe => {
            region.driver.kill(host)?;
            region.driver.wipe(host)
        }
        Action::Replace => {
            if host.kind != NodeKind::Dynamo {
                bail!("{}: only hosts that join with a token can be replaced", host.name);
            }
            region.driver.kill(host)?;
            region.driver.wipe(host)?;
            Ok(breakwater_identity::replace_host(&region.root, &host.name)?)
        }
    })
}

/// Lets eventually consistent reads of a table lag, on all data nodes that run, until it is undone by zero or a node starts
/// again. Returns on how many replicas.
pub fn stale(region: &Region, table: &str, account: Option<&AccountId>, ms: u64) -> Result<u64> {
    // Nodes of earlier releases refuse the member `account`.
    let body = match account {
        Some(account) => json!({"table": table, "account": account, "ms": ms}).to_string(),
        None => json!({"table": table, "ms": ms}).to_string(),
    };
    let mut replicas = 0;
    let is_up = |host: &&Host| host.kind == NodeKind::Dynamo && !region.driver.is_down(host);
    for host in region.hosts.iter().filter(is_up) {
        let answer = region.ask(host, "/faults/stale", &body)?;
        replicas += answer["replicas"].as_u64().unwrap_or(0);
    }
    if replicas == 0 {
        bail!("no data node that runs has a replica of a table {table}");
    }
    Ok(replicas)
}

/// One line of the story, as JSON.
fn tell(born: Instant, action: Action, target: &str, hosts: &[&Host], error: Option<String>) -> String {
    let names: Vec<&str> = hosts.iter().map(|h| h.name.as_str()).collect();
    json!({"at_ms": born.elapsed().as_millis() as u64, "action": action.word(), "target": target, "hosts": names,
           "error": error})
    .to_string()
}

fn zone_of_leader(region: &Region, table: &str, account: Option<&AccountId>) -> Option<String> {
    let hosts = targets_in(region, &format!("dynamodb-leader:{table}"), account).ok()?;
    hosts.first()?.zone.as_ref().map(ToString::to_string)
}

/// Short, for people who type it again.
pub fn any_seed() -> u64 {
    rand::rng().random_range(1..1_000_000)
}

pub(crate) struct RandomFault {
    pub action: Action,
    pub target: String,
    /// The share of its time slot for which it lasts.
    pub share: f64,
}

/// Draws the next fault of a random sequence. With a table, each hits a leader, alone or with its zone.
pub(crate) fn draw(region: &Region, rng: &mut StdRng, table: Option<&str>, account: Option<&AccountId>) -> RandomFault {
    let action = [Action::Kill, Action::Pause, Action::Cut][rng.random_range(0..3)];
    let target = match table {
        Some(table) => match rng.random_range(0..4) {
            0 => "meta-leader".to_owned(),
            1 => zone_of_leader(region, table, account).unwrap_or_else(|| "az-a".to_owned()),
            _ => format!("dynamodb-leader:{table}"),
        },
        None => {
            let others: Vec<String> = ["meta-leader", "az-a", "az-b", "az-c"]
                .map(str::to_owned)
                .into_iter()
                .chain(region.hosts.iter().filter(|h| h.kind != NodeKind::Edge).map(|h| h.name.to_string()))
                .collect();
            others.choose(rng).cloned().unwrap_or_default()
        }
    };
    RandomFault { action, target, share: rng.random_range(0.3..0.6) }
}

/// Waits up to 20 seconds until the hosts are ready, so that the next fault doesn't meet a broken quorum.
pub(crate) fn let_settle(region: &Region, hosts: &[&Host]) {
    let settled = Instant::now() + Duration::from_secs(20);
    while hosts.iter().any(|h| region.why_not_ready(h).is_some()) && Instant::now() < settled {
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Faults by seed, evenly over the time, each undone before the next: at most one zone is hit at a time, so that a
/// quorum remains. With a table, each hits a leader.
pub fn random(
    region: &Region,
    seed: u64,
    duration: Duration,
    faults: usize,
    table: Option<&str>,
    account: Option<&AccountId>,
    mut line: impl FnMut(String),
) -> Result<()> {
    let mut rng = StdRng::seed_from_u64(seed);
    let born = Instant::now();
    let slot = duration / faults.max(1) as u32;
    for n in 0..faults {
        let begins = slot * n as u32 + slot / 10;
        std::thread::sleep(begins.saturating_sub(born.elapsed()));
        let RandomFault { action, target, share } = draw(region, &mut rng, table, account);
        let hosts = match targets_in(region, &target, account).map(|hosts| split_down(region, action, &hosts).0) {
            Ok(hosts) if hosts.is_empty() => {
                line(tell(born, action, &target, &[], Some("it is down already".to_owned())));
                continue;
            }
            Ok(hosts) => hosts,
            Err(e) => {
                line(tell(born, action, &target, &[], Some(e.to_string())));
                continue;
            }
        };
        record(region, action, &target, &hosts, CHAOS);
        let done = act(region, action, &hosts);
        line(tell(born, action, &target, &hosts, done.as_ref().err().map(ToString::to_string)));
        std::thread::sleep(slot.mul_f64(share));
        if let Some(undo) = action.undo() {
            record(region, undo, &target, &hosts, CHAOS);
            let undone = act(region, undo, &hosts);
            line(tell(born, undo, &target, &hosts, undone.as_ref().err().map(ToString::to_string)));
            undone?;
        }
        done?;
        let_settle(region, &hosts);
    }
    std::thread::sleep(duration.saturating_sub(born.elapsed()));
    Ok(())
}
