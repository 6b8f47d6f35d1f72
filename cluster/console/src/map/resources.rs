//! Describes zones, hosts and resources for the map's script.

use super::permissions::{INJECT, Permissions, RESTORE};
use breakwater_topology::View;
use breakwater_topology::model::{Category, Host, Member, Partition, Resource, Role, Target};
use breakwater_topology::samples::Samples;
use breakwater_types::{AccountId, NodeName};
use serde::Serialize;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

#[derive(Serialize)]
struct ResourceView<'a> {
    id: &'a str,
    kind: Category,
    name: &'a str,
    note: &'a str,
    /// What the resource's own page is called, if the visitor can open it.
    page: Option<&'a str>,
    /// Set if it isn't the visitor's.
    account: Option<&'a str>,
    source: Option<&'a str>,
    /// A tone and a few words, unless it is healthy.
    status: Option<(&'static str, String)>,
    partitions: usize,
    members: Vec<MemberView<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    targets: Vec<TargetView<'a>>,
}

#[derive(Serialize)]
struct TargetView<'a> {
    id: &'a str,
    port: u16,
    /// None for an address.
    zone: Option<&'a str>,
}

#[derive(Serialize)]
struct MemberView<'a> {
    zone: &'a str,
    host: Option<&'a NodeName>,
    role: Role,
    down: bool,
    /// One letter for each partition on the host: `l` for a leader, `f` for a follower, in upper case while it splits.
    marks: String,
}

struct Hosts<'a>(&'a [Host]);

impl<'a> Hosts<'a> {
    fn get(&self, name: &NodeName) -> Option<&'a Host> {
        self.0.iter().find(|host| host.name == *name)
    }

    fn is_up(&self, name: &NodeName) -> bool {
        self.get(name).is_some_and(|host| host.is_reachable)
    }

    fn has_quorum(&self, partition: &Partition) -> bool {
        partition.hosts.iter().filter(|host| self.is_up(host)).count() * 2 > partition.hosts.len()
    }

    /// The last known leader, if it can still lead.
    fn leader<'p>(&self, partition: &'p Partition) -> Option<&'p NodeName> {
        let (leader, _) = partition.leader.as_ref()?;
        (self.is_up(leader) && self.has_quorum(partition)).then_some(leader)
    }

    fn marks(&self, resource: &Resource, member: &Member) -> String {
        let partitions = resource.partitions.iter().filter(|partition| partition.hosts.contains(&member.host));
        let marks = partitions.map(|partition| {
            let mark = if self.leader(partition) == Some(&member.host) { 'l' } else { 'f' };
            if partition.is_splitting { mark.to_ascii_uppercase() } else { mark }
        });
        marks.collect()
    }

    fn status(&self, resource: &Resource) -> Option<(&'static str, String)> {
        let Resource { members, partitions, .. } = resource;
        let up = members.iter().filter(|member| self.is_up(&member.host)).count();
        let has = |role| resource.member_with(role).is_some();
        let (tone, words) = match resource.state {
            Some(state) => ("idle", state),
            None if up == 0 => ("bad", "unreachable"),
            None if !partitions.iter().all(|partition| self.has_quorum(partition)) => ("bad", "no quorum"),
            None if resource.primary().is_some_and(|primary| !self.is_up(&primary.host)) => ("bad", "primary is down"),
            None if has(Role::Promoting) => ("bad", "failing over"),
            None if partitions.iter().any(|partition| self.leader(partition).is_none()) => ("bad", "electing"),
            None if has(Role::Syncing) => ("warn", "no standby"),
            None if up < members.len() => return Some(("warn", format!("{up} of {} up", members.len()))),
            None if partitions.iter().any(|partition| partition.is_splitting) => ("idle", "splitting"),
            None => return None,
        };
        Some((tone, words.to_owned()))
    }
}

fn describe<'a>(resource: &'a Resource, hosts: &Hosts<'a>, permissions: &Permissions<'_>) -> ResourceView<'a> {
    let is_own = |account: &AccountId| permissions.visitor.session.person.account == *account;
    let member = |member: &'a Member| MemberView {
        zone: hosts.get(&member.host).map_or("", |host| &host.zone),
        host: permissions.sees_hosts.then_some(&member.host),
        role: member.role,
        down: !hosts.is_up(&member.host),
        marks: hosts.marks(resource, member),
    };
    let target = |target: &'a Target| {
        let zone = target.host.as_ref().and_then(|host| hosts.get(host)).map(|host| host.zone.as_str());
        TargetView { id: &target.id, port: target.port, zone }
    };
    let access = resource.access.as_ref();
    ResourceView {
        id: &resource.id,
        kind: resource.category,
        name: &resource.name,
        note: &resource.note,
        page: access.filter(|access| is_own(&access.account)).map(|access| access.name.as_str()),
        account: access.filter(|access| !is_own(&access.account)).map(|access| access.account.as_str()),
        source: resource.source.as_deref(),
        status: hosts.status(resource),
        partitions: resource.partitions.len(),
        members: resource.members.iter().map(member).collect(),
        targets: resource.targets.iter().map(target).collect(),
    }
}

