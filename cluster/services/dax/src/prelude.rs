//! The imports that most operations need.

pub use crate::context::{Context, StoredCluster};
pub use crate::kinds::{API, CLUSTER, invalid, validate_name};
pub use crate::record::ClusterConfig;
pub use breakwater_aws::{Access, AwsError, Call};
pub use breakwater_dax_contract::ClusterRecord;
pub use breakwater_meta::{Compare, Op};
pub use breakwater_resources::{Change, ResourceOperation, ServiceContext, Versioned, operation, put};
pub use serde::Deserialize;
pub use serde_json::{Value, json};
pub use std::collections::BTreeMap;
pub use std::convert::identity;
pub use std::sync::Arc;
