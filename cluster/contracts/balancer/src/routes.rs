//! What the edge needs to forward a name's connections. It has no certificate, so it reads this from status pages.

use crate::balancers::LoadBalancer;
use crate::names::{DnsName, NameTarget, PREFIX};
use crate::node_addresses::Dns;
use breakwater_compute_contract::View;
use breakwater_compute_contract::acls::ServerAcls;
use breakwater_compute_contract::disruptions;
use breakwater_compute_contract::firewall::TCP;
use breakwater_compute_contract::networks::{NetworkInterface, Peer, Rule, SecurityGroup};
use breakwater_compute_contract::prefix_lists::expand_rules;
use breakwater_meta::Mirror;
use breakwater_meta::records::{NodeRecord, from_stored};
use breakwater_types::AccountId;
use ipnet::{IpNet, Ipv4Net};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

/// The port of a name whose target is a public address.
pub const PUBLIC_PORT: u16 = 80;

/// The key `names` of a control node's status page.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Routes {
    /// The revision of the control store that they were read at.
    pub revision: u64,
    pub routes: Vec<Route>,
    /// Present while an account has real names, or a fault affects those of services.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns: Option<Dns>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    pub address: Ipv4Addr,
    pub port: u16,
    pub target: RouteTarget,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RouteTarget {
    Balancer {
        id: String,
        /// The addresses of the hosts that should have a node of it.
        hosts: Vec<IpAddr>,
        /// The clients that its security groups admit.
        sources: Vec<Ipv4Net>,
        /// Whether connections to a lost node go silent, as in rehearsal mode. Otherwise they are closed.
        #[serde(default)]
        goes_silent: bool,
        /// If so, the hosts whose node is in an isolated subnet.
        #[serde(default)]
        isolated_hosts: Vec<IpAddr>,
    },
    PublicAddress(Ipv4Addr),
}

/// The key `balancers` of a compute-node's status page.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct HostStatus {
    /// The nodes that are serving, by the load balancer's id.
    pub nodes: BTreeMap<String, NodeSockets>,
    /// Whether `chaos` has cut the host's network. Status pages and HAProxy don't heed that.
    pub is_cut: bool,
    /// What the machine lacks to run the load balancers of its zone.
    pub unavailable: Option<String>,
    /// The public addresses and ports of instances that edges must forward to this host.
    #[serde(default)]
    pub public: Vec<std::net::SocketAddrV4>,
}

/// Where a node accepts connections that begin with a PROXY header. The header's destination has the listener's port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSockets {
    /// It has the socket [`NodeSockets::FILE`], and only the region's user may enter it.
    pub directory: PathBuf,
    /// A TCP port of the host that admits only the edge's address. A host with a loopback address has none, because any
    /// local user could connect from that address.
    pub port: Option<u16>,
}

impl NodeSockets {
    pub const FILE: &str = "edge.sock";
    /// Through this socket the edge passes HAProxy the connections themselves. Nodes of earlier builds lack it.
    pub const HANDOVER_FILE: &str = "handover.sock";
}

pub fn read_names(view: &View) -> Vec<DnsName> {
    view.mirror.scan_prefix(PREFIX.as_bytes()).iter().filter_map(|entry| from_stored(&entry.value).ok()).collect()
}

pub fn read_interfaces(view: &View, balancer: &LoadBalancer) -> Vec<NetworkInterface> {
    balancer.interface_ids.iter().filter_map(|id| view.get(&balancer.account, id)).collect()
}

/// The rules of an interface's security groups. A network load balancer without groups admits every client.
pub fn read_rules(view: &View, interface: &NetworkInterface) -> Vec<Rule> {
    if interface.group_ids.is_empty() {
        return vec![Rule {
            id: String::new(),
            is_egress: false,
            protocol: None,
            from_port: -1,
            to_port: -1,
            peer: Peer::Cidr(IpNet::V4(Ipv4Net::default())),
            description: None,
        }];
    }
    let groups = interface.group_ids.iter().filter_map(|id| view.get::<SecurityGroup>(&interface.account, id));
    groups.flat_map(|group| expand_rules(view, group).rules).collect()
}

