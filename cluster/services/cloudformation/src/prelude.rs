//! Common imports of the operations.

pub use crate::context::{Context, invalid};
pub use crate::record::{Stack, StackResource};
pub use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
pub use breakwater_meta::{Compare, Op};
pub use breakwater_resources::{Change, Tag, Versioned, put, seconds};
pub use serde::Deserialize;
pub use serde_json::{Map, Value, json};
pub use std::collections::BTreeMap;
pub use std::sync::Arc;

/// The stack that a request refers to, for authorization.
pub trait OfStack {
    fn stack(&self) -> Option<&str>;
}

/// Defines an operation whose handler is a function: `operation!(Name, Request, Access::Write, handler)`. The optional last argument
/// is a function that determines the request's stack before the authorization.
macro_rules! operation {
    ($name:ident, $request:ty, $access:expr, $handle:ident) => {
        operation!($name, $request, $access, $handle, crate::prelude::named);
    };
    ($name:ident, $request:ty, $access:expr, $handle:ident, $prepare:path) => {
        pub struct $name;

        impl Operation for $name {
            type Context = Context;
            type Request = $request;
            type Response = Value;
            const NAME: &'static str = stringify!($name);
            const ACTION: &'static str = concat!("cloudformation:", stringify!($name));
            const ACCESS: Access = $access;
            const PLANE: Plane = Plane::Control;
            const RESOURCE_TYPE: &'static str = "stack";

            async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut $request) -> Result<(), AwsError> {
                $prepare(ctx, call, request).await
            }

            fn resources(_ctx: &Context, call: &Call, request: &$request) -> Vec<Arn> {
                vec![crate::context::arn_of(call, crate::prelude::OfStack::stack(request))]
            }

            async fn handle(ctx: &Arc<Context>, call: &Call, request: $request) -> Result<Value, AwsError> {
                $handle(ctx, call, request).await
            }
        }
    };
}

/// The default: the request names its stack.
pub async fn named<R>(_ctx: &Arc<Context>, _call: &Call, _request: &mut R) -> Result<(), AwsError> {
    Ok(())
}

pub(crate) use operation;
