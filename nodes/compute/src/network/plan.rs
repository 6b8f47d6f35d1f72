//! The networks that this host should have, as derived from the records and the members that run here.

use super::faults::{FaultSources, Faults};
use super::functions::public_endpoints::{self, PublicEndpoints};
use super::functions::{Gateway, service_vpc};
use super::moving_names;
use super::names::{self, Name};
use crate::host::RunningInstance;
use anyhow::{Context, Result};
use breakwater_balancer_contract::balancers::LoadBalancer;
use breakwater_balancer_contract::routes::read_interfaces;
use breakwater_compute_contract::View;
use breakwater_compute_contract::firewall::VpcNetwork;
use breakwater_compute_contract::flow_logs::FlowLog;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_compute_contract::networks::{FunctionInterface, NetworkInterface};
use breakwater_compute_contract::vpc_endpoints::VpcEndpoint;
use breakwater_meta::records::NodeRecord;
use breakwater_names_contract::Naming;
use breakwater_rehearsal::Rehearsals;
use breakwater_types::{AccountId, NodeName};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct VpcKey {
    pub account: AccountId,
    pub vpc_id: String,
}

#[derive(Default)]
pub struct HostPlan {
    /// False until the records have been read for the first time.
    pub is_read: bool,
    pub vpcs: BTreeMap<VpcKey, Arc<VpcPlan>>,
    /// The host of each instance in the region, by its public address.
    pub public_hosts: BTreeMap<Ipv4Addr, NodeName>,
    /// The region's DNS names that have a target.
    pub names: BTreeMap<Ipv4Addr, Name>,
    /// Empty unless the host has functions.
    pub public_endpoints: PublicEndpoints,
    /// When the next address of a load balancer is retired.
    pub retires_unix_ms: Option<i64>,
}

type Hosts = BTreeMap<Ipv4Addr, NodeName>;

#[derive(Default, PartialEq, Eq)]
pub struct VpcPlan {
    pub network: VpcNetwork,
    /// The members on this host, by private address.
    pub members: BTreeMap<Ipv4Addr, Member>,
    /// The host of each member of the VPC, by private address.
    pub hosts: Hosts,
    /// The same for each peered VPC, by the id of the peering connection.
    pub peer_hosts: BTreeMap<String, Hosts>,
    /// The VPC's oldest VPC endpoint. Its secret proves the source of connections to the AWS endpoint.
    pub signing_endpoint: Option<VpcEndpoint>,
    /// The addresses that the names of databases and caches have left, each with its endpoint's constant address.
    pub retired_aliases: Vec<(SocketAddr, SocketAddr)>,
    pub faults: Faults,
    /// Those that cover a member on this host.
    pub flow_logs: Vec<FlowLog>,
}

/// A node of a load balancer whose network namespace exists.
#[derive(Clone, PartialEq, Eq)]
pub struct RunningBalancer {
    pub account: AccountId,
    pub interface_id: String,
    /// Where the namespace is mounted.
    pub namespace: PathBuf,
    /// No other namespace has this number while a link leads to this one.
    pub inode: u64,
}

#[derive(Clone, PartialEq, Eq)]
pub enum Owner {
    Instance(RunningInstance),
    Balancer(RunningBalancer),
    Functions(Arc<Gateway>),
}

/// Each boot has another.
pub fn instance_link_name(instance: &RunningInstance) -> String {
    format!("v{}", instance.pid)
}

impl Owner {
    pub fn instance(&self) -> Option<&RunningInstance> {
        match self {
            Owner::Instance(instance) => Some(instance),
            Owner::Balancer(_) | Owner::Functions(_) => None,
        }
    }

    pub fn is_functions(&self) -> bool {
        matches!(self, Owner::Functions(_))
    }

    /// The name of the router's end of the link.
    pub fn link_name(&self) -> String {
        match self {
            Owner::Instance(instance) => instance_link_name(instance),
            Owner::Balancer(balancer) => format!("vb{}", balancer.inode),
            Owner::Functions(gateway) => gateway.link_name(),
        }
    }

    fn read_interface(&self, view: &View) -> Result<NetworkInterface> {
        let interface = match self {
            Owner::Instance(RunningInstance { account, id, .. }) => {
                let record: Instance = view.get(account, id).context("the instance has no record")?;
                view.get(account, &record.interface_id)
            }
            Owner::Balancer(balancer) => view.get(&balancer.account, &balancer.interface_id),
            Owner::Functions(gateway) => Some(gateway.interface.clone()),
        };
        interface.context("the interface has no record")
    }
}

