//! Reads the region's resources from this node's mirrors of the control store.

use crate::balancers;
use crate::model::{Access, Category, Member, Partition, Resource, Role};
use breakwater_balancer_contract::balancers::LoadBalancer;
use breakwater_balancer_contract::targets::TargetGroup;
use breakwater_cache_contract::servers::{CACHES, CacheRecord, Engine};
use breakwater_compute_contract::instances::{Instance, InstanceState, Tags};
use breakwater_compute_contract::{self as compute, Resource as _};
use breakwater_consensus::Groups;
use breakwater_dax_contract::{CLUSTERS, ClusterRecord};
use breakwater_dynamodb::tables::{self, PartitionRecord, TableRecord, TableStatus};
use breakwater_meta::records::{LEADERS, LeaderRecord, NodeRecord, from_stored, leader_key};
use breakwater_meta::{Entry, Mirror};
use breakwater_resources::ResourceKind;
use breakwater_sql_contract::DatabaseRecord;
use breakwater_types::{GroupId, NodeName, Region, Scope};
use serde::de::DeserializeOwned;
use std::sync::Arc;

const CONTROL_GROUPS: [(GroupId, &str); 5] = [
    (GroupId::META, "Control store"),
    (GroupId::AUDIT, "Audit events"),
    (GroupId::METRICS, "Metrics"),
    (GroupId::QUEUES, "Queues"),
    (GroupId::LOGS, "Logs"),
];

pub struct Sources {
    pub region: Region,
    /// This node's Raft groups.
    pub groups: Arc<Groups>,
    /// On a control node, its mirror of tables has the records of all services.
    pub tables: Arc<breakwater_dynamodb::node::Context>,
    pub databases: Arc<Mirror>,
    pub caches: Arc<Mirror>,
    pub dax: Arc<Mirror>,
    pub ec2: compute::View,
    /// The kinds of resource that own databases, caches and DAX clusters.
    pub owner_kinds: Vec<ResourceKind>,
    /// A mirror that has nothing else.
    pub alarms: Arc<Mirror>,
    pub read_alarm: fn(&Entry) -> Option<Resource>,
}

/// It differs after any of the entries is written or deleted.
pub(crate) fn fingerprint(entries: &[Arc<Entry>]) -> (usize, u64) {
    (entries.len(), entries.iter().map(|entry| entry.mod_revision).max().unwrap_or_default())
}

fn decoded<T: DeserializeOwned>(entries: &[Arc<Entry>]) -> impl Iterator<Item = T> {
    // Each service's own tasks report its unreadable records.
    entries.iter().filter_map(|entry| from_stored(&entry.value).ok())
}

