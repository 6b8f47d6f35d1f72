//! CloudFormation's own types of resource, and the look-up of every service's stack types.

mod cdk;
mod cdk_buckets;
mod cdk_networks;
pub mod custom;
mod scaling_groups;
mod stack;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod update_tests;
mod wait;

pub use scaling_groups::{GROUP_TYPE, Rollout, group_type};
pub use stack::STACK;

use crate::nesting::NestedStack;
use crate::record::StackResource;
use crate::worker::Worker;
use breakwater_descriptions::stack::{Change, Lifecycle, Pending, Properties};
use breakwater_descriptions::{ResourceType, ServiceDescription, catalog};
use breakwater_templates::{Resource, Template};
use breakwater_types::Scope;
use serde_json::Value;

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[
        &STACK,
        &custom::CUSTOM,
        &wait::CONDITION,
        &wait::HANDLE,
        &cdk::FUNCTION,
        &cdk::METADATA,
        &cdk::REPOSITORY,
        &cdk_buckets::AUTO_DELETE_OBJECTS,
        &cdk_networks::RESTRICT_DEFAULT_GROUP,
    ],
    // AWS has no schemas for the CDK's custom resources, so that file is written by hand.
    schemas: &[include_str!("../../schemas.json"), include_str!("../../schemas/cdk.json")],
    ..ServiceDescription::new("cloudformation", "AWS CloudFormation")
};

/// The requests of these types aren't checked against a model.
const BASE: ResourceType = ResourceType::of_service("", "");

/// The lifecycles that need more of a worker than the descriptions of services get.
const OWN_LIFECYCLES: &[(&str, &dyn Lifecycle<Worker>)] = &[
    (STACK.name, &NestedStack),
    (custom::CUSTOM.name, &custom::Provider),
    (wait::CONDITION.name, &wait::Condition),
    (wait::HANDLE.name, &wait::Handle),
    (cdk::FUNCTION.name, &cdk::RECORDED_FUNCTION),
    (cdk::REPOSITORY.name, &cdk::RECORDED_REPOSITORY),
    (cdk_buckets::AUTO_DELETE_OBJECTS.name, &cdk_buckets::AutoDeleteObjects),
    (cdk_networks::RESTRICT_DEFAULT_GROUP.name, &cdk_networks::RestrictDefaultGroup),
    (GROUP_TYPE, &scaling_groups::ScalingGroup),
];

/// Passes each step on to the lifecycle in the type's description.
struct Described;

impl Lifecycle<Worker> for Described {
    fn create<'w>(
        &self,
        worker: &'w mut Worker,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, Value> {
        kind.stack_type().lifecycle.create(worker, kind, properties)
    }

    fn update<'w>(&self, worker: &'w mut Worker, change: &'w mut Change) -> Pending<'w, Value> {
        change.kind().stack_type().lifecycle.update(worker, change)
    }

    fn delete<'w>(
        &self,
        worker: &'w mut Worker,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, ()> {
        kind.stack_type().lifecycle.delete(worker, kind, properties)
    }
}

pub fn lifecycle(kind: &ResourceType) -> &'static dyn Lifecycle<Worker> {
    OWN_LIFECYCLES.iter().find(|(name, _)| *name == kind.name).map_or(&Described, |(_, own)| *own)
}

/// Returns the stack type with this name.
pub fn find(name: &str) -> Option<&'static ResourceType> {
    #[cfg(test)]
    breakwater_control::install_descriptions();
    let described = catalog::find(name).filter(|kind| kind.stack.is_some());
    described.or_else(|| custom::is_custom_type(name).then_some(&custom::CUSTOM))
}

/// Whether this region has the resource's type, for the use that the template makes of it.
pub fn is_supported(template: &Template, resource: &Resource) -> bool {
    find(&resource.kind)
        .is_some_and(|kind| kind.name != cdk::FUNCTION.name || cdk::is_helper_function(template, &resource.name))
}

/// An attribute for `Fn::GetAtt`.
pub fn attribute(scope: &Scope, deployed: &StackResource, name: &str) -> Option<Value> {
    let derived =
        || (find(&deployed.kind)?.stack_type().derived_attributes)(&deployed.physical, scope).get(name).cloned();
    deployed.attribute(name).or_else(derived)
}

/// Whether the type's attributes are known only once a resource exists.
pub fn has_any_attributes(kind: &ResourceType) -> bool {
    kind.name != GROUP_TYPE && OWN_LIFECYCLES.iter().any(|(name, _)| *name == kind.name)
}

/// Whether an update of the stack, and its rollback, update a resource even if its properties are unchanged. A nested
/// stack's template may have changed under the same URL.
pub fn is_always_updated(kind: &ResourceType) -> bool {
    kind.name == STACK.name
}

/// Whether a change of the stack's tags updates resources of this type.
pub fn has_stack_tags(kind: &ResourceType) -> bool {
    kind.stack_tagging().is_some() || kind.name == STACK.name
}
