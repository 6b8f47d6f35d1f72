//! The hosts of caches: polling them, placing new members on them, and routing connections to them.

use crate::describe::engine_name;
use crate::health::{self, Health, MemberHealth, Observation};
use crate::prelude::*;
use breakwater_build::boxed;
use breakwater_cache_contract::servers::{
    CACHES, MEMBERS_MAX, NodeRequest, NodeResponse, Published, READERS, Report, Role, VALKEY_PREFIX,
};
use breakwater_cache_contract::shards::Shard;
use breakwater_failover::{HostReports, ServerState};
use breakwater_meta::Mirror;
use breakwater_meta::records::{NodeRecord, from_stored};
use breakwater_outages::Endpoints;
use breakwater_resources::vpcs::scope_of;
use breakwater_resources::zones;
use breakwater_supervisor::Peers;
use breakwater_types::{NodeKind, NodeName, Region, Zone};
use futures::future::{join_all, try_join_all};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

const POLL_TIMEOUT: Duration = Duration::from_millis(700);
const NO_CAPACITY: &str = "InsufficientCacheClusterCapacity";

/// A host's response to a poll.
#[derive(Clone, Debug)]
pub struct HostReport {
    pub reports: Vec<Report>,
    pub engines: Vec<(Engine, String)>,
}

impl HostReport {
    fn report(&self, record: &CacheRecord, member: &Member) -> Option<&Report> {
        self.reports.iter().find(|report| report.id == record.id && report.n == member.n)
    }

    fn server_state(&self, record: &CacheRecord, member: &Member) -> ServerState {
        match self.report(record, member).filter(|report| report.is_running).map(|report| (report.role, report)) {
            Some((Role::Primary, report)) if report.generation == record.group.generation => ServerState::Primary,
            Some((Role::Replica, report)) => ServerState::Replica { reaches_primary: report.reaches_primary },
            _ => ServerState::Stopped,
        }
    }
}

pub struct Hosts {
    pub region: Region,
    pub peers: Peers,
    /// A mirror of [`CACHES`].
    pub caches: Arc<Mirror>,
    pub endpoints: Endpoints,
    reports: Mutex<HostReports<NodeName, HostReport>>,
    health: Mutex<Health>,
}

impl Hosts {
    pub fn new(region: Region, peers: Peers, caches: Arc<Mirror>, endpoints: Endpoints) -> Self {
        Hosts { region, peers, caches, endpoints, reports: Mutex::default(), health: Mutex::default() }
    }

    fn nodes(&self) -> Vec<NodeRecord> {
        self.peers.of_kind(NodeKind::Cache)
    }

    pub fn records(&self) -> Vec<CacheRecord> {
        self.caches.scan_prefix(CACHES).iter().filter_map(|entry| from_stored(&entry.value).ok()).collect()
    }

    pub fn zone_of(&self, host: &NodeName) -> Option<String> {
        self.nodes().into_iter().find(|node| node.name == *host).and_then(|node| Some(node.zone?.to_string()))
    }

    /// Returns the zone of the first member `count` times, as the requested zones of a single-AZ cluster.
    pub fn zone_repeated(&self, members: &[Member], count: usize) -> Vec<String> {
        members.first().and_then(|member| self.zone_of(&member.host)).map_or_else(Vec::new, |zone| vec![zone; count])
    }

    /// Returns the zones that have a host.
    pub fn zones(&self) -> BTreeSet<Zone> {
        self.nodes().into_iter().filter_map(|node| node.zone).collect()
    }

    /// Polls all hosts, updates the members' health, and returns the responses.
    #[boxed]
    pub async fn poll(&self) -> BTreeMap<NodeName, HostReport> {
        let query = |name: NodeName| async move {
            match self.peers.call(&name, &NodeRequest::Reports, POLL_TIMEOUT).await {
                Ok(NodeResponse::Reports { reports, engines }) => Some((name, HostReport { reports, engines })),
                _ => None,
            }
        };
        let responses = join_all(self.nodes().into_iter().map(|node| query(node.name))).await;
        let responses: BTreeMap<NodeName, HostReport> = responses.into_iter().flatten().collect();
        let records = self.records();
        let (mut reports, now) = (self.reports.lock(), Instant::now());
        reports.record(now, responses.clone());
        self.health.lock().update(now, &records, |record, member| match reports.recent(now, &member.host) {
            Ok(host) => Observation::Reported(host.report(record, member)),
            Err(true) => Observation::HostUnreachable,
            Err(false) => Observation::Unknown,
        });
        responses
    }

    /// Returns None for a member that no poll has covered yet.
    pub fn health(&self, record: &CacheRecord, member: &Member) -> Option<MemberHealth> {
        self.health.lock().of(record, member)
    }