/// Splits `aws/ACCOUNT/REGION/SERVICE/KIND/NAME`.
fn scope_of(key: &[u8]) -> Option<Scope> {
    let mut parts = key.split(|byte| *byte == b'/').skip(1).map(String::from_utf8_lossy);
    Some(Scope::new(parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

/// The stored records that resources are built from.
pub(crate) struct Entries {
    tables: Vec<Arc<Entry>>,
    leaders: Vec<Arc<Entry>>,
    databases: Vec<Arc<Entry>>,
    caches: Vec<Arc<Entry>>,
    dax: Vec<Arc<Entry>>,
    instances: Vec<Arc<Entry>>,
    balancers: Vec<Arc<Entry>>,
    target_groups: Vec<Arc<Entry>>,
    alarms: Vec<Arc<Entry>>,
}

impl Entries {
    pub fn fingerprints(&self) -> [(usize, u64); 9] {
        let Entries { tables, leaders, databases, caches, dax, instances, balancers, target_groups, alarms } = self;
        [tables, leaders, databases, caches, dax, instances, balancers, target_groups, alarms]
            .map(|entries| fingerprint(entries))
    }
}

impl Sources {
    fn leaders(&self) -> Option<Arc<Mirror>> {
        self.tables.mirrors().into_iter().find(|(name, _)| *name == "leaders").map(|(_, mirror)| mirror)
    }

    pub(crate) fn mirrors(&self) -> Vec<Arc<Mirror>> {
        let own = [&self.tables.tables, &self.databases, &self.caches, &self.dax, &self.ec2.mirror, &self.alarms];
        own.into_iter().cloned().chain(self.leaders()).collect()
    }

    pub(crate) fn entries(&self) -> Entries {
        Entries {
            tables: tables::entries(&self.tables.tables),
            leaders: self.leaders().map(|mirror| mirror.scan_prefix(LEADERS)).unwrap_or_default(),
            databases: self.databases.scan_prefix(breakwater_sql_contract::PREFIX),
            caches: self.caches.scan_prefix(CACHES),
            dax: self.dax.scan_prefix(CLUSTERS),
            instances: self.ec2.mirror.scan_prefix(&compute::prefix(Instance::KIND, None)),
            balancers: self.ec2.mirror.scan_prefix(&compute::prefix(LoadBalancer::KIND, None)),
            target_groups: self.ec2.mirror.scan_prefix(&compute::prefix(TargetGroup::KIND, None)),
            alarms: self.alarms.scan_prefix(b""),
        }
    }

    /// A group that has no leader keeps the one of `previous`, so that the next leader counts as elected.
    pub(crate) fn control_groups(&self, previous: &[Resource]) -> Vec<Resource> {
        let describe = |(id, name): (GroupId, &str)| {
            let group = self.groups.get(id)?;
            let (hint, mut hosts) = (group.leader(), group.members());
            hosts.sort();
            let known = previous.iter().flat_map(|resource| &resource.partitions).find(|known| known.group == id);
            let leader = hint.leader.map(|leader| (leader, hint.term)).or_else(|| known?.leader.clone());
            let partition = Partition { group: id, hosts, leader, is_splitting: false };
            Some(
                Resource::new(id.to_string(), Category::Control, name.to_owned(), None)
                    .with_partitions(vec![partition]),
            )
        };
        CONTROL_GROUPS.into_iter().filter_map(describe).collect()
    }

    pub(crate) fn resources(&self, entries: &Entries, nodes: &[NodeRecord]) -> Vec<Resource> {
        let leaders = self.leaders();
        let tables = decoded(&entries.tables).flat_map(|table| table_and_indexes(&table, leaders.as_deref()));
        let mut all: Vec<Resource> = tables.collect();
        all.extend(decoded(&entries.databases).filter_map(|record| self.database(&record)));
        all.extend(decoded(&entries.caches).filter_map(|record| self.cache(&record)));
        all.extend(decoded(&entries.dax).filter_map(|record| self.dax_cluster(&record)));
        all.extend(decoded(&entries.instances).filter_map(|record| self.instance(&record)));
        let balancer = |record| balancers::resource(&self.ec2, &self.region, nodes, &record);
        all.extend(decoded(&entries.balancers).map(balancer));
        all.extend(entries.alarms.iter().filter_map(|entry| (self.read_alarm)(entry)));
        all
    }

    /// `action` takes the word of the owner's kind. Returns None once the owner is deleted.
    fn access(&self, owner: &[u8], action: fn(&str) -> &'static str) -> Option<Access> {
        let (scope, entry) = (scope_of(owner)?, self.tables.tables.get(owner)?);
        let mut kinds = self.owner_kinds.iter();
        let (kind, name) = kinds.find_map(|kind| Some((kind, owner.strip_prefix(&kind.prefix(&scope)[..])?)))?;
        let name = String::from_utf8_lossy(name).into_owned();
        Some(Access {
            action: action(kind.word),
            arn: kind.arn(&scope, &name).as_str().to_owned(),
            condition_keys: kind.condition_keys(&entry.value).ok()?,
            account: scope.account,
            name,
        })
    }

    fn database(&self, record: &DatabaseRecord) -> Option<Resource> {
        let access = self.access(&record.owner, |_| "rds:DescribeDBInstances").filter(|_| !record.is_deleted)?;
        let group = &record.group;
        let first_role = match (&record.source, group.is_promoting) {
            (Some(_), _) => Role::Replica,
            (None, true) => Role::Promoting,
            (None, false) => Role::Primary,
        };
        let others = record
            .nodes
            .iter()
            .filter(|node| **node != group.primary)
            .map(|node| (node, if group.standby.as_ref() == Some(node) { Role::Standby } else { Role::Syncing }));
        let members = [(&group.primary, first_role)].into_iter().chain(others);
        Some(Resource {
            note: if record.source.is_some() {
                "read replica".to_owned()
            } else {
                format!("{} {}", record.engine, record.engine.major_version(&record.version))
            },
            source: record.source.clone(),
            members: members.map(|(host, role)| Member { host: host.clone(), role, number: 0 }).collect(),
            generation: group.generation,
            state: record.is_halted().then_some("stopped").or_else(|| creating(group)),
            ..Resource::new(record.id.clone(), Category::Database, access.name.clone(), Some(access))
        })
    }

    fn cache(&self, record: &CacheRecord) -> Option<Resource> {
        let access = self.access(&record.owner, |kind| match kind {
            "replicationgroup" => "elasticache:DescribeReplicationGroups",
            _ => "elasticache:DescribeCacheClusters",
        })?;
        let (group, is_redis) = (&record.group, record.engine == Engine::Redis);
        let role = |n: u8| match (is_redis, n == group.primary) {
            (false, _) => Role::Node,
            (true, true) if group.is_promoting => Role::Promoting,
            (true, true) => Role::Primary,
            (true, false) => Role::Replica,
        };
        let members = record.members.iter().map(|m| Member { host: m.host.clone(), role: role(m.n), number: m.n });
        let mut members: Vec<Member> = members.collect();
        members.sort_by_key(|member| member.role == Role::Replica);
        let name = match &record.shard {
            Some(shard) => format!("{} shard {}", access.name, shard.n),
            None => access.name.clone(),
        };
        Some(Resource {
            note: if is_redis { "Redis" } else { "memcached" }.to_owned(),
            members,
            generation: if is_redis { group.generation } else { 0 },
            state: creating(group).filter(|_| is_redis),
            ..Resource::new(record.id.clone(), Category::Cache, name, Some(access))
        })
    }

    fn dax_cluster(&self, record: &ClusterRecord) -> Option<Resource> {
        let access = self.access(&record.owner, |_| "dax:DescribeClusters")?;
        Some(Resource {
            members: record.nodes.iter().map(node).collect(),
            ..Resource::new(record.id.clone(), Category::Dax, record.name.clone(), Some(access))
        })
    }

    fn instance(&self, record: &Instance) -> Option<Resource> {
        let state = match record.state {
            InstanceState::Pending => Some("pending"),
            InstanceState::Running => None,
            InstanceState::Stopping => Some("stopping"),
            InstanceState::Stopped => Some("stopped"),
            InstanceState::ShuttingDown => Some("shutting down"),
            InstanceState::Terminated => return None,
        };
        let (id, account) = (record.id.clone(), record.account.clone());
        let name = self.ec2.get::<Tags>(&account, &id).and_then(|mut tags| tags.tags.remove("Name"));
        let name = name.filter(|name| !name.is_empty()).unwrap_or_else(|| id.clone());
        // EC2's Describe actions have no resource types.
        let (action, arn) = ("ec2:DescribeInstances", "*".to_owned());
        let access = Access { account, action, arn, condition_keys: Vec::new(), name: id.clone() };
        Some(Resource {
            note: record.instance_type.clone(),
            members: vec![node(&record.host)],
            state,
            ..Resource::new(id, Category::Instance, name, Some(access))
        })
    }
}

fn node(host: &NodeName) -> Member {
    Member { host: host.clone(), role: Role::Node, number: 0 }
}

fn creating<N>(group: &breakwater_failover::Group<N>) -> Option<&'static str> {
    (group.is_promoting && group.generation == 1).then_some("creating")
}

fn table_and_indexes(table: &TableRecord, leaders: Option<&Mirror>) -> Vec<Resource> {
    let partition = |record: &PartitionRecord| {
        let leader = leaders.and_then(|leaders| leaders.get(&leader_key(record.group)));
        let leader = leader.and_then(|entry| from_stored::<LeaderRecord>(&entry.value).ok());
        Partition {
            group: record.group,
            hosts: record.replicas.iter().map(|replica| replica.node.clone()).collect(),
            leader: leader.map(|leader| (leader.node, leader.term)),
            is_splitting: table.split_of(record.group).is_some(),
        }
    };
    // The authorizer knows the tags of tables.
    let access = (!tables::is_internal(&table.scope.account, &table.name)).then(|| Access {
        account: table.scope.account.clone(),
        action: "dynamodb:DescribeTable",
        arn: table.arn(),
        condition_keys: Vec::new(),
        name: table.name.clone(),
    });
    let own =
        (table.id, table.name.clone(), table.status, &table.partitions, if access.is_some() { "" } else { "internal" });
    let indexes = table.global_indexes.iter().map(|index| {
        (index.id, format!("{}/{}", table.name, index.definition.name), index.status, &index.partitions, "index")
    });
    let all = [own].into_iter().chain(indexes);
    let all = all.filter(|(_, _, status, ..)| ![table.status, *status].contains(&TableStatus::Deleting));
    all.map(|(id, name, status, partitions, note)| Resource {
        note: note.to_owned(),
        state: (status == TableStatus::Creating).then_some("creating"),
        ..Resource::new(id.to_string(), Category::Table, name, access.clone())
            .with_partitions(partitions.iter().map(partition).collect())
    })
    .collect()
}
