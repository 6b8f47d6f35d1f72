//! Writes a router's nftables rules. They hold only numbers, addresses and generated names, never a user's text.

use super::plan::{Member, Owner, VpcPlan, nth_address};
use super::services::{PROXY, SERVICE_ADDRESSES};
use super::tun_device::DEVICE;
use super::{acls, disruptions, faults};
use breakwater_compute_contract::firewall::{ICMP, TCP, UDP, port_range};
use breakwater_compute_contract::networks::{Peer, RESOLVER_ADDRESS};
use ipnet::IpNet;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::SocketAddrV4;

/// The script replaces all rules in one transaction. Connections that are tracked stay open, as at AWS.
pub fn render(plan: &VpcPlan, api_reported: Option<SocketAddrV4>) -> String {
    let mut parts = group_chains(plan);
    parts.extend(acls::chains(plan, api_reported));
    parts.extend(disruptions::chains(plan));
    parts.extend(faults::chains(plan));
    let (mut sources, mut egress, mut redirects, mut ingress) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    let resolver = plan.network.blocks.first().map_or(RESOLVER_ADDRESS, |block| nth_address(*block, 2));
    for (address, member) in &plan.members {
        let link = member.link_name();
        let allowed: BTreeSet<_> = plan.allowed_endpoint_addresses(member).chain(api_reported).collect();
        let mut rules = Vec::from_iter(match_destinations(allowed.iter().copied(), "accept"));
        // They are dropped at the end of the chain `egress`, where flow logs see them.
        rules.extend(match_destinations(plan.endpoint_addresses(), "return"));
        rules.extend(jumps(plan, member, "egress"));
        parts.push(chain(&format!("from_{link}"), rules));
        parts.push(chain(&format!("to_{link}"), jumps(plan, member, "ingress")));
        parts.push(chain(&format!("proxy_{link}"), proxy_rules(plan, member, &allowed)));
        sources.push(format!("\"{link}\" . {address}"));
        egress.push(format!("\"{link}\" : jump from_{link}"));
        redirects.push(format!("\"{link}\" : jump proxy_{link}"));
        ingress.push(format!("\"{link}\" : jump to_{link}"));
    }
    let mut base_chain = |name: &str, header: &str, rules: Vec<Option<String>>| {
        parts.push(chain(name, [header.to_owned()].into_iter().chain(rules.into_iter().flatten())));
    };
    let trusted = Some(format!("iifname {{ \"lo\", \"{DEVICE}\" }} accept"));
    let tracked = Some("ct state established,related accept".to_owned());
    let to_services = set(SERVICE_ADDRESSES).map(|services| format!("ip daddr {services} accept"));
    let to_resolver = format!("ip daddr {resolver} udp dport 53");
    // This chain runs before connection tracking, so a forged packet can't affect another instance's connection.
    base_chain(
        "sources",
        "type filter hook prerouting priority -300; policy drop;",
        vec![trusted.clone(), set(sources).map(|sources| format!("iifname . ip saddr {sources} accept"))],
    );
    // This chain runs before address translation, so it sees the destination that the instance chose.
    base_chain(
        "egress",
        "type filter hook prerouting priority -150; policy drop;",
        vec![
            tracked.clone(),
            trusted,
            to_services.clone(),
            Some(format!("{to_resolver} accept")),
            set(egress).map(|chains| format!("iifname vmap {chains}")),
        ],
    );
    base_chain(
        "proxy",
        "type nat hook prerouting priority -100;",
        vec![
            Some(format!("{to_resolver} dnat to {RESOLVER_ADDRESS}")),
            set(redirects).map(|chains| format!("iifname vmap {chains}")),
        ],
    );
    base_chain(
        "input",
        "type filter hook input priority 0; policy drop;",
        vec![
            tracked.clone(),
            Some(format!("iifname \"{DEVICE}\" drop")),
            to_services,
            Some("ct status dnat accept".to_owned()),
            Some("icmp type echo-request accept".to_owned()),
        ],
    );
    base_chain(
        "ingress",
        "type filter hook forward priority 0; policy drop;",
        vec![
            tracked,
            Some(format!("iifname != \"{DEVICE}\" oifname \"{DEVICE}\" accept")),
            set(ingress).map(|chains| format!("oifname vmap {chains}")),
        ],
    );
    format!("flush ruleset\ntable ip vpc {{\n{}}}\n", parts.concat())
}

pub fn chain(name: &str, rules: impl IntoIterator<Item = String>) -> String {
    let rules: Vec<_> = rules.into_iter().map(|rule| format!("    {rule}\n")).collect();
    format!("  chain {name} {{\n{}  }}\n", rules.concat())
}

