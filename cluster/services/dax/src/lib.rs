//! DAX's control plane: clusters, parameter groups and subnet groups. Dax-nodes run the clusters' nodes.
//!
//! This crate must not: know the protocol that DAX's clients speak.
//!
//! Start reading at [`record`].

mod account_cleanup;
mod clusters;
mod context;
mod endpoints;
mod events;
mod health;
mod hosts;
mod kinds;
mod parameter_groups;
mod prelude;
mod proposals;
mod record;
mod resource_types;
mod scaling;
mod start;
mod subnet_groups;
mod tasks;

pub use context::Context;
pub use health::degraded;
pub use hosts::Hosts;
pub use resource_types::DESCRIPTION;
pub use start::start;

use breakwater_aws::{OperationEntry, Protocol, Service};
use breakwater_resources::{AddTags, ListTags, RemoveTags, resource_entry};

#[inline(never)]
pub fn service() -> &'static Service<Context> {
    &SERVICE
}

const SERVICE: Service<Context> = Service {
    name: "dax",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("dax"),
    operations: OPERATIONS,
    missing: &[],
};

const OPERATIONS: &[OperationEntry<Context>] = &[
    resource_entry::<clusters::CreateCluster>(),
    resource_entry::<parameter_groups::CreateParameterGroup>(),
    resource_entry::<subnet_groups::CreateSubnetGroup>(),
    resource_entry::<scaling::DecreaseReplicationFactor>(),
    resource_entry::<clusters::DeleteCluster>(),
    resource_entry::<parameter_groups::DeleteParameterGroup>(),
    resource_entry::<subnet_groups::DeleteSubnetGroup>(),
    resource_entry::<clusters::DescribeClusters>(),
    resource_entry::<parameter_groups::DescribeDefaultParameters>(),
    resource_entry::<events::DescribeEvents>(),
    resource_entry::<parameter_groups::DescribeParameterGroups>(),
    resource_entry::<parameter_groups::DescribeParameters>(),
    resource_entry::<subnet_groups::DescribeSubnetGroups>(),
    resource_entry::<scaling::IncreaseReplicationFactor>(),
    resource_entry::<ListTags<Context>>(),
    resource_entry::<scaling::RebootNode>(),
    resource_entry::<AddTags<Context>>(),
    resource_entry::<RemoveTags<Context>>(),
    resource_entry::<clusters::UpdateCluster>(),
    resource_entry::<parameter_groups::UpdateParameterGroup>(),
    resource_entry::<subnet_groups::UpdateSubnetGroup>(),
];
