//! Bounds on what clients without credentials can make one control node do. Past a bound they get `SlowDown`.

use crate::errors::conflict as slow_down;
use breakwater_aws::AwsError;
use breakwater_front::Addresses;
use breakwater_types::AccountId;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

/// The requests of one address. The burst suffices for several pages with hundreds of assets.
const REQUESTS_BURST: u32 = 3_000;
const REQUESTS_PER_S: f64 = 500.0;
/// The management calls on the buckets of one account, from all addresses. Each leaves an audit event.
const MANAGEMENT_CALLS_MAX: u32 = 30;
const MANAGEMENT_PERIOD: Duration = Duration::from_secs(300);
/// Requests that read from the control store or from disks at the same time. Others wait for their turn.
const CONCURRENCY_MAX: usize = 32;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
/// Uploads and large downloads, which hold buffers for as long as their clients take.
const TRANSFERS_MAX: usize = 48;
const TRANSFERS_PER_ADDRESS_MAX: usize = 24;
/// A large upload counts as this many transfers, because a node has buffers for only 10 to 20 of them.
const LARGE_UPLOAD_WEIGHT: usize = 8;
const SMALL_UPLOAD_BYTES_MAX: u64 = 1 << 20;

/// The address and weight of each.
type Transfers = Arc<Mutex<Vec<(IpAddr, usize)>>>;

pub struct Limits {
    requests: Addresses,
    /// When each account's period began, and the calls since then.
    management: Mutex<HashMap<AccountId, (Instant, u32)>>,
    turns: Semaphore,
    transfers: Transfers,
}

/// Counts as a transfer in progress until it is dropped.
pub struct Transfer(Transfers, (IpAddr, usize));

impl Drop for Transfer {
    fn drop(&mut self) {
        let mut transfers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(index) = transfers.iter().position(|transfer| *transfer == self.1) {
            transfers.swap_remove(index);
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            requests: Addresses::new(REQUESTS_BURST, REQUESTS_PER_S),
            management: Mutex::default(),
            turns: Semaphore::new(CONCURRENCY_MAX),
            transfers: Transfers::default(),
        }
    }
}

impl Limits {
    pub fn count_request(&self, address: IpAddr) -> Result<(), AwsError> {
        self.requests.take(address, Instant::now()).then_some(()).ok_or_else(slow_down)
    }

    pub fn count_management_call(&self, owner: &AccountId) -> Result<(), AwsError> {
        let mut periods = self.management.lock().unwrap_or_else(PoisonError::into_inner);
        periods.retain(|_, (start, _)| start.elapsed() < MANAGEMENT_PERIOD);
        let (_, calls) = periods.entry(owner.clone()).or_insert((Instant::now(), 0));
        *calls += 1;
        if *calls <= MANAGEMENT_CALLS_MAX { Ok(()) } else { Err(slow_down()) }
    }

    /// A turn must not be held while waiting for a client.
    pub async fn turn(&self) -> Result<SemaphorePermit<'_>, AwsError> {
        timeout(QUEUE_TIMEOUT, self.turns.acquire()).await.ok().and_then(Result::ok).ok_or_else(slow_down)
    }

    pub fn start_download(&self, address: IpAddr) -> Result<Transfer, AwsError> {
        self.start_transfer(address, 1)
    }

    pub fn start_upload(&self, address: IpAddr, declared_bytes: Option<u64>) -> Result<Transfer, AwsError> {
        let is_small = declared_bytes.is_some_and(|bytes| bytes <= SMALL_UPLOAD_BYTES_MAX);
        self.start_transfer(address, if is_small { 1 } else { LARGE_UPLOAD_WEIGHT })
    }

    fn start_transfer(&self, address: IpAddr, weight: usize) -> Result<Transfer, AwsError> {
        let mut transfers = self.transfers.lock().unwrap_or_else(PoisonError::into_inner);
        let all: usize = transfers.iter().map(|(_, weight)| weight).sum();
        let own: usize = transfers.iter().filter(|(other, _)| *other == address).map(|(_, weight)| weight).sum();
        if all + weight > TRANSFERS_MAX || own + weight > TRANSFERS_PER_ADDRESS_MAX {
            return Err(slow_down());
        }
        transfers.push((address, weight));
        Ok(Transfer(self.transfers.clone(), (address, weight)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_cannot_take_all_transfers() {
        let limits = Limits::default();
        let start_all = |host: u8| {
            std::iter::from_fn(|| limits.start_download([192, 0, 2, host].into()).ok()).collect::<Vec<Transfer>>()
        };
        let (first, second) = (start_all(1), start_all(2));
        assert_eq!((first.len(), second.len(), start_all(3).len()), (24, 24, 0));
        drop(first);
        assert_eq!(start_all(3).len(), 24);
        let _upload = limits.start_upload([192, 0, 2, 3].into(), None).unwrap();
        assert_eq!(start_all(3).len(), 16);
    }
}
