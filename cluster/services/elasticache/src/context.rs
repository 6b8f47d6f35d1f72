//! What the operations share: caches with their servers, and what else the service has.

use crate::hosts::Hosts;
use crate::parameter_groups::ParameterGroupRecord;
use crate::prelude::*;
use crate::snapshots::SnapshotRecord;
use crate::subnet_groups::SubnetGroupRecord;
use crate::user_groups::UserGroupRecord;
use crate::users::UserRecord;
use breakwater_blobs::Blobs;
use breakwater_cache_contract::servers::{self, CACHES_MAX, Published, number_key};
use breakwater_meta::MetaClient;
use breakwater_resources::Store;
use breakwater_types::SharedClock;
use breakwater_types::formats::Formats;
use futures::future::BoxFuture;

pub struct Context {
    pub meta: MetaClient,
    pub clock: SharedClock,
    pub hosts: Arc<Hosts>,
    pub published: Published,
    pub blobs: Arc<Blobs>,
    pub formats: Arc<Formats>,
}

/// A replication group with its shards in order, each as it was read. Without cluster mode it has one.
pub struct Group {
    pub set: Versioned<ReplicationGroup>,
    pub shards: Vec<Versioned<CacheRecord>>,
}

impl Group {
    pub fn records(&self) -> Vec<CacheRecord> {
        self.shards.iter().map(|shard| shard.record.clone()).collect()
    }

    /// Where a member with this name is: its shard, and its number there.
    pub fn place_of(&self, member: &str) -> Option<(usize, u8)> {
        let name = name_of(member);
        self.shards.iter().enumerate().find_map(|(place, shard)| {
            let mut members = shard.record.members.iter();
            members.find(|member| shard.record.member_name(member.n) == name).map(|member| (place, member.n))
        })
    }
}

/// A cache and its servers, each as it was read.
pub struct Set<T> {
    pub set: Versioned<T>,
    pub servers: Versioned<CacheRecord>,
}

const fn kind(word: &'static str, not_found: fn(&str) -> AwsError) -> Kind {
    Kind { service: "elasticache", word, not_found }
}

fn missing(code: &'static str, what: &str, named: &str) -> AwsError {
    AwsError::new(code, 404, format!("{what} not found: {named}"))
}

pub const GROUP: Kind =
    kind("replicationgroup", |named| missing("ReplicationGroupNotFoundFault", "ReplicationGroup", named));
pub const CLUSTER: Kind = kind("cluster", |named| missing("CacheClusterNotFound", "CacheCluster", named));
pub const PARAMETER_GROUP: Kind =
    kind("parametergroup", |named| missing("CacheParameterGroupNotFound", "CacheParameterGroup", named));
pub const SNAPSHOT: Kind = kind("snapshot", |named| missing("SnapshotNotFoundFault", "Snapshot", named));
pub const USER: Kind = kind("user", |named| missing("UserNotFound", "User", named));
pub const USER_GROUP: Kind = kind("usergroup", |named| missing("UserGroupNotFound", "User group", named));
pub const SUBNET_GROUP: Kind = kind("subnetgroup", |named| {
    AwsError::client("CacheSubnetGroupNotFoundFault", format!("Cache Subnet Group {named} does not exist."))
});

fn conflict() -> AwsError {
    AwsError::new("InternalFailure", 500, "Others change the same cache all the time. Please retry.")
}

impl Resources for Context {
    const KINDS: &'static [Kind] = &[GROUP, CLUSTER, PARAMETER_GROUP, SNAPSHOT, SUBNET_GROUP, USER, USER_GROUP];

    fn store(&self) -> Store<'_> {
        Store { meta: &self.meta, conflict }
    }

    fn tags<'c>(&'c self, call: &'c Call, kind: Kind, named: &'c str) -> BoxFuture<'c, Result<Option<Tags>, AwsError>> {
        match kind.word {
            "replicationgroup" => Box::pin(self.tags_as::<ReplicationGroup>(call, named)),
            "parametergroup" => Box::pin(self.tags_as::<ParameterGroupRecord>(call, named)),
            "snapshot" => Box::pin(self.tags_as::<SnapshotRecord>(call, named)),
            "subnetgroup" => Box::pin(self.tags_as::<SubnetGroupRecord>(call, named)),
            "user" => Box::pin(self.tags_as::<UserRecord>(call, named)),
            "usergroup" => Box::pin(self.tags_as::<UserGroupRecord>(call, named)),
            _ => Box::pin(async move {
                // A member has the tags of its group.
                let tags = self.tags_as::<Cluster>(call, named).await?;
                if tags.is_none()
                    && let Some(group) = self.named_by_member(call, named).await?
                {
                    return self.tags_as::<ReplicationGroup>(call, &group).await;
                }
                Ok(tags)
            }),
        }
    }
}

/// The groups that a member with this name may belong to: `orders-002`, or `orders-0001-002` in cluster mode.
pub fn groups_of(named: &str) -> Vec<String> {
    let ends_with = |name: &str, digits: usize| {
        let (group, n) = name.rsplit_once('-')?;
        (n.len() == digits && n.bytes().all(|byte| byte.is_ascii_digit())).then(|| group.to_owned())
    };
    let group = ends_with(&name_of(named), 3);
    let whole = group.as_deref().and_then(|group| ends_with(group, 4));
    group.into_iter().chain(whole).collect()
}

