//! Derives an endpoint's next record from the state of its servers. Pure: no clock, no network.

use crate::{Cause, EndpointRecord, Outage, Primary, Service};
use breakwater_rehearsal::{Behaviour, Rehearsal};
use breakwater_types::{AccountId, NodeName};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The API reports the end of an outage this long after the endpoint has opened, so that the edge has noticed it by then.
const STATUS_DELAY_MS: i64 = 2_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostState {
    /// The leader hasn't polled for long enough to tell.
    Unknown,
    Alive,
    Lost,
}

/// A database or a cache, as the leader observes it.
pub struct Server<'a> {
    pub account: &'a AccountId,
    pub id: &'a str,
    /// The name that the user chose.
    pub name: &'a str,
    pub addresses: Vec<SocketAddr>,
    pub primary: Primary,
    /// The cause of a failover that was requested, and of which the server's record still has a trace.
    pub requested: Option<Cause>,
    /// The primary accepts clients.
    pub is_ready: bool,
    /// The primary's host is lost, and no failover replaces it.
    pub is_lost: bool,
    pub host_state: &'a (dyn Fn(&NodeName) -> HostState + Sync),
}

/// AWS's durations of an outage.
pub(crate) fn durations(service: Service, cause: Cause) -> Option<RangeInclusive<Duration>> {
    let (min, max) = match (service, cause) {
        (_, Cause::RoleChange) => return None,
        (_, Cause::Reboot) => (10, 30),
        (Service::Rds, Cause::HostLoss | Cause::ForcedFailover | Cause::Failover) => (60, 120),
        (Service::ElastiCache, Cause::HostLoss | Cause::ForcedFailover | Cause::Failover) => (30, 60),
    };
    Some(Duration::from_secs(min)..=Duration::from_secs(max))
}

pub(crate) fn first(
    service: Service,
    rehearsal: &Rehearsal,
    (account, id): (&AccountId, &str),
    addresses: Vec<SocketAddr>,
    published: Primary,
) -> EndpointRecord {
    EndpointRecord {
        service,
        account: account.clone(),
        id: id.to_owned(),
        rehearsal_unix_ms: rehearsal.started_unix_ms,
        written_unix_ms: 0,
        addresses,
        published,
        requested: None,
        outage: None,
        silenced_unix_ms: 0,
        keeps_connections: false,
    }
}

/// The cause of a change that the record doesn't account for yet.
pub(crate) fn new_cause(record: &EndpointRecord, server: &Server<'_>) -> Option<Cause> {
    let (before, now) = (record.observed(), &server.primary);
    if !now.is_ahead_of(before) {
        return (server.is_lost && record.closure().is_none()).then_some(Cause::HostLoss);
    }
    if record.host_loss().is_some() {
        return Some(Cause::HostLoss);
    }
    // The promotion of a read replica has a new generation too.
    if (&now.host, now.member) == (&before.host, before.member) {
        return Some(Cause::Reboot);
    }
    match (server.host_state)(&before.host) {
        HostState::Unknown => None,
        HostState::Lost => Some(Cause::HostLoss),
        HostState::Alive => Some(server.requested.or(record.requested).unwrap_or(Cause::Failover)),
    }
}

