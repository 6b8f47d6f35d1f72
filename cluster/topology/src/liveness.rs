//! Which hosts respond to this node.
//!
//! A killed host closes its connections, which costs nothing to notice. Only a host that hangs or is cut off needs pings,
//! and none is sent while the host responds to other calls.

use breakwater_transport::{CallError, Kind, Transport};
use breakwater_types::{NodeName, SharedClock};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// Longer than the transport waits before it reconnects.
const RETRY_DELAY: Duration = Duration::from_millis(120);
const UNREACHABLE_PROBE_INTERVAL: Duration = Duration::from_millis(400);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reachability {
    pub is_reachable: bool,
    pub since_unix_ms: i64,
    /// Whether the host has ever responded to this process.
    pub has_responded: bool,
}

#[derive(Default)]
struct Probes {
    result: Option<Reachability>,
    is_running: bool,
    finished_at: Option<Instant>,
}

pub(crate) struct Liveness {
    pub transport: Arc<Transport>,
    pub clock: SharedClock,
    /// It is notified when a host's reachability changes.
    pub changed: Arc<Notify>,
    hosts: Mutex<HashMap<NodeName, Probes>>,
}

impl Liveness {
    pub fn new(transport: Arc<Transport>, clock: SharedClock, changed: Arc<Notify>) -> Arc<Liveness> {
        Arc::new(Liveness { transport, clock, changed, hosts: Mutex::default() })
    }

    /// Returns the last result, and starts a probe if one is due. A connected host is probed only after `silence_max`.
    pub fn check(self: &Arc<Self>, host: &NodeName, silence_max: Option<Duration>) -> Option<Reachability> {
        let mut hosts = self.hosts.lock();
        let probes = hosts.entry(host.clone()).or_default();
        let is_silent = |limit| self.transport.heard(host).borrow().is_none_or(|at| at.elapsed() > limit);
        let is_due = match probes.result {
            None => true,
            Some(_) if host == self.transport.name() => false,
            Some(result) if result.is_reachable => {
                !self.transport.is_connected(host) || silence_max.is_some_and(is_silent)
            }
            Some(_) => probes.finished_at.is_none_or(|at| at.elapsed() > UNREACHABLE_PROBE_INTERVAL),
        };
        if is_due && !probes.is_running {
            probes.is_running = true;
            tokio::spawn(self.clone().probe(host.clone()));
        }
        probes.result
    }

    async fn ping(&self, host: &NodeName) -> bool {
        let response = self.transport.call(host, Kind::Ping, 0, Bytes::new(), Instant::now() + PING_TIMEOUT).await;
        matches!(response, Ok(_) | Err(CallError::Refused(..)))
    }

    async fn probe(self: Arc<Self>, host: NodeName) {
        let started_unix_ms = self.clock.unix_ms();
        let mut is_reachable = self.ping(&host).await;
        let was_reachable = self.hosts.lock().get(&host).and_then(|probes| Some(probes.result?.is_reachable));
        // One failure may be this node's own pause.
        if !is_reachable && was_reachable != Some(false) {
            tokio::time::sleep(RETRY_DELAY).await;
            is_reachable = self.ping(&host).await;
        }
        let mut hosts = self.hosts.lock();
        let probes = hosts.entry(host).or_default();
        (probes.is_running, probes.finished_at) = (false, Some(Instant::now()));
        if was_reachable != Some(is_reachable) {
            let since_unix_ms = if is_reachable { self.clock.unix_ms() } else { started_unix_ms };
            let has_responded = is_reachable || probes.result.is_some_and(|result| result.has_responded);
            probes.result = Some(Reachability { is_reachable, since_unix_ms, has_responded });
            self.changed.notify_one();
        }
    }
}
