//! What the files of the operations need.

pub use crate::context::{Context, error, page};
pub use crate::record::Place;
pub use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
pub use breakwater_meta::{Compare, Op};
pub use breakwater_resources::{Change, Versioned, put, seconds};
pub use serde::Deserialize;
pub use serde_json::{Map, Value, json};
pub use std::collections::BTreeMap;
pub use std::sync::Arc;

/// An operation, its request, its access level, and the function that does it.
macro_rules! operation {
    ($name:ident, $request:ty, $access:expr, $handle:path) => {
        pub struct $name;

        impl Operation for $name {
            type Context = Context;
            type Request = $request;
            type Response = Value;
            const NAME: &'static str = stringify!($name);
            const ACTION: &'static str = concat!("config:", stringify!($name));
            const ACCESS: Access = $access;
            const PLANE: Plane = Plane::Control;
            const RESOURCE_TYPE: &'static str = "*";

            fn resources(_ctx: &Context, _call: &Call, _request: &$request) -> Vec<Arn> {
                vec![Arn::any()]
            }

            async fn handle(ctx: &Arc<Context>, call: &Call, request: $request) -> Result<Value, AwsError> {
                $handle(ctx, call, request).await
            }
        }
    };
}

pub(crate) use operation;
