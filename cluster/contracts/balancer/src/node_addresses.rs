//! The addresses that a load balancer's nodes have with the behaviour `alb-addresses`, and their replacement.
//!
//! They follow from the name's constant address, the node's zone and the number of replacements, so none is allocated.
//! They lie in further blocks after that of the constant addresses.

use crate::balancers::LoadBalancer;
use crate::names::{DnsName, NAMES_MAX, NameTarget};
use crate::routes::{Route, RouteTarget, Routes, read_interfaces, read_names};
use breakwater_compute_contract::View;
use breakwater_meta::records::NodeRecord;
use breakwater_names_contract::{Mode, Naming, Table, ZONE_SLOTS, zone_slot};
use breakwater_rehearsal::{Behaviour, Rehearsal};
use breakwater_types::{AccountId, Zone};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::time::Duration;

/// A key is this prefix, the account's id and the load balancer's id.
pub const PREFIX: &str = "faults/rehearsal/addresses/";
/// <https://docs.aws.amazon.com/elasticloadbalancing/latest/userguide/how-elastic-load-balancing-works.html#request-routing>
pub const TTL: Duration = Duration::from_secs(60);
/// How long the previous addresses keep working.
const GRACE: Duration = Duration::from_secs(90);
/// At any scale, the grace exceeds the TTL by the time that the new addresses take to reach the name.
const PROPAGATION: Duration = Duration::from_secs(3);
/// After this many replacements, the first addresses return.
const GENERATIONS: u64 = 8;

/// The latest replacements of a load balancer's addresses. It is deleted with the load balancer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressHistory {
    pub account: AccountId,
    pub balancer_id: String,
    /// The oldest is first.
    pub replacements: Vec<Replacement>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replacement {
    pub fault_id: String,
    /// The generation of the addresses that it has replaced. The first is 0.
    pub generation: u64,
    pub started_unix_ms: i64,
    /// Those addresses accept no connections from then on.
    pub silent_unix_ms: i64,
}

impl AddressHistory {
    pub fn key(account: &AccountId, balancer_id: &str) -> String {
        format!("{PREFIX}{account}/{balancer_id}")
    }

    pub fn replace(&mut self, fault_id: String, rehearsal: &Rehearsal, now_unix_ms: i64) -> Replacement {
        let grace = rehearsal.scaled(GRACE).max(rehearsal.scaled(TTL) + PROPAGATION);
        let replacement = Replacement {
            fault_id,
            generation: current_generation(&self.replacements),
            started_unix_ms: now_unix_ms,
            silent_unix_ms: now_unix_ms.saturating_add_unsigned(grace.as_millis() as u64),
        };
        self.replacements.retain(|earlier| earlier.generation + GENERATIONS > replacement.generation + 1);
        self.replacements.push(replacement.clone());
        replacement
    }
}

