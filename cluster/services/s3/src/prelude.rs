//! The imports that the operations share.

pub use crate::context::Context;
pub use crate::errors;
pub use crate::on_bucket::{Input, NoFields, OnBucket, Other, Subject};
pub use crate::record::{Bucket, Object, Versioning};
pub use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Plane};
pub use breakwater_meta::{Compare, Op};
pub use breakwater_resources::{Change, Versioned, put, seconds};
pub use serde::Deserialize;
pub use serde_json::{Map, Value, json};
pub use std::collections::BTreeMap;
pub use std::sync::Arc;

/// Declares the required constants of an [`OnBucket`] operation. `$action` is the IAM action, if it differs from the
/// operation's name.
macro_rules! on_bucket {
    ($name:ident, $access:expr, $plane:expr) => {
        on_bucket!($name, $access, $plane, stringify!($name));
    };
    ($name:ident, $access:expr, $plane:expr, $action:expr) => {
        const NAME: &'static str = stringify!($name);
        const ACTION: &'static str = concat!("s3:", $action);
        const ACCESS: Access = $access;
        const PLANE: Plane = $plane;
    };
}

pub(crate) use on_bucket;
