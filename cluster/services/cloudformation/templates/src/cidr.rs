//! `Fn::Cidr`: divides an address block into subnets.

use crate::{TemplateError, invalid};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// AWS's limit.
const COUNT_MAX: usize = 256;

/// Returns the first `count` subnets of `block` that have `host_bits` bits for their addresses.
pub(crate) fn subnets(block: &str, count: &str, host_bits: &str) -> Result<Vec<String>, TemplateError> {
    let parse = |(address, prefix): (&str, &str)| Some((address.parse::<IpAddr>().ok()?, prefix.parse::<u32>().ok()?));
    let (first, bits, prefix) = match block.split_once('/').and_then(parse) {
        Some((IpAddr::V4(address), prefix @ 0..=32)) => (u128::from(address.to_bits()), 32, prefix),
        Some((IpAddr::V6(address), prefix @ 0..=128)) => (address.to_bits(), 128, prefix),
        _ => return invalid(format!("Template error: Fn::Cidr requires a valid CIDR block, and {block} is none")),
    };
    let Some(count) = count.parse::<usize>().ok().filter(|count| (1..=COUNT_MAX).contains(count)) else {
        return invalid(format!("Template error: the count of Fn::Cidr must be between 1 and {COUNT_MAX}"));
    };
    let (free_bits, index_bits) = (bits - prefix, count.next_power_of_two().ilog2());
    let fits = |host_bits: &u32| host_bits.saturating_add(index_bits) <= free_bits;
    let Some(host_bits) = host_bits.parse::<u32>().ok().filter(fits) else {
        return invalid(format!("Template error: Fn::Cidr can't fit {count} blocks of {host_bits} bits into {block}"));
    };
    let first = first & u128::MAX.checked_shl(free_bits).unwrap_or(0);
    let subnet = |index: u128| {
        let address = first + index.checked_shl(host_bits).unwrap_or(0);
        let address = match bits {
            32 => IpAddr::V4(Ipv4Addr::from_bits(address as u32)),
            _ => IpAddr::V6(Ipv6Addr::from_bits(address)),
        };
        format!("{address}/{}", bits - host_bits)
    };
    Ok((0..count as u128).map(subnet).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_of_both_versions_are_divided() {
        assert_eq!(subnets("10.0.0.7/24", "3", "5").unwrap(), ["10.0.0.0/27", "10.0.0.32/27", "10.0.0.64/27"]);
        assert_eq!(subnets("fd00:1:2:300::/56", "2", "64").unwrap(), ["fd00:1:2:300::/64", "fd00:1:2:301::/64"]);
        assert_eq!(subnets("::/0", "1", "128").unwrap(), ["::/0"]);
        assert_eq!(subnets("255.255.255.0/24", "256", "0").unwrap()[255], "255.255.255.255/32");
    }

    #[test]
    fn subnets_that_do_not_fit_are_refused() {
        for (block, count, bits) in [
            ("10.0.0.0/24", "9", "5"),
            ("10.0.0.0/8", "257", "5"),
            ("10.0.0.0/8", "0", "5"),
            ("10.0.0.0/8", "2", "4294967295"),
            ("10.0.0.0/33", "1", "0"),
            ("10.0.0.0", "1", "0"),
        ] {
            assert!(subnets(block, count, bits).is_err(), "{block} {count} {bits}");
        }
    }
}
