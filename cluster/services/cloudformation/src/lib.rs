//! CloudFormation: stacks of resources, created from templates through the operations of the region's other services.
//!
//! Operations only record what was requested. The leading control node executes it with the permissions of the caller,
//! independent resources at once, and records every step, so that the next leader can resume.
//!
//! This crate must not: depend on other services, except through their operations.
//!
//! Start reading at [`record`], then [`execution`]; [`comparison`] decides what an update does.

mod building;
mod bus_events;
mod calls;
mod change_sets;
mod context;
mod deletion;
mod deletion_calls;
mod describe;
mod drift;
mod dynamic_references;
mod environment;
mod evaluation;
mod events;
mod execution;
mod existing;
mod exports;
mod forecast;
mod gateway_dependencies;
mod imports;
mod masking;
mod metadata;
mod nesting;
mod outputs;
mod parameters;
mod prelude;
mod provisioning;
mod record;
mod recreation;
mod request;
mod resource_import;
mod resource_types;
mod rollbacks;
mod signals;
mod stack_policies;
mod stacks;
mod start;
mod tagging;
mod tasks;
mod template_url;
mod templates;
#[cfg(test)]
mod tests;
mod transforms;
mod update_policy;
mod updating;
mod validation;
mod worker;

pub use context::Context;
pub use dynamic_references::fuzz_dynamic_reference;
pub use resource_types::DESCRIPTION;
pub use signals::{InstanceRequests, Sender};
pub use stack_policies::fuzz_stack_policy;
pub use start::start;

/// What `breakwater check` needs to treat a template as a stack would.
pub mod offline {
    pub use crate::calls::convert_to_model;
    pub use crate::resource_types::{find as find_type, is_helper};
    pub use crate::template_url::BYTES_MAX as TEMPLATE_BYTES_MAX;
    pub use crate::transforms::{expand_serverless, is_supported as is_supported_transform};
    pub use crate::validation::may_have_attribute;
}

use breakwater_aws::{OperationEntry, Protocol, Service};
use breakwater_resources::resource_entry;
use context::invalid;

#[inline(never)]
pub fn service() -> &'static Service<Context> {
    &SERVICE
}

const SERVICE: Service<Context> = Service {
    name: "cloudformation",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("cloudformation"),
    operations: OPERATIONS,
    missing: &[],
};

const OPERATIONS: &[OperationEntry<Context>] = &[
    resource_entry::<rollbacks::CancelUpdateStack>(),
    resource_entry::<rollbacks::ContinueUpdateRollback>(),
    // `cdk bootstrap` always sets `ImportExistingResources`. A resource that does exist fails its creation.
    resource_entry::<change_sets::CreateChangeSet>().ignores(&["DeploymentMode", "ImportExistingResources"]),
    resource_entry::<stacks::CreateStack>(),
    resource_entry::<change_sets::DeleteChangeSet>(),
    resource_entry::<stacks::DeleteStack>(),
    resource_entry::<change_sets::DescribeChangeSet>(),
    resource_entry::<drift::operations::DescribeStackDriftDetectionStatus>(),
    resource_entry::<events::DescribeStackEvents>(),
    resource_entry::<describe::DescribeStackResource>(),
    resource_entry::<drift::operations::DescribeStackResourceDrifts>(),
    resource_entry::<describe::DescribeStackResources>(),
    resource_entry::<describe::DescribeStacks>(),
    resource_entry::<drift::operations::DetectStackDrift>(),
    resource_entry::<drift::operations::DetectStackResourceDrift>(),
    resource_entry::<change_sets::ExecuteChangeSet>(),
    resource_entry::<stack_policies::GetStackPolicy>(),
    resource_entry::<templates::GetTemplate>(),
    resource_entry::<templates::GetTemplateSummary>()
        .refuses(&["StackSetName"], invalid)
        .ignores(&["CallAs", "TemplateSummaryConfig"]),
    resource_entry::<change_sets::ListChangeSets>(),
    resource_entry::<exports::ListExports>(),
    resource_entry::<describe::ListStackResources>(),
    resource_entry::<describe::ListStacks>(),
    resource_entry::<stack_policies::SetStackPolicy>(),
    resource_entry::<signals::SignalResource>(),
    resource_entry::<stacks::UpdateStack>().ignores(&["DisableRollback"]),
    resource_entry::<stacks::UpdateTerminationProtection>(),
    resource_entry::<templates::ValidateTemplate>(),
];
