//! Decides by security groups and routes whether a connection is allowed.

use crate::View;
use crate::disruptions::{self, Disruption, is_isolated};
use crate::networks::{
    Endpoint, InternetGateway, NatGateway, NetworkInterface, Peer, RouteTable, RouteTarget, Rule, SecurityGroup,
    Subnet, Vpc,
};
use breakwater_types::AccountId;
use ipnet::{IpNet, Ipv4Net};
use std::cmp::Reverse;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

pub const ICMP: u8 = 1;
pub const TCP: u8 = 6;
pub const UDP: u8 = 17;

/// The records that decide what traffic a VPC carries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VpcNetwork {
    /// The primary block is the first.
    pub blocks: Vec<Ipv4Net>,
    pub subnets: Vec<Subnet>,
    pub route_tables: Vec<RouteTable>,
    /// The ids of the attached internet gateways.
    pub internet_gateways: Vec<String>,
    /// Without the deleted ones.
    pub nat_gateways: Vec<NatGateway>,
    pub interfaces: Vec<NetworkInterface>,
    pub groups: Vec<SecurityGroup>,
    pub endpoints: Vec<Endpoint>,
    /// The active ones of the account, which may concern other VPCs.
    pub disruptions: Vec<Disruption>,
}

/// The other side of a connection. A rule matches it by one of its blocks or one of its groups.
struct Remote<'a> {
    blocks: &'a [Ipv4Net],
    group_ids: &'a [String],
}

impl Rule {
    /// The ports of a rule for TCP, UDP or all protocols. None if the range holds no port.
    pub fn ports(&self) -> Option<RangeInclusive<u16>> {
        if self.protocol.is_none() || self.from_port == -1 {
            return Some(0..=u16::MAX);
        }
        let last = if self.to_port == -1 { u16::MAX } else { u16::try_from(self.to_port).ok()? };
        Some(u16::try_from(self.from_port).ok()?..=last).filter(|ports| !ports.is_empty())
    }

    fn covers_tcp(&self, port: u16) -> bool {
        matches!(self.protocol, None | Some(TCP)) && self.ports().is_some_and(|ports| ports.contains(&port))
    }

    fn matches(&self, remote: &Remote<'_>) -> bool {
        match &self.peer {
            Peer::Cidr(IpNet::V4(cidr)) => remote.blocks.iter().any(|block| cidr.contains(block)),
            Peer::Cidr(IpNet::V6(_)) => false,
            Peer::Group(id) => remote.group_ids.contains(id),
        }
    }
}

impl VpcNetwork {
    pub fn read(view: &View, account: &AccountId, vpc_id: &str, now_unix_ms: i64) -> Option<VpcNetwork> {
        fn select<R: crate::Resource>(view: &View, account: &AccountId, belongs: impl Fn(&R) -> bool) -> Vec<R> {
            view.of_account(account).into_iter().filter(belongs).collect()
        }
        let vpc: Vpc = view.get(account, vpc_id)?;
        let gateways = select(view, account, |gateway: &InternetGateway| gateway.vpc_id.as_deref() == Some(vpc_id));
        Some(VpcNetwork {
            blocks: vpc.blocks.iter().map(|block| block.cidr).collect(),
            subnets: select(view, account, |subnet: &Subnet| subnet.vpc_id == vpc_id),
            route_tables: select(view, account, |table: &RouteTable| table.vpc_id == vpc_id),
            internet_gateways: gateways.into_iter().map(|gateway| gateway.id).collect(),
            nat_gateways: select(view, account, |nat: &NatGateway| {
                nat.vpc_id == vpc_id && nat.deleted_unix_ms.is_none()
            }),
            interfaces: select(view, account, |interface: &NetworkInterface| interface.vpc_id == vpc_id),
            groups: select(view, account, |group: &SecurityGroup| group.vpc_id == vpc_id),
            endpoints: select(view, account, |endpoint: &Endpoint| endpoint.vpc_id == vpc_id),
            disruptions: disruptions::read_active(view, account, now_unix_ms),
        })
    }

    pub fn subnet(&self, id: &str) -> Option<&Subnet> {
        self.subnets.iter().find(|subnet| subnet.id == id)
    }

    pub fn contains(&self, address: Ipv4Addr) -> bool {
        self.blocks.iter().any(|block| block.contains(&address))
    }

    fn rules<'a>(&'a self, group_ids: &'a [String], is_egress: bool) -> impl Iterator<Item = &'a Rule> {
        let groups = self.groups.iter().filter(|group| group_ids.contains(&group.id));
        groups.flat_map(|group| &group.rules).filter(move |rule| rule.is_egress == is_egress)
    }

    fn allows_tcp(&self, group_ids: &[String], is_egress: bool, remote: &Remote<'_>, port: u16) -> bool {
        self.rules(group_ids, is_egress).any(|rule| rule.covers_tcp(port) && rule.matches(remote))
    }

