//! The addresses of load balancers' nodes at which nothing responds: those that were replaced, and those of dead nodes.

use super::hosts::Hosts;
use super::{ATTEMPT_TIMEOUT, FALLBACK_OFFSET, FIRST_UNPRIVILEGED_PORT, connect_to_node, listen};
use breakwater_balancer_contract::routes::{RouteTarget, Routes};
use breakwater_names_contract::Table;
use breakwater_net::Listener;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A node is dead once it has failed for this long. A host that hasn't been probed yet fails at first.
const FAILURE_TIMEOUT: Duration = Duration::from_millis(1_500);

#[derive(Default)]
pub struct SilentAddresses {
    failing_since: BTreeMap<Ipv4Addr, Instant>,
    /// Without a listener, the kernel would refuse connections.
    listeners: BTreeMap<SocketAddrV4, Listener>,
}

async fn is_serving(hosts: &Hosts, id: &str, addresses: &[IpAddr]) -> bool {
    for address in addresses {
        let Some((sockets, is_refusing)) = hosts.node(id, *address) else { continue };
        // A node keeps serving while its compute-node restarts.
        let accepts = || async { timeout(ATTEMPT_TIMEOUT, connect_to_node(*address, &sockets, &[])).await };
        if !is_refusing || matches!(accepts().await, Ok(Ok(_))) {
            return true;
        }
    }
    false
}

impl SilentAddresses {
    /// Returns the addresses that are to be silent, and the table without those of dead nodes.
    pub async fn find(&mut self, routes: &Routes, hosts: &Hosts) -> (BTreeSet<SocketAddrV4>, Table) {
        let Some(dns) = &routes.dns else { return Default::default() };
        let nodes = routes.routes.iter().filter_map(|route| match &route.target {
            RouteTarget::Balancer { id, hosts, .. } if dns.node_addresses.contains(&route.address) => {
                Some((route.address, (id.as_str(), hosts)))
            }
            RouteTarget::Balancer { .. } | RouteTarget::PublicAddress(_) => None,
        });
        let nodes: BTreeMap<_, _> = nodes.collect();
        let serving = join_all(nodes.values().map(|(id, addresses)| is_serving(hosts, id, addresses))).await;
        let observed = nodes.iter().zip(serving).map(|((address, (id, _)), is_serving)| (*address, *id, is_serving));
        let dead = self.record(&observed.collect::<Vec<_>>(), Instant::now());
        let mut table = dns.table.clone();
        for record in table.values_mut() {
            record.addresses.retain(|address| !dead.contains(address));
        }
        let of_dead = routes.routes.iter().filter(|route| dead.contains(&route.address));
        let silent = of_dead.map(|route| SocketAddrV4::new(route.address, route.port));
        (silent.chain(dns.retired.iter().copied()).collect(), table)
    }

    /// Takes each address with its load balancer's id and whether it serves, and returns the dead ones. As with Route
    /// 53, a load balancer without any serving node keeps all its addresses.
    fn record(&mut self, nodes: &[(Ipv4Addr, &str, bool)], now: Instant) -> BTreeSet<Ipv4Addr> {
        let serving: BTreeSet<&str> = nodes.iter().filter(|(.., serves)| *serves).map(|(_, id, _)| *id).collect();
        let failing = nodes.iter().filter(|(_, id, serves)| !serves && serving.contains(id));
        let since = |address| self.failing_since.get(address).copied().unwrap_or(now);
        self.failing_since = failing.map(|(address, ..)| (*address, since(address))).collect();
        let dead = self.failing_since.iter().filter(|(_, since)| now - **since >= FAILURE_TIMEOUT);
        dead.map(|(address, _)| *address).collect()
    }

    /// The ordinary listeners of these addresses must be closed.
    pub async fn listen(&mut self, addresses: &BTreeSet<SocketAddrV4>) {
        self.listeners.retain(|address, _| addresses.contains(address));
        for address in addresses {
            if self.listeners.contains_key(address) {
                continue;
            }
            let fallback = (address.port() < FIRST_UNPRIVILEGED_PORT).then(|| address.port() + FALLBACK_OFFSET);
            match listen(*address, fallback).await {
                Ok((listener, _)) => {
                    crate::silence::mute(listener.as_fd().as_raw_fd(), true);
                    self.listeners.insert(*address, listener);
                }
                Err(error) => tracing::debug!(%address, %error, "failed to silence an address, will retry"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_dead_after_a_lasting_failure_while_another_serves() {
        let [first, second] = [1, 2].map(|last| Ipv4Addr::new(127, 0, 0, last));
        let mut silent = SilentAddresses::default();
        let mut now = Instant::now();
        let mut dead = |serves: [bool; 2]| {
            now += FAILURE_TIMEOUT;
            Vec::from_iter(silent.record(&[(first, "a", serves[0]), (second, "a", serves[1])], now))
        };
        assert!(dead([true, false]).is_empty());
        assert_eq!(dead([true, false]), [second]);
        assert!(dead([true, true]).is_empty());
        assert!(dead([false, false]).is_empty() && dead([false, false]).is_empty());
    }
}
