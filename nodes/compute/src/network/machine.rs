//! The machine's own network: which of its destinations are off limits, and the public addresses on its interface.

use super::commands::{Interface, Namespace};
use crate::host::Host;
use anyhow::{Context, Result};
use breakwater_types::NodeKind;
use ipnet::Ipv4Net;
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::os::fd::AsRawFd;
use std::time::Duration;

/// A container that is reconnected to its network has a new interface, without the public addresses.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Marks the addresses that the node has added.
const LABEL_SUFFIX: &str = ":ec2";

/// Whether an instance with a way out may connect to an address.
pub async fn is_external(host: &Host, address: Ipv4Addr) -> io::Result<bool> {
    let own_network = host.network.own_network.get_or_try_init(|| own_network(host.settings.common.address));
    let mut internal = vec![*own_network.await.map_err(io::Error::other)?];
    let nodes = NodeKind::ALL.into_iter().flat_map(|kind| host.peers.of_kind(kind)).map(|node| node.rpc.ip());
    internal.extend(nodes.chain([host.settings.network.api.ip()]).filter_map(|node| match node {
        IpAddr::V4(node) => Some(Ipv4Net::from(node)),
        IpAddr::V6(_) => None,
    }));
    if let (Some(_), IpAddr::V4(api)) = (super::ingress::port(), host.settings.network.api.ip()) {
        // The endpoint range. Going around through an edge would bypass security groups.
        internal.extend(Ipv4Net::new(api, 16));
    }
    Ok(is_routable(address, &internal) && !is_own_address(address)?)
}

fn is_routable(address: Ipv4Addr, internal: &[Ipv4Net]) -> bool {
    // The ranges are "this network", and multicast with the reserved addresses and broadcast.
    let is_special = matches!(address.octets()[0], 0 | 224..) || address.is_loopback() || address.is_link_local();
    !is_special && !internal.iter().any(|block| block.contains(&address))
}

/// Only the machine's own addresses can be bound. This sends nothing.
fn is_own_address(address: Ipv4Addr) -> io::Result<bool> {
    match UdpSocket::bind((address, 0)) {
        Err(error) if error.kind() == ErrorKind::AddrNotAvailable => Ok(false),
        bound => bound.map(|_| true),
    }
}

fn network_of(interface: &Interface, own: IpAddr) -> Option<Ipv4Net> {
    let networks = interface.addresses.iter().filter_map(|entry| Ipv4Net::new(entry.ipv4()?, entry.prefix_length).ok());
    networks.filter(|network| matches!(own, IpAddr::V4(own) if network.contains(&own))).min_by_key(Ipv4Net::prefix_len)
}

/// The network that the region's hosts share.
async fn own_network(own: IpAddr) -> Result<Ipv4Net> {
    let interfaces = Namespace::Machine.interfaces().await?;
    interfaces.iter().find_map(|interface| network_of(interface, own)).context("no interface has the host's address")
}

/// With the setting `public_interface`, gives that interface the public addresses of this host's instances.
pub async fn reconcile_public_addresses(host: &Host) -> Result<()> {
    let Some(name) = &host.settings.network.public_interface else { return Ok(()) };
    let mut plans = host.network.plan.subscribe();
    let (mut applied, mut has_failed) = (None, false);
    // Before the first plan, the addresses of running instances would look stale.
    plans.wait_for(|plan| plan.is_read).await?;
    loop {
        let plan = plans.borrow_and_update().clone();
        let members = plan.vpcs.values().flat_map(|vpc| vpc.members.values());
        let desired: BTreeSet<_> = members
            .filter(|member| member.owner.instance().is_some())
            .filter_map(|member| member.interface.public_address)
            .filter(|public| !public.is_loopback())
            .collect();
        if applied.as_ref() != Some(&desired) {
            let result = set_addresses(name, host.settings.common.address, &desired).await;
            if let (Err(error), false) = (&result, has_failed) {
                tracing::warn!(error = format!("{error:#}"), "failed to assign public addresses, will retry");
            }
            has_failed = result.is_err();
            applied = Some(desired.clone());
        }
        let delay = if has_failed { RETRY_DELAY } else { CHECK_INTERVAL };
        tokio::select! {
            changed = plans.changed() => changed?,
            () = tokio::time::sleep(delay), if has_failed || !desired.is_empty() => applied = None,
        }
    }
}

async fn set_addresses(name: &str, own: IpAddr, desired: &BTreeSet<Ipv4Addr>) -> Result<()> {
    let interfaces = Namespace::Machine.interfaces().await?;
    let is_chosen = |interface: &&Interface| match name {
        "auto" => network_of(interface, own).is_some(),
        _ => interface.name == name,
    };
    let interface = interfaces.iter().find(is_chosen).context("public_interface: no such interface")?;
    let labelled = interface.addresses.iter().filter(|entry| entry.label.ends_with(LABEL_SUFFIX));
    let current: BTreeSet<_> = labelled.filter_map(|entry| entry.ipv4()).collect();
    if current == *desired {
        return Ok(());
    }
    let device = &interface.name;
    let removals = current.difference(desired).map(|address| format!("address delete {address}/32 dev {device}\n"));
    let additions = desired
        .difference(&current)
        .map(|address| format!("address add {address}/32 dev {device} label {device}{LABEL_SUFFIX}\n"));
    Namespace::Machine.ip_batch(&removals.chain(additions).collect::<String>()).await?;
    desired.difference(&current).try_for_each(|address| announce(interface, *address))
}

/// Sends a gratuitous ARP request, so that neighbours stop sending to the address's previous host.
fn announce(interface: &Interface, address: Ipv4Addr) -> Result<()> {
    let mac = hex::decode(interface.mac.replace(':', "")).context("the interface has no Ethernet address")?;
    // The header means Ethernet, IPv4, the lengths of their addresses, and a request.
    let packet = [&[0, 1, 8, 0, 6, 4, 0, 1], &mac[..], &address.octets(), &[0; 6], &address.octets()].concat();
    let socket = rustix::net::socket_with(AddressFamily::PACKET, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
    let broadcast = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: (libc::ETH_P_ARP as u16).to_be(),
        sll_ifindex: interface.index,
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 6,
        sll_addr: [0xff; 8],
    };
    let (to, to_length) = ((&raw const broadcast).cast(), size_of_val(&broadcast) as libc::socklen_t);
    // SAFETY: Both pointers are valid for the given lengths during the call.
    #[allow(unsafe_code)]
    if unsafe { libc::sendto(socket.as_raw_fd(), packet.as_ptr().cast(), packet.len(), 0, to, to_length) } < 0 {
        return Err(io::Error::last_os_error()).context("failed to announce a public address");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_ranges_and_the_network_of_the_hosts_are_not_routable() {
        let internal = ["172.29.1.61/16".parse().unwrap()];
        let is_routable = |address: &str| is_routable(address.parse().unwrap(), &internal);
        for address in [
            "0.0.0.0",
            "0.1.2.3",
            "127.77.1.11",
            "169.254.0.1",
            "224.0.0.1",
            "255.255.255.255",
            "172.29.0.1",
            "172.29.3.11",
        ] {
            assert!(!is_routable(address), "{address}");
        }
        for address in ["198.51.100.7", "172.30.0.1", "223.255.255.254"] {
            assert!(is_routable(address), "{address}");
        }
    }
}
