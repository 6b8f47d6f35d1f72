//! What every agent knows: the roster, and where the hosts are. Views can be merged in any order.

use crate::Roster;
use breakwater_hosts_contract::Port;
use breakwater_types::{NodeKind, NodeName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// Of two locations of a host, the greater is the newer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Location {
    pub generation: u32,
    /// How often the host's address has changed.
    pub moves: u64,
    pub address: IpAddr,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    pub roster: Roster,
    pub locations: BTreeMap<NodeName, Location>,
}

impl View {
    pub fn locate(&mut self, name: &NodeName, location: Location) {
        let known = self.locations.entry(name.clone()).or_insert(location);
        *known = location.max(*known);
    }

    pub fn update_roster(&mut self, roster: Roster) {
        if roster.version > self.roster.version {
            self.roster = roster;
        }
    }

    pub fn merge(&mut self, other: View) {
        other.locations.iter().for_each(|(name, location)| self.locate(name, *location));
        self.update_roster(other.roster);
    }

    /// None until the current holder of the name has reported.
    pub fn address(&self, name: &NodeName, port: Port) -> Option<SocketAddr> {
        let host = self.roster.hosts.get(name)?;
        let location = self.locations.get(name).filter(|location| location.generation >= host.generation)?;
        Some(SocketAddr::new(location.address, port.of(host.kind)))
    }

    pub fn addresses(&self, kind: NodeKind, port: Port) -> impl Iterator<Item = (&NodeName, SocketAddr)> {
        self.roster.of_kind(kind).filter_map(move |(name, _)| Some((name, self.address(name, port)?)))
    }
}
