//! Systems Manager. It has only Parameter Store: versioned values with labels, in plaintext or encrypted under a KMS
//! key.
//!
//! Start reading at [`parameters`].

mod context;
mod parameters;
mod prelude;
mod start;
mod tasks;

pub use context::Context;
pub use parameters::put::must_match;
pub use start::start;

use breakwater_aws::{OperationEntry, Protocol, Service, entry};
use breakwater_resources::resource_entry;
use parameters::read::Read;
use parameters::{delete, describe, get, labels, put, tags};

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
    resource_entry::<tags::AddTagsToResource>(),
    resource_entry::<delete::DeleteParameter>(),
    resource_entry::<delete::DeleteParameters>(),
    resource_entry::<describe::DescribeParameters>(),
    entry::<Read<get::GetParameter>>(),
    entry::<Read<get::GetParameterHistory>>(),
    entry::<Read<get::GetParameters>>(),
    entry::<Read<get::GetParametersByPath>>(),
    resource_entry::<labels::LabelParameterVersion>(),
    resource_entry::<tags::ListTagsForResource>(),
    entry::<put::PutParameter>(),
    resource_entry::<tags::RemoveTagsFromResource>(),
    resource_entry::<labels::UnlabelParameterVersion>(),
];
