//! The lease under which a primary accepts writes. Its standby grants it, so both keep working without control nodes,
//! and the two never accept writes at the same time.

use crate::member::Key;
use crate::node::Host;
use crate::proxy::{Fence, now_ms};
use breakwater_cache_contract::servers::{LEASE_MS, NodeRequest, NodeResponse};
use breakwater_types::NodeName;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const RENEW_INTERVAL: Duration = Duration::from_millis(200);
const CALL_TIMEOUT: Duration = Duration::from_millis(400);
/// The two hosts' clocks may run at slightly different rates.
const CLOCK_DRIFT_MARGIN_MS: u64 = 100;

/// The leases that this host's replicas grant. Each member has a generation, and the expiry of its last lease.
#[derive(Default)]
pub struct GrantedLeases(Mutex<BTreeMap<Key, (u64, u64)>>);

impl GrantedLeases {
    /// Allows leases for this generation, and for no other.
    pub fn offer(&self, key: &Key, generation: u64) {
        let mut leases = self.0.lock();
        if leases.get(key).is_none_or(|(offered, _)| *offered != generation) {
            leases.insert(key.clone(), (generation, 0));
        }
    }

    pub fn grant(&self, key: &Key, generation: u64) -> bool {
        match self.0.lock().get_mut(key) {
            Some((offered, until_ms)) if *offered == generation => {
                *until_ms = now_ms() + LEASE_MS + CLOCK_DRIFT_MARGIN_MS;
                true
            }
            _ => false,
        }
    }

    /// Whether the last lease is still valid, which means that the primary is renewing it.
    pub fn is_active(&self, key: &Key) -> bool {
        self.0.lock().get(key).is_some_and(|(_, until_ms)| now_ms() < *until_ms)
    }

    /// Stops granting leases, and returns when the last one expires.
    pub fn revoke(&self, key: &Key) -> u64 {
        self.0.lock().remove(key).map_or(0, |(_, until_ms)| until_ms)
    }
}

/// Keeps a primary's fence open for as long as its standby renews the lease.
pub struct PrimaryLease {
    /// The member that grants the lease.
    pub standby: u8,
    last_renewal: watch::Receiver<Option<Instant>>,
    renewal_task: JoinHandle<()>,
    /// Once this is set, a renewal that is still in flight must not change the fence.
    is_released: Arc<Mutex<bool>>,
}

impl Drop for PrimaryLease {
    fn drop(&mut self) {
        *self.is_released.lock() = true;
        self.renewal_task.abort();
    }
}

impl PrimaryLease {
    /// Starts renewing a lease from the standby with this `key`.
    pub fn start(
        host: &Arc<Host>,
        key: Key,
        standby_host: NodeName,
        generation: u64,
        fence: Arc<Fence>,
    ) -> PrimaryLease {
        let (sender, last_renewal) = watch::channel(None);
        let (standby, host, is_released) = (key.1, host.clone(), Arc::new(Mutex::new(false)));
        let released = is_released.clone();
        let request = NodeRequest::GrantLease { id: key.0, n: key.1, generation };
        let renewal_task = tokio::spawn(async move {
            loop {
                let requested_ms = now_ms();
                if matches!(host.peers.call(&standby_host, &request, CALL_TIMEOUT).await, Ok(NodeResponse::Granted)) {
                    let released = released.lock();
                    if !*released {
                        fence.allow_until(requested_ms + LEASE_MS);
                    }
                    drop(released);
                    sender.send_replace(Some(Instant::now()));
                }
                tokio::time::sleep(RENEW_INTERVAL).await;
            }
        });
        PrimaryLease { standby, last_renewal, renewal_task, is_released }
    }

    /// Waits for the first grant. Returns false after a timeout.
    pub async fn wait_for_grant(&mut self) -> bool {
        let last_renewal = tokio::time::timeout(CALL_TIMEOUT, self.last_renewal.wait_for(Option::is_some)).await;
        matches!(last_renewal, Ok(Ok(_)))
    }

    /// The time since the last renewal.
    pub fn since_renewal(&self) -> Duration {
        self.last_renewal.borrow().map_or(Duration::MAX, |last_renewal| last_renewal.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leases_are_granted_for_one_generation_until_revoked() {
        let (leases, key) = (GrantedLeases::default(), ("a".to_owned(), 1));
        assert!(!leases.grant(&key, 1), "nothing is offered");
        leases.offer(&key, 1);
        assert!(!leases.is_active(&key) && leases.grant(&key, 1) && leases.is_active(&key));
        leases.offer(&key, 1);
        assert!(leases.is_active(&key), "the same offer changes nothing");
        assert!(!leases.grant(&key, 2));
        assert!(leases.revoke(&key) > now_ms() && !leases.grant(&key, 1) && leases.revoke(&key) == 0);
    }
}
