//! The imports that the operations share.

pub(crate) use crate::context::group_operation;
pub use crate::context::{API, Context, PageRequest, invalid, parse_name};
pub use crate::records::*;
pub use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, OperationEntry};
pub use breakwater_resources::{
    Change, Client, RequestTags, ResourceKind, ResourceOperation, ServiceContext, operation, put, resource_entry,
    seconds,
};
pub use serde::Deserialize;
pub use serde_json::{Value, json};
pub use std::sync::Arc;

pub type Operations = &'static [OperationEntry<Context>];
