//! The hosts of load balancers' nodes, and the probes that tell which of them get connections.

use crate::status_page;
use breakwater_balancer_contract::routes::{HostStatus, NodeSockets};
use parking_lot::Mutex;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// A host that doesn't respond for longer gets new connections only if no other host does.
const SLOW: Duration = Duration::from_millis(750);
/// After this silence, a host's connections are closed if another host responds, so that their clients connect again.
const LOST: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Responding,
    /// The compute-node is restarting or dead. In the first case, its load balancers still serve.
    Refusing,
    Silent,
}

#[derive(Default)]
struct Observed {
    nodes: BTreeMap<String, NodeSockets>,
    is_refusing: bool,
    /// When the first probe since the last response or refusal was sent.
    waiting_since: Option<Instant>,
}

impl Observed {
    fn silence(&self) -> Duration {
        self.waiting_since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn rank(&self) -> Rank {
        match (self.silence() > SLOW, self.is_refusing) {
            (true, _) => Rank::Silent,
            (false, true) => Rank::Refusing,
            (false, false) => Rank::Responding,
        }
    }

    /// A host whose network is cut responds, but has no nodes.
    fn takes_connections(&self) -> bool {
        self.rank() == Rank::Responding && !self.nodes.is_empty()
    }
}

pub struct Host {
    pub address: IpAddr,
    observed: Mutex<Observed>,
    lost: Notify,
}

impl Host {
    /// Returns when a connection to this host has to be closed.
    pub async fn lost(&self) {
        self.lost.notified().await;
    }

    pub fn is_serving(&self, balancer_id: &str) -> bool {
        let observed = self.observed.lock();
        observed.rank() == Rank::Responding && observed.nodes.contains_key(balancer_id)
    }
}

pub struct Hosts {
    status_port: u16,
    all: Mutex<BTreeMap<IpAddr, Arc<Host>>>,
    /// The number of connections so far, by the load balancer's id.
    turns: Mutex<BTreeMap<String, usize>>,
}

impl Hosts {
    pub fn new(status_port: u16) -> Hosts {
        Hosts { status_port, all: Mutex::default(), turns: Mutex::default() }
    }

    /// Probes these hosts, and no others.
    pub fn set(self: &Arc<Self>, addresses: impl Iterator<Item = IpAddr>) {
        let (addresses, mut all) = (addresses.collect::<BTreeSet<_>>(), self.all.lock());
        all.retain(|address, _| addresses.contains(address));
        for address in addresses {
            all.entry(address).or_insert_with(|| {
                let host = Arc::new(Host { address, observed: Mutex::default(), lost: Notify::new() });
                tokio::spawn(self.clone().probe(host.clone()));
                host
            });
        }
        self.turns.lock().retain(|id, _| all.values().any(|host| host.observed.lock().nodes.contains_key(id)));
    }

    /// The serving nodes of a load balancer, in the order in which to try them. Those of the best rank take turns.
    pub fn order(&self, id: &str, addresses: &[IpAddr]) -> Vec<(Arc<Host>, NodeSockets)> {
        let all = self.all.lock();
        let node = |address: &IpAddr| {
            let host = all.get(address)?;
            let observed = host.observed.lock();
            Some((observed.rank(), host.clone(), observed.nodes.get(id)?.clone()))
        };
        let mut nodes: Vec<_> = addresses.iter().filter_map(node).collect();
        nodes.sort_by_key(|(rank, ..)| *rank);
        let best = nodes.iter().take_while(|(rank, ..)| *rank == nodes[0].0).count();
        let mut turns = self.turns.lock();
        let turn = turns.entry(id.to_owned()).or_default();
        *turn = turn.wrapping_add(1);
        nodes[..best].rotate_left(*turn % best.max(1));
        nodes.into_iter().map(|(_, host, sockets)| (host, sockets)).collect()
    }

    /// Asks the host now whether its compute-node is running. Fails if there is no response in time.
    pub async fn is_running(&self, host: &Host) -> Result<bool, tokio::time::error::Elapsed> {
        let page = tokio::time::timeout(LOST, status_page::fetch((host.address, self.status_port).into(), "/status"));
        Ok(page.await?.is_ok_and(|page| page.get("balancers").is_some()))
    }

    /// The sockets of a load balancer's node, and whether its compute-node refuses probes. None if the host is lost.
    pub fn node(&self, id: &str, address: IpAddr) -> Option<(NodeSockets, bool)> {
        let host = self.all.lock().get(&address)?.clone();
        let observed = host.observed.lock();
        let sockets = observed.nodes.get(id).filter(|_| observed.silence() < LOST)?;
        Some((sockets.clone(), observed.is_refusing))
    }

    async fn probe(self: Arc<Self>, host: Arc<Host>) {
        let is_listed = || self.all.lock().get(&host.address).is_some_and(|listed| Arc::ptr_eq(listed, &host));
        while is_listed() {
            host.observed.lock().waiting_since.get_or_insert_with(Instant::now);
            let page =
                tokio::time::timeout(LOST, status_page::fetch((host.address, self.status_port).into(), "/status"))
                    .await;
            if self.record(&host, page.unwrap_or_else(|elapsed| Err(elapsed.into()))) {
                host.lost.notify_waiters();
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }

    /// Returns whether the host is lost.
    fn record(&self, host: &Host, page: std::io::Result<serde_json::Value>) -> bool {
        let status = match page {
            // The page of a compute-node that is starting lacks the key.
            Ok(page) => HostStatus::deserialize(&page["balancers"]).ok(),
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => None,
            Err(_) => {
                let is_silent = host.observed.lock().silence() >= LOST;
                return is_silent && self.all.lock().values().any(|other| other.observed.lock().takes_connections());
            }
        };
        let mut observed = host.observed.lock();
        (observed.waiting_since, observed.is_refusing) = (None, status.is_none());
        let Some(status) = status else { return false };
        observed.nodes = if status.is_cut { BTreeMap::new() } else { status.nodes };
        status.is_cut
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[tokio::test]
    async fn connections_go_to_responding_hosts_in_turns() {
        // Nothing is probed, because the test never yields.
        let (hosts, addresses) = (Arc::new(Hosts::new(1)), [1, 2, 3].map(|last| IpAddr::from([127, 0, 0, last])));
        hosts.set(addresses.into_iter());
        let all: Vec<_> = hosts.all.lock().values().cloned().collect();
        let page = |is_cut| Ok(json!({"balancers": {"nodes": {"a": {"directory": "/"}}, "is_cut": is_cut}}));
        assert!(all.iter().all(|host| !hosts.record(host, page(false))));
        let firsts = || (0..6).map(|_| hosts.order("a", &addresses)[0].0.address).collect::<BTreeSet<_>>();
        assert_eq!(firsts(), addresses.into());
        assert!(hosts.order("b", &addresses).is_empty());

        assert!(!hosts.record(&all[0], Err(ErrorKind::ConnectionRefused.into())));
        all[1].observed.lock().waiting_since = Some(Instant::now() - LOST);
        assert!(hosts.record(&all[1], Err(ErrorKind::TimedOut.into())));
        assert_eq!(firsts(), [addresses[2]].into());

        assert!(hosts.record(&all[2], page(true)));
        assert_eq!(firsts(), [addresses[0]].into());
        assert!(!hosts.record(&all[1], Err(ErrorKind::TimedOut.into())));
    }
}
