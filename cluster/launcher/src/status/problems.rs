//! Finds Raft groups with missing replicas, and other problems that need an operator.

use super::{HostStatus, Status};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The number of replicas of a partition that isn't moving.
const REPLICAS: usize = 3;

/// Where a group is in its life, according to the description that a data node gives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// A partition, or a group of the control nodes.
    Serving,
    /// `table T new group N`: a split is filling it.
    Child,
    /// `table T retired group N`: it has been split.
    Retired,
    /// `group N`: no table has it, so its replicas are about to be deleted.
    Unlisted,
}

impl Stage {
    pub fn of(description: &str) -> Stage {
        let mut words = description.rsplit(' ').skip(1);
        match (words.next(), words.next()) {
            (Some("group"), Some("new")) => Stage::Child,
            (Some("group"), Some("retired")) => Stage::Retired,
            (Some("group"), None) => Stage::Unlisted,
            _ => Stage::Serving,
        }
    }
}

/// A Raft group, from the reports of all its replicas.
pub(super) struct GroupHealth<'a> {
    pub name: &'a str,
    /// None if the last known leader is unreachable.
    pub leader: Option<&'a str>,
    pub term: u64,
    pub voters: usize,
    pub learners: Vec<&'a str>,
    pub stage: Stage,
    /// It has members on more hosts than it has replicas.
    pub is_moving: bool,
    /// Voters that are down, stopped or behind.
    pub unhealthy: Vec<&'a str>,
    pub is_resting: bool,
}

/// Replicas describe a partition differently until all of them have seen a split, so only its number identifies it.
fn id(group: &Value) -> Option<(&str, Option<u64>)> {
    let (what, number) = (group["what"].as_str()?, group["group"].as_u64());
    let is_partition = number.is_some() && (what.starts_with("table ") || Stage::of(what) == Stage::Unlisted);
    Some((if is_partition { "" } else { what }, number))
}

fn listed_name(group: &Value) -> Option<&str> {
    group["what"].as_str().filter(|name| Stage::of(name) != Stage::Unlisted)
}

/// Puts partition 2 before partition 10.
fn sort_key(name: &str) -> (&str, Option<u64>) {
    name.rsplit_once(' ').and_then(|(rest, last)| Some((rest, Some(last.parse().ok()?)))).unwrap_or((name, None))
}

/// Returns the groups in the order of their names.
pub(super) fn groups(hosts: &[HostStatus]) -> Vec<GroupHealth<'_>> {
    let reachable: BTreeMap<&str, &HostStatus> =
        hosts.iter().filter(|host| host.is_reached()).map(|host| (host.name.as_str(), host)).collect();
    let mut stopped = BTreeSet::new();
    let mut best = BTreeMap::new();
    let mut listed_names = BTreeMap::new();
    for (host, group) in hosts.iter().flat_map(|host| host.groups.iter().map(move |group| (host, group))) {
        let Some(id) = id(group) else { continue };
        if group["role"] == "stopped" {
            stopped.insert((id, host.name.as_str()));
        }
        if let Some(name) = listed_name(group) {
            listed_names.insert(id, name);
        }
        // Prefer the report with the newest term, and within that term the leader's, which knows the followers.
        let rank = (group["term"].as_u64(), group["leader"] == *host.name);
        let current = best.entry(id).or_insert((rank, group));
        if rank > current.0 {
            *current = (rank, group);
        }
    }
    let mut all = Vec::new();
    for (id, (_, group)) in best {
        let running = |node: &str| reachable.get(node).filter(|_| !stopped.contains(&(id, node)));
        let name = listed_name(group).or(listed_names.get(&id).copied()).or(group["what"].as_str()).unwrap_or_default();
        let stage = Stage::of(name);
        // A leader detects a lost member only after a delay, and not at all while the group is idle. A host with a
        // different Raft id has lost the member's data.
        let is_healthy = |member: &Value| {
            let host = member["node"].as_str().and_then(running);
            // The followers of a child lag while the split fills it.
            let is_current = member["healthy"] != false || stage == Stage::Child;
            is_current && host.is_some_and(|host| host.raft_id == member["raft_id"].as_u64())
        };
        let members = group["members"].as_array().map_or(&[][..], Vec::as_slice);
        let voters: Vec<&Value> = members.iter().filter(|member| member["voter"] == true).collect();
        let nodes: BTreeSet<&str> = members.iter().filter_map(|member| member["node"].as_str()).collect();
        all.push(GroupHealth {
            name,
            stage,
            is_moving: name.starts_with("table ") && nodes.len() > REPLICAS,
            leader: group["leader"].as_str().filter(|leader| running(leader).is_some()),
            term: group["term"].as_u64().unwrap_or_default(),
            voters: voters.len(),
            learners: members.iter().filter(|m| m["voter"] != true).filter_map(|m| m["node"].as_str()).collect(),
            unhealthy: voters.iter().filter(|m| !is_healthy(m)).filter_map(|m| m["node"].as_str()).collect(),
            is_resting: group["role"] == "resting",
        });
    }
    all.sort_by_key(|group| sort_key(group.name));
    all
}