fn current_generation(replacements: &[Replacement]) -> u64 {
    replacements.last().map_or(0, |last| last.generation + 1)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressState {
    /// The name has it.
    Current,
    /// It works until this time.
    Draining(i64),
    /// It works, because the behaviour is off.
    Unlisted,
    /// New connections to it hang.
    Retired,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAddress {
    pub address: Ipv4Addr,
    /// Only in a region with more than three zones can there be several.
    pub zones: Vec<Zone>,
    pub state: AddressState,
}

/// The addresses of a name's nodes. There are none unless its account has names and its target is a load balancer.
pub fn read(naming: &Naming<'_>, view: &View, name: &DnsName, now_unix_ms: i64) -> Vec<NodeAddress> {
    let (Some(mode), Some(NameTarget::LoadBalancer(id))) =
        (naming.mode(&name.account, Behaviour::AlbAddresses), &name.target)
    else {
        return Vec::new();
    };
    let Some(balancer) = view.get::<LoadBalancer>(&name.account, id) else { return Vec::new() };
    let zones: Vec<Zone> = read_interfaces(view, &balancer).into_iter().map(|interface| interface.zone).collect();
    let history = naming.rehearsals.records::<AddressHistory>(&AddressHistory::key(&name.account, id)).pop();
    derive(name.address, &zones, &history.map(|history| history.replacements).unwrap_or_default(), &mode, now_unix_ms)
}

fn derive(
    constant: Ipv4Addr,
    zones: &[Zone],
    replacements: &[Replacement],
    mode: &Mode,
    now_unix_ms: i64,
) -> Vec<NodeAddress> {
    let mut slots: BTreeMap<u32, Vec<Zone>> = BTreeMap::new();
    for zone in zones {
        slots.entry(zone_slot(zone)).or_default().push(zone.clone());
    }
    let previous = replacements.iter().map(|replacement| match replacement.silent_unix_ms {
        end if now_unix_ms < end => (replacement.generation, AddressState::Draining(end)),
        _ => (replacement.generation, AddressState::Retired),
    });
    let mut addresses = Vec::new();
    for (generation, state) in previous.chain([(current_generation(replacements), AddressState::Current)]) {
        let state = if mode.rehearsal().is_some() { state } else { AddressState::Unlisted };
        for (slot, zones) in &slots {
            let block = 1 + (generation % GENERATIONS) as u32 * ZONE_SLOTS + slot;
            let address = Ipv4Addr::from_bits(constant.to_bits().saturating_add(block * NAMES_MAX));
            addresses.push(NodeAddress { address, zones: zones.clone(), state });
        }
    }
    addresses
}

/// What the edge needs for names that move, besides the routes of their addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dns {
    pub table: Table,
    /// The addresses that leave their name, and go silent, while their node is dead.
    pub node_addresses: BTreeSet<Ipv4Addr>,
    pub retired: BTreeSet<SocketAddrV4>,
}

impl Routes {
    /// Copies the routes of each name to the addresses of its nodes. `hosts` are the compute-nodes.
    pub fn add_nodes(&mut self, naming: &Naming<'_>, view: &View, hosts: &[NodeRecord], now_unix_ms: i64) {
        let mut by_name: BTreeMap<Ipv4Addr, Vec<Route>> = BTreeMap::new();
        for route in &self.routes {
            by_name.entry(route.address).or_default().push(route.clone());
        }
        let dns = self.dns.get_or_insert_default();
        for name in read_names(view) {
            for node in read(naming, view, &name, now_unix_ms) {
                let is_in_zone = |address: &IpAddr| {
                    let host = hosts.iter().find(|host| host.rpc.ip() == *address);
                    host.and_then(|host| host.zone.as_ref()).is_some_and(|zone| node.zones.contains(zone))
                };
                for mut route in by_name.get(&name.address).cloned().unwrap_or_default() {
                    route.address = node.address;
                    match (node.state, &mut route.target) {
                        (AddressState::Retired, _) => {
                            dns.retired.insert(SocketAddrV4::new(route.address, route.port));
                            continue;
                        }
                        (AddressState::Current | AddressState::Draining(_), RouteTarget::Balancer { hosts, .. }) => {
                            hosts.retain(is_in_zone);
                            dns.node_addresses.insert(node.address);
                        }
                        (AddressState::Unlisted, _) | (_, RouteTarget::PublicAddress(_)) => {}
                    }
                    self.routes.push(route);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_rehearsal::Behaviours;
    use std::sync::Arc;

    const CONSTANT: Ipv4Addr = Ipv4Addr::new(127, 77, 147, 254);

    fn rehearsal(scale: f64) -> Rehearsal {
        Rehearsal {
            account: None,
            behaviours: Behaviours::NAMES,
            scale,
            seed: 1,
            started_unix_ms: 0,
            changed_unix_ms: 0,
            source: String::new(),
        }
    }

    fn history() -> AddressHistory {
        AddressHistory { account: "111122223333".parse().unwrap(), balancer_id: "a".to_owned(), replacements: vec![] }
    }

    #[test]
    fn previous_addresses_outlast_the_ttl_at_every_scale() {
        for scale in [0.01, 0.1, 1.0, 10.0] {
            let replacement = history().replace(String::new(), &rehearsal(scale), 0);
            assert!(replacement.silent_unix_ms as f64 >= 60_000.0 * scale + 2_999.0, "{scale}");
        }
    }

    #[test]
    fn generations_never_share_an_address_and_none_is_retired_with_the_behaviour_off() {
        let zones = ["az-a", "az-b", "az-c"].map(|zone| zone.parse().unwrap());
        let moving = Mode::Moving(Arc::new(rehearsal(1.0)));
        let mut history = history();
        for count in 1..20 {
            let now = count * 100_000;
            history.replace(String::new(), &rehearsal(1.0), now);
            let nodes = derive(CONSTANT, &zones, &history.replacements, &moving, now);
            let distinct: BTreeSet<_> = nodes.iter().map(|node| node.address).chain([CONSTANT]).collect();
            assert_eq!(distinct.len(), nodes.len() + 1);
            assert!(distinct.iter().all(|address| matches!(address.octets(), [127, 77, _, 254])));
            let count_of = |state| nodes.iter().filter(|node| node.state == state).count();
            assert_eq!([AddressState::Current, AddressState::Draining(now + 90_000)].map(count_of), [3, 3]);
            assert_eq!(count_of(AddressState::Retired), 3 * (count as usize - 1).min(6));
            let off = derive(CONSTANT, &zones, &history.replacements, &Mode::Constant, now);
            assert!(off.len() == nodes.len() && off.iter().all(|node| node.state == AddressState::Unlisted));
        }
    }
}
