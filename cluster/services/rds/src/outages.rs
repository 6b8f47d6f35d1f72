//! In rehearsal mode, the route, the description and the events of a database follow its failover or reboot late.

use crate::addresses::Addresses;
use crate::context::Context;
use crate::hosts::Hosts;
use crate::instances::{is_creating, owner_of};
use breakwater_aws::AwsError;
use breakwater_outages::{Cause, EndpointRecord, HostState, Primary, RouteFaults, Server};
use breakwater_sql_contract::DatabaseRecord;
use breakwater_types::{AccountId, NodeName};
use serde_json::Value;
use std::borrow::Cow;
use std::net::SocketAddr;

fn primary_of(record: &DatabaseRecord) -> Primary {
    let group = &record.group;
    Primary { generation: group.generation, restarts: record.restarts, host: group.primary.clone(), member: 0 }
}

/// A change of the class and a full disk request a failover too, which is orderly.
fn is_forced(record: &DatabaseRecord) -> bool {
    record.failover_requested && record.resize.is_none() && !record.is_full
}

/// Only such a database can have an outage.
pub fn should_run(record: &DatabaseRecord) -> bool {
    !record.is_deleted && !record.is_halted() && !is_creating(record)
}

fn addresses(addresses: &Addresses, record: &DatabaseRecord) -> Vec<SocketAddr> {
    std::iter::once(addresses.shared(record)).chain(addresses.chosen(record)).collect()
}

/// The record from which events are derived: its failover, reboot or change of class completes when the outage ends.
pub fn for_events<'r>(
    record: &'r DatabaseRecord,
    endpoint: Option<&EndpointRecord>,
    previous: Option<&DatabaseRecord>,
) -> Cow<'r, DatabaseRecord> {
    let Some(endpoint) = endpoint.filter(|endpoint| endpoint.is_unavailable(&primary_of(record))) else {
        return Cow::Borrowed(record);
    };
    let mut delayed = record.clone();
    // The promotion of a read replica has a new generation on the same host.
    let has_failed_over = match &endpoint.outage {
        Some(outage) => outage.cause != Cause::Reboot && record.group.generation > endpoint.published.generation,
        None => record.group.primary != endpoint.published.host,
    };
    if has_failed_over {
        delayed.group.is_promoting = true;
        delayed.group.standby = None;
    }
    delayed.restarted = record.restarted.min(endpoint.published.restarts);
    delayed.resize = record.resize.or(previous.and_then(|previous| previous.resize));
    Cow::Owned(delayed)
}

impl Hosts {
    /// Returns None, at no cost, unless the mode is on somewhere.
    fn rehearsing_account(&self, record: &DatabaseRecord) -> Option<AccountId> {
        if !self.endpoints.is_on_anywhere() {
            return None;
        }
        owner_of(record).map(|(scope, _)| scope.account)
    }

    fn endpoint(&self, record: &DatabaseRecord) -> Option<EndpointRecord> {
        self.endpoints.get(&self.rehearsing_account(record)?, &record.id).filter(|_| should_run(record))
    }

    /// The record as descriptions show it: during an outage it is rebooting, with the zones that it had before.
    pub fn published<'r>(&self, record: &'r DatabaseRecord) -> Cow<'r, DatabaseRecord> {
        let Some(endpoint) = self.endpoint(record).filter(|it| it.is_unavailable(&primary_of(record))) else {
            return Cow::Borrowed(record);
        };
        let mut published = DatabaseRecord { failover_requested: true, ..record.clone() };
        if endpoint.published.host != record.group.primary {
            published.group.is_promoting = false;
            published.group.standby = Some(record.group.primary.clone());
            published.group.primary = endpoint.published.host;
        }
        Cow::Owned(published)
    }

    /// The primary that the endpoint leads to.
    pub fn routed_primary(&self, record: &DatabaseRecord) -> Primary {
        self.endpoint(record).map_or_else(|| primary_of(record), |endpoint| endpoint.routed().clone())
    }

    pub fn route_faults(&self, record: &DatabaseRecord) -> Option<RouteFaults> {
        self.endpoints.faults(&self.rehearsing_account(record)?, &record.id, &primary_of(record), is_forced(record))
    }

    /// Adds the effects of rehearsal mode and of slow zones to a database's routes.
    pub(crate) fn with_faults(&self, record: &DatabaseRecord, mut routes: Vec<Value>) -> Vec<Value> {
        if let Some(faults) = self.route_faults(record) {
            breakwater_outages::add_faults(&mut routes, faults, &self.routed_primary(record));
        }
        self.endpoints.add_slow_hosts(&mut routes, &record.owner);
        routes
    }
}

