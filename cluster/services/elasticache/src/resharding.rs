//! ModifyReplicationGroupShardConfiguration: shards come and go, and slots move between them with their keys. Their primaries move them;
//! [`crate::keeper`] deletes a shard that has none left.

use crate::prelude::*;
use crate::shapes::group;
use crate::shards::{NewShard, node_group_number, too_many_shards};
use breakwater_cache_contract::servers;
use breakwater_cache_contract::shards::{Range, SHARDS_MAX, balanced};
use std::collections::BTreeSet;

/// Where the shards of a new node group are wished.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Zones {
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
    resharding_configuration: Vec<Zones>,
    #[serde(default)]
    node_groups_to_remove: Vec<String>,
    #[serde(default)]
    node_groups_to_retain: Vec<String>,
}

impl Request {
    /// The numbers of the node groups that go.
    fn removed(&self, has: &[u16]) -> Result<BTreeSet<u16>, AwsError> {
        let numbers = |ids: &[String]| ids.iter().map(|id| node_group_number(id)).collect::<Result<BTreeSet<u16>, _>>();
        let (remove, retain) = (numbers(&self.node_groups_to_remove)?, numbers(&self.node_groups_to_retain)?);
        if let Some(unknown) = remove.union(&retain).find(|n| !has.contains(n)) {
            return Err(AwsError::new("NodeGroupNotFoundFault", 404, format!("Node group {unknown:04} not found.")));
        }
        let gone: BTreeSet<u16> = match (remove.is_empty(), retain.is_empty()) {
            (false, false) => {
                return Err(invalid_combination(
                    "Only one of NodeGroupsToRemove and NodeGroupsToRetain can be provided.",
                ));
            }
            (true, false) => has.iter().copied().filter(|n| !retain.contains(n)).collect(),
            _ => remove,
        };
        let wished = has.len().saturating_sub(self.node_group_count);
        if gone.len() != wished {
            return Err(invalid_combination(format!(
                "NodeGroupsToRemove or NodeGroupsToRetain must say which {wished} node groups are removed."
            )));
        }
        match has.first().filter(|first| gone.contains(first)) {
            Some(first) => Err(invalid_parameter(format!(
                "Node group {first:04} can't be removed: the configuration endpoint leads to it. Remove another one."
            ))),
            None => Ok(gone),
        }
    }

    /// What is made in addition, without slots at first. `like`: a shard that there is.
    fn added(&self, has: &[u16], like: &CacheRecord) -> Vec<NewShard> {
        let free = (1..=u16::MAX).filter(|n| !has.contains(n));
        let zones = |n: u16| {
            let is_its =
                |one: &&Zones| one.node_group_id.as_deref().and_then(|id| node_group_number(id).ok()) == Some(n);
            let found = self.resharding_configuration.iter().find(is_its);
            found.map(|one| one.preferred_availability_zones.clone()).unwrap_or_default()
        };
        let new = |n| NewShard { n, slots: vec![], count: like.members.len(), zones: zones(n) };
        free.take(self.node_group_count.saturating_sub(has.len())).map(new).collect()
    }
}

pub struct ModifyReplicationGroupShardConfiguration;

impl OnResource for ModifyReplicationGroupShardConfiguration {
    on_resource!(ModifyReplicationGroupShardConfiguration, Request, Access::Write, GROUP);

    fn named(request: &Request) -> &str {
        &request.replication_group_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        if !request.apply_immediately {
            return Err(invalid_parameter("ApplyImmediately must be true: shards are changed at once."));
        }
        if request.node_group_count == 0 {
            return Err(invalid_parameter("NodeGroupCount must be at least 1."));
        }
        if request.node_group_count > SHARDS_MAX {
            return Err(too_many_shards());
        }
        ctx.hosts.look().await;
        ctx.commit(call, || async {
            let Group { mut set, shards } = ctx.group(call, &request.replication_group_id).await?;
            let name = &set.record.0.name;
            if !set.record.0.has_cluster_mode() {
                return Err(invalid_combination(format!("Replication group {name} has no cluster mode.")));
            }
            let mut records: Vec<CacheRecord> = shards.iter().map(|shard| shard.record.clone()).collect();
            let shown = group(ctx, &call.scope, &set.record.0, &records);
            if shown["Status"] != "available" {
                let message = format!("Replication group {name} is not in available state: it is {}.", shown["Status"]);
                return Err(AwsError::client("InvalidReplicationGroupState", message.replace('"', "")));
            }
            let has = set.record.0.shards.clone();
            let gone = request.removed(&has)?;
            let added = request.added(&has, &records[0]);
            let others: Vec<Member> = records.iter().flat_map(|record| record.members.clone()).collect();
            let like = CacheRecord { requested_primary: None, seed: None, ..records[0].clone() };
            let mut new = ctx.divided(&set.record.0, &like, &added, &others).await?;
            let (mut compares, mut ops) = ctx.number(call, &mut new).await?;
            records.extend(new);
            balance(&mut records, &gone);
            let record = &mut set.record.0;
            record.shards.extend(added.iter().map(|shard| shard.n));
            record.moving_slots = records.iter().map(|shard| shard.leaving_slots().len() as u16).sum();
            if !added.is_empty() {
                record.grown_unix_ms = ctx.clock.unix_ms();
            }
            compares.extend(shards.iter().map(Versioned::unchanged).chain([set.unchanged()]));
            ops.push(set.put()?);
            for shard in &records {
                ops.push(put(servers::key(&shard.id), shard)?);
            }
            let response = json!({"ReplicationGroup": group(ctx, &call.scope, &set.record.0, &records)});
            Ok(Change { compares, ops, response })
        })
        .await
    }
}

/// Says which slots each shard is to have.
fn balance(shards: &mut [CacheRecord], gone: &BTreeSet<u16>) {
    let has = |record: &CacheRecord| record.shard.as_ref().map(|shard| shard.slots.clone()).unwrap_or_default();
    let now: Vec<(Vec<Range>, bool)> =
        shards.iter().map(|record| (has(record), !gone.contains(&record.node_group()))).collect();
    for (record, slots) in shards.iter_mut().zip(balanced(&now)) {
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
    fn as_many_node_groups_go_as_are_named() {
        let gone = |count, remove: &[&str], retain: &[&str]| request(count, remove, retain).removed(&[1, 2, 3]);
        assert_eq!(gone(2, &["0003"], &[]).unwrap(), BTreeSet::from([3]));
        assert_eq!(gone(1, &[], &["0001"]).unwrap(), BTreeSet::from([2, 3]));
        assert_eq!(gone(4, &[], &[]).unwrap(), BTreeSet::new());
        for (count, remove, retain) in [
            (2, &[][..], &[][..]),
            (2, &["0002", "0003"], &[]),
            (2, &["0009"], &[]),
            (2, &["0001"], &[]),
            (3, &["0003"], &[]),
        ] {
            assert!(gone(count, remove, retain).is_err(), "{count} {remove:?} {retain:?}");
        }
    }
}
