//! Systems Manager. So far its Parameter Store: values in versions with labels, plain or sealed under a KMS key.
//!
//! Start reading at [`parameters`].

mod context;
mod parameters;
mod prelude;
mod start;

pub use context::Context;
pub use parameters::put::must_match;
pub use start::start;

use breakwater_aws::{OperationEntry, Protocol, Service, entry};
use parameters::{describe, get, labels, put, remove, tags};

pub static SERVICE: Service<Context> = Service {
    name: "ssm",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("ssm"),
    operations: OPERATIONS,
    missing: &[],
};

static OPERATIONS: &[OperationEntry<Context>] = &[
    entry::<tags::AddTagsToResource>(),
    entry::<remove::DeleteParameter>(),
    entry::<remove::DeleteParameters>(),
    entry::<describe::DescribeParameters>(),
    entry::<get::GetParameter>(),
    entry::<get::GetParameterHistory>(),
    entry::<get::GetParameters>(),
    entry::<get::GetParametersByPath>(),
    entry::<labels::LabelParameterVersion>(),
    entry::<tags::ListTagsForResource>(),
    entry::<put::PutParameter>(),
    entry::<tags::RemoveTagsFromResource>(),
    entry::<labels::UnlabelParameterVersion>(),
];
