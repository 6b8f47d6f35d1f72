//! A control node's access to the endpoint records of one service.

use crate::{Cause, EndpointRecord, HostState, PREFIX, Primary, RouteFaults, Server, Service, Slowness, plan};
use breakwater_build::boxed;
use breakwater_faults_contract::impairments::{self, Impairment, ImpairmentRecord};
use breakwater_meta::records::{NODES, NodeRecord, from_stored, to_stored};
use breakwater_meta::{Compare, MetaClient, MetaError, Mirror, Op, Txn};
use breakwater_rehearsal::{DelayLog, DelayRequest, Rehearsals};
use breakwater_types::{AccountId, NodeName, SharedClock};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const STORE_TIMEOUT: Duration = Duration::from_secs(5);

fn deadline() -> Instant {
    Instant::now() + STORE_TIMEOUT
}

/// The account in the key of a server's owner, `aws/ACCOUNT/…`.
#[must_use]
pub fn account_of(owner: &[u8]) -> Option<AccountId> {
    std::str::from_utf8(owner).ok()?.split('/').nth(1)?.parse().ok()
}

pub struct Endpoints {
    pub service: Service,
    pub meta: MetaClient,
    pub clock: SharedClock,
    pub rehearsals: Arc<Rehearsals>,
    pub delays: Arc<DelayLog>,
    /// A mirror of the region's nodes.
    pub nodes: Arc<Mirror>,
}

impl Endpoints {
    /// False spares callers all other work.
    pub fn is_on_anywhere(&self) -> bool {
        self.service.behaviours().into_iter().any(|behaviour| self.rehearsals.is_on_anywhere(behaviour))
    }

    pub fn is_on(&self, account: &AccountId) -> bool {
        self.service.rehearsal(&self.rehearsals, account).is_some()
    }

    /// Reads the mirror. None means that the actual primary is published.
    pub fn get(&self, account: &AccountId, id: &str) -> Option<EndpointRecord> {
        self.service.rehearsal(&self.rehearsals, account)?;
        let record: EndpointRecord = self.rehearsals.records(&self.service.key(account, id)).pop()?;
        record.is_in_effect(&self.rehearsals).then_some(record)
    }

    /// Like [`Endpoints::get`], but reads the control store.
    #[boxed]
    pub async fn read(&self, account: &AccountId, id: &str) -> Result<Option<EndpointRecord>, MetaError> {
        if !self.is_on(account) {
            return Ok(None);
        }
        Ok(self.read_versioned(account, id).await?.0)
    }

    /// Also returns the comparison that holds while the record is unchanged. An unreadable record counts as absent.
    async fn read_versioned(
        &self,
        account: &AccountId,
        id: &str,
    ) -> Result<(Option<EndpointRecord>, Compare), MetaError> {
        let key = self.service.key(account, id).into_bytes();
        let Some(entry) = self.meta.get(&key, deadline()).await? else { return Ok((None, Compare::Absent(key))) };
        let record = from_stored::<EndpointRecord>(&entry.value).ok();
        let record = record.filter(|record| record.is_in_effect(&self.rehearsals));
        Ok((record, Compare::ModRevision(key, entry.mod_revision)))
    }

    /// Begins, advances or ends the endpoint's outage, and returns its current record. The leader calls it in each pass,
    /// before it decides on a failover.
    #[boxed]
    pub async fn reconcile(&self, server: &Server<'_>) -> Result<Option<EndpointRecord>, MetaError> {
        let Some(rehearsal) = self.service.rehearsal(&self.rehearsals, server.account) else { return Ok(None) };
        let has_power = |host: &NodeName| self.has_power(server.account, host);
        let host_state = |host: &NodeName| if has_power(host) { (server.host_state)(host) } else { HostState::Lost };
        let server = &Server {
            addresses: server.addresses.clone(),
            primary: server.primary.clone(),
            is_lost: server.is_lost || !has_power(&server.primary.host),
            host_state: &host_state,
            ..*server
        };
        let is_settled = |record: &EndpointRecord| {
            !record.is_unavailable(&server.primary)
                && !server.is_lost
                && plan::next(record, server, &rehearsal, None, self.clock.unix_ms()) == *record
        };
        if let Some(record) = self.get(server.account, server.id).filter(is_settled) {
            return Ok(Some(record));
        }
        let (stored, is_unchanged) = self.read_versioned(server.account, server.id).await?;
        let record = stored.clone().unwrap_or_else(|| {
            let addresses = server.addresses.clone();
            plan::first(self.service, &rehearsal, (server.account, server.id), addresses, server.primary.clone())
        });
        let change = match plan::new_cause(&record, server) {
            Some(cause) => Some((cause, self.draw(&record, server, cause).await?)),
            None => None,
        };
        let now = self.clock.unix_ms();
        let mut next = plan::next(&record, server, &rehearsal, change, now);
        if stored.as_ref() == Some(&next) {
            return Ok(stored);
        }
        next.written_unix_ms = now.max(record.written_unix_ms + 1);
        match self.write(is_unchanged, &next).await? {
            true => Ok(Some(next)),
            false => Err(MetaError::Unknown("the endpoint's record was modified concurrently".to_owned())),
        }
    }

