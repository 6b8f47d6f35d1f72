//! Works out what the loss of some hosts means, from what the others have. It does no IO.

use crate::survey::{self, Group, Reports};
use breakwater_backup_contract::{ForcedGroup, Inventory, Item, Resource};
use breakwater_types::{GroupId, NodeName, rfc3339_ms};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    pub what: String,
    /// The writes that were acknowledged before this time survive. Without it, no write is known to.
    pub safe_until: Option<String>,
    pub effect: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Plan {
    pub lost_hosts: BTreeSet<NodeName>,
    pub losses: Vec<Loss>,
    /// The replicas that become their groups' only voters, by host.
    pub forced: BTreeMap<NodeName, Vec<ForcedGroup>>,
    /// The keys of the tables whose indexes, streams and archives start again.
    pub restarted_tables: Vec<String>,
    /// Those that an interrupted recovery has yet to restart.
    pub unfinished_tables: Vec<String>,
}

impl Loss {
    pub fn total(what: &str, effect: &str) -> Loss {
        Loss { what: what.to_owned(), safe_until: None, effect: effect.to_owned() }
    }

    /// None if a copy that is in sync survives.
    pub fn of_resource(resource: &Resource, lost: &BTreeSet<NodeName>) -> Option<Loss> {
        // A stopped database doesn't replace a lost copy, so its record may count one that is empty.
        if !resource.has_servers && resource.copies.len() > 1 && resource.copies.iter().any(|host| lost.contains(host))
        {
            let effect = "a copy that may be its last, because it gets a new one only when it is started";
            return Some(Loss::total(&resource.description, effect));
        }
        let effect = match resource.item {
            Item::Database(_) => {
                "all its data, unless a read replica survives; restore it from a snapshot or to a point in time"
            }
            Item::Cache(_) if !resource.hosts.iter().all(|host| lost.contains(host)) => {
                "what its remaining replicas lack"
            }
            Item::Cache(_) => "all its keys; it starts empty",
            _ => "all its data; its state becomes error, and its instance can't boot with it",
        };
        resource.copies.iter().all(|host| lost.contains(host)).then(|| Loss::total(&resource.description, effect))
    }

    /// What a resource loses whose record says that a copy in sync survives. `stale` is the control store, if it may lack the
    /// news that this copy has fallen behind.
    fn of_failover(resource: &Resource, lost: &BTreeSet<NodeName>, stale: Option<&Group<'_>>) -> Option<Loss> {
        let what = &resource.description;
        let stale = stale.filter(|_| resource.hosts.iter().any(|host| lost.contains(host)));
        if matches!(resource.item, Item::Cache(_)) {
            let fails_over = stale.is_some() || lost.contains(resource.copies.first()?);
            return fails_over.then(|| Loss::total(what, "whatever its remaining servers don't have in memory"));
        }
        let safe_until = stale?.replica.complete_unix_ms.map(rfc3339_ms);
        let writes = safe_until.as_ref().map_or("any write".to_owned(), |time| format!("writes after {time}"));
        let effect = format!("{writes}; if it failed over in that time, it may have to be restored from a snapshot");
        Some(Loss { what: what.clone(), safe_until, effect })
    }

    fn of_store(what: &str, groups: &[Option<&Group<'_>>]) -> Loss {
        let Some(groups) = groups.iter().copied().collect::<Option<Vec<_>>>() else {
            return Loss::total(what, "a part of it has no replica that can continue; restore it from a backup");
        };
        let survivors = Vec::from_iter(BTreeSet::from_iter(groups.iter().map(|group| group.host.as_str()))).join(", ");
        let safe_until = groups.iter().map(|group| group.replica.complete_unix_ms).min().flatten().map(rfc3339_ms);
        let effect = match &safe_until {
            Some(time) => format!("writes after {time}; it continues from {survivors}"),
            None => format!("any write, because it is unknown how far {survivors} was behind"),
        };
        Loss { what: what.to_owned(), safe_until, effect }
    }
}

impl Plan {
    pub fn new(lost_hosts: BTreeSet<NodeName>, reports: &Reports, inventory: &Inventory) -> Plan {
        let groups = survey::groups(reports);
        let has_quorum = |id: &u64| groups.get(id).is_some_and(Group::has_quorum);
        // A data node erases a replica that its table's record doesn't name, as after a move that the control store has lost.
        let recorded = BTreeMap::from_iter(inventory.tables.iter().flat_map(|table| &table.groups));
        let survivor =
            |id: &u64| groups.get(id).filter(|it| recorded.get(id).is_none_or(|hosts| hosts.contains(it.host)));
        let mut plan = Plan { lost_hosts, ..Plan::default() };
        for (store, ids) in survey::stores(inventory) {
            let affected = Vec::from_iter(ids.iter().filter(|id| !has_quorum(id)).map(survivor));
            plan.losses.extend((!affected.is_empty()).then(|| Loss::of_store(&store, &affected)));
        }
        // In a healthy region, a group that is being created or deleted lacks a majority for a moment.
        if !plan.losses.is_empty() {
            for (id, group) in groups.iter().filter(|(_, group)| !group.has_quorum()) {
                let forced = ForcedGroup { group: *id, voters: group.replica.voters.clone() };
                plan.forced.entry(group.host.clone()).or_default().push(forced);
            }
            let unknown = groups.range(inventory.next_group..).count();
            let effect = "the control store has lost their creation, so they are erased. If they come from a split, \
                          their table also loses older items, and must be restored from a backup";
            plan.losses.extend((unknown > 0).then(|| Loss::total(&format!("{unknown} partitions"), effect)));
        }
        for table in inventory.tables.iter().filter(|table| table.has_feeds && !table.groups.keys().all(has_quorum)) {
            let effect =
                "global indexes are rebuilt, the stream gets a new ARN, and point-in-time recovery starts again";
            plan.losses.push(Loss::total(&format!("the history of the {}", table.description), effect));
            plan.restarted_tables.push(table.key.clone());
        }
        let stale = groups.get(&GroupId::META.0).filter(|group| !group.has_quorum());
        for resource in &inventory.resources {
            let lost = &plan.lost_hosts;
            plan.losses.extend(Loss::of_resource(resource, lost).or_else(|| Loss::of_failover(resource, lost, stale)));
        }
        plan
    }

