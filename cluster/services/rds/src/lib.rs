//! RDS: instances of PostgreSQL. Their servers are run by sql-nodes; here is what they are to be, and who leads.
//!
//! This crate must not: know how a PostgreSQL server is run.
//!
//! Start reading at [`record`]; [`keeper`] lets standbys take over.

mod backups;
mod context;
mod credentials;
mod engines;
mod events;
mod health;
mod hosts;
mod instances;
mod keeper;
mod kept;
mod logs;
mod modify;
mod parameter_groups;
mod parameters;
mod passwords;
mod power;
mod prelude;
mod record;
mod replicas;
mod resource;
mod restore;
mod shapes;
mod snapshot_time;
mod snapshots;
mod start;
mod subnet_groups;
mod subscriptions;
mod tags;
mod tokens;

pub use context::Context;
pub use credentials::Credentials;
pub use health::degraded;
pub use hosts::Hosts;
pub use start::start;
pub use tokens::Tokens;

use breakwater_aws::{OperationEntry, Protocol, Service, entry};
use breakwater_resources::On;

pub static SERVICE: Service<Context> = Service {
    name: "rds",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("rds"),
    operations: OPERATIONS,
    missing: &[],
};

static OPERATIONS: &[OperationEntry<Context>] = &[
    entry::<On<subscriptions::AddSourceIdentifierToSubscription>>(),
    entry::<On<tags::AddTagsToResource>>(),
    entry::<On<snapshots::CopyDBSnapshot>>(),
    entry::<instances::CreateDBInstance>(),
    entry::<On<replicas::CreateDBInstanceReadReplica>>(),
    entry::<On<parameter_groups::CreateDBParameterGroup>>(),
    entry::<On<snapshots::CreateDBSnapshot>>(),
    entry::<On<subnet_groups::CreateDBSubnetGroup>>(),
    entry::<On<subscriptions::CreateEventSubscription>>(),
    entry::<On<instances::DeleteDBInstance>>(),
    entry::<On<parameter_groups::DeleteDBParameterGroup>>(),
    entry::<On<snapshots::DeleteDBSnapshot>>(),
    entry::<On<subnet_groups::DeleteDBSubnetGroup>>(),
    entry::<On<subscriptions::DeleteEventSubscription>>(),
    entry::<engines::DescribeDBEngineVersions>(),
    entry::<On<instances::DescribeDBInstances>>(),
    entry::<On<logs::DescribeDBLogFiles>>(),
    entry::<On<parameter_groups::DescribeDBParameterGroups>>(),
    entry::<On<parameter_groups::DescribeDBParameters>>(),
    entry::<On<snapshots::DescribeDBSnapshotAttributes>>(),
    entry::<On<snapshots::DescribeDBSnapshots>>(),
    entry::<On<subnet_groups::DescribeDBSubnetGroups>>(),
    entry::<On<parameter_groups::DescribeEngineDefaultParameters>>(),
    entry::<On<subscriptions::DescribeEventCategories>>(),
    entry::<On<subscriptions::DescribeEventSubscriptions>>(),
    entry::<On<events::DescribeEvents>>(),
    entry::<engines::DescribeOrderableDBInstanceOptions>(),
    entry::<On<logs::DownloadDBLogFilePortion>>(),
    entry::<On<tags::ListTagsForResource>>(),
    entry::<On<modify::ModifyDBInstance>>(),
    entry::<On<parameter_groups::ModifyDBParameterGroup>>(),
    entry::<On<subnet_groups::ModifyDBSubnetGroup>>(),
    entry::<On<subscriptions::ModifyEventSubscription>>(),
    entry::<On<replicas::PromoteReadReplica>>(),
    entry::<On<modify::RebootDBInstance>>(),
    entry::<On<subscriptions::RemoveSourceIdentifierFromSubscription>>(),
    entry::<On<tags::RemoveTagsFromResource>>(),
    entry::<On<parameter_groups::ResetDBParameterGroup>>(),
    entry::<On<restore::RestoreDBInstanceFromDBSnapshot>>(),
    entry::<On<restore::RestoreDBInstanceToPointInTime>>(),
    entry::<On<power::StartDBInstance>>(),
    entry::<On<power::StopDBInstance>>(),
];
