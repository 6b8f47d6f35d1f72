//! The networks that this host should have, as derived from the records and the running instances.

use crate::host::RunningInstance;
use anyhow::{Context, Result};
use breakwater_compute_contract::View;
use breakwater_compute_contract::firewall::VpcNetwork;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_compute_contract::networks::NetworkInterface;
use breakwater_types::{AccountId, NodeName};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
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
}

#[derive(Default, PartialEq, Eq)]
pub struct VpcPlan {
    pub network: VpcNetwork,
    /// The instances on this host, by private address.
    pub members: BTreeMap<Ipv4Addr, Member>,
    /// The host of each instance in the VPC, by private address.
    pub hosts: BTreeMap<Ipv4Addr, NodeName>,
}

#[derive(Clone, PartialEq, Eq)]
pub struct Member {
    pub instance: RunningInstance,
    pub interface: NetworkInterface,
    pub subnet: Ipv4Net,
}

impl Member {
    /// The name of the router's end of the link. Each boot has another.
    pub fn link_name(&self) -> String {
        format!("v{}", self.instance.pid)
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
    /// Also returns an error for each instance that lacks a record, by its first process.
    pub fn read(
        view: &View,
        running: &BTreeMap<String, RunningInstance>,
    ) -> (HostPlan, BTreeMap<u32, Result<(), String>>) {
        let (mut vpcs, mut public_hosts, mut errors) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for instance in running.values() {
            if let Err(error) = add_member(view, instance, &mut vpcs) {
                errors.insert(instance.pid, Err(error.to_string()));
            }
        }
        let records = if vpcs.is_empty() { Vec::new() } else { view.all::<Instance>() };
        for record in records {
            if matches!(record.state, InstanceState::Stopped | InstanceState::Terminated) {
                continue;
            }
            let Some(interface) = view.get::<NetworkInterface>(&record.account, &record.interface_id) else { continue };
            public_hosts.extend(interface.public_address.map(|address| (address, record.host.clone())));
            if let Some(vpc) = vpcs.get_mut(&VpcKey { account: record.account, vpc_id: interface.vpc_id }) {
                vpc.hosts.insert(interface.private_address, record.host);
            }
        }
        let vpcs = vpcs.into_iter().filter(|(_, vpc)| !vpc.members.is_empty()).map(|(key, vpc)| (key, Arc::new(vpc)));
        (HostPlan { is_read: true, vpcs: vpcs.collect(), public_hosts }, errors)
    }
}

fn add_member(view: &View, instance: &RunningInstance, vpcs: &mut BTreeMap<VpcKey, VpcPlan>) -> Result<()> {
    let account = &instance.account;
    let record: Instance = view.get(account, &instance.id).context("the instance has no record")?;
    let interface: NetworkInterface = view.get(account, &record.interface_id).context("the interface has no record")?;
    let vpc = match vpcs.entry(VpcKey { account: account.clone(), vpc_id: interface.vpc_id.clone() }) {
        Entry::Occupied(entry) => entry.into_mut(),
        Entry::Vacant(entry) => {
            let network = VpcNetwork::read(view, account, &interface.vpc_id).context("the VPC has no record")?;
            entry.insert(VpcPlan { network, ..VpcPlan::default() })
        }
    };
    let subnet = vpc.network.subnet(&interface.subnet_id).context("the subnet has no record")?.cidr;
    vpc.members.insert(interface.private_address, Member { instance: instance.clone(), interface, subnet });
    Ok(())
}
