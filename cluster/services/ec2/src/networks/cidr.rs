//! Parsing of addresses and CIDR blocks, and the private addresses of a subnet.

use super::excerpt;
use crate::errors::invalid_value;
use breakwater_aws::AwsError;
use ipnet::{Ipv4Net, Ipv6Net};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

/// AWS reserves the first four addresses of a subnet, and the last.
const RESERVED_AT_START: u32 = 4;
const PREFIX_LENGTHS: RangeInclusive<u8> = 16..=28;
/// The blocks that no VPC may overlap.
const FORBIDDEN: [Ipv4Net; 4] = [
    Ipv4Net::new_assert(Ipv4Addr::UNSPECIFIED, 8),
    Ipv4Net::new_assert(Ipv4Addr::new(127, 0, 0, 0), 8),
    Ipv4Net::new_assert(Ipv4Addr::new(169, 254, 0, 0), 16),
    Ipv4Net::new_assert(Ipv4Addr::new(224, 0, 0, 0), 3),
];

fn malformed(text: &str, parameter: &str, expected: &str) -> AwsError {
    let text = excerpt(text);
    invalid_value(format!("Value ({text}) for parameter {parameter} is invalid. This is not a valid {expected}."))
}

/// Clears the host bits, as AWS does.
pub fn parse_v4(text: &str, parameter: &str) -> Result<Ipv4Net, AwsError> {
    text.parse().map(|block: Ipv4Net| block.trunc()).map_err(|_| malformed(text, parameter, "CIDR block"))
}

pub fn parse_v6(text: &str, parameter: &str) -> Result<Ipv6Net, AwsError> {
    text.parse().map(|block: Ipv6Net| block.trunc()).map_err(|_| malformed(text, parameter, "CIDR block"))
}

pub fn parse_address(text: &str, parameter: &str) -> Result<Ipv4Addr, AwsError> {
    text.parse().map_err(|_| malformed(text, parameter, "IPv4 address"))
}

pub fn overlap(one: Ipv4Net, other: Ipv4Net) -> bool {
    one.contains(&other) || other.contains(&one)
}

/// Whether a VPC or a subnet can have this block.
pub fn is_allowed(block: Ipv4Net) -> bool {
    PREFIX_LENGTHS.contains(&block.prefix_len()) && !FORBIDDEN.iter().any(|forbidden| overlap(*forbidden, block))
}

fn assignable(subnet: Ipv4Net) -> std::ops::Range<u32> {
    subnet.network().to_bits().saturating_add(RESERVED_AT_START)..subnet.broadcast().to_bits()
}

pub fn capacity(subnet: Ipv4Net) -> usize {
    assignable(subnet).len()
}

pub fn is_assignable(subnet: Ipv4Net, address: Ipv4Addr) -> bool {
    assignable(subnet).contains(&address.to_bits())
}

/// Returns the first free address from `offset` on, wrapping around at the subnet's end.
pub fn free_address(subnet: Ipv4Net, used: &BTreeSet<Ipv4Addr>, offset: u32) -> Option<Ipv4Addr> {
    let all = assignable(subnet);
    let start = all.start + offset.checked_rem(all.len() as u32)?;
    (start..all.end).chain(all.start..start).map(Ipv4Addr::from_bits).find(|address| !used.contains(address))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{Rng, SeedableRng};

    #[test]
    fn a_subnet_hands_out_all_but_its_five_reserved_addresses() {
        let subnet = parse_v4("10.0.0.23/28", "cidrBlock").unwrap();
        let (mut used, mut random) = (BTreeSet::new(), rand::rngs::StdRng::seed_from_u64(1));
        while let Some(address) = free_address(subnet, &used, random.random()) {
            assert!(is_assignable(subnet, address) && used.insert(address));
        }
        assert_eq!(used, (20..=30).map(|last| Ipv4Addr::new(10, 0, 0, last)).collect());
        assert_eq!(capacity(subnet), 11);
    }

    #[test]
    fn special_ranges_and_sizes_are_not_allowed() {
        let allowed = |text| is_allowed(parse_v4(text, "cidrBlock").unwrap());
        assert!(["10.0.0.0/16", "100.64.0.0/28", "223.255.0.0/16"].into_iter().all(allowed));
        let refused = ["10.0.0.0/15", "10.0.0.0/29", "127.1.0.0/16", "169.254.169.0/24", "0.0.0.0/16", "239.0.0.0/16"];
        assert!(!refused.into_iter().any(allowed));
    }

    #[test]
    fn parsed_blocks_are_canonical() {
        let mut random = rand::rngs::StdRng::seed_from_u64(2);
        for _ in 0..5_000 {
            let (address, length) = (Ipv4Addr::from_bits(random.random()), random.random_range(0..40));
            match parse_v4(&format!("{address}/{length}"), "cidrBlock") {
                Ok(block) => {
                    assert!(block.contains(&address) && block.addr() == block.network());
                    assert_eq!(free_address(block, &BTreeSet::new(), random.random()).is_some(), length < 30);
                }
                Err(_) => assert!(length > 32),
            }
        }
    }
}