/// None if there are no elements, since nftables has no empty set literal.
pub fn set(elements: impl IntoIterator<Item = impl Display>) -> Option<String> {
    let elements: BTreeSet<_> = elements.into_iter().map(|element| element.to_string()).collect();
    (!elements.is_empty()).then(|| format!("{{ {} }}", Vec::from_iter(elements).join(", ")))
}

fn match_destinations(destinations: impl Iterator<Item = SocketAddrV4>, action: &str) -> Option<String> {
    let destinations = set(destinations.map(|destination| format!("{} . {}", destination.ip(), destination.port())))?;
    Some(format!("ip daddr . tcp dport {destinations} {action}"))
}

/// What isn't sent to the proxy and isn't in the VPC or a peer has no route, and so times out.
fn proxy_rules(plan: &VpcPlan, member: &Member, endpoints: &BTreeSet<SocketAddrV4>) -> Vec<String> {
    let to_proxy = format!("dnat to {PROXY}");
    let mut rules = Vec::from_iter(match_destinations(endpoints.iter().copied(), &to_proxy));
    rules.push("ip daddr 169.254.0.0/16 return".to_owned());
    rules.extend(plan.routed_blocks().iter().map(|block| format!("ip daddr {block} return")));
    rules.extend(plan.network.outbound_routes(&member.interface).into_iter().map(|(destination, works)| {
        format!("ip daddr {} meta l4proto tcp {}", destination.trunc(), if works { &to_proxy } else { "return" })
    }));
    rules
}

/// A group's chains and its set of members are named after its position in the plan.
fn jumps(plan: &VpcPlan, member: &Member, direction: &str) -> Vec<String> {
    // A network load balancer may have no group.
    if matches!(member.owner, Owner::Balancer(_)) && member.interface.group_ids.is_empty() {
        return vec!["accept".to_owned()];
    }
    let groups = plan.network.groups.iter().enumerate();
    let own = groups.filter(|(_, group)| member.interface.group_ids.contains(&group.id));
    own.map(|(index, _)| format!("jump {direction}_{index}")).collect()
}

fn group_chains(plan: &VpcPlan) -> Vec<String> {
    let network = &plan.network;
    let (mut chains, mut referenced) = (Vec::new(), BTreeSet::new());
    for (index, group) in network.groups.iter().enumerate() {
        if !plan.members.values().any(|member| member.interface.group_ids.contains(&group.id)) {
            continue;
        }
        for (is_egress, direction, field) in [(false, "ingress", "saddr"), (true, "egress", "daddr")] {
            let rules = group.rules.iter().filter(|rule| rule.is_egress == is_egress).filter_map(|rule| {
                let peer = match &rule.peer {
                    Peer::Cidr(IpNet::V4(cidr)) => cidr.trunc().to_string(),
                    Peer::Cidr(IpNet::V6(_)) | Peer::PrefixList(_) => return None,
                    Peer::Group(id) | Peer::PeeredGroup { group_id: id, .. } => {
                        match network.groups.iter().position(|group| group.id == *id) {
                            Some(position) => {
                                referenced.insert(position);
                                format!("@members_{position}")
                            }
                            None => set(network.peered_members(id))?,
                        }
                    }
                };
                Some(format!(
                    "ip {field} {peer} {}accept",
                    match_protocol(rule.protocol, (rule.from_port, rule.to_port))?
                ))
            });
            chains.push(chain(&format!("{direction}_{index}"), rules));
        }
    }
    let sets = referenced.into_iter().map(|index| {
        let members = network.interfaces.iter().filter(|member| member.group_ids.contains(&network.groups[index].id));
        let elements = set(members.map(|member| member.private_address)).map(|set| format!("elements = {set}; "));
        format!("  set members_{index} {{ type ipv4_addr; {}}}\n", elements.unwrap_or_default())
    });
    sets.chain(chains).collect()
}

/// None if the rule can match no packet.
pub fn match_protocol(protocol: Option<u8>, ports: (i32, i32)) -> Option<String> {
    let icmp_field = |name: &str, value: i32| match value {
        -1 => Some(String::new()),
        _ => Some(format!("icmp {name} {} ", u8::try_from(value).ok()?)),
    };
    let Some(protocol) = protocol else { return Some(String::new()) };
    let details = match protocol {
        TCP | UDP => match port_range(Some(protocol), ports)?.into_inner() {
            (first, last) if first == last => format!("th dport {first} "),
            (first, last) => format!("th dport {first}-{last} "),
        },
        ICMP => icmp_field("type", ports.0)? + &icmp_field("code", ports.1)?,
        _ => String::new(),
    };
    Some(format!("meta l4proto {protocol} {details}"))
}