    pub fn has_lasting_fault(&self, record: &CacheRecord, member: &Member) -> bool {
        self.health(record, member).is_some_and(|health| health.has_lasting_fault())
    }

    /// Returns the last report about a member, unless its host is unreachable.
    pub fn report(&self, record: &CacheRecord, member: &Member) -> Option<Report> {
        let reports = self.reports.lock();
        let host = reports.recent(Instant::now(), &member.host).ok()?;
        host.report(record, member).cloned()
    }

    /// Returns the states of the primary and the standby, if the last poll has determined both.
    pub fn primary_and_standby(&self, record: &CacheRecord) -> Option<(ServerState, ServerState)> {
        let (primary, standby) = (record.member(record.group.primary)?, record.member(record.group.standby?)?);
        let (reports, now) = (self.reports.lock(), Instant::now());
        let state = |member: &Member| reports.server_state(now, &member.host, |host| host.server_state(record, member));
        state(primary).zip(state(standby))
    }

    /// Whether a member serves its clients.
    pub fn serves(&self, record: &CacheRecord, member: &Member) -> bool {
        let report = self.report(record, member);
        report.is_some_and(|report| health::serves(record.engine, &report))
    }

    /// Adds `count` members to the existing ones, and returns all with the engine's version. The new members are placed
    /// in the `requested` zones in order, and otherwise spread over the zones. Hosts with `version` are preferred: all
    /// may have been upgraded since the cache was created.
    pub async fn choose_hosts(
        &self,
        engine: Engine,
        version: Option<&str>,
        count: usize,
        existing: &[Member],
        requested: &[String],
    ) -> Result<(Vec<Member>, String), AwsError> {
        self.choose_shard_hosts(engine, version, (count, requested), existing, &[]).await
    }

    /// Like [`Hosts::choose_hosts`]. `others` are the members of other shards that don't run yet, and count as load on
    /// their hosts.
    pub async fn choose_shard_hosts(
        &self,
        engine: Engine,
        version: Option<&str>,
        (count, requested): (usize, &[String]),
        existing: &[Member],
        others: &[Member],
    ) -> Result<(Vec<Member>, String), AwsError> {
        let mut responses = self.poll().await;
        self.nodes().iter().filter(|node| node.is_draining).for_each(|node| drop(responses.remove(&node.name)));
        let version_on = |host: &HostReport| {
            host.engines.iter().find(|(installed, _)| *installed == engine).map(|(_, installed)| installed.clone())
        };
        let hosts_with = |accepts: &dyn Fn(&str) -> bool| -> Vec<(&NodeName, &HostReport)> {
            responses.iter().filter(|(_, host)| version_on(host).is_some_and(|own| accepts(&own))).collect()
        };
        let mut candidates = hosts_with(&|installed| matches_version(installed, version));
        if let Some(version) = version.filter(|_| candidates.is_empty()) {
            candidates = hosts_with(&|installed| can_load(installed, version));
        }
        let Some(&(_, first)) = candidates.first() else {
            if let Some(host) = responses.keys().next() {
                self.check_program(host, engine).await?;
            }
            let version = version.map(|version| format!(", in a version that can load the data of {version}"));
            let message =
                format!("No available host has {} installed{}.", engine_name(engine), version.unwrap_or_default());
            return Err(AwsError::client(NO_CAPACITY, message));
        };
        let version = version_on(first).unwrap_or_default();
        candidates.retain(|(_, host)| version_on(host).is_some_and(|own| is_valkey(&own) == is_valkey(&version)));
        let mut members = existing.to_vec();
        for index in 0..count {
            let zone = requested.get(index).map(|zone| zones::own_name(&self.region, zone));
            let is_in_zone = |host: &NodeName| zone.is_none() || self.zone_of(host) == zone;
            let members_on = |host: &NodeName| members.iter().filter(|member| member.host == *host).count();
            let members_in_zone = |host: &NodeName| {
                let zone = self.zone_of(host);
                members.iter().filter(|member| self.zone_of(&member.host) == zone).count()
            };
            let best = candidates.iter().filter(|(host, _)| is_in_zone(host));
            let load = |host: &NodeName| others.iter().filter(|member| member.host == *host).count();
            let best = best.min_by_key(|(host, state)| {
                (members_in_zone(host), members_on(host), state.reports.len() + load(host))
            });
            let Some((host, _)) = best else {
                let zone = requested.get(index).map_or("", String::as_str);
                return Err(invalid_parameter(format!(
                    "Invalid availability zone: {zone} has no available host with this engine."
                )));
            };
            let n = (1..=MEMBERS_MAX as u8).find(|n| !members.iter().any(|member| member.n == *n));
            let n = n.ok_or_else(too_many_nodes)?;
            let member = Member { n, host: (*host).clone(), restarts: 0 };
            members.push(member);
        }
        let new_hosts: BTreeSet<&NodeName> = members[existing.len()..].iter().map(|member| &member.host).collect();
        try_join_all(new_hosts.into_iter().map(|host| self.check_program(host, engine))).await?;
        Ok((members, version))
    }

