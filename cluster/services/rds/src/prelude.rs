//! What the files of the operations need.

pub use crate::context::{Context, Instance};
pub use crate::record::{InstanceRecord, arn_of, instance_key};
pub use crate::resource::{INSTANCE, PARAMETER_GROUP, SNAPSHOT, SUBNET_GROUP, SUBSCRIPTION};
pub use crate::shapes::{invalid_combination, invalid_parameter, invalid_state, not_found};
pub use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Plane};
pub use breakwater_resources::{CONDITION_KEYS, Kind, OnResource, Resource, Resources, add_tags, name_of, page, paged};
pub use breakwater_resources::{Change, Tag, put, request_tags, tagging};
pub use breakwater_sql_contract::DatabaseRecord;
pub use serde::Deserialize;
pub use serde_json::{Value, json};
pub use std::sync::Arc;

macro_rules! on_resource {
    ($($of:tt)*) => {
        breakwater_resources::on_resource!("rds", $($of)*);
    };
}

pub(crate) use on_resource;
