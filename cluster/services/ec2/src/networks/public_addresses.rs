//! The region's pool of public addresses, which all accounts share.

use super::elastic_addresses::ElasticAddress;
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_compute_contract::networks::NetworkInterface;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

const POOL_SIZE: u64 = 4_096;
/// Where the next search starts. Allocation goes round the pool, so that a released address isn't reused at once.
const CURSOR_KEY: &[u8] = b"ec2/next-public-address";

/// Returns the first free address from `position` on, and the position after it.
fn next_free(first: Ipv4Addr, used: &BTreeSet<Ipv4Addr>, position: u64) -> Option<(Ipv4Addr, u64)> {
    (position..position + POOL_SIZE).find_map(|position| {
        let address = Ipv4Addr::from_bits(first.to_bits().checked_add((position % POOL_SIZE) as u32)?);
        let is_free = !matches!(address.octets(), [.., 0 | 255]) && !used.contains(&address);
        is_free.then_some((address, position + 1))
    })
}

/// Returns an unused address. The caller stores it in an interface or an Elastic address.
pub fn allocate(store: &mut Store<'_>) -> Result<Ipv4Addr, AwsError> {
    let mapped = store.all_in_region::<NetworkInterface>()?.into_iter().filter_map(|one| one.public_address);
    let used = mapped.chain(store.all_in_region::<ElasticAddress>()?.iter().map(|one| one.address)).collect();
    let position = store.counter(CURSOR_KEY)? % POOL_SIZE;
    let (address, position) = next_free(store.settings().public_addresses, &used, position)
        .ok_or_else(|| AwsError::new("InsufficientAddressCapacity", 500, "The region has no free public address."))?;
    store.set_counter(CURSOR_KEY, position)?;
    Ok(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_address_is_reused_only_after_all_others() {
        let first = Ipv4Addr::new(127, 64, 0, 0);
        let (released, mut position) = next_free(first, &BTreeSet::new(), 0).unwrap();
        let (mut used, mut order) = (BTreeSet::new(), Vec::new());
        while let Some((address, next)) = next_free(first, &used, position) {
            assert!(used.insert(address));
            order.push(address);
            position = next;
        }
        assert_eq!((order.len(), order.last()), (16 * 254, Some(&released)));
        assert_eq!((released, used.last()), (Ipv4Addr::new(127, 64, 0, 1), Some(&Ipv4Addr::new(127, 64, 15, 254))));
    }
}
