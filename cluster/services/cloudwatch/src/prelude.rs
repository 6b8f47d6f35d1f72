//! The imports that the operations share.

pub use crate::context::{API, Context, combination, invalid};
pub use breakwater_aws::{Access, AwsError, Call, ConditionKeys, Plane};
pub use breakwater_resources::{
    Change, Record, RequestTags, ResourceKind, ResourceOperation, ServiceContext, Tag, Tagged, Tags, operation, put,
};
pub use serde::{Deserialize, Serialize};
pub use serde_json::{Value, json};
pub use std::collections::BTreeMap;
pub use std::sync::Arc;
