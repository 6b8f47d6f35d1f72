//! The imports that the operations share.

pub use crate::context::{CONDITION_KEYS, Context, TargetName, invalid, not_found};
pub use crate::record::{ScalableResource, TARGET, Target};
pub use breakwater_aws::{Access, AwsError, Call, ConditionKeys};
pub use breakwater_meta::{Compare, Op};
pub use breakwater_resources::{Change, Client, Record, ResourceOperation, ServiceContext, operation, put, seconds};
pub use serde::{Deserialize, Serialize};
pub use serde_json::{Value, json};
pub use std::sync::Arc;