#[derive(Clone, PartialEq, Eq)]
pub struct Member {
    pub owner: Owner,
    pub interface: NetworkInterface,
    pub subnet: Ipv4Net,
}

impl Member {
    pub fn link_name(&self) -> String {
        self.owner.link_name()
    }

    pub fn gateway(&self) -> Ipv4Addr {
        nth_address(self.subnet, 1)
    }
}

pub fn nth_address(block: Ipv4Net, index: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits(block.network().to_bits().saturating_add(index))
}

/// Instances have no IPv6.
pub fn ipv4(address: &SocketAddr) -> Option<SocketAddrV4> {
    match address {
        SocketAddr::V4(address) => Some(*address),
        SocketAddr::V6(_) => None,
    }
}

impl VpcPlan {
    /// The blocks of the VPC and of its peers.
    pub fn routed_blocks(&self) -> Vec<Ipv4Net> {
        let peered = self.network.peers.iter().flat_map(|peer| &peer.network.blocks);
        self.network.blocks.iter().chain(peered).copied().collect()
    }

    /// Adds the databases, caches and internal load balancers of peered VPCs that a member on this host may connect to.
    fn add_peered_endpoints(&mut self, view: &View, names: &BTreeMap<Ipv4Addr, Name>) {
        let mut reachable = Vec::new();
        for peer in &self.network.peers {
            let key = VpcKey { account: peer.account.clone(), vpc_id: peer.vpc_id.clone() };
            let balancers = names.values().filter_map(|name| name.endpoint_in(&key)).filter(|endpoint| {
                view.get::<LoadBalancer>(&key.account, &endpoint.id).is_some_and(|balancer| balancer.is_internal)
            });
            for endpoint in peer.network.endpoints.iter().chain(balancers) {
                let is_allowed = |member: &Member| {
                    endpoint
                        .addresses
                        .iter()
                        .any(|to| self.network.allows_endpoint(&member.interface, endpoint, to.port()))
                };
                reachable.extend(self.members.values().any(is_allowed).then(|| endpoint.clone()));
            }
        }
        self.network.endpoints.extend(reachable);
    }

    pub fn endpoint_addresses(&self) -> impl Iterator<Item = SocketAddrV4> {
        self.network.endpoints.iter().flat_map(|endpoint| &endpoint.addresses).filter_map(ipv4)
    }

    pub fn allowed_endpoint_addresses(&self, member: &Member) -> impl Iterator<Item = SocketAddrV4> {
        self.network.endpoints.iter().flat_map(move |endpoint| {
            let addresses = endpoint.addresses.iter().filter_map(ipv4);
            addresses.filter(move |address| self.network.allows_endpoint(&member.interface, endpoint, address.port()))
        })
    }
}

impl HostPlan {
    /// When the plan becomes outdated although no record changes.
    pub fn expires_unix_ms(&self) -> Option<i64> {
        let disruptions = self.vpcs.values().flat_map(|vpc| &vpc.network.disruptions);
        let faults = self.vpcs.values().filter_map(|vpc| vpc.faults.expires_unix_ms);
        disruptions.map(|disruption| disruption.ends_unix_ms).chain(faults).chain(self.retires_unix_ms).min()
    }

