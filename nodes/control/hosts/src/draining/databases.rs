//! The steps of a database's move. The new host is added before the old one is removed, so no copy is given up early.

use super::Hosts;
use breakwater_failover::Group;
use breakwater_sql_contract::{DatabaseRecord, Engine};
use breakwater_types::NodeName;

#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// It goes first, because the primary makes the first streaming host its standby.
    Add(NodeName),
    FailOver,
    /// Makes the primary choose its standby again, with this host as the last choice.
    Demote(NodeName),
    Remove(NodeName),
}

impl Step {
    pub fn apply(self, record: &mut DatabaseRecord) {
        match self {
            Step::Add(host) => {
                record.nodes.insert(0, host);
                // MariaDB and MySQL let only the first host replicate, because any could acknowledge a commit.
                record.group.standby.take_if(|_| record.engine != Engine::Postgres);
            }
            Step::FailOver => record.failover_requested = true,
            // The standby of a read replica appoints itself, and no commit waits for it.
            Step::Demote(host) if record.source.is_some() => Step::Remove(host).apply(record),
            Step::Demote(host) => {
                record.nodes.sort_by_key(|other| *other == host);
                record.group.standby = None;
            }
            Step::Remove(host) => {
                record.nodes.retain(|other| *other != host);
                record.group.standby.take_if(|standby| *standby == host);
            }
        }
    }
}

pub fn can_move(record: &DatabaseRecord) -> bool {
    let is_busy = record.failover_requested || record.resize.is_some() || record.final_backup.is_some();
    !record.is_deleted && !record.is_halted() && !record.group.is_promoting && !is_busy
}

/// The other host in the same zone. Only a move gives a database two.
fn twin<'a>(host: &NodeName, nodes: &'a [NodeName], hosts: &Hosts) -> Option<&'a NodeName> {
    nodes
        .iter()
        .find(|other| *other != host && hosts.zone_of(host).is_some() && hosts.zone_of(other) == hosts.zone_of(host))
}

/// A draining host, or the extra one of a cancelled move. A move that has begun comes first, and the primary last.
pub fn leaving<'a>(nodes: &'a [NodeName], group: &Group<NodeName>, hosts: &Hosts) -> Option<&'a NodeName> {
    let has_twin = |host| twin(host, nodes, hosts).is_some();
    let candidates = nodes.iter().filter(|host| hosts.is_draining(host) || has_twin(host));
    candidates.min_by_key(|host| {
        (!has_twin(host), !hosts.is_draining(host), group.primary == **host, group.standby.as_ref() == Some(host))
    })
}

/// `serving` are the hosts whose server is the primary or streams from it. Returns None while the move has to wait.
pub fn next_step(nodes: &[NodeName], group: &Group<NodeName>, serving: &[NodeName], hosts: &mut Hosts) -> Option<Step> {
    let leaving = leaving(nodes, group, hosts).filter(|_| serving.contains(&group.primary))?;
    if *leaving == group.primary && nodes.len() > 1 {
        return group.standby.is_some().then_some(Step::FailOver);
    }
    let Some(twin) = twin(leaving, nodes, hosts) else { return hosts.take_successor(leaving, nodes).map(Step::Add) };
    let is_standby = group.standby.as_ref() == Some(leaving);
    let is_cancelled = nodes.first() == Some(leaving) && !is_standby;
    if is_cancelled || nodes.len() == 2 {
        return Some(Step::Remove(leaving.clone()));
    }
    match group.standby {
        _ if !serving.contains(twin) => None,
        Some(_) if !is_standby => Some(Step::Remove(leaving.clone())),
        _ => (is_standby || nodes.last() != Some(leaving)).then(|| Step::Demote(leaving.clone())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_meta::records::NodeRecord;
    use breakwater_types::NodeKind;

    fn names(text: &str) -> Vec<NodeName> {
        text.split_whitespace().map(|name| name.parse().unwrap()).collect()
    }

    /// `roles` names the primary, and then the standby.
    fn step(draining: &str, nodes: &str, roles: &str, serving: &str) -> Option<Step> {
        let node = |name: NodeName| NodeRecord {
            kind: NodeKind::Sql,
            zone: name.as_str()[..1].parse().ok(),
            rpc: ([127, 0, 0, 1], 1).into(),
            raft_id: 0,
            is_draining: names(draining).contains(&name),
            name,
        };
        let all = names("a1 a2 b1 b2");
        let mut hosts = Hosts {
            load: all.iter().map(|name| (name.clone(), 0)).collect(),
            nodes: all.into_iter().map(node).collect(),
        };
        let roles = names(roles);
        let group = Group { standby: roles.get(1).cloned(), ..Group::new(roles[0].clone()).finish_promotion() };
        next_step(&names(nodes), &group, &names(serving), &mut hosts)
    }

    #[test]
    fn a_copy_is_removed_only_after_another_is_in_sync() {
        let [a1, a2] = ["a1", "a2"].map(|name| name.parse::<NodeName>().unwrap());
        assert_eq!(step("", "a1 b1", "a1 b1", "a1 b1"), None);
        assert_eq!(step("a1", "a1 b1", "a1", "a1 b1"), None);
        assert_eq!(step("a1", "a1 b1", "a1 b1", "a1 b1"), Some(Step::FailOver));
        assert_eq!(step("a1", "a1 b1", "b1 a1", "a1 b1"), Some(Step::Add(a2.clone())));
        assert_eq!(step("a1", "a2 a1 b1", "b1 a1", "a1 b1"), None);
        assert_eq!(step("a1", "a2 a1 b1", "b1 a1", "a1 a2 b1"), Some(Step::Demote(a1.clone())));
        assert_eq!(step("a1", "a2 b1 a1", "b1", "a1 a2 b1"), None);
        assert_eq!(step("a1", "a2 a1 b1", "a2", "a2"), Some(Step::Demote(a1.clone())), "after a failure of b1");
        assert_eq!(step("a1", "a2 a1 b1", "b1 a2", "a1 a2"), None, "the primary is down");
        assert_eq!(step("a1", "a2 a1 b1", "b1 a2", "a2 b1"), Some(Step::Remove(a1.clone())));
        assert_eq!(step("a1", "a2 a1", "a1", "a1 a2"), None);
        assert_eq!(step("a1", "a2 a1", "a2", "a2"), Some(Step::Remove(a1)));
        assert_eq!(step("", "a2 a1 b1", "a1 b1", "a1 b1"), Some(Step::Remove(a2)), "the drain was cancelled");
    }
}
