//! The imports that most operations need.

pub use crate::context::Context;
pub(crate) use crate::on_key::key_operation;
pub use crate::on_key::{CONTEXT, CONTEXT_KEYS, OnKey};
pub use crate::shapes::{dry_run, page};
pub use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Part, Plane};
pub use breakwater_kms_contract::record::{AliasRecord, GrantRecord};
pub use breakwater_kms_contract::spec::{Algorithm, KeySpec, KeyUsage};
pub use breakwater_kms_contract::{EncryptionContext, Key};
pub use breakwater_resources::{Blob, Change, ResourceOperation, ServiceContext, operation, put, seconds};
pub use serde::Deserialize;
pub use serde_json::{Value, json};
pub use std::sync::Arc;
