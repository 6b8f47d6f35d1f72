//! In rehearsal mode, a Redis cache's primary endpoint, its description and its events follow a failover late.

use crate::context::Context;
use crate::health::Fault;
use crate::hosts::Hosts;
use breakwater_aws::AwsError;
use breakwater_cache_contract::servers::{CacheRecord, Engine, Member, Published, problem};
use breakwater_failover::ServerState;
use breakwater_meta::MetaError;
use breakwater_outages::{Cause, EndpointRecord, HostState, Primary, RouteFaults, Server};
use breakwater_resources::vpcs::scope_of;
use breakwater_types::{AccountId, NodeName};
use serde_json::Value;
use std::net::SocketAddr;

/// None for a cache without a primary endpoint: memcached has no primary, and in cluster mode clients find it themselves.
fn primary_of(record: &CacheRecord) -> Option<Primary> {
    let group = &record.group;
    let member = record.member(group.primary).filter(|_| record.engine == Engine::Redis && record.shard.is_none())?;
    Some(Primary { generation: group.generation, restarts: 0, host: member.host.clone(), member: member.n })
}

fn is_creating(record: &CacheRecord) -> bool {
    record.group.is_promoting && record.group.generation == 1
}

fn addresses(published: &Published, record: &CacheRecord) -> Vec<SocketAddr> {
    let mut addresses = vec![published.shared(record, 0), published.advertised(record, 0)];
    addresses.dedup();
    addresses
}

/// The member that the API still reports as the primary, during an outage.
pub fn previous_primary(record: &CacheRecord, endpoint: Option<&EndpointRecord>) -> Option<u8> {
    let endpoint = endpoint?;
    endpoint.is_unavailable(&primary_of(record)?).then_some(endpoint.published.member)
}

impl Hosts {
    /// The account and the actual primary of a cache that has the mode on. It costs nothing while the mode is off.
    fn rehearsed(&self, record: &CacheRecord) -> Option<(AccountId, Primary)> {
        if !self.endpoints.is_on_anywhere() {
            return None;
        }
        let account = scope_of(&record.owner)?.account;
        self.endpoints.is_on(&account).then_some((account, primary_of(record)?))
    }

    fn endpoint(&self, record: &CacheRecord) -> Option<EndpointRecord> {
        self.endpoints.get(&self.rehearsed(record)?.0, &record.id)
    }

    /// Like [`previous_primary`], from the mirror.
    pub fn previous_primary(&self, record: &CacheRecord) -> Option<u8> {
        previous_primary(record, self.endpoint(record).as_ref())
    }

    /// The primary that the primary endpoint leads to.
    pub fn routed_primary(&self, record: &CacheRecord) -> Option<Primary> {
        self.endpoint(record).map(|endpoint| endpoint.routed().clone()).or_else(|| primary_of(record))
    }

    pub fn route_faults(&self, record: &CacheRecord) -> Option<RouteFaults> {
        let (account, primary) = self.rehearsed(record)?;
        self.endpoints.faults(&account, &record.id, &primary, false)
    }

    /// Adds the effects of rehearsal mode to the routes of a cache's primary endpoint.
    pub(crate) fn add_faults(&self, record: &CacheRecord, routes: &mut [Value]) {
        if let Some(faults) = self.route_faults(record)
            && let Some(primary) = self.routed_primary(record)
        {
            breakwater_outages::add_faults(routes, faults, &primary);
        }
    }

    fn is_without_power(&self, record: &CacheRecord, member: &Member) -> bool {
        self.report(record, member).is_some_and(|report| report.problem.as_deref() == Some(problem::NO_POWER))
    }

    fn host_state(&self, record: &CacheRecord, host: &NodeName) -> HostState {
        // A member that was removed has closed its connections.
        let Some(member) = record.members.iter().find(|member| member.host == *host) else { return HostState::Alive };
        match self.health(record, member).map(|health| health.fault) {
            None => HostState::Unknown,
            Some(Some(Fault::HostUnreachable)) => HostState::Lost,
            Some(_) if self.is_without_power(record, member) => HostState::Lost,
            Some(_) => HostState::Alive,
        }
    }

    fn is_primary_lost(&self, record: &CacheRecord, primary: &Member) -> bool {
        let is_unreachable = self
            .health(record, primary)
            .is_some_and(|health| health.has_served && health.stable_fault() == Some(&Fault::HostUnreachable));
        let standby = self.primary_and_standby(record).map(|(_, standby)| standby);
        is_unreachable && standby != Some(ServerState::Replica { reaches_primary: true })
            || self.is_without_power(record, primary)
    }
}

impl Context {
    /// Called before a failover is requested, which may be before the leader's first pass in the mode. Returns whether
    /// the mode is on for the cache, and fails during an outage.
    pub(crate) async fn prepare_failover(&self, record: &CacheRecord) -> Result<bool, AwsError> {
        let Some((account, primary)) = self.hosts.rehearsed(record) else { return Ok(false) };
        let endpoints = &self.hosts.endpoints;
        let internal = |error: MetaError| AwsError::internal(error.to_string());
        endpoints.create(&account, &record.id, addresses(&self.published, record), primary).await.map_err(internal)?;
        let endpoint = endpoints.read(&account, &record.id).await.map_err(internal)?;
        if previous_primary(record, endpoint.as_ref()).is_some() {
            let message = format!("A failover of {} is in progress. Retry the request later.", record.name);
            return Err(AwsError::client("InvalidReplicationGroupState", message));
        }
        Ok(true)
    }

    /// Begins, advances or ends the cache's outage, and returns its endpoint's record.
    pub(crate) async fn reconcile_outage(&self, record: &CacheRecord) -> Result<Option<EndpointRecord>, MetaError> {
        let hosts = &self.hosts;
        let Some((account, primary)) = hosts.rehearsed(record).filter(|_| !is_creating(record)) else {
            return Ok(None);
        };
        let Some(member) = record.member(primary.member) else { return Ok(None) };
        let is_role_change = record.role_change.is_some_and(|generation| generation + 1 == primary.generation);
        let host_state = |host: &NodeName| hosts.host_state(record, host);
        let server = Server {
            account: &account,
            id: &record.id,
            name: &record.name,
            addresses: addresses(&self.published, record),
            primary,
            requested: Some(if is_role_change { Cause::RoleChange } else { Cause::Failover }),
            is_ready: !record.group.is_promoting && hosts.serves(record, member),
            is_lost: hosts.is_primary_lost(record, member),
            host_state: &host_state,
        };
        hosts.endpoints.reconcile(&server).await
    }
}
