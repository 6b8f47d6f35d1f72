//! ElastiCache: replication groups of Redis, and clusters of memcached or of one Redis server. Their servers are run by cache-nodes; here
//! is what they are to be, and who leads.
//!
//! This crate must not: know how a server is run.
//!
//! Start reading at [`record`]; [`keeper`] lets replicas take over.

mod access;
mod clusters;
mod context;
mod deletion;
mod engines;
mod events;
mod failover;
mod groups;
mod health;
mod hosts;
mod keeper;
mod kept;
mod modify;
mod node_types;
mod parameter_groups;
mod parameters;
mod prelude;
mod record;
mod request;
mod resharding;
mod scaling;
mod shapes;
mod shards;
mod snapshots;
mod start;
mod subnet_groups;
mod tags;
mod user_groups;
mod users;

pub use context::Context;
pub use health::degraded;
pub use hosts::Hosts;
pub use start::start;

use breakwater_aws::{OperationEntry, Protocol, Service, entry};
use breakwater_resources::On;

pub static SERVICE: Service<Context> = Service {
    name: "elasticache",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("elasticache"),
    operations: OPERATIONS,
    missing: &[],
};

static OPERATIONS: &[OperationEntry<Context>] = &[
    entry::<On<tags::AddTagsToResource>>(),
    entry::<On<snapshots::CopySnapshot>>(),
    entry::<On<clusters::CreateCacheCluster>>(),
    entry::<On<parameter_groups::CreateCacheParameterGroup>>(),
    entry::<On<subnet_groups::CreateCacheSubnetGroup>>(),
    entry::<On<groups::CreateReplicationGroup>>(),
    entry::<On<snapshots::CreateSnapshot>>(),
    entry::<On<users::CreateUser>>(),
    entry::<On<user_groups::CreateUserGroup>>(),
    entry::<On<scaling::DecreaseReplicaCount>>(),
    entry::<On<clusters::DeleteCacheCluster>>(),
    entry::<On<parameter_groups::DeleteCacheParameterGroup>>(),
    entry::<On<subnet_groups::DeleteCacheSubnetGroup>>(),
    entry::<On<groups::DeleteReplicationGroup>>(),
    entry::<On<snapshots::DeleteSnapshot>>(),
    entry::<On<users::DeleteUser>>(),
    entry::<On<user_groups::DeleteUserGroup>>(),
    entry::<On<clusters::DescribeCacheClusters>>(),
    entry::<engines::DescribeCacheEngineVersions>(),
    entry::<On<parameter_groups::DescribeCacheParameterGroups>>(),
    entry::<On<parameter_groups::DescribeCacheParameters>>(),
    entry::<On<subnet_groups::DescribeCacheSubnetGroups>>(),
    entry::<On<parameter_groups::DescribeEngineDefaultParameters>>(),
    entry::<On<events::DescribeEvents>>(),
    entry::<On<groups::DescribeReplicationGroups>>(),
    entry::<On<snapshots::DescribeSnapshots>>(),
    entry::<On<user_groups::DescribeUserGroups>>(),
    entry::<On<users::DescribeUsers>>(),
    entry::<On<scaling::IncreaseReplicaCount>>(),
    entry::<On<tags::ListTagsForResource>>(),
    entry::<On<modify::ModifyCacheCluster>>(),
    entry::<On<parameter_groups::ModifyCacheParameterGroup>>(),
    entry::<On<subnet_groups::ModifyCacheSubnetGroup>>(),
    entry::<On<modify::ModifyReplicationGroup>>(),
    entry::<On<resharding::ModifyReplicationGroupShardConfiguration>>(),
    entry::<On<users::ModifyUser>>(),
    entry::<On<user_groups::ModifyUserGroup>>(),
    entry::<On<failover::RebootCacheCluster>>(),
    entry::<On<tags::RemoveTagsFromResource>>(),
    entry::<On<parameter_groups::ResetCacheParameterGroup>>(),
    entry::<On<failover::TestFailover>>(),
];
