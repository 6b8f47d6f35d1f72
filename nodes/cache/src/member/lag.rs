//! Makes replicas lag in rehearsal mode, by routing replication through the primary's [`Relay`].
//!
//! A replica moves to the relay and back with a partial resynchronization. Without cluster mode it is given the port. In
//! cluster mode it follows the port that its primary announces.

use super::{Member, Role};
use crate::error::CacheError;
use crate::relay::Relay;
use breakwater_cache_contract::servers::{CacheRecord, Engine};
use breakwater_lags::{CACHE_BEHAVIOURS, Lag};
use breakwater_net::Listener;
use breakwater_supervisor::owner;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

const PROBE_TIMEOUT: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Lagging {
    /// Once started it runs until another member has become the primary, because replicas may still use it.
    relay: Option<Arc<Relay>>,
    /// The running server replicates through its primary's relay.
    pub uses_relay: bool,
    /// The running server announces the relay's port to its cluster.
    announces_relay: bool,
}

impl Lagging {
    /// The next server starts without the relay.
    pub fn reset(&mut self) {
        self.uses_relay = false;
        self.announces_relay = false;
    }
}

/// The port of member number 0 is unused. Members may share a host, so only the primary listens on it.
fn relay_port(record: &CacheRecord) -> u16 {
    record.replica_port(0)
}

impl Member {
    fn lag(&self, record: &CacheRecord) -> Option<Duration> {
        let rehearsals = &self.host.rehearsals;
        if !CACHE_BEHAVIOURS.iter().any(|behaviour| rehearsals.is_on_anywhere(*behaviour)) {
            return None;
        }
        let (account, name) =
            owner(&record.owner).filter(|_| record.engine == Engine::Redis && record.members.len() > 1)?;
        Lag::of_cache(rehearsals, &account, name).map(|lag| lag.duration)
    }

    /// Starts the relay if it is needed, and sets its delay.
    pub(super) async fn reconcile_relay(&mut self, record: &CacheRecord) -> Result<(), CacheError> {
        let lag = self.lag(record);
        let is_primary = record.group.primary == self.key.1;
        if !is_primary && !record.group.is_promoting {
            self.drop_relay();
        }
        if is_primary && lag.is_some() && self.lagging.relay.is_none() {
            self.start_relay(record).await;
        }
        if let Some(relay) = &self.lagging.relay {
            // A planned failover must lose nothing, even if the request to step down times out.
            let stays_primary = is_primary && record.requested_primary.is_none();
            match (&self.role, lag) {
                (Role::Primary { generation, .. }, Some(lag)) if stays_primary => relay.set_delay(*generation, lag),
                _ => relay.flush(),
            }
        }
        let announces_relay = lag.is_some() && self.lagging.relay.is_some();
        if record.shard.is_some() && self.session.is_some() && self.lagging.announces_relay != announces_relay {
            let port = if announces_relay { relay_port(record) } else { record.replica_port(self.key.1) };
            self.session()?.set("cluster-announce-tls-port", &port.to_string()).await?;
            self.lagging.announces_relay = announces_relay;
        }
        Ok(())
    }

    /// A previous primary on this host has the port until the promotion is complete, which a failure mustn't prevent.
    async fn start_relay(&mut self, record: &CacheRecord) {
        let port = relay_port(record);
        let listener = match Listener::bind(SocketAddr::new(self.host.address, port)).await {
            Ok(listener) => listener,
            Err(error) => return tracing::warn!(%error, port, "failed to listen for lagging replicas, will retry"),
        };
        let server = SocketAddr::new(self.host.address, record.replica_port(self.key.1));
        let relay = Arc::new(Relay::start(listener, server));
        let mut relays = self.host.relays.lock();
        relays.retain(|_, relay| relay.strong_count() > 0);
        relays.insert(self.key.clone(), Arc::downgrade(&relay));
        self.lagging.relay = Some(relay);
    }

    /// Moves a replica to its primary's relay, or back. It synchronizes without the relay, which may not exist yet.
    pub(super) async fn choose_source(
        &mut self,
        record: &CacheRecord,
        primary: IpAddr,
        is_linked: bool,
    ) -> Result<(), CacheError> {
        let should_lag = record.shard.is_none() && self.lag(record).is_some();
        if should_lag == self.lagging.uses_relay {
            return Ok(());
        }
        let port = if should_lag { relay_port(record) } else { record.replica_port(record.group.primary) };
        let probe = || tokio::time::timeout(PROBE_TIMEOUT, breakwater_net::connect(SocketAddr::new(primary, port)));
        if should_lag && !(is_linked && matches!(probe().await, Ok(Ok(_)))) {
            return Ok(());
        }
        self.session()?.replicate(primary, port).await?;
        self.lagging.uses_relay = should_lag;
        Ok(())
    }

    /// Sends the replicas what they lack, before the server is stopped on purpose.
    pub(super) fn flush_relay(&self) {
        if let Some(relay) = &self.lagging.relay {
            relay.flush();
        }
    }

    /// Discards what the replicas lack, as the loss of the host would.
    pub(super) fn drop_relay(&mut self) {
        self.lagging.relay = None;
    }
}
