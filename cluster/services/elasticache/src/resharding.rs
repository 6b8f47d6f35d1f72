//! ModifyReplicationGroupShardConfiguration, which adds and removes shards. The primaries migrate the slots with their
//! keys, and [`crate::tasks::Reconcile`] deletes a shard that has none left.

use crate::conditions;
use crate::describe::describe_group;
use crate::prelude::*;
use crate::shards::{NewShard, node_group_number, too_many_shards};
use breakwater_cache_contract::copies::{COPIES, CopyRecord, CopyState};
use breakwater_cache_contract::servers;
use breakwater_cache_contract::shards::{Range, SHARDS_MAX, balanced};
use std::collections::BTreeSet;

/// The requested zones of a new shard.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ShardZones {
    node_group_id: Option<String>,
    #[serde(default)]
    preferred_availability_zones: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    replication_group_id: String,
    node_group_count: usize,
    apply_immediately: bool,
    #[serde(default)]
    resharding_configuration: Vec<ShardZones>,
    #[serde(default)]
    node_groups_to_remove: Vec<String>,
    #[serde(default)]
    node_groups_to_retain: Vec<String>,
}

impl Request {
    /// Returns the numbers of the shards to remove.
    fn removed(&self, existing: &[u16]) -> Result<BTreeSet<u16>, AwsError> {
        let numbers = |ids: &[String]| ids.iter().map(|id| node_group_number(id)).collect::<Result<BTreeSet<u16>, _>>();
        let (remove, retain) = (numbers(&self.node_groups_to_remove)?, numbers(&self.node_groups_to_retain)?);
        if let Some(unknown) = remove.union(&retain).find(|n| !existing.contains(n)) {
            return Err(AwsError::new("NodeGroupNotFoundFault", 404, format!("Node group {unknown:04} not found.")));
        }
        let removed: BTreeSet<u16> = match (remove.is_empty(), retain.is_empty()) {
            (false, false) => {
                return Err(invalid_combination(
                    "Only one of NodeGroupsToRemove and NodeGroupsToRetain can be provided.",
                ));
            }
            (true, false) => existing.iter().copied().filter(|n| !retain.contains(n)).collect(),
            _ => remove,
        };
        let requested = existing.len().saturating_sub(self.node_group_count);
        if removed.len() != requested {
            return Err(invalid_combination(format!(
                "NodeGroupsToRemove or NodeGroupsToRetain must select the {requested} node groups to remove."
            )));
        }
        match existing.first().filter(|first| removed.contains(first)) {
            Some(first) => Err(invalid_parameter(format!(
                "Node group {first:04} can't be removed: the configuration endpoint points to it. Remove another one."
            ))),
            None => Ok(removed),
        }
    }

    /// Returns the shards to add. They start without slots, and have as many members as `template`.
    fn added(&self, existing: &[u16], template: &CacheRecord) -> Vec<NewShard> {
        let free = (1..=u16::MAX).filter(|n| !existing.contains(n));
        let zones = |n: u16| {
            let matches = |entry: &&ShardZones| {
                entry.node_group_id.as_deref().and_then(|id| node_group_number(id).ok()) == Some(n)
            };
            let entry = self.resharding_configuration.iter().find(matches);
            entry.map(|entry| entry.preferred_availability_zones.clone()).unwrap_or_default()
        };
        let new = |n| NewShard { n, slots: vec![], count: template.members.len(), zones: zones(n) };
        free.take(self.node_group_count.saturating_sub(existing.len())).map(new).collect()
    }
}

pub struct ModifyReplicationGroupShardConfiguration;