    /// Creates the record if the leader hasn't yet. An operation calls it before it requests a failover or a reboot,
    /// which could otherwise be over before the leader's first pass in the mode.
    #[boxed]
    pub async fn create(
        &self,
        account: &AccountId,
        id: &str,
        addresses: Vec<SocketAddr>,
        primary: Primary,
    ) -> Result<(), MetaError> {
        let Some(rehearsal) = self.service.rehearsal(&self.rehearsals, account) else { return Ok(()) };
        let (None, is_unchanged) = self.read_versioned(account, id).await? else { return Ok(()) };
        let first = plan::first(self.service, &rehearsal, (account, id), addresses, primary);
        // If the comparison fails, the leader has just created it.
        self.write(is_unchanged, &EndpointRecord { written_unix_ms: self.clock.unix_ms(), ..first }).await.map(drop)
    }

    async fn write(&self, is_unchanged: Compare, record: &EndpointRecord) -> Result<bool, MetaError> {
        let key = self.service.key(&record.account, &record.id).into_bytes();
        let put = Op::put(key, to_stored(record).map_err(MetaError::Invalid)?);
        let txn = Txn { compares: vec![is_unchanged], success: vec![put], ..Txn::default() };
        Ok(self.meta.txn(txn, deadline()).await?.succeeded)
    }

    async fn draw(&self, record: &EndpointRecord, server: &Server<'_>, cause: Cause) -> Result<Duration, MetaError> {
        if let Some(outage) = record.host_loss() {
            return Ok(Duration::from_millis(u64::try_from(outage.ends_unix_ms - self.clock.unix_ms()).unwrap_or(0)));
        }
        let Some(range) = plan::durations(self.service, cause) else { return Ok(Duration::ZERO) };
        let request = DelayRequest {
            account: server.account.clone(),
            behaviour: self.service.outages(),
            resource: server.name.to_owned(),
            // It stays the same until the outage is stored, so a repeated pass draws no second delay.
            occurrence: format!("{}/{}", server.id, record.written_unix_ms),
            started_unix_ms: self.clock.unix_ms(),
            range,
        };
        let drawn = self.delays.draw(&request, deadline()).await?;
        Ok(drawn.map_or(Duration::ZERO, |drawn| Duration::from_millis(drawn.delay_ms)))
    }

    /// Deletes the records of servers that no longer run, and those of accounts whose mode is off.
    #[boxed]
    pub async fn collect_garbage(&self, runs: &(dyn Fn(&str) -> bool + Sync)) -> Result<(), MetaError> {
        for record in self.rehearsals.records::<EndpointRecord>(PREFIX) {
            if record.service != self.service || self.is_on(&record.account) && runs(&record.id) {
                continue;
            }
            let delete = Op::Delete { key: self.service.key(&record.account, &record.id).into_bytes() };
            self.meta.txn(Txn { success: vec![delete], ..Txn::default() }, deadline()).await?;
        }
        Ok(())
    }

    /// The faults of the route to a primary, or None if the mode is off. `is_forced` means that a forced failover was
    /// requested.
    pub fn faults(&self, account: &AccountId, id: &str, actual: &Primary, is_forced: bool) -> Option<RouteFaults> {
        let rehearsal = self.service.rehearsal(&self.rehearsals, account)?;
        let withholds_close = rehearsal.behaviours.contains(self.service.silence());
        let expects_silence = withholds_close && (is_forced || !self.has_power(account, &actual.host));
        let faults = RouteFaults { withholds_close, expects_silence, ..RouteFaults::default() };
        let Some(record) = self.get(account, id) else { return Some(faults) };
        Some(RouteFaults {
            version: record.written_unix_ms,
            admission: record.admission(),
            is_pending: actual.is_ahead_of(record.observed()),
            silenced_unix_ms: record.silenced_unix_ms,
            keeps_connections: record.keeps_connections,
            ..faults
        })
    }

    fn nodes(&self) -> Vec<NodeRecord> {
        self.nodes.scan_prefix(NODES).iter().filter_map(|entry| from_stored(&entry.value).ok()).collect()
    }

    /// A scenario's power interruption stops one account's servers, and leaves their hosts running.
    fn has_power(&self, account: &AccountId, host: &NodeName) -> bool {
        let impairments: Vec<ImpairmentRecord> = self.rehearsals.records(&impairments::prefix(account));
        if impairments.is_empty() {
            return true;
        }
        let Some(zone) = self.nodes().into_iter().find(|node| node.name == *host).and_then(|node| node.zone) else {
            return true;
        };
        !impairments.iter().any(|record| record.interrupts_power(account, zone.as_str(), self.clock.unix_ms()))
    }

    /// Adds the hosts that are slow for the owner's account to its routes. Of several impairments, the worst applies.
    pub fn add_slow_hosts(&self, routes: &mut [Value], owner: &[u8]) {
        let Some(account) = account_of(owner) else { return };
        let mut slow: BTreeMap<IpAddr, Slowness> = BTreeMap::new();
        for record in self.rehearsals.records::<ImpairmentRecord>(&impairments::prefix(&account)) {
            let Impairment::SlowZone { zone, delay_ms, loss_percent } = &record.impairment else { continue };
            if !record.applies(&account, self.clock.unix_ms()) {
                continue;
            }
            for node in self.nodes().iter().filter(|node| node.zone.as_ref().is_some_and(|own| own.as_str() == zone)) {
                let slowness = slow.entry(node.rpc.ip()).or_default();
                slowness.delay_ms = slowness.delay_ms.max(u32::try_from(*delay_ms).unwrap_or(u32::MAX));
                slowness.loss_per_million = slowness.loss_per_million.max((loss_percent * 1e4) as u32);
            }
        }
        for route in routes.iter_mut().filter(|_| !slow.is_empty()) {
            route["slow"] = json!(slow);
        }
    }
}