    /// Whether both the interface's egress rules and the endpoint's ingress rules allow a connection.
    pub fn allows_endpoint(&self, interface: &NetworkInterface, endpoint: &Endpoint, port: u16) -> bool {
        let subnets: Vec<_> = endpoint.subnet_ids.iter().filter_map(|id| Some(self.subnet(id)?.cidr)).collect();
        let blocks = if subnets.is_empty() { &self.blocks } else { &subnets };
        let server = Remote { blocks, group_ids: &endpoint.group_ids };
        let client = Remote { blocks: &[interface.private_address.into()], group_ids: &interface.group_ids };
        endpoint.vpc_id == interface.vpc_id
            && self.allows_tcp(&interface.group_ids, true, &server, port)
            && self.allows_tcp(&endpoint.group_ids, false, &client, port)
    }

    /// A subnet's IPv4 routes out of the VPC, the most specific first.
    fn routes(&self, subnet_id: &str) -> Vec<(Ipv4Net, &RouteTarget)> {
        if is_isolated(&self.disruptions, subnet_id) {
            return Vec::new();
        }
        let associated = |subnet_id: Option<&str>| {
            let mut tables = self.route_tables.iter();
            tables.find(|table| table.associations.iter().any(|entry| entry.subnet_id.as_deref() == subnet_id))
        };
        let table = associated(Some(subnet_id)).or_else(|| associated(None));
        let routes = table.into_iter().flat_map(|table| &table.routes).filter_map(|route| match route.destination {
            IpNet::V4(destination) => Some((destination, &route.target)),
            IpNet::V6(_) => None,
        });
        let mut routes: Vec<_> = routes.collect();
        routes.sort_by_key(|(destination, _)| Reverse(destination.prefix_len()));
        routes
    }

    fn route_to(&self, subnet_id: &str, address: Ipv4Addr) -> Option<&RouteTarget> {
        let route = self.routes(subnet_id).into_iter().find(|(destination, _)| destination.contains(&address));
        route.filter(|_| !self.contains(address)).map(|(_, target)| target)
    }

    fn is_attached_gateway(&self, target: &RouteTarget) -> bool {
        matches!(target, RouteTarget::InternetGateway(id) if self.internet_gateways.contains(id))
    }

    /// The interface's public address, if its subnet has a route to an attached internet gateway.
    pub fn routed_public_address(&self, interface: &NetworkInterface) -> Option<Ipv4Addr> {
        let routes = self.routes(&interface.subnet_id);
        interface.public_address.filter(|_| routes.iter().any(|(_, target)| self.is_attached_gateway(target)))
    }

    /// The interface whose public address the traffic of a route has when it leaves the VPC.
    fn exit<'a>(&'a self, interface: &'a NetworkInterface, target: &RouteTarget) -> Option<&'a NetworkInterface> {
        match target {
            RouteTarget::InternetGateway(_) => self.is_attached_gateway(target).then_some(interface),
            RouteTarget::NatGateway(id) => {
                let gateway = self.nat_gateways.iter().find(|gateway| gateway.id == *id)?;
                self.interfaces.iter().find(|interface| interface.id == gateway.interface_id)
            }
        }
    }

    /// The destinations of an interface's routes, the most specific first, and whether each leads out of the VPC.
    pub fn outbound_routes(&self, interface: &NetworkInterface) -> Vec<(Ipv4Net, bool)> {
        let works = |target| self.exit(interface, target).and_then(|exit| self.routed_public_address(exit)).is_some();
        self.routes(&interface.subnet_id)
            .into_iter()
            .map(|(destination, target)| (destination, works(target)))
            .collect()
    }

    pub fn has_way_out(&self, interface: &NetworkInterface) -> bool {
        self.outbound_routes(interface).iter().any(|(_, works)| *works)
    }

    fn exchanges_traffic_with(&self, interface: &NetworkInterface, address: Ipv4Addr) -> bool {
        interface.public_address.is_some()
            && self.route_to(&interface.subnet_id, address).is_some_and(|target| self.is_attached_gateway(target))
    }

    /// The public source address of a TCP connection that leaves the VPC. None if routes or rules forbid it.
    pub fn outbound_source(&self, interface: &NetworkInterface, address: Ipv4Addr, port: u16) -> Option<Ipv4Addr> {
        let exit = self.exit(interface, self.route_to(&interface.subnet_id, address)?)?;
        let remote = Remote { blocks: &[address.into()], group_ids: &[] };
        let is_allowed = self.allows_tcp(&interface.group_ids, true, &remote, port);
        exit.public_address.filter(|_| is_allowed && self.exchanges_traffic_with(exit, address))
    }

    /// Whether a TCP connection to the interface's public address is allowed. As at AWS, a rule that names a group never
    /// matches a public source.
    pub fn allows_inbound(&self, interface: &NetworkInterface, source: Ipv4Addr, port: u16) -> bool {
        let remote = Remote { blocks: &[source.into()], group_ids: &[] };
        self.exchanges_traffic_with(interface, source) && self.allows_tcp(&interface.group_ids, false, &remote, port)
    }

    /// The TCP ports that the interface's groups open to some block of addresses.
    pub fn inbound_ports(&self, interface: &NetworkInterface) -> Vec<RangeInclusive<u16>> {
        let is_for_tcp = |rule: &&Rule| matches!(rule.protocol, None | Some(TCP));
        let is_for_block = |rule: &&Rule| matches!(rule.peer, Peer::Cidr(IpNet::V4(_)));
        self.rules(&interface.group_ids, false)
            .filter(is_for_tcp)
            .filter(is_for_block)
            .filter_map(Rule::ports)
            .collect()
    }
}

#[cfg(test)]
mod tests;
