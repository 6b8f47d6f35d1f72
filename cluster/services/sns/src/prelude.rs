//! What the files of the operations need.

pub use crate::context::{Context, invalid};
pub use crate::on_topic::OnTopic;
pub use crate::record::{Place, Subscription, Topic};
pub use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
pub use breakwater_meta::{Compare, Op};
pub use breakwater_resources::{Change, Tag, Versioned, put};
pub use serde::{Deserialize, Serialize};
pub use serde_json::{Value, json};
pub use std::collections::BTreeMap;
pub use std::sync::Arc;

/// What operations on one topic have in common. `$action` is IAM's, where it isn't the operation's name.
macro_rules! on_topic {
    ($name:ident, $request:ty, $access:expr) => {
        on_topic!($name, $request, $access, stringify!($name), concat!("sns:", stringify!($name)));
    };
    ($name:ident, $request:ty, $access:expr, $said:expr, $action:expr) => {
        type Request = $request;
        const NAME: &'static str = $said;
        const ACTION: &'static str = $action;
        const ACCESS: Access = $access;
    };
}

pub(crate) use on_topic;
