//! The DNS names of load balancers and environments.
//!
//! The machine's resolver knows no name of ours, so a name is an address. The edge listens at it, and forwards each
//! connection to the name's target. Only in rehearsal mode are there real names: see [`crate::node_addresses`].

use breakwater_names_contract::Domain;
use breakwater_types::{AccountId, Scope};
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;

/// Names are stored under `ec2/dns-name/ADDRESS`. A name is allocated by creating its key.
pub const PREFIX: &str = "ec2/dns-name/";
/// The names' block follows the pool of EC2's public addresses, which has this many.
const PUBLIC_ADDRESSES: u32 = 4_096;
pub(crate) const NAMES_MAX: u32 = 1_024;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsName {
    pub address: Ipv4Addr,
    pub account: AccountId,
    /// Connections that are open stay with the previous target.
    pub target: Option<NameTarget>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NameTarget {
    /// The listeners of the load balancer with this id.
    LoadBalancer(String),
    /// Port 80 of this public address.
    PublicAddress(Ipv4Addr),
}

pub fn key(address: Ipv4Addr) -> Vec<u8> {
    format!("{PREFIX}{address}").into_bytes()
}

/// Returns every address that a name may have. With a random `start`, a released one is seldom reused at once.
pub fn addresses(first_public_address: Ipv4Addr, start: u32) -> impl Iterator<Item = Ipv4Addr> {
    let first = first_public_address.to_bits().saturating_add(PUBLIC_ADDRESSES);
    let all = (0..NAMES_MAX).map(move |n| Ipv4Addr::from_bits(first.saturating_add(start.wrapping_add(n) % NAMES_MAX)));
    all.filter(|address| !matches!(address.octets(), [.., 0 | 255]))
}

/// The name of an environment, for the behaviour `alb-addresses`. It follows the address when CNAMEs are swapped.
pub fn environment_name(scope: &Scope, address: Ipv4Addr) -> String {
    Domain::Environment.name(scope, "env", &address.to_string())
}
