//! The names and addresses of a database or a cache, as its service derives them.

use crate::{Alias, Mode, Record};
use breakwater_rehearsal::Behaviour;
use breakwater_types::{AccountId, Zone};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

/// The TTL of RDS's and ElastiCache's endpoints.
const TTL: Duration = Duration::from_secs(5);
/// A resource with an address in each zone has this many. Further zones share them.
pub const ZONE_SLOTS: u32 = 3;

#[must_use]
pub fn zone_slot(zone: &Zone) -> u32 {
    u32::from(zone.as_str().bytes().last().unwrap_or(b'a').wrapping_sub(b'a')) % ZONE_SLOTS
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    /// The published primary.
    Primary,
    /// After a planned change of roles, the address leads to this server.
    Replica(SocketAddr),
    /// Nothing responds at the address.
    Retired,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberAddress {
    pub address: Ipv4Addr,
    pub state: MemberState,
}

#[derive(Clone, Debug)]
pub struct NamedEndpoint {
    pub account: AccountId,
    pub behaviour: Behaviour,
    pub mode: Mode,
    /// The name of the primary.
    pub name: String,
    /// The names of other endpoints, which have the constant address.
    pub other_names: Vec<String>,
    /// The primary's endpoint, as the API reports it with the behaviour off. Members have the same port.
    pub constant: SocketAddrV4,
    /// Identifies the primary's route.
    pub shared_port: u16,
    /// Empty in a region that has no addresses for them.
    pub members: Vec<MemberAddress>,
    /// The address that the name still has, although its member has been demoted.
    pub lagging_address: Option<Ipv4Addr>,
}

impl NamedEndpoint {
    pub fn records(&self) -> impl Iterator<Item = (String, Record)> {
        let constant = Record::constant(*self.constant.ip());
        let primary = self.members.iter().find(|member| member.state == MemberState::Primary);
        let moving = self.lagging_address.or(primary.map(|member| member.address));
        let own = match (moving, &self.mode) {
            (Some(address), Mode::Moving(_)) => Record::moving(vec![address], TTL, &self.mode),
            (None, _) | (_, Mode::Constant) => constant.clone(),
        };
        self.other_names.iter().map(move |name| (name.clone(), constant.clone())).chain([(self.name.clone(), own)])
    }

    /// With the behaviour off, every address leads to the primary, for the clients that have cached one.
    pub fn member_states(&self) -> impl Iterator<Item = (SocketAddr, MemberState)> {
        self.members.iter().map(|member| {
            let state = if self.mode.rehearsal().is_some() { member.state } else { MemberState::Primary };
            ((member.address, self.constant.port()).into(), state)
        })
    }

    pub fn aliases(&self) -> impl Iterator<Item = Alias> {
        self.member_states().map(|(address, state)| Alias {
            address,
            constant: self.constant.into(),
            is_retired: state == MemberState::Retired,
        })
    }
}