impl GroupHealth<'_> {
    /// Formats the member count, such as `2/3`, `3, at rest` or `3/3 +1 learns`.
    pub fn members(&self) -> String {
        let members = match (self.is_resting, self.unhealthy.len()) {
            (true, 0) => format!("{}, at rest", self.voters),
            (_, unhealthy) => format!("{}/{}", self.voters - unhealthy, self.voters),
        };
        if self.learners.is_empty() { members } else { format!("{members} +{} learns", self.learners.len()) }
    }

    pub fn problem(&self) -> Option<String> {
        if self.stage == Stage::Unlisted {
            return None;
        }
        let (name, voters) = (self.name, self.voters);
        let healthy = voters - self.unhealthy.len();
        // The fourth voter of a move may be catching up, or may be the replica that is being replaced.
        if healthy < voters && (!self.is_moving || healthy < REPLICAS) {
            return Some(format!(
                "{name} has {healthy} of {voters} replicas; down or behind: {}",
                self.unhealthy.join(", ")
            ));
        }
        // A child serves no requests, and needs a moment for its first election.
        (self.leader.is_none() && self.stage != Stage::Child).then(|| format!("{name} has no leader"))
    }
}

impl Status {
    pub(super) fn of(hosts: Vec<HostStatus>) -> Status {
        let mut problems = Vec::new();
        for host in &hosts {
            problems.extend(host.problems.iter().map(|problem| format!("{}: {problem}", host.name)));
            for group in &host.groups {
                if let (Some(name), Some(reason)) = (group["what"].as_str(), group["stopped"].as_str()) {
                    problems.push(format!(
                        "{0}: the replica of {name} has stopped ({reason}); run `chaos restart {0}`, and if it stops again, \
                         `chaos wipe {0}` and `up` while all other hosts are ready",
                        host.name
                    ));
                }
            }
        }
        let reachable = hosts.iter().filter(|host| host.is_reached());
        problems.extend(reachable.flat_map(|host| &host.region_problems).cloned().collect::<BTreeSet<_>>());
        problems.extend(groups(&hosts).iter().filter_map(GroupHealth::problem));
        Status { warnings: delays(&hosts), hosts, problems, faults: Vec::new(), rehearsals: Vec::new() }
    }
}

/// Names the host that measures the longest delay of each kind.
fn delays(hosts: &[HostStatus]) -> Vec<String> {
    let longest = |delay_ms: fn(&HostStatus) -> u64| {
        hosts.iter().map(|host| (delay_ms(host), &host.name)).max().filter(|(ms, _)| *ms > 0)
    };
    let scheduling = longest(|host| host.slowdown.scheduling_ms)
        .map(|(ms, host)| format!("the machine is overloaded: {host} waits {ms} ms for a processor"));
    let round_trip = longest(|host| host.slowdown.round_trip_ms)
        .map(|(ms, host)| format!("a round trip from {host} to another node takes {ms} ms"));
    scheduling.into_iter().chain(round_trip).collect()
}
