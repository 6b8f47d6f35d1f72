//! What the files of the operations need.

pub use crate::context::{
    CLUSTER, Context, GROUP, Group, PARAMETER_GROUP, SNAPSHOT, SUBNET_GROUP, Set, USER, USER_GROUP,
};
pub use crate::record::{CacheSet, Cluster, ReplicationGroup};
pub use crate::shapes::{invalid_combination, invalid_parameter};
pub use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
pub use breakwater_cache_contract::servers::{CacheRecord, Engine, Member};
pub use breakwater_meta::{Compare, Op};
pub use breakwater_resources::{Change, Tag, Versioned, put};
pub use breakwater_resources::{Kind, OnResource, Resource, Resources, Tags, add_tags, name_of, page, paged};
pub use serde::Deserialize;
pub use serde_json::{Value, json};
pub use std::collections::BTreeMap;
pub use std::sync::Arc;

macro_rules! on_resource {
    ($($of:tt)*) => {
        breakwater_resources::on_resource!("elasticache", $($of)*);
    };
}

pub(crate) use on_resource;
