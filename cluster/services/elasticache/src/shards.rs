//! Cluster mode: a replication group of several shards, each with keys and servers of its own.

use crate::prelude::*;
use crate::shapes::too_many;
use breakwater_cache_contract::servers::MEMBERS_MAX;
use breakwater_cache_contract::shards::{
    Range, SHARDS_MAX, Shard, cover_all, format_ranges, node_group_id, parse, record_id, split_evenly,
};
use breakwater_failover::Group;
use std::collections::BTreeSet;

const NODE_GROUP_DIGITS_MAX: usize = 4;

/// As a request has it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeGroup {
    node_group_id: Option<String>,
    slots: Option<String>,
    pub replica_count: Option<usize>,
    primary_availability_zone: Option<String>,
    #[serde(default)]
    replica_availability_zones: Vec<String>,
}

impl NodeGroup {
    /// The primary's first, if it wishes one.
    pub fn zones(&self) -> Option<Vec<String>> {
        let first = self.primary_availability_zone.clone()?;
        Some(std::iter::once(first).chain(self.replica_availability_zones.iter().cloned()).collect())
    }
}

/// A shard that is to be made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewShard {
    pub n: u16,
    pub slots: Vec<Range>,
    /// Of its members.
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
    let is_good = (1..=NODE_GROUP_DIGITS_MAX).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_digit());
    let number = id.parse().ok().filter(|_| is_good);
    number.ok_or_else(|| invalid_parameter(format!("Invalid NodeGroupId {id}: it has one to four digits.")))
}

/// What a request for a group in cluster mode asks for.
pub fn wished(count: Option<usize>, replicas: Option<usize>, groups: &[NodeGroup]) -> Result<Vec<NewShard>, AwsError> {
    let shards = count.unwrap_or(groups.len().max(1));
    if !groups.is_empty() && groups.len() != shards {
        return Err(invalid_combination("NodeGroupConfiguration must have as many node groups as NumNodeGroups says."));
    }
    if shards == 0 {
        return Err(invalid_parameter("NumNodeGroups must be at least 1."));
    }
    if shards > SHARDS_MAX {
        return Err(too_many_shards());
    }
    let mut all = Vec::new();
    for (place, slots) in split_evenly(shards).into_iter().enumerate() {
        let group = groups.get(place);
        let n = match group.and_then(|group| group.node_group_id.as_deref()) {
            Some(id) => node_group_number(id)?,
            None => place as u16 + 1,
        };
        let slots = match group.and_then(|group| group.slots.as_deref()) {
            Some(text) => parse(text).ok_or_else(|| invalid_parameter(format!("Invalid Slots: {text}")))?,
            None => slots,
        };
        let count = group.and_then(|group| group.replica_count).or(replicas).unwrap_or(0) + 1;
        if count > MEMBERS_MAX {
            return Err(too_many());
        }
        all.push(NewShard { n, slots, count, zones: group.and_then(NodeGroup::zones).unwrap_or_default() });
    }
    if all.iter().map(|shard| shard.n).collect::<BTreeSet<_>>().len() != all.len() {
        return Err(invalid_parameter("Each node group needs a NodeGroupId of its own."));
    }
    if !cover_all(all.iter().flat_map(|shard| shard.slots.iter().copied())) {
        return Err(invalid_parameter("The Slots of all node groups must have each of 0 to 16383 once."));
    }
    Ok(all)
}

impl Context {
    /// The servers of each shard. `like`: those of the cache, as it would have them without cluster mode.
    pub async fn divided(
        &self,
        set: &CacheSet,
        like: &CacheRecord,
        shards: &[NewShard],
        others: &[Member],
    ) -> Result<Vec<CacheRecord>, AwsError> {
        let (mut all, mut others) = (Vec::new(), others.to_vec());
        for new in shards {
            let wished = (new.count, &new.zones[..]);
            let (members, _) =
                self.hosts.choose_beside(Engine::Redis, Some(&set.version), wished, &[], &others).await?;
            others.extend(members.iter().cloned());
            all.push(CacheRecord {
                id: record_id(&set.id, new.n),
                name: format!("{}-{}", set.name, node_group_id(new.n)),
                version: 1,
                group: Group::new(members.first().map_or(1, |member| member.n)),
                members,
                shard: Some(Shard { cluster: set.id.clone(), n: new.n, slots: new.slots.clone() }),
                ..like.clone()
            });
        }
        Ok(all)
    }
}

/// Of a node group, as answers have them.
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
    fn shards_have_even_slots_or_those_that_are_wished() {
        let even = wished(Some(2), Some(1), &[]).unwrap();
        assert_eq!(even.iter().map(|shard| (shard.n, shard.count)).collect::<Vec<_>>(), [(1, 2), (2, 2)]);
        let own = [group(Some("0007"), Some("0-99")), group(Some("8"), Some("100-16383"))];
        let own = wished(None, None, &own).unwrap();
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
            assert!(wished(None, None, &bad).is_err());
        }
        assert!(wished(Some(0), None, &[]).is_err() && wished(Some(SHARDS_MAX + 1), None, &[]).is_err());
        assert!(wished(Some(2), Some(6), &[]).is_err() && wished(Some(3), None, &[group(None, None)]).is_err());
    }
}
