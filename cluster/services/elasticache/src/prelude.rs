//! The imports that most operations need.

pub use crate::context::{Context, StoredCluster, StoredGroup};
pub use crate::errors::{invalid_combination, invalid_parameter, not_in_cluster_mode, too_many_nodes, unsupported};
pub use crate::kinds::{
    API, CLUSTER, GROUP, PARAMETER_GROUP, SNAPSHOT, SUBNET_GROUP, USER, USER_GROUP, canonical_name,
};
pub use crate::record::CacheConfig;
pub use breakwater_aws::{Access, AwsError, Call, ConditionKeys};
pub use breakwater_cache_contract::servers::{CacheRecord, Engine, Member};
pub use breakwater_meta::{Compare, Op};
pub use breakwater_resources::{
    Change, Record, RequestTags, ResourceKind, ResourceOperation, ServiceContext, Tag, Tagged, Tags, Versioned,
    operation, put,
};
pub use serde::Deserialize;
pub use serde_json::{Value, json};
pub use std::collections::BTreeMap;
pub use std::convert::identity;
pub use std::sync::Arc;
