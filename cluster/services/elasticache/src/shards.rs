//! Cluster mode, in which a replication group has several shards, each with its own keys and servers.

use crate::prelude::*;
use breakwater_cache_contract::servers::MEMBERS_MAX;
use breakwater_cache_contract::shards::{
    Range, SHARDS_MAX, Shard, cover_all, format_ranges, node_group_id, parse, record_id, split_evenly,
};
use breakwater_failover::Group;
use std::collections::BTreeSet;

const NODE_GROUP_DIGITS_MAX: usize = 4;

/// An entry of NodeGroupConfiguration.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeGroup {
    node_group_id: Option<String>,
    pub slots: Option<String>,
    pub replica_count: Option<usize>,
    primary_availability_zone: Option<String>,
    #[serde(default)]
    replica_availability_zones: Vec<String>,
}

impl NodeGroup {
    /// Returns the requested zones, starting with the primary's. None if the primary's zone isn't given.
    pub fn zones(&self) -> Option<Vec<String>> {
        let first = self.primary_availability_zone.clone()?;
        Some(std::iter::once(first).chain(self.replica_availability_zones.iter().cloned()).collect())
    }
}

/// A shard to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewShard {
    pub n: u16,
    pub slots: Vec<Range>,
    /// The number of members.
    pub count: usize,
    pub zones: Vec<String>,
}

pub fn too_many_shards() -> AwsError {
    AwsError::client(
        "NodeGroupsPerReplicationGroupQuotaExceeded",
        format!("A replication group has at most {SHARDS_MAX} node groups."),
    )
}

pub fn node_group_number(id: &str) -> Result<u16, AwsError> {
    let is_valid = (1..=NODE_GROUP_DIGITS_MAX).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_digit());
    let number = id.parse().ok().filter(|_| is_valid);
    number.ok_or_else(|| invalid_parameter(format!("Invalid NodeGroupId {id}: it has one to four digits.")))
}

/// Validates the shards of a new group in cluster mode.
pub fn requested_shards(
    count: Option<usize>,
    replicas: Option<usize>,
    groups: &[NodeGroup],
) -> Result<Vec<NewShard>, AwsError> {
    let shards = count.unwrap_or(groups.len().max(1));
    if !groups.is_empty() && groups.len() != shards {
        return Err(invalid_combination("NodeGroupConfiguration must have NumNodeGroups entries."));
    }
    if shards == 0 {
        return Err(invalid_parameter("NumNodeGroups must be at least 1."));
    }
    if shards > SHARDS_MAX {
        return Err(too_many_shards());
    }
    let mut all = Vec::new();
    for (index, slots) in split_evenly(shards).into_iter().enumerate() {
        let group = groups.get(index);
        let n = match group.and_then(|group| group.node_group_id.as_deref()) {
            Some(id) => node_group_number(id)?,
            None => index as u16 + 1,
        };
        let slots = match group.and_then(|group| group.slots.as_deref()) {
            Some(text) => parse(text).ok_or_else(|| invalid_parameter(format!("Invalid Slots: {text}")))?,
            None => slots,
        };
        let count = group.and_then(|group| group.replica_count).or(replicas).unwrap_or(0) + 1;
        if count > MEMBERS_MAX {
            return Err(too_many_nodes());
        }
        all.push(NewShard { n, slots, count, zones: group.and_then(NodeGroup::zones).unwrap_or_default() });
    }
    if all.iter().map(|shard| shard.n).collect::<BTreeSet<_>>().len() != all.len() {
        return Err(invalid_parameter("Each node group needs a unique NodeGroupId."));
    }
    if !cover_all(all.iter().flat_map(|shard| shard.slots.iter().copied())) {
        return Err(invalid_parameter("The Slots of all node groups must cover 0 to 16383 without overlap."));
    }
    Ok(all)
}

impl Context {
    /// Returns the servers' record for each new shard. All other settings are copied from `template`.
    pub async fn create_shards(
        &self,
        config: &CacheConfig,
        template: &CacheRecord,
        shards: &[NewShard],
        others: &[Member],
    ) -> Result<Vec<CacheRecord>, AwsError> {
        let (mut all, mut others) = (Vec::new(), others.to_vec());
        for new in shards {
            let requested = (new.count, &new.zones[..]);
            let (members, _) =
                self.hosts.choose_shard_hosts(Engine::Redis, Some(&config.version), requested, &[], &others).await?;
            others.extend(members.iter().cloned());
            all.push(CacheRecord {
                id: record_id(&config.id, new.n),
                name: format!("{}-{}", config.name, node_group_id(new.n)),
                version: 1,
                group: Group::new(members.first().map_or(1, |member| member.n)),
                members,
                shard: Some(Shard { cluster: config.id.clone(), n: new.n, slots: new.slots.clone() }),
                ..template.clone()
            });
        }
        Ok(all)
    }
}

/// Whether slots are migrating to or from the shard, or the shard is about to be deleted.
pub fn is_resharding(record: &CacheRecord) -> bool {
    let (Some(shard), Some(desired)) = (&record.shard, &record.desired_slots) else { return false };
    shard.slots != *desired || desired.is_empty()
}

/// Formats a shard's slots for responses.
pub fn slots(record: &CacheRecord) -> Option<String> {
    record.shard.as_ref().map(|shard| format_ranges(&shard.slots))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(id: Option<&str>, slots: Option<&str>) -> NodeGroup {
        NodeGroup {
            node_group_id: id.map(str::to_owned),
            slots: slots.map(str::to_owned),
            replica_count: None,
            primary_availability_zone: None,
            replica_availability_zones: vec![],
        }
    }

    #[test]
    fn slots_are_split_evenly_unless_the_request_assigns_them() {
        let even = requested_shards(Some(2), Some(1), &[]).unwrap();
        assert_eq!(even.iter().map(|shard| (shard.n, shard.count)).collect::<Vec<_>>(), [(1, 2), (2, 2)]);
        let own = [group(Some("0007"), Some("0-99")), group(Some("8"), Some("100-16383"))];
        let own = requested_shards(None, None, &own).unwrap();
        assert_eq!((own[0].n, &own[1].slots[..], own[1].count), (7, &[(100, 16_383)][..], 1));
    }

    #[test]
    fn shards_that_lack_slots_or_share_an_id_are_refused() {
        for bad in [
            [group(None, Some("0-99")), group(None, Some("101-16383"))],
            [group(None, Some("0-99")), group(None, Some("99-16383"))],
            [group(Some("1"), None), group(Some("0001"), None)],
            [group(Some("a"), None), group(None, None)],
        ] {
            assert!(requested_shards(None, None, &bad).is_err());
        }
        assert!(
            requested_shards(Some(0), None, &[]).is_err() && requested_shards(Some(SHARDS_MAX + 1), None, &[]).is_err()
        );
        assert!(
            requested_shards(Some(2), Some(6), &[]).is_err()
                && requested_shards(Some(3), None, &[group(None, None)]).is_err()
        );
    }
}
