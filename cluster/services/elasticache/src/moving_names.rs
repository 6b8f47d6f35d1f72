//! The DNS names that a Redis cache has with the behaviour `cache-address`. That of the primary endpoint points to an
//! address of the primary. In cluster mode, and with memcached, the servers themselves report addresses, so those stay.

use crate::context::Context;
use breakwater_cache_contract::servers::{CacheRecord, Engine, Member, READERS};
use breakwater_names_contract::{Domain, MemberAddress, MemberState, NamedEndpoint, Naming};
use breakwater_rehearsal::Behaviour;
use breakwater_resources::vpcs::scope_of;
use breakwater_types::Scope;
use std::net::{Ipv4Addr, SocketAddr};

fn has_names(record: &CacheRecord) -> bool {
    record.engine == Engine::Redis && record.shard.is_none()
}

/// `port_offset` is 0 for the primary endpoint, [`READERS`], or a member's number.
fn name(scope: &Scope, record: &CacheRecord, port_offset: u16) -> String {
    let title = match port_offset {
        0 => record.name.clone(),
        READERS => format!("{}-ro", record.name),
        n => format!("{}-{n:03}", record.name),
    };
    Domain::Cache.name(scope, &title, &format!("{}/{}/{port_offset}", record.name, record.is_replication_group))
}

/// Each member has a block of 256 addresses, after the caches' own and the databases' own.
fn member_address(own: Ipv4Addr, n: u8) -> Ipv4Addr {
    Ipv4Addr::from_bits(own.to_bits().wrapping_add((1 + u32::from(n)) * 256))
}

impl Context {
    /// The member `Address` of an endpoint.
    pub(crate) fn reported_host(&self, scope: &Scope, record: &CacheRecord, port_offset: u16) -> String {
        let rehearsal = self.hosts.endpoints.rehearsals.active(&scope.account, Behaviour::CacheAddress);
        match rehearsal.is_some() && has_names(record) {
            true => name(scope, record, port_offset),
            false => self.published.advertised(record, port_offset).ip().to_string(),
        }
    }

    pub fn named_endpoints(&self, naming: &Naming<'_>) -> Vec<NamedEndpoint> {
        let records = self.hosts.records().into_iter().filter(has_names);
        records.filter_map(|record| self.named_endpoint(naming, &record)).collect()
    }

    fn named_endpoint(&self, naming: &Naming<'_>, record: &CacheRecord) -> Option<NamedEndpoint> {
        let scope = scope_of(&record.owner)?;
        let mode = naming.mode(&scope.account, Behaviour::CacheAddress)?;
        let SocketAddr::V4(constant) = self.published.advertised(record, 0) else { return None };
        let primary = self.hosts.routed_primary(record)?;
        let was_planned = record.role_change.is_some_and(|generation| generation + 1 == primary.generation);
        let member = |member: &Member| {
            let state = match self.hosts.peers.address(&member.host) {
                _ if member.n == primary.member => MemberState::Primary,
                Some(host) if was_planned => MemberState::Replica(SocketAddr::new(host, record.client_port(member.n))),
                Some(_) | None => MemberState::Retired,
            };
            MemberAddress { address: member_address(*constant.ip(), member.n), state }
        };
        let has_addresses = self.published.own.is_some() && constant.ip().is_loopback();
        // As with ElastiCache's older engines, the name follows a planned change only when the API reports it.
        let demoted = self.hosts.previous_primary(record).filter(|_| was_planned && has_addresses);
        let others = record.members.iter().map(|member| member.n.into()).chain([READERS]);
        Some(NamedEndpoint {
            behaviour: Behaviour::CacheAddress,
            mode,
            name: name(&scope, record, 0),
            other_names: others.filter(|_| record.is_replication_group).map(|n| name(&scope, record, n)).collect(),
            constant,
            shared_port: self.published.shared(record, 0).port(),
            members: record.members.iter().filter(|_| has_addresses).map(member).collect(),
            lagging_address: demoted.map(|n| member_address(*constant.ip(), n)),
            account: scope.account,
        })
    }
}
