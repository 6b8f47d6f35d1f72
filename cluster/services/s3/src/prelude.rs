//! What the files of the operations need.

pub use crate::context::Context;
pub(crate) use crate::errors;
pub use crate::on_bucket::{Asked, OnBucket};
pub use crate::record::{Bucket, Object, Versioning};
pub use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
pub use breakwater_meta::{Compare, Op};
pub use breakwater_resources::{Change, Versioned, put, seconds};
pub use serde::Deserialize;
pub use serde_json::{Map, Value, json};
pub use std::collections::BTreeMap;
pub use std::sync::Arc;

/// What an operation on a bucket or on one of its objects is. `$action` is IAM's, where it isn't the operation's name.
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
