//! The description of the service and of its kinds of resources.

use crate::errors::invalid_parameter;
use crate::parameter_groups::ParameterGroupRecord;
use crate::record::CacheConfig;
use crate::snapshot_record::SnapshotRecord;
use crate::subnet_groups::SubnetGroupRecord;
use crate::user_groups::UserGroupRecord;
use crate::users::UserRecord;
use breakwater_aws::AwsError;
use breakwater_resources::{Api, Paging, ResourceKind, Tagged, Tagging, name_in};

pub const API: Api = Api {
    invalid: invalid_parameter,
    conflict: || AwsError::new("InternalFailure", 500, "The resource was modified concurrently. Retry the request."),
    tagging: Tagging {
        add: "AddTagsToResource",
        remove: "RemoveTagsFromResource",
        member: "TagList",
        returns_tags: true,
        ..Tagging::DEFAULT
    },
    paging: Paging { token: "Marker", size_min: 20, ..Paging::DEFAULT },
    ..Api::new("elasticache")
};

/// Takes a name or an ARN. Names are stored in lower case.
pub fn canonical_name(identifier: &str) -> String {
    name_in(identifier).to_lowercase()
}

type NameError = fn(&str) -> AwsError;

const fn kind<R: Tagged>(word: &'static str, not_found: NameError, already_exists: NameError) -> ResourceKind {
    ResourceKind { canonical_name, not_found, already_exists, ..ResourceKind::tagged::<R>(&API, word) }
}

fn not_found(code: &'static str, label: &str, name: &str) -> AwsError {
    AwsError::new(code, 404, format!("{label} not found: {name}"))
}

fn exists(code: &'static str, label: &str, name: &str) -> AwsError {
    AwsError::client(code, format!("{label} {name} already exists."))
}

pub const GROUP: ResourceKind = kind::<CacheConfig>(
    "replicationgroup",
    |name| not_found("ReplicationGroupNotFoundFault", "ReplicationGroup", name),
    |name| exists("ReplicationGroupAlreadyExists", "Replication group", name),
);
pub const CLUSTER: ResourceKind = kind::<CacheConfig>(
    "cluster",
    |name| not_found("CacheClusterNotFound", "CacheCluster", name),
    |name| exists("CacheClusterAlreadyExists", "Cache cluster", name),
);
/// Takes the name of a cluster, and stands for its replication group if it is a member of one.
pub const OWNING_GROUP: ResourceKind = ResourceKind { word: "owning group", ..CLUSTER };
pub const PARAMETER_GROUP: ResourceKind = kind::<ParameterGroupRecord>(
    "parametergroup",
    |name| not_found("CacheParameterGroupNotFound", "CacheParameterGroup", name),
    |name| AwsError::client("CacheParameterGroupAlreadyExists", format!("Parameter group {name} already exists")),
);
pub const SNAPSHOT: ResourceKind = kind::<SnapshotRecord>(
    "snapshot",
    |name| not_found("SnapshotNotFoundFault", "Snapshot", name),
    |name| exists("SnapshotAlreadyExistsFault", "Snapshot", name),
);
pub const SUBNET_GROUP: ResourceKind = kind::<SubnetGroupRecord>(
    "subnetgroup",
    |name| AwsError::client("CacheSubnetGroupNotFoundFault", format!("Cache Subnet Group {name} does not exist.")),
    |name| exists("CacheSubnetGroupAlreadyExists", "Cache Subnet Group", name),
);
pub const USER: ResourceKind = kind::<UserRecord>(
    "user",
    |name| not_found("UserNotFound", "User", name),
    |name| exists("UserAlreadyExists", "User", name),
);
pub const USER_GROUP: ResourceKind = kind::<UserGroupRecord>(
    "usergroup",
    |name| not_found("UserGroupNotFound", "User group", name),
    |name| exists("UserGroupAlreadyExists", "User group", name),
);

/// Pairs the names in a request's member with their kind, for authorization.
pub fn of_kind<'r>(
    kind: ResourceKind,
    names: impl IntoIterator<Item = &'r String>,
) -> impl Iterator<Item = (ResourceKind, &'r str)> {
    names.into_iter().map(move |name| (kind, name.as_str()))
}