impl ResourceOperation for ModifyReplicationGroupShardConfiguration {
    operation!(ModifyReplicationGroupShardConfiguration, Request, Access::Write, GROUP);
    const CONDITION_KEYS: &'static [&'static str] = &[conditions::NODE_GROUPS];

    fn conditions(request: &Request, keys: &mut ConditionKeys) {
        conditions::set(keys, conditions::NODE_GROUPS, Some(request.node_group_count));
    }

    fn name(request: &Request) -> &str {
        &request.replication_group_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        if !request.apply_immediately {
            return Err(invalid_parameter("ApplyImmediately must be true."));
        }
        if request.node_group_count == 0 {
            return Err(invalid_parameter("NodeGroupCount must be at least 1."));
        }
        if request.node_group_count > SHARDS_MAX {
            return Err(too_many_shards());
        }
        ctx.hosts.poll().await;
        ctx.commit(call, || async {
            let StoredGroup { mut config, shards } = ctx.group(call, &request.replication_group_id).await?;
            let name = &config.record.name;
            if !config.record.has_cluster_mode() {
                return Err(invalid_combination(format!("Replication group {name} is not in cluster mode.")));
            }
            let mut records: Vec<CacheRecord> = shards.iter().map(|shard| shard.record.clone()).collect();
            let description = describe_group(ctx, &call.scope, &config.record, &records);
            if description["Status"] != "available" {
                let message =
                    format!("Replication group {name} is not in available state: it is {}.", description["Status"]);
                return Err(AwsError::client("InvalidReplicationGroupState", message.replace('"', "")));
            }
            // A key that migrates could be missing from the copies of both of its shards.
            let copies: Vec<CopyRecord> = ctx.store().all(call, COPIES).await?;
            let ids = config.record.server_ids();
            if copies.iter().any(|copy| copy.state == CopyState::Requested && ids.contains(&copy.cache)) {
                let message = format!("Replication group {name} is not in available state: it is snapshotting.");
                return Err(AwsError::client("InvalidReplicationGroupState", message));
            }
            let existing = config.record.shards.clone();
            let removed = request.removed(&existing)?;
            let added = request.added(&existing, &records[0]);
            let others: Vec<Member> = records.iter().flat_map(|record| record.members.clone()).collect();
            let template = CacheRecord { requested_primary: None, seed: None, seed_key: None, ..records[0].clone() };
            let mut new = ctx.create_shards(&config.record, &template, &added, &others).await?;
            let (mut compares, mut ops) = ctx.reserve_numbers(call, &mut new).await?;
            records.extend(new);
            balance(&mut records, &removed);
            let record = &mut config.record;
            record.shards.extend(added.iter().map(|shard| shard.n));
            record.moving_slots = records.iter().map(|shard| shard.leaving_slots().len() as u16).sum();
            if !added.is_empty() {
                record.grown_unix_ms = ctx.clock.unix_ms();
            }
            compares.extend(shards.iter().map(Versioned::unchanged).chain([config.unchanged()]));
            ops.push(config.put()?);
            for shard in &records {
                ops.push(put(servers::key(&shard.id), shard)?);
            }
            let response = json!({"ReplicationGroup": describe_group(ctx, &call.scope, &config.record, &records)});
            Ok(Change { compares, ops, response })
        })
        .await
    }
}

/// Sets the desired slots of each shard.
pub fn balance(shards: &mut [CacheRecord], removed: &BTreeSet<u16>) {
    let slots_of = |record: &CacheRecord| record.shard.as_ref().map(|shard| shard.slots.clone()).unwrap_or_default();
    let current: Vec<(Vec<Range>, bool)> =
        shards.iter().map(|record| (slots_of(record), !removed.contains(&record.node_group()))).collect();
    for (record, slots) in shards.iter_mut().zip(balanced(&current)) {
        record.desired_slots = Some(slots);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(count: usize, remove: &[&str], retain: &[&str]) -> Request {
        let ids = |ids: &[&str]| ids.iter().map(|id| (*id).to_owned()).collect();
        Request {
            replication_group_id: String::new(),
            node_group_count: count,
            apply_immediately: true,
            resharding_configuration: vec![],
            node_groups_to_remove: ids(remove),
            node_groups_to_retain: ids(retain),
        }
    }

    #[test]
    fn the_named_node_groups_must_match_the_new_count() {
        let removed = |count, remove: &[&str], retain: &[&str]| request(count, remove, retain).removed(&[1, 2, 3]);
        assert_eq!(removed(2, &["0003"], &[]).unwrap(), BTreeSet::from([3]));
        assert_eq!(removed(1, &[], &["0001"]).unwrap(), BTreeSet::from([2, 3]));
        assert_eq!(removed(4, &[], &[]).unwrap(), BTreeSet::new());
        for (count, remove, retain) in [
            (2, &[][..], &[][..]),
            (2, &["0002", "0003"], &[]),
            (2, &["0009"], &[]),
            (2, &["0001"], &[]),
            (3, &["0003"], &[]),
        ] {
            assert!(removed(count, remove, retain).is_err(), "{count} {remove:?} {retain:?}");
        }
    }
}