/// The addresses outside the VPC that may connect to a port. As at AWS, a rule that names a group matches none of them.
pub fn allowed_sources(rules: &[Rule], port: u16) -> Vec<Ipv4Net> {
    let opens_port = |rule: &&Rule| {
        !rule.is_egress
            && matches!(rule.protocol, None | Some(TCP))
            && rule.ports().is_some_and(|ports| ports.contains(&port))
    };
    let block = |rule: &Rule| if let Peer::Cidr(IpNet::V4(block)) = rule.peer { Some(block) } else { None };
    rules.iter().filter(opens_port).filter_map(block).collect()
}

impl Routes {
    /// `nodes` mirrors the records of nodes. Returns None until both mirrors are filled.
    pub fn read(
        view: &View,
        nodes: &Mirror,
        goes_silent: &dyn Fn(&AccountId) -> bool,
        now_unix_ms: i64,
    ) -> Option<Routes> {
        let revision = view.mirror.revision();
        if revision == 0 || nodes.revision() == 0 {
            return None;
        }
        let names = read_names(view);
        let hosts = if names.is_empty() { Vec::new() } else { NodeRecord::zonal_hosts(nodes) };
        let routes = names.iter().flat_map(|name| match &name.target {
            None => Vec::new(),
            Some(NameTarget::PublicAddress(to)) => {
                vec![Route { address: name.address, port: PUBLIC_PORT, target: RouteTarget::PublicAddress(*to) }]
            }
            Some(NameTarget::LoadBalancer(id)) => match view.get(&name.account, id) {
                Some(balancer) => {
                    balancer_routes(view, name.address, &balancer, &hosts, goes_silent(&name.account), now_unix_ms)
                }
                None => Vec::new(),
            },
        });
        Some(Routes { revision, routes: routes.collect(), dns: None })
    }
}

fn balancer_routes(
    view: &View,
    address: Ipv4Addr,
    balancer: &LoadBalancer,
    hosts: &[NodeRecord],
    goes_silent: bool,
    now_unix_ms: i64,
) -> Vec<Route> {
    let interfaces = read_interfaces(view, balancer);
    let rules = interfaces.first().map(|interface| read_rules(view, interface)).unwrap_or_default();
    let acls = ServerAcls::read(view, &balancer.account, interfaces.iter().map(|interface| &interface.subnet_id));
    let disruptions = disruptions::read_active(view, &balancer.account, now_unix_ms);
    let hosts_of = |is_isolated: bool| {
        let interfaces = interfaces.iter();
        let selected = interfaces.filter(|one| disruptions::is_isolated(&disruptions, &one.subnet_id) == is_isolated);
        let has_node = |host: &&NodeRecord| selected.clone().any(|one| host.zone.as_ref() == Some(&one.zone));
        hosts.iter().filter(has_node).map(|host| host.rpc.ip()).collect::<Vec<_>>()
    };
    let isolated_hosts = if goes_silent { hosts_of(true) } else { Vec::new() };
    let hosts = hosts_of(false);
    let route = |port| {
        let (id, hosts, sources) =
            (balancer.id.clone(), hosts.clone(), acls.narrow(allowed_sources(&rules, port), port));
        let isolated_hosts = isolated_hosts.clone();
        Route { address, port, target: RouteTarget::Balancer { id, hosts, sources, goes_silent, isolated_hosts } }
    };
    balancer.listeners.iter().map(|listener| route(listener.port)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ingress_rules_with_a_block_and_the_port_admit_clients() {
        let rule = |protocol, port, peer: &str| Rule {
            id: String::new(),
            is_egress: false,
            protocol,
            from_port: port,
            to_port: port,
            peer: peer.parse().map_or_else(|_| Peer::Group(peer.to_owned()), Peer::Cidr),
            description: None,
        };
        let rules = [
            rule(Some(TCP), 80, "10.1.0.0/16"),
            rule(None, -1, "10.2.0.0/16"),
            rule(Some(TCP), 81, "10.3.0.0/16"),
            rule(Some(17), 80, "10.4.0.0/16"),
            rule(Some(TCP), 80, "sg-1"),
            Rule { is_egress: true, ..rule(None, -1, "0.0.0.0/0") },
        ];
        assert_eq!(allowed_sources(&rules, 80), ["10.1.0.0/16", "10.2.0.0/16"].map(|block| block.parse().unwrap()));
    }
}