    /// Fails if the host finds the engine's program missing or broken. Without a response, the cache's events report any
    /// such failure.
    async fn check_program(&self, host: &NodeName, engine: Engine) -> Result<(), AwsError> {
        match self.peers.call(host, &NodeRequest::CheckProgram { engine }, POLL_TIMEOUT).await {
            Ok(NodeResponse::Refused(problem)) => {
                let message = format!("The host {host} can't run {}: {problem}.", engine_name(engine));
                Err(AwsError::client(NO_CAPACITY, message))
            }
            _ => Ok(()),
        }
    }

    /// Returns the edge's routes to the endpoints of all caches.
    pub fn routes(&self, published: &Published) -> Vec<Value> {
        let records = self.records();
        // In cluster mode every server can redirect clients, so the endpoint falls back to any that is up.
        let any_server = |shard: &Shard| {
            let siblings =
                records.iter().filter(|other| other.shard.as_ref().is_some_and(|other| other.cluster == shard.cluster));
            siblings
                .flat_map(|other| other.members.iter().map(move |member| (other, member)))
                .find(|(other, member)| self.serves(other, member))
                .and_then(|(other, member)| {
                    Some(SocketAddr::new(self.peers.address(&member.host)?, other.client_port(member.n)))
                })
        };
        let routes = records.iter().flat_map(|record| {
            let to = |member: &Member| {
                let address = self.peers.address(&member.host)?;
                Some(SocketAddr::new(address, record.client_port(member.n)))
            };
            let route = |port_offset: u16, to: Option<SocketAddr>, generation: u64| {
                let shared = published.shared(record, port_offset);
                let shared = json!({"port": shared.port(), "to": to, "generation": generation});
                let at = published.advertised(record, port_offset);
                let own = json!({"at": at.ip(), "port": at.port(), "to": to, "generation": generation});
                if published.own.is_some() { vec![shared, own] } else { vec![shared] }
            };
            let serving: Vec<&Member> = record.members.iter().filter(|member| self.serves(record, member)).collect();
            let primary = match record.engine {
                Engine::Redis => record.member(record.group.primary).filter(|_| !record.group.is_promoting),
                Engine::Memcached => serving.first().copied(),
            };
            let replicas: Vec<&Member> =
                serving.into_iter().filter(|member| Some(member.n) != primary.map(|member| member.n)).collect();
            // The replica that gets new connections rotates once a second.
            let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).map_or(0, |now| now.as_secs());
            let reader = replicas.get(now as usize % replicas.len().max(1)).copied().or(primary);
            let generation = if record.engine == Engine::Redis { record.group.generation } else { 1 };
            let host = |n: Option<u8>| n.and_then(|n| record.member(n)).map(|member| &member.host);
            let entry = match &record.shard {
                Some(shard) => {
                    primary.filter(|member| self.serves(record, member)).and_then(to).or_else(|| any_server(shard))
                }
                None => primary.and_then(to),
            };
            let mut first = route(0, entry, generation);
            // The `chaos` command finds a cache's hosts through these keys.
            first[0]["cache"] = record.name.as_str().into();
            first[0]["account"] = json!(scope_of(&record.owner).map(|scope| scope.account));
            (first[0]["primary"], first[0]["standby"]) =
                (json!(host(primary.map(|member| member.n))), json!(host(record.group.standby)));
            self.add_faults(record, &mut first);
            let mut routes = first;
            routes.extend(route(READERS, reader.and_then(to), 1));
            routes.extend(record.members.iter().flat_map(|member| route(member.n.into(), to(member), 1)));
            self.endpoints.add_slow_hosts(&mut routes, &record.owner);
            routes
        });
        routes.collect()
    }
}

/// Whether a version is the requested one, which may leave out its last numbers.
pub fn matches_version(version: &str, requested: Option<&str>) -> bool {
    requested.is_none_or(|requested| {
        version.strip_prefix(requested).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    })
}

fn is_valkey(version: &str) -> bool {
    version.starts_with(VALKEY_PREFIX)
}

/// Whether one version can replicate from another. Valkey and Redis have had different formats since Redis 7.4.
fn can_load(installed: &str, source: &str) -> bool {
    is_valkey(installed) == is_valkey(source) || ["7.0", "7.2"].iter().any(|old| matches_version(source, Some(old)))
}