impl Context {
    /// `ends_too`: also of a cache that is deleted once its last snapshot is made.
    async fn servers(
        &self,
        call: &Call,
        (kind, set): (Kind, &CacheSet),
        id: &str,
        ends_too: bool,
    ) -> Result<Versioned<CacheRecord>, AwsError> {
        let found: Option<Versioned<CacheRecord>> = self.store().find(call, servers::key(id)).await?;
        let found = found.ok_or_else(|| AwsError::internal("a cache has no servers"))?;
        if found.record.final_copy.is_some() && !ends_too {
            let code = if kind == GROUP { "InvalidReplicationGroupState" } else { "InvalidCacheClusterState" };
            return Err(AwsError::client(code, format!("{} is not in available state: it is deleting.", set.name)));
        }
        Ok(found)
    }

    pub async fn group(&self, call: &Call, named: &str) -> Result<Group, AwsError> {
        self.group_with(call, named, false).await
    }

    async fn group_with(&self, call: &Call, named: &str, ends_too: bool) -> Result<Group, AwsError> {
        let set: Versioned<ReplicationGroup> = self.existing(call, named).await?;
        let mut shards = Vec::new();
        for id in set.record.0.server_ids() {
            shards.push(self.servers(call, (GROUP, &set.record.0), &id, ends_too).await?);
        }
        Ok(Group { set, shards })
    }

    /// The name of the group that has this member, even if the group is being deleted.
    pub async fn named_by_member(&self, call: &Call, member: &str) -> Result<Option<String>, AwsError> {
        for name in groups_of(member) {
            if self.resource::<ReplicationGroup>(call, &name).await?.is_some()
                && self.group_with(call, &name, true).await?.place_of(member).is_some()
            {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    /// The group that has a member with this name, with the place of its shard and its number there.
    pub async fn group_with_member(&self, call: &Call, named: &str) -> Result<Option<(Group, usize, u8)>, AwsError> {
        for name in groups_of(named) {
            if self.resource::<ReplicationGroup>(call, &name).await?.is_some() {
                let group = self.group(call, &name).await?;
                if let Some((place, n)) = group.place_of(named) {
                    return Ok(Some((group, place, n)));
                }
            }
        }
        Ok(None)
    }

    /// To delete it. Who doesn't want a last snapshot any more need not wait for it.
    pub async fn group_to_delete(&self, call: &Call, named: &str, last: bool) -> Result<Group, AwsError> {
        self.group_with(call, named, !last).await
    }

    pub async fn cluster_to_delete(&self, call: &Call, named: &str, last: bool) -> Result<Set<Cluster>, AwsError> {
        let set: Versioned<Cluster> = self.existing(call, named).await?;
        Ok(Set { servers: self.servers(call, (CLUSTER, &set.record.0), &set.record.0.id, !last).await?, set })
    }

    pub async fn cluster(&self, call: &Call, named: &str) -> Result<Set<Cluster>, AwsError> {
        let set: Versioned<Cluster> = self.existing(call, named).await?;
        Ok(Set { servers: self.servers(call, (CLUSTER, &set.record.0), &set.record.0.id, false).await?, set })
    }

    /// All of the caller's account, each as often as it has shards.
    pub async fn all(&self, call: &Call) -> Result<Vec<(Kind, CacheSet, CacheRecord)>, AwsError> {
        let all = self.all_sets(call).await?.into_iter();
        Ok(all.flat_map(|(kind, set, shards)| shards.into_iter().map(move |its| (kind, set.clone(), its))).collect())
    }

    /// All of the caller's account, each with the servers of its shards.
    pub async fn all_sets(&self, call: &Call) -> Result<Vec<(Kind, CacheSet, Vec<CacheRecord>)>, AwsError> {
        let groups = self.list::<ReplicationGroup>(call).await?.into_iter().map(|group| (GROUP, group.0));
        let clusters = self.list::<Cluster>(call).await?.into_iter().map(|cluster| (CLUSTER, cluster.0));
        let servers: Vec<CacheRecord> = self.store().all(call, servers::CACHES).await?;
        let servers: BTreeMap<String, CacheRecord> =
            servers.into_iter().map(|record| (record.id.clone(), record)).collect();
        let with_servers = |(kind, set): (Kind, CacheSet)| {
            let its: Vec<CacheRecord> = set.server_ids().iter().filter_map(|id| servers.get(id).cloned()).collect();
            (!its.is_empty()).then_some((kind, set, its))
        };
        Ok(groups.chain(clusters).filter_map(with_servers).collect())
    }

    /// Gives each cache a number that no other has, and says what takes them.
    pub async fn number(&self, call: &Call, caches: &mut [CacheRecord]) -> Result<(Vec<Compare>, Vec<Op>), AwsError> {
        let taken: Vec<u16> = self.store().all(call, b"engines/cache/numbers/").await?;
        let mut free = (0..CACHES_MAX).filter(|number| !taken.contains(number));
        let (mut compares, mut ops) = (Vec::new(), Vec::new());
        for cache in caches {
            let Some(number) = free.next() else {
                let message =
                    format!("A region has at most {CACHES_MAX} caches, and as many as it has shards of them.");
                return Err(AwsError::client("ClusterQuotaForCustomerExceeded", message));
            };
            cache.number = number;
            compares.push(Compare::Absent(number_key(number)));
            ops.push(put(number_key(number), &number)?);
        }
        Ok((compares, ops))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_named_after_its_group() {
        assert_eq!(groups_of("Orders-a-002"), ["orders-a"]);
        assert_eq!(groups_of("orders-0001-002"), ["orders-0001", "orders"]);
        assert!(["orders", "orders-2", "orders-abc"].iter().all(|name| groups_of(name).is_empty()));
    }
}