    /// `hosts` are the zonal hosts. Also returns an error for each owner that lacks a record, by the name of its link.
    pub fn read(
        view: &View,
        owners: &[Owner],
        hosts: &[NodeRecord],
        faults: &FaultSources<'_>,
        rehearsals: &Rehearsals,
        now_unix_ms: i64,
    ) -> (HostPlan, BTreeMap<String, Result<(), String>>) {
        let (mut vpcs, mut public_hosts, mut errors) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for owner in owners {
            if let Err(error) = add_member(view, owner, now_unix_ms, &mut vpcs) {
                errors.insert(owner.link_name(), Err(error.to_string()));
            }
        }
        let records = if vpcs.is_empty() { Vec::new() } else { view.all::<Instance>() };
        let mut instance_hosts: BTreeMap<VpcKey, Hosts> = BTreeMap::new();
        for record in records {
            if matches!(record.state, InstanceState::Stopped | InstanceState::Terminated) {
                continue;
            }
            let Some(interface) = view.get::<NetworkInterface>(&record.account, &record.interface_id) else { continue };
            public_hosts.extend(interface.public_address.map(|address| (address, record.host.clone())));
            let key = VpcKey { account: record.account, vpc_id: interface.vpc_id };
            instance_hosts.entry(key).or_default().insert(interface.private_address, record.host);
        }
        let hosts_of = |key: &VpcKey, network: &VpcNetwork| {
            let mut all = instance_hosts.get(key).cloned().unwrap_or_default();
            all.extend(zonal_hosts(view, hosts, key, network));
            all
        };
        for (key, vpc) in &mut vpcs {
            vpc.hosts = hosts_of(key, &vpc.network);
            for peer in &vpc.network.peers {
                let key = VpcKey { account: peer.account.clone(), vpc_id: peer.vpc_id.clone() };
                vpc.peer_hosts.insert(peer.connection_id.clone(), hosts_of(&key, &peer.network));
            }
        }
        let mut names = if vpcs.is_empty() { BTreeMap::new() } else { names::read(view, hosts) };
        for (key, vpc) in &mut vpcs {
            vpc.network.endpoints.extend(names.values().filter_map(|name| name.endpoint_in(key)).cloned());
        }
        let naming = Naming::read(rehearsals);
        let public_endpoints = match owners.iter().any(Owner::is_functions) {
            true => public_endpoints::read(view, naming.as_ref()),
            false => PublicEndpoints::new(),
        };
        let retires_unix_ms = naming
            .and_then(|naming| moving_names::extend_plan(&naming, view, hosts, &mut names, &mut vpcs, now_unix_ms));
        for (key, vpc) in &mut vpcs {
            vpc.add_peered_endpoints(view, &names);
            let endpoints = view.of_account::<VpcEndpoint>(&key.account).into_iter();
            vpc.signing_endpoint =
                endpoints.filter(|one| one.vpc_id == key.vpc_id).min_by_key(|one| one.created_unix_ms);
            vpc.faults = faults.faults(key, vpc);
            vpc.flow_logs = view.of_account(&key.account);
            vpc.flow_logs.retain(|log| vpc.members.values().any(|member| log.covers(&member.interface)));
        }
        let vpcs = vpcs.into_iter().filter(|(_, vpc)| !vpc.members.is_empty()).map(|(key, vpc)| (key, Arc::new(vpc)));
        (
            HostPlan { is_read: true, vpcs: vpcs.collect(), public_hosts, names, public_endpoints, retires_unix_ms },
            errors,
        )
    }
}

/// The interfaces of load balancers and of functions are on the host of their zone.
fn zonal_hosts(view: &View, hosts: &[NodeRecord], key: &VpcKey, network: &VpcNetwork) -> Hosts {
    let balancers = view.of_account::<LoadBalancer>(&key.account);
    let own = balancers.iter().filter(|balancer| balancer.vpc_id == key.vpc_id);
    let is_shared = |one: &&NetworkInterface| view.exists::<FunctionInterface>(&key.account, &one.id);
    let shared = network.interfaces.iter().filter(is_shared).cloned();
    let placed = own.flat_map(|balancer| read_interfaces(view, balancer)).chain(shared).filter_map(|interface| {
        let host = hosts.iter().find(|host| host.zone.as_ref() == Some(&interface.zone))?;
        Some((interface.private_address, host.name.clone()))
    });
    placed.collect()
}

fn add_member(view: &View, owner: &Owner, now_unix_ms: i64, vpcs: &mut BTreeMap<VpcKey, VpcPlan>) -> Result<()> {
    let interface = owner.read_interface(view)?;
    let account = &interface.account;
    let vpc = match vpcs.entry(VpcKey { account: account.clone(), vpc_id: interface.vpc_id.clone() }) {
        Entry::Occupied(entry) => entry.into_mut(),
        Entry::Vacant(entry) if interface.vpc_id == service_vpc::ID => {
            entry.insert(VpcPlan { network: service_vpc::network(&interface), ..VpcPlan::default() })
        }
        Entry::Vacant(entry) => {
            let network =
                VpcNetwork::read(view, account, &interface.vpc_id, now_unix_ms).context("the VPC has no record")?;
            entry.insert(VpcPlan { network, ..VpcPlan::default() })
        }
    };
    let subnet = vpc.network.subnet(&interface.subnet_id).context("the subnet has no record")?.cidr;
    vpc.members.insert(interface.private_address, Member { owner: owner.clone(), interface, subnet });
    Ok(())
}
