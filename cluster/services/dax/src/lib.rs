//! DAX's control plane: clusters with their nodes, parameter groups and subnet groups. Their nodes are in the hosts' dax-nodes.
//!
//! This crate must not: know the protocol that DAX's clients speak.
//!
//! Start reading at [`record`].

mod clusters;
mod context;
mod events;
mod health;
mod hosts;
mod keeper;
mod parameters;
mod prelude;
mod record;
mod scaling;
mod start;
mod subnets;
mod tags;

pub use context::Context;
pub use health::degraded;
pub use hosts::Hosts;
pub use start::start;

use breakwater_aws::{OperationEntry, Protocol, Service, entry};

pub static SERVICE: Service<Context> = Service {
    name: "dax",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("dax"),
    operations: OPERATIONS,
    missing: &[],
};

static OPERATIONS: &[OperationEntry<Context>] = &[
    entry::<clusters::CreateCluster>(),
    entry::<parameters::CreateParameterGroup>(),
    entry::<subnets::CreateSubnetGroup>(),
    entry::<scaling::DecreaseReplicationFactor>(),
    entry::<clusters::DeleteCluster>(),
    entry::<parameters::DeleteParameterGroup>(),
    entry::<subnets::DeleteSubnetGroup>(),
    entry::<clusters::DescribeClusters>(),
    entry::<parameters::DescribeDefaultParameters>(),
    entry::<events::DescribeEvents>(),
    entry::<parameters::DescribeParameterGroups>(),
    entry::<parameters::DescribeParameters>(),
    entry::<subnets::DescribeSubnetGroups>(),
    entry::<scaling::IncreaseReplicationFactor>(),
    entry::<tags::ListTags>(),
    entry::<scaling::RebootNode>(),
    entry::<tags::TagResource>(),
    entry::<tags::UntagResource>(),
    entry::<clusters::UpdateCluster>(),
    entry::<parameters::UpdateParameterGroup>(),
    entry::<subnets::UpdateSubnetGroup>(),
];
