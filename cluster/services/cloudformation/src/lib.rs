//! CloudFormation: stacks of resources, made from templates through the operations of the region's other services.
//!
//! Operations only record what was requested. The leading control node executes it, resource by resource, with the permissions of
//! the caller, and records every step, so that the next leader can resume.
//!
//! This crate must not: know other services but by their operations ([`Region`]).
//!
//! Start reading at [`record`], then [`execution`]; [`comparison`] decides what an update does.

mod caller;
mod calls;
mod change_sets;
mod changes;
mod comparison;
mod context;
mod describe;
mod dynamic;
mod environment;
mod events;
mod execution;
mod exports;
mod imports;
mod keeper;
mod kinds;
mod outputs;
mod prelude;
mod properties;
mod provisioning;
mod record;
mod remote;
mod removal;
mod request;
mod schema;
mod secrets;
mod stacks;
mod start;
mod templates;
mod updating;

pub use context::{Context, Region};
pub use record::PREFIX;
pub use start::start;

use breakwater_aws::{OperationEntry, Protocol, Service, entry};

pub static SERVICE: Service<Context> = Service {
    name: "cloudformation",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("cloudformation"),
    operations: OPERATIONS,
    missing: &[],
};

static OPERATIONS: &[OperationEntry<Context>] = &[
    entry::<change_sets::CreateChangeSet>(),
    entry::<stacks::CreateStack>(),
    entry::<change_sets::DeleteChangeSet>(),
    entry::<stacks::DeleteStack>(),
    entry::<change_sets::DescribeChangeSet>(),
    entry::<events::DescribeStackEvents>(),
    entry::<describe::DescribeStackResource>(),
    entry::<describe::DescribeStackResources>(),
    entry::<describe::DescribeStacks>(),
    entry::<change_sets::ExecuteChangeSet>(),
    entry::<templates::GetTemplate>(),
    entry::<templates::GetTemplateSummary>(),
    entry::<change_sets::ListChangeSets>(),
    entry::<exports::ListExports>(),
    entry::<describe::ListStackResources>(),
    entry::<describe::ListStacks>(),
    entry::<stacks::UpdateStack>(),
    entry::<stacks::UpdateTerminationProtection>(),
    entry::<templates::ValidateTemplate>(),
];