/// `change` is the result of [`new_cause`], with the delay that was drawn for it.
pub(crate) fn next(
    record: &EndpointRecord,
    server: &Server<'_>,
    rehearsal: &Rehearsal,
    change: Option<(Cause, Duration)>,
    now_unix_ms: i64,
) -> EndpointRecord {
    let mut next = EndpointRecord { addresses: server.addresses.clone(), ..record.clone() };
    let has = |behaviour| rehearsal.behaviours.contains(behaviour);
    if let Some((cause, delay)) = change {
        let is_silent = matches!(cause, Cause::HostLoss | Cause::ForcedFailover);
        if is_silent {
            next.silenced_unix_ms = now_unix_ms.max(record.silenced_unix_ms + 1);
        }
        next.published = record.routed().clone();
        next.keeps_connections = cause == Cause::RoleChange;
        next.outage = Some(Outage {
            cause,
            next: server.primary.clone(),
            ends_unix_ms: now_unix_ms.saturating_add_unsigned(delay.as_millis() as u64),
            is_delayed: !delay.is_zero(),
            is_silent,
            opened_unix_ms: None,
        });
    }
    let is_current = server.primary == *next.observed();
    // A promotion erases the request from the server's record, so it is retained here until its outage is stored.
    if is_current {
        next.requested = server.requested.filter(|_| change.is_none());
    }
    next.keeps_connections &= has(Behaviour::CacheRoleChange);
    if !has(record.service.silence()) {
        next.silenced_unix_ms = 0;
    }
    let Some(outage) = &mut next.outage else { return next };
    outage.is_silent &= has(record.service.silence());
    outage.is_delayed &= has(record.service.outages());
    let is_due = !outage.is_delayed || now_unix_ms >= outage.ends_unix_ms;
    match outage.opened_unix_ms {
        None if is_due && is_current && server.is_ready && !server.is_lost => outage.opened_unix_ms = Some(now_unix_ms),
        Some(opened) if now_unix_ms >= opened + STATUS_DELAY_MS => {
            next.published = outage.next.clone();
            next.outage = None;
        }
        _ => {}
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Admission;
    use breakwater_rehearsal::Behaviours;

    const DELAY: Duration = Duration::from_secs(90);

    struct Endpoint {
        record: EndpointRecord,
        rehearsal: Rehearsal,
        primary: Primary,
        requested: Option<Cause>,
        hosts: HostState,
        is_ready: bool,
        is_lost: bool,
    }

    fn primary(generation: u64, host: &str) -> Primary {
        Primary { generation, restarts: 0, host: format!("sql-node-{host}1").parse().unwrap(), member: 0 }
    }

    impl Endpoint {
        fn new(service: Service) -> Endpoint {
            let rehearsal = Rehearsal {
                account: None,
                behaviours: Behaviours::DEFAULT,
                scale: 1.0,
                seed: 7,
                started_unix_ms: 1,
                changed_unix_ms: 1,
                source: String::new(),
            };
            let primary = primary(1, "a");
            let account = AccountId::new("111122223333").unwrap();
            let record = first(service, &rehearsal, (&account, "db-A"), vec![], primary.clone());
            let hosts = HostState::Alive;
            Endpoint { record, rehearsal, primary, requested: None, hosts, is_ready: true, is_lost: false }
        }

        /// Returns what new connections get, the generation that they reach, and whether the API reports an outage.
        fn at(&mut self, second: i64) -> (Admission, u64, bool) {
            let hosts = self.hosts;
            let server = Server {
                account: &self.record.account,
                id: "db-A",
                name: "shop",
                addresses: vec![],
                primary: self.primary.clone(),
                requested: self.requested,
                is_ready: self.is_ready,
                is_lost: self.is_lost,
                host_state: &move |_| hosts,
            };
            let delay = |cause| durations(self.record.service, cause).map_or(Duration::ZERO, |_| DELAY);
            let change = new_cause(&self.record, &server).map(|cause| (cause, delay(cause)));
            self.record = next(&self.record, &server, &self.rehearsal, change, second * 1_000);
            (self.record.admission(), self.record.routed().generation, self.record.is_unavailable(&self.primary))
        }
    }

    #[test]
    fn a_forced_failover_is_silent_and_its_route_opens_before_its_status() {
        let mut endpoint = Endpoint::new(Service::Rds);
        endpoint.requested = Some(Cause::ForcedFailover);
        assert_eq!(endpoint.at(1), (Admission::Accept, 1, false));
        // Another leader takes over after the promotion, and doesn't know the hosts at first.
        (endpoint.primary, endpoint.requested, endpoint.hosts) = (primary(2, "b"), None, HostState::Unknown);
        assert_eq!(endpoint.at(2), (Admission::Accept, 1, true));
        endpoint.hosts = HostState::Alive;
        assert_eq!([3, 92].map(|second| endpoint.at(second)), [(Admission::Drop, 1, true); 2]);
        assert_eq!([93, 94].map(|second| endpoint.at(second)), [(Admission::Accept, 2, true); 2]);
        assert_eq!(endpoint.at(95), (Admission::Accept, 2, false));
        assert_eq!(endpoint.record.silenced_unix_ms, 3_000, "the old connections stay silent");

        endpoint.primary = primary(3, "a");
        assert_eq!(endpoint.at(100), (Admission::Refuse, 2, true), "the request applied to one failover");
        assert_eq!(endpoint.record.silenced_unix_ms, 3_000);
    }

    #[test]
    fn a_reboot_closes_connections_and_waits_for_the_server() {
        let mut endpoint = Endpoint::new(Service::Rds);
        (endpoint.primary.restarts, endpoint.is_ready) = (1, false);
        assert_eq!([1, 500].map(|second| endpoint.at(second)), [(Admission::Refuse, 1, true); 2]);
        endpoint.is_ready = true;
        assert_eq!((endpoint.at(501).0, endpoint.at(503).2), (Admission::Accept, false));
        assert_eq!(endpoint.record.silenced_unix_ms, 0);
    }

    #[test]
    fn the_loss_of_the_only_host_is_one_outage_however_long_it_lasts() {
        let mut endpoint = Endpoint::new(Service::Rds);
        endpoint.is_lost = true;
        assert_eq!([1, 2, 500].map(|second| endpoint.at(second)), [(Admission::Drop, 1, true); 3]);
        endpoint.is_lost = false;
        assert_eq!((endpoint.at(501).0, endpoint.record.silenced_unix_ms), (Admission::Accept, 1_000));
    }

    #[test]
    fn each_behaviour_ends_by_itself_when_it_is_switched_off() {
        let mut endpoint = Endpoint::new(Service::Rds);
        (endpoint.primary, endpoint.hosts) = (primary(2, "b"), HostState::Lost);
        assert_eq!(endpoint.at(1).0, Admission::Drop);
        endpoint.rehearsal.behaviours = Behaviour::RdsOutage.into();
        assert_eq!((endpoint.at(2).0, endpoint.record.silenced_unix_ms), (Admission::Refuse, 0));
        endpoint.rehearsal.behaviours = Behaviour::RdsSockets.into();
        assert_eq!(endpoint.at(3), (Admission::Accept, 2, true));
    }

    #[test]
    fn a_role_change_keeps_connections_unless_the_host_is_lost() {
        for (hosts, admission) in [(HostState::Alive, Admission::Accept), (HostState::Lost, Admission::Drop)] {
            let mut endpoint = Endpoint::new(Service::ElastiCache);
            (endpoint.primary, endpoint.requested, endpoint.hosts) = (primary(2, "b"), Some(Cause::RoleChange), hosts);
            assert_eq!(endpoint.at(1).0, admission);
            assert_eq!(endpoint.record.keeps_connections, hosts == HostState::Alive);
        }
    }
}
