//! The imports that most operations need.

pub use crate::context::{API, Context};
pub use crate::errors::{invalid_parameter, invalid_request, not_found};
pub(crate) use crate::on_secret::secret_operation;
pub use crate::on_secret::{KeyUse, OnSecret};
pub use crate::record::{SecretRecord, VersionRecord};
pub use crate::secret::Secret;
pub use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Part, Plane};
pub use breakwater_kms_contract::Key;
pub use breakwater_resources::{Blob, Change, ResourceOperation, ServiceContext, Tag, operation, put, seconds};
pub use serde::Deserialize;
pub use serde_json::{Value, json};
pub use std::sync::Arc;
