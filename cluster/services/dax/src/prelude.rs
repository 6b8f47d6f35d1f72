//! What the files of the operations need.

pub use crate::context::{Cluster, Context, arn_of, fault, invalid, name, page};
pub use crate::record::{CLUSTER, CacheRecord, PARAMETER_GROUP, SUBNET_GROUP, key, prefix};
pub use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, Operation, Plane};
pub use breakwater_dax_contract::ClusterRecord;
pub use breakwater_meta::{Compare, Op};
pub use breakwater_resources::{Change, Tag, Versioned, put, request_tags};
pub use serde::Deserialize;
pub use serde_json::{Value, json};
pub use std::collections::BTreeMap;
pub use std::sync::Arc;

/// What all operations have. The last part: what policies can name, from the call and the request.
macro_rules! operation {
    ($name:ident, $request:ty, $access:expr, $kind:expr, |$call:ident, $asked:ident| $resource:expr) => {
        type Context = Context;
        type Request = $request;
        type Response = Value;
        const NAME: &'static str = stringify!($name);
        const ACTION: &'static str = concat!("dax:", stringify!($name));
        const ACCESS: Access = $access;
        const PLANE: Plane = Plane::Control;
        const RESOURCE_TYPE: &'static str = $kind;

        fn resources(_ctx: &Context, $call: &Call, $asked: &$request) -> Vec<Arn> {
            vec![$resource]
        }
    };
}

/// Of an operation on one cluster, which the request names.
macro_rules! on_cluster {
    ($name:ident, $request:ty, $access:expr, $field:ident) => {
        operation!($name, $request, $access, "application", |call, request| arn_of(&call.scope, &request.$field));
    };
}

/// Of an operation on nothing that policies can name.
macro_rules! on_anything {
    ($name:ident, $request:ty, $access:expr) => {
        operation!($name, $request, $access, "*", |_call, _request| Arn::any());
    };
}

pub(crate) use {on_anything, on_cluster, operation};
