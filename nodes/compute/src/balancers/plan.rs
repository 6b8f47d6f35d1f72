//! The nodes that this host should have, as derived from the records.

use super::rehearsal::Mode;
use crate::host::Host;
use breakwater_balancer_contract::balancers::{Action, LoadBalancer};
use breakwater_balancer_contract::routes::read_interfaces;
use breakwater_balancer_contract::targets::{Target, TargetGroup, TargetKind};
use breakwater_compute_contract::networks::Subnet;
use breakwater_meta::records::NodeRecord;
use breakwater_types::Zone;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

#[derive(Debug, PartialEq, Eq)]
pub struct NodePlan {
    pub balancer: LoadBalancer,
    pub interface_id: String,
    /// The groups that its rules name, by id. They lack the targets of zones in which the load balancer has no node.
    pub groups: BTreeMap<String, TargetGroup>,
    /// The addresses of the targets in this zone.
    pub local_targets: BTreeSet<Ipv4Addr>,
    pub mode: Mode,
}

pub fn target_address(target: &Target) -> SocketAddrV4 {
    SocketAddrV4::new(target.address, target.port)
}

/// Returns the plans by the id of the node's interface.
pub fn read(host: &Host) -> BTreeMap<String, Arc<NodePlan>> {
    let Some(zone) = &host.settings.common.zone else { return BTreeMap::new() };
    if NodeRecord::zonal_hosts(&host.peers.nodes)
        .iter()
        .any(|it| it.zone.as_ref() == Some(zone) && it.name != host.name)
    {
        return BTreeMap::new();
    }
    let plans = host.view.all::<LoadBalancer>().into_iter().filter_map(|balancer| read_node(host, zone, balancer));
    plans.map(|plan| (plan.interface_id.clone(), Arc::new(plan))).collect()
}

fn read_node(host: &Host, zone: &Zone, balancer: LoadBalancer) -> Option<NodePlan> {
    let view = &host.view;
    let interfaces = read_interfaces(view, &balancer);
    let interface_id = interfaces.iter().find(|interface| interface.zone == *zone)?.id.clone();
    let subnets: Vec<Subnet> = view.of_account(&balancer.account);
    let zone_of = |target: &Target| {
        let has_target = |subnet: &&Subnet| subnet.vpc_id == balancer.vpc_id && subnet.cidr.contains(&target.address);
        subnets.iter().find(has_target).map(|subnet| &subnet.zone)
    };
    let rules = balancer.listeners.iter().flat_map(|listener| &listener.rules);
    let forwards = rules.flat_map(|rule| match &rule.action {
        Action::Forward(groups) => groups.as_slice(),
        Action::Redirect(_) | Action::FixedResponse { .. } => &[],
    });
    let (mut groups, mut local_targets) = (BTreeMap::new(), BTreeSet::new());
    for id in forwards.map(|(id, _)| id).collect::<BTreeSet<_>>() {
        let Some(mut group) = view.get::<TargetGroup>(&balancer.account, id) else { continue };
        if group.kind == TargetKind::Servers {
            group.targets.retain(|target| interfaces.iter().any(|interface| Some(&interface.zone) == zone_of(target)));
        }
        let local = group.targets.iter().filter(|target| zone_of(target) == Some(zone));
        local_targets.extend(local.map(|target| target.address));
        groups.insert(id.clone(), group);
    }
    let mode = Mode::read(&host.rehearsals, &balancer.account);
    Some(NodePlan { balancer, interface_id, groups, local_targets, mode })
}
