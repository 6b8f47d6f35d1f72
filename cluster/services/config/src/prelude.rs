//! Common imports of the operations.

pub use crate::context::{API, Context, error, page, page_size};
pub use crate::record::Keys;
pub use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys};
pub use breakwater_meta::{Compare, Op};
pub use breakwater_resources::{
    Change, RequestTags, ResourceKind, ResourceOperation, ServiceContext, Tag, Versioned, operation, put, seconds,
};
pub use serde::Deserialize;
pub use serde_json::{Map, Value, json};
pub use std::collections::BTreeMap;
pub use std::sync::Arc;