pub fn region(view: &View, visible: &[&Resource], permissions: &Permissions<'_>) -> Value {
    let zones: BTreeSet<&str> = view.hosts.iter().map(|host| host.zone.as_str()).collect();
    let shown =
        visible.iter().filter(|resource| resource.category != Category::Alarm || resource.state == Some("ALARM"));
    let resources: Vec<_> = shown.map(|resource| describe(resource, &Hosts(&view.hosts), permissions)).collect();
    let own = &permissions.visitor.session.person.account;
    let switches =
        view.rehearsals.iter().filter(|it| permissions.sees_hosts || it.account.as_ref().is_none_or(|id| id == own));
    let rehearsals: Vec<String> = switches.map(ToString::to_string).collect();
    let scenarios = view.impairments.iter().filter(|it| permissions.sees_hosts || it.account.as_ref() == Some(own));
    let scenarios: Vec<String> = scenarios.map(ToString::to_string).collect();
    let mut region = json!({"zones": zones, "resources": resources, "rehearsals": rehearsals, "scenarios": scenarios});
    if permissions.sees_hosts {
        let host = |host: &Host| {
            let reported =
                view.faults.iter().flat_map(|report| &report.hosts).filter(|own| own.name == host.name.as_str());
            let faults: Vec<String> = reported.flat_map(|own| &own.faults).map(ToString::to_string).collect();
            json!({
                "name": host.name, "kind": host.kind, "zone": host.zone, "down": !host.is_reachable, "faults": faults,
                "may_inject": permissions.allows(INJECT, host), "may_restore": permissions.allows(RESTORE, host),
            })
        };
        region["hosts"] = view.hosts.iter().map(host).collect();
        region["has_controller"] = view.faults.is_some().into();
        let api_faults = view.api_faults.iter().map(|fault| json!({"text": fault.to_string(), "source": fault.source}));
        region["api_faults"] = api_faults.collect();
    }
    region
}

/// For each active resource, the state of its members in their order: `"stopped"`, a lag, or null.
pub fn live(view: &View, samples: &Samples, permissions: &Permissions<'_>) -> Value {
    let mut live = Map::new();
    for resource in view.control_groups.iter().chain(view.resources.iter()) {
        let is_sampled = matches!(resource.category, Category::Database | Category::Cache | Category::Dax);
        if (is_sampled || samples.is_active(resource)) && permissions.sees(resource) {
            let state = |member: &Member| match samples.is_stopped(resource, member) {
                true => json!("stopped"),
                false => json!(samples.lag(resource, member)),
            };
            live.insert(resource.id.clone(), resource.members.iter().map(state).collect());
        }
    }
    live.into()
}

/// The requests of the load balancers that the visitor sees, by id.
pub fn balancers(view: &View, samples: &Samples, permissions: &Permissions<'_>) -> Value {
    let balancers = view.resources.iter().filter(|resource| resource.category == Category::Balancer);
    let sampled = balancers.filter_map(|resource| Some((resource, samples.balancers.get(&resource.id)?)));
    let visible = sampled.filter(|(resource, _)| permissions.sees(resource));
    let rates: Map<String, Value> = visible.map(|(resource, rates)| (resource.id.clone(), json!(rates))).collect();
    json!({"at": samples.at_unix_ms, "rates": rates})
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_types::{GroupId, NodeKind};

    #[test]
    fn a_partition_has_a_leader_only_on_a_reachable_host_with_a_quorum() {
        let names: Vec<NodeName> = ["a", "b", "c"].iter().map(|name| name.parse().unwrap()).collect();
        let member = |host: &NodeName| Member { host: host.clone(), role: Role::Partitions, number: 0 };
        let leader = Some((names[0].clone(), 1));
        let table = Resource {
            members: names.iter().map(member).collect(),
            partitions: vec![Partition { group: GroupId(1), hosts: names.clone(), leader, is_splitting: false }],
            ..Resource::new("t".to_owned(), Category::Table, "t".to_owned(), None)
        };
        let with_down = |down: &str| {
            let host = |name: &NodeName| Host {
                name: name.clone(),
                kind: NodeKind::Dynamo,
                zone: name.to_string(),
                is_reachable: !down.contains(name.as_str()),
            };
            let hosts: Vec<Host> = names.iter().map(host).collect();
            let marks: String = table.members.iter().map(|member| Hosts(&hosts).marks(&table, member)).collect();
            format!("{marks} {}", Hosts(&hosts).status(&table).unwrap_or_default().1)
        };
        assert_eq!(["", "b", "a", "bc"].map(with_down), ["lff ", "lff 2 of 3 up", "fff electing", "fff no quorum"]);
    }
}