    pub fn is_empty(&self) -> bool {
        self.lost_hosts.is_empty() && self.forced.is_empty()
    }

    /// Whether the current plan has the same lost hosts as this one, and no greater loss.
    pub fn covers(&self, current: &Plan) -> bool {
        let covers = |own: &Loss, loss: &Loss| own == loss || own.what == loss.what && own.safe_until < loss.safe_until;
        self.lost_hosts == current.lost_hosts
            && current.losses.iter().all(|loss| self.losses.iter().any(|own| covers(own, loss)))
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.lost_hosts.is_empty() {
            let names = Vec::from_iter(self.lost_hosts.iter().map(NodeName::as_str)).join(", ");
            writeln!(f, "These hosts don't respond, and would be replaced by empty ones:\n  {names}\n")?;
        }
        writeln!(f, "{}", if self.losses.is_empty() { "No data would be lost." } else { "What may be lost:" })?;
        self.losses.iter().try_for_each(|loss| writeln!(f, "- {}: {}", loss.what, loss.effect))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_backup_contract::{NodeReplicas, Replica, Table};

    fn name(member: u64) -> NodeName {
        format!("host-{member}").parse().unwrap()
    }

    /// Each survivor is a member, its last index, and its watermark. It has a replica of every group.
    fn plan(survivors: &[(u64, u64, Option<i64>)], voters: &[[u64; 3]]) -> Plan {
        let voters = Vec::from_iter(voters.iter().map(|ids| BTreeMap::from(ids.map(|id| (id, name(id))))));
        let reports = survivors.iter().map(|&(member, index, complete_unix_ms)| {
            let replica =
                |group| Replica { group, member, last_entry: (1, 1, index), voters: voters.clone(), complete_unix_ms };
            let groups = GroupId::CONTROL.iter().map(|(id, _)| id.0).chain([1_000]);
            (name(member), NodeReplicas { disk: member, replicas: groups.map(replica).collect() })
        });
        let groups = [(1_000, [1, 2, 3].map(name).into())].into();
        let table = Table { key: "key".to_owned(), description: "table".to_owned(), groups, has_feeds: true };
        let database = |description: &str, copies: &[u64]| Resource {
            item: Item::Database(String::new()),
            description: description.to_owned(),
            copies: copies.iter().copied().map(name).collect(),
            hosts: copies.iter().copied().map(name).collect(),
            has_servers: true,
            slots: None,
        };
        let resources = vec![database("single", &[2]), database("multi", &[2, 1])];
        let inventory = Inventory { next_group: 1_001, tables: vec![table], resources, ..Inventory::default() };
        let lost = (1..=3).filter(|id| survivors.iter().all(|survivor| survivor.0 != *id)).map(name);
        Plan::new(lost.collect(), &reports.collect(), &inventory)
    }

    #[test]
    fn a_majority_is_never_forced_and_only_sole_copies_are_lost() {
        let plan = plan(&[(1, 5, None), (3, 9, None)], &[[1, 2, 3]]);
        assert!(plan.forced.is_empty() && plan.restarted_tables.is_empty());
        assert_eq!(Vec::from_iter(plan.losses.iter().map(|loss| &loss.what)), ["single"]);
    }

    #[test]
    fn the_most_recent_replica_continues_if_either_half_of_a_change_lacks_its_majority() {
        let plan = plan(&[(1, 5, Some(1_000)), (4, 9, Some(2_000))], &[[1, 2, 3], [1, 2, 4]]);
        assert_eq!(
            Vec::from_iter(plan.forced.iter().map(|(host, groups)| (host.clone(), groups.len()))),
            [(name(4), 6)]
        );
        assert_eq!(plan.losses[0].safe_until, Some(rfc3339_ms(2_000)));
        assert_eq!(plan.restarted_tables, ["key"]);
    }

    #[test]
    fn a_control_store_that_may_be_behind_vouches_only_for_what_it_has_recorded() {
        let safe_until = |plan: Plan, what| plan.losses.into_iter().find(|loss| loss.what == what).unwrap().safe_until;
        assert_eq!(safe_until(plan(&[(1, 5, Some(7))], &[[1, 2, 3]]), "multi"), Some(rfc3339_ms(7)));
        assert_eq!(safe_until(plan(&[(4, 5, Some(7))], &[[4, 2, 3]]), "table"), None);
    }

    #[test]
    fn an_accepted_plan_covers_no_greater_loss() {
        let at = |unix_ms| plan(&[(1, 5, unix_ms)], &[[1, 2, 3]]);
        let covered = [None, Some(1), Some(2), Some(3)].map(|unix_ms| at(Some(2)).covers(&at(unix_ms)));
        assert_eq!(covered, [false, false, true, true]);
        assert!(!at(None).covers(&plan(&[(1, 5, None), (3, 5, None)], &[[1, 2, 3]])));
    }
}
