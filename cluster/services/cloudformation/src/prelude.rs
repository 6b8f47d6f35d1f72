//! Common imports of the operations.

pub use crate::context::{API, Context, STACK, invalid};
pub use crate::record::{Stack, StackResource};
pub use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys};
pub use breakwater_meta::{Compare, Op};
pub use breakwater_resources::{
    Change, Client, RequestTags, ResourceKind, ResourceOperation, ServiceContext, Tag, Versioned, operation, put,
    seconds,
};
pub use serde::Deserialize;
pub use serde_json::{Map, Value, json};
pub use std::collections::BTreeMap;
pub use std::sync::Arc;
