//! The imports that the operations share.

pub use crate::context::{Context, invalid};
pub use crate::record::{Namespace, Subscription, TOPIC, Topic};
pub use breakwater_aws::{Access, AwsError, Call, ConditionKeys, Plane};
pub use breakwater_meta::{Compare, Op};
pub use breakwater_resources::{Change, ResourceOperation, ServiceContext, Versioned, operation, put};
pub use breakwater_types::Scope;
pub use serde::{Deserialize, Serialize};
pub use serde_json::{Value, json};
pub use std::collections::BTreeMap;
pub use std::sync::Arc;
