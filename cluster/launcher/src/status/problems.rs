//! Finds Raft groups with missing replicas, and other problems that need an operator.

use super::{HostStatus, Status};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A Raft group, from the reports of all its replicas.
pub(super) struct GroupHealth<'a> {
    pub name: &'a str,
    /// None if the last known leader is unreachable.
    pub leader: Option<&'a str>,
    pub term: u64,
    pub voters: usize,
    pub learners: usize,
    /// Voters that are down, stopped or behind.
    pub unhealthy: Vec<&'a str>,
    pub is_resting: bool,
}

fn id(group: &Value) -> Option<(&str, Option<u64>)> {
    Some((group["what"].as_str()?, group["group"].as_u64()))
}

/// Returns the groups in the order of their names.
pub(super) fn groups(hosts: &[HostStatus]) -> Vec<GroupHealth<'_>> {
    let reachable: BTreeMap<&str, &HostStatus> =
        hosts.iter().filter(|host| host.is_reached()).map(|host| (host.name.as_str(), host)).collect();
    let mut stopped = BTreeSet::new();
    let mut best = BTreeMap::new();
    for (host, group) in hosts.iter().flat_map(|host| host.groups.iter().map(move |group| (host, group))) {
        let Some(id) = id(group) else { continue };
        if group["role"] == "stopped" {
            stopped.insert((id, host.name.as_str()));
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
        // A leader detects a lost member only after a delay, and not at all while the group is idle. A host with a
        // different Raft id has lost the member's data.
        let is_healthy = |member: &Value| {
            let host = member["node"].as_str().and_then(running);
            member["healthy"] != false && host.is_some_and(|host| host.raft_id == member["raft_id"].as_u64())
        };
        let members = group["members"].as_array().map_or(&[][..], Vec::as_slice);
        let voters: Vec<&Value> = members.iter().filter(|member| member["voter"] == true).collect();
        all.push(GroupHealth {
            name: id.0,
            leader: group["leader"].as_str().filter(|leader| running(leader).is_some()),
            term: group["term"].as_u64().unwrap_or_default(),
            voters: voters.len(),
            learners: members.len() - voters.len(),
            unhealthy: voters.iter().filter(|m| !is_healthy(m)).filter_map(|m| m["node"].as_str()).collect(),
            is_resting: group["role"] == "resting",
        });
    }
    all
}

impl GroupHealth<'_> {
    /// Formats the member count, such as `2/3`, `3, at rest` or `3/3 +1 learns`.
    pub fn members(&self) -> String {
        let members = match (self.is_resting, self.unhealthy.len()) {
            (true, 0) => format!("{}, at rest", self.voters),
            (_, unhealthy) => format!("{}/{}", self.voters - unhealthy, self.voters),
        };
        if self.learners > 0 { format!("{members} +{} learns", self.learners) } else { members }
    }

    fn problem(&self) -> Option<String> {
        let (name, voters) = (self.name, self.voters);
        if !self.unhealthy.is_empty() {
            let (healthy, hosts) = (voters - self.unhealthy.len(), self.unhealthy.join(", "));
            return Some(format!("{name} has {healthy} of {voters} replicas; down or behind: {hosts}"));
        }
        self.leader.is_none().then(|| format!("{name} has no leader"))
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
        Status { hosts, problems }
    }
}
