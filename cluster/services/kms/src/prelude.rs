//! What the files of the operations need.

pub use crate::context::Context;
pub use crate::on_key::OnKey;
pub use crate::shapes::{dry_run, page};
pub use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Plane};
pub use breakwater_kms_contract::record::{AliasRecord, GrantRecord};
pub use breakwater_kms_contract::spec::{Algorithm, KeySpec, KeyUsage};
pub use breakwater_kms_contract::{EncryptionContext, Key};
pub use breakwater_resources::{Blob, Change, put, seconds};
pub use serde::Deserialize;
pub use serde_json::{Value, json};
pub use std::sync::Arc;
