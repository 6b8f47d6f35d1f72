//! The imports that most operations need.

pub use crate::context::{API, Context};
pub use crate::parameters::record::{PARAMETER, ParameterRecord, VersionRecord};
pub use crate::parameters::{arn, not_found};
pub use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, OperationEntry, Part, Plane};
pub use breakwater_resources::{
    Change, Page, ResourceKind, ResourceOperation, ServiceContext, Tag, evaluate, operation, put, resource_entry,
    seconds,
};
pub use breakwater_types::Scope;
pub use serde::{Deserialize, Serialize};
pub use serde_json::{Value, json};
pub use std::sync::Arc;
