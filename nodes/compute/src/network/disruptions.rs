//! The nftables chains that drop the traffic of disrupted subnets.

use super::plan::{VpcPlan, nth_address};
use super::ruleset::chain;
use breakwater_compute_contract::disruptions::DisruptionScope;
use breakwater_compute_contract::networks::{METADATA_ADDRESS, RESOLVER_ADDRESS, Subnet};

/// Both chains see the addresses that instances see: the first runs before address translation, the second after it.
/// The last two columns are the packet's fields with the subnet's address and with its peer's, as `s` or `d`.
const DIRECTIONS: [(&str, &str, char, char); 2] =
    [("outbound", "prerouting priority -250", 's', 'd'), ("inbound", "postrouting priority 200", 'd', 's')];

pub fn chains(plan: &VpcPlan) -> Vec<String> {
    let network = &plan.network;
    let disrupted = network.disruptions.iter().flat_map(|disruption| {
        disruption.subnet_ids.iter().filter_map(|id| Some((network.subnet(id)?, disruption.scope)))
    });
    let disrupted: Vec<_> = disrupted.collect();
    let mut chains = Vec::new();
    for (direction, hook, own, peer) in DIRECTIONS.into_iter().filter(|_| !disrupted.is_empty()) {
        let mut jumps = vec![format!("type filter hook {hook};")];
        for (index, (subnet, scope)) in disrupted.iter().enumerate() {
            let name = format!("disrupt_{direction}_{index}");
            jumps.push(format!("ip {own}addr {} jump {name}", subnet.cidr.trunc()));
            chains.push(chain(&name, rules(plan, subnet, *scope, peer)));
        }
        chains.push(chain(&format!("disrupt_{direction}"), jumps));
    }
    chains
}

fn rules(plan: &VpcPlan, subnet: &Subnet, scope: DisruptionScope, peer: char) -> Vec<String> {
    let network = &plan.network;
    if scope == DisruptionScope::Zone {
        let others = network.subnets.iter().filter(|other| other.zone != subnet.zone);
        return others.map(|other| format!("ip {peer}addr {} drop", other.cidr.trunc())).collect();
    }
    // Connections to public addresses come from the gateway's address.
    let mut rules = vec![format!("ip {peer}addr {} drop", nth_address(subnet.cidr, 1))];
    // As at AWS, no ACL filters the metadata service or the resolver.
    let resolver = network.blocks.first().map(|block| nth_address(*block, 2));
    let services = [METADATA_ADDRESS, RESOLVER_ADDRESS].into_iter().chain(resolver);
    rules.extend(services.map(|address| format!("ip {peer}addr {address} return")));
    let inside = if scope == DisruptionScope::Vpc { &network.blocks[..] } else { std::slice::from_ref(&subnet.cidr) };
    rules.extend(inside.iter().map(|block| format!("ip {peer}addr {} return", block.trunc())));
    let endpoints = plan.endpoint_addresses().filter(|_| scope == DisruptionScope::Vpc);
    rules.extend(endpoints.map(|to| format!("ip {peer}addr {} tcp {peer}port {} return", to.ip(), to.port())));
    rules.push("drop".to_owned());
    rules
}
