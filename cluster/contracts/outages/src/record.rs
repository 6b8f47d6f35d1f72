//! The stored state of an endpoint. The leading control node writes it; control nodes and compute-nodes read it.

use crate::Admission;
use breakwater_rehearsal::{Behaviour, Rehearsal, Rehearsals};
use breakwater_types::{AccountId, NodeName};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::sync::Arc;

/// A key is this prefix, the account, the server's id and the service. They exist only while the mode is on.
pub const PREFIX: &str = "faults/rehearsal/endpoint/";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Service {
    Rds,
    ElastiCache,
}

impl Service {
    /// The behaviour that makes outages long.
    pub(crate) fn outages(self) -> Behaviour {
        match self {
            Service::Rds => Behaviour::RdsOutage,
            Service::ElastiCache => Behaviour::CacheNodeLoss,
        }
    }

    /// The behaviour that makes connections silent.
    pub(crate) fn silence(self) -> Behaviour {
        match self {
            Service::Rds => Behaviour::RdsSockets,
            Service::ElastiCache => Behaviour::CacheNodeLoss,
        }
    }

    /// The account's settings, if it has a behaviour on that concerns this service's endpoints.
    pub fn rehearsal(self, rehearsals: &Rehearsals, account: &AccountId) -> Option<Arc<Rehearsal>> {
        self.behaviours().into_iter().find_map(|behaviour| rehearsals.active(account, behaviour))
    }

    pub(crate) fn behaviours(self) -> [Behaviour; 2] {
        match self {
            Service::Rds => [Behaviour::RdsOutage, Behaviour::RdsSockets],
            Service::ElastiCache => [Behaviour::CacheNodeLoss, Behaviour::CacheRoleChange],
        }
    }

    pub(crate) fn key(self, account: &AccountId, id: &str) -> String {
        format!("{PREFIX}{account}/{id}/{}", if self == Service::Rds { "rds" } else { "elasticache" })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Primary {
    pub generation: u64,
    /// How often a reboot of the database was requested. Zero for a cache.
    pub restarts: u32,
    pub host: NodeName,
    /// The number of a cache's member. Zero for a database.
    pub member: u8,
}

impl Primary {
    pub(crate) fn is_ahead_of(&self, other: &Primary) -> bool {
        self.generation > other.generation || self.restarts > other.restarts
    }
}

/// New variants go at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// The primary's host, or its zone, is unreachable or without power.
    HostLoss,
    /// RebootDBInstance with ForceFailover.
    ForcedFailover,
    /// Any other failover, in which the previous primary's host closes its connections.
    Failover,
    Reboot,
    /// A cache's primary becomes a replica on request.
    RoleChange,
}

/// New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    pub cause: Cause,
    /// The primary that is published at its end.
    pub next: Primary,
    /// The endpoint opens at this time, or as soon after it as the primary runs.
    pub ends_unix_ms: i64,
    /// It lasts for a drawn time.
    pub is_delayed: bool,
    pub is_silent: bool,
    /// The endpoint has been open since then, but the API doesn't report that yet.
    pub opened_unix_ms: Option<i64>,
}

/// New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointRecord {
    pub service: Service,
    pub account: AccountId,
    /// The id of the database or cache.
    pub id: String,
    /// Identifies the rehearsal. The record has no effect in another one.
    pub rehearsal_unix_ms: i64,
    /// Increases with each write.
    pub written_unix_ms: i64,
    /// Where clients reach the primary.
    pub addresses: Vec<SocketAddr>,
    /// The primary as the API reports it.
    pub published: Primary,
    /// The cause of the next failover, if that was requested.
    pub requested: Option<Cause>,
    pub outage: Option<Outage>,
    /// When this increases, all open connections go silent for good. When it returns to zero, they are reset.
    pub silenced_unix_ms: i64,
    /// Connections to the previous primary stay open.
    pub keeps_connections: bool,
}

impl EndpointRecord {
    /// The records of all accounts that are in effect.
    pub fn all(rehearsals: &Rehearsals) -> Vec<EndpointRecord> {
        let mut records: Vec<EndpointRecord> = rehearsals.records(PREFIX);
        records.retain(|record| record.is_in_effect(rehearsals));
        records
    }

    pub(crate) fn is_in_effect(&self, rehearsals: &Rehearsals) -> bool {
        let rehearsal = self.service.rehearsal(rehearsals, &self.account);
        rehearsal.is_some_and(|rehearsal| rehearsal.started_unix_ms == self.rehearsal_unix_ms)
    }

    /// The outage, while the endpoint is closed.
    pub(crate) fn closure(&self) -> Option<&Outage> {
        self.outage.as_ref().filter(|outage| outage.opened_unix_ms.is_none())
    }

    /// A failover during this outage is the recovery from it, and begins no other.
    pub(crate) fn host_loss(&self) -> Option<&Outage> {
        self.closure().filter(|outage| outage.cause == Cause::HostLoss)
    }

    #[must_use]
    pub fn admission(&self) -> Admission {
        match self.closure() {
            Some(outage) if outage.is_silent => Admission::Drop,
            Some(outage) if outage.is_delayed => Admission::Refuse,
            _ => Admission::Accept,
        }
    }

    /// The primary that new connections reach, or last reached. A DNS name points to it.
    #[must_use]
    pub fn routed(&self) -> &Primary {
        let opened = self.outage.as_ref().filter(|outage| outage.opened_unix_ms.is_some());
        opened.map_or(&self.published, |outage| &outage.next)
    }

    /// The latest primary that the leader has accounted for.
    pub(crate) fn observed(&self) -> &Primary {
        self.outage.as_ref().map_or(&self.published, |outage| &outage.next)
    }

    /// Whether the API still reports a failover or a reboot that has led to the `actual` primary.
    #[must_use]
    pub fn is_unavailable(&self, actual: &Primary) -> bool {
        self.outage.is_some() || actual.is_ahead_of(&self.published)
    }
}