/// What the leader's last poll shows of a database.
pub struct Observed<'a> {
    pub is_primary_running: bool,
    /// The primary's host has been unreachable for a while, also for the standby.
    pub is_primary_lost: bool,
    pub host_state: &'a (dyn Fn(&NodeName) -> HostState + Sync),
}

impl Context {
    /// Whether the API still reports a failover or a reboot.
    pub(crate) async fn is_in_outage(&self, record: &DatabaseRecord) -> Result<bool, AwsError> {
        let Some(account) = self.hosts.rehearsing_account(record).filter(|_| should_run(record)) else {
            return Ok(false);
        };
        let endpoint = self.hosts.endpoints.read(&account, &record.id).await;
        let endpoint = endpoint.map_err(|error| AwsError::internal(error.to_string()))?;
        Ok(endpoint.is_some_and(|endpoint| endpoint.is_unavailable(&primary_of(record))))
    }

    /// Called before a reboot is requested, which may be before the leader's first pass in the mode.
    pub(crate) async fn prepare_outage(&self, record: &DatabaseRecord) -> Result<(), AwsError> {
        let Some(account) = self.hosts.rehearsing_account(record).filter(|_| should_run(record)) else { return Ok(()) };
        let addresses = addresses(&self.addresses, record);
        let created = self.hosts.endpoints.create(&account, &record.id, addresses, primary_of(record)).await;
        created.map_err(|error| AwsError::internal(error.to_string()))
    }

    /// Begins, advances or ends the database's outage, and returns its endpoint's record.
    pub(crate) async fn reconcile_outage(
        &self,
        record: &DatabaseRecord,
        observed: &Observed<'_>,
    ) -> Result<Option<EndpointRecord>, breakwater_meta::MetaError> {
        let Some((scope, name)) = owner_of(record).filter(|_| should_run(record)) else { return Ok(None) };
        let server = Server {
            account: &scope.account,
            id: &record.id,
            name,
            addresses: addresses(&self.addresses, record),
            primary: primary_of(record),
            requested: is_forced(record).then_some(Cause::ForcedFailover),
            is_ready: observed.is_primary_running && !record.group.is_promoting && record.restarted == record.restarts,
            is_lost: observed.is_primary_lost,
            host_state: observed.host_state,
        };
        self.hosts.endpoints.reconcile(&server).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::between;
    use crate::instances::test_database;
    use breakwater_outages::Service;

    #[test]
    fn a_failover_starts_at_once_and_completes_when_its_outage_ends() {
        let new = test_database();
        let with = |group| DatabaseRecord { group, ..new.clone() };
        let before = with(new.group.finish_promotion().with_standby(new.nodes[1].clone()));
        let after = with(before.group.promote_standby().unwrap().finish_promotion().with_standby(new.nodes[0].clone()));
        let endpoint = EndpointRecord {
            service: Service::Rds,
            account: "111122223333".parse().unwrap(),
            id: new.id.clone(),
            rehearsal_unix_ms: 0,
            written_unix_ms: 0,
            addresses: vec![],
            published: primary_of(&before),
            requested: None,
            outage: None,
            silenced_unix_ms: 0,
            keeps_connections: false,
        };
        let during = for_events(&after, Some(&endpoint), Some(&before));
        let first_words = |events: Vec<(&str, String)>| -> Vec<String> {
            events.into_iter().map(|(_, message)| message.split('.').next().unwrap().to_owned()).collect()
        };
        assert_eq!(first_words(between(&before, &during, None)), ["Multi-AZ instance failover started"]);
        assert_eq!(
            first_words(between(&during, &after, None)),
            ["Multi-AZ instance failover completed", "The standby on sql-node-a1 is in sync"]
        );
    }
}
