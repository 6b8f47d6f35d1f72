//! The hosts of caches, as a control node hears of them.

use crate::health::{self, Health, MemberHealth, Observation};
use crate::prelude::*;
use crate::shapes::lacking;
use breakwater_build::boxed;
use breakwater_cache_contract::servers::{
    CACHES, MEMBERS_MAX, NodeRequest, NodeResponse, Published, READERS, Report, Role,
};
use breakwater_cache_contract::shards::Shard;
use breakwater_failover::HostReports;
use breakwater_meta::Mirror;
use breakwater_meta::records::{NodeRecord, from_stored};
use breakwater_supervisor::Peers;
use breakwater_types::{NodeKind, NodeName, Zone};
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_millis(700);

/// A host that answers.
#[derive(Clone, Debug)]
pub struct Host {
    pub reports: Vec<Report>,
    pub engines: Vec<(Engine, String)>,
}

impl Host {
    fn report(&self, record: &CacheRecord, member: &Member) -> Option<&Report> {
        self.reports.iter().find(|report| report.id == record.id && report.n == member.n)
    }
}

pub struct Hosts {
    pub peers: Peers,
    /// Of [`CACHES`].
    pub caches: Arc<Mirror>,
    pub heard: Mutex<HostReports<NodeName, Host>>,
    health: Mutex<Health>,
}

impl Hosts {
    pub fn new(peers: Peers, caches: Arc<Mirror>) -> Self {
        Hosts { peers, caches, heard: Mutex::default(), health: Mutex::default() }
    }

    fn known(&self) -> Vec<NodeRecord> {
        self.peers.of_kind(NodeKind::Cache)
    }

    pub fn records(&self) -> Vec<CacheRecord> {
        self.caches.scan_prefix(CACHES).iter().filter_map(|entry| from_stored(&entry.value).ok()).collect()
    }

    pub fn zone_of(&self, host: &NodeName) -> Option<String> {
        self.known().into_iter().find(|known| known.name == *host).and_then(|node| Some(node.zone?.to_string()))
    }

    /// In order, each once.
    pub fn zones(&self) -> BTreeSet<Zone> {
        self.known().into_iter().filter_map(|node| node.zone).collect()
    }

    /// Asks all, and notes what they say.
    #[boxed]
    pub async fn look(&self) -> BTreeMap<NodeName, Host> {
        let ask = |name: NodeName| async move {
            match self.peers.call(&name, &NodeRequest::Reports, PATIENCE).await {
                Ok(NodeResponse::Reports { reports, engines }) => Some((name, Host { reports, engines })),
                _ => None,
            }
        };
        let answers = join_all(self.known().into_iter().map(|node| ask(node.name))).await;
        let answers: BTreeMap<NodeName, Host> = answers.into_iter().flatten().collect();
        let records = self.records();
        let (mut heard, now) = (self.heard.lock(), Instant::now());
        heard.record(now, answers.clone());
        self.health.lock().update(now, &records, |record, member| match heard.recent(now, &member.host) {
            Ok(host) => Observation::Reported(host.report(record, member)),
            Err(true) => Observation::HostUnreachable,
            Err(false) => Observation::Unknown,
        });
        answers
    }

    /// None for a member that no poll has covered yet.
    pub fn health(&self, record: &CacheRecord, member: &Member) -> Option<MemberHealth> {
        self.health.lock().of(record, member)
    }

    pub fn has_lasting_fault(&self, record: &CacheRecord, member: &Member) -> bool {
        self.health(record, member).is_some_and(|health| health.has_lasting_fault())
    }

    /// What its host said last of a member, unless that is away.
    pub fn report(&self, record: &CacheRecord, member: &Member) -> Option<Report> {
        let heard = self.heard.lock();
        let host = heard.recent(Instant::now(), &member.host).ok()?;
        host.report(record, member).cloned()
    }

    /// Whether a member serves its clients.
    pub fn serves(&self, record: &CacheRecord, member: &Member) -> bool {
        let report = self.report(record, member);
        report.is_some_and(|report| health::serves(record.engine, &report))
    }

    /// Hosts for further members, in other zones as far as that goes, with the version that they have. `wished`: zones, in order.
    pub async fn choose(
        &self,
        engine: Engine,
        version: Option<&str>,
        count: usize,
        has: &[Member],
        wished: &[String],
    ) -> Result<(Vec<Member>, String), AwsError> {
        self.choose_beside(engine, version, (count, wished), has, &[]).await
    }

    /// `others`: members of other shards, which don't run yet. Hosts that have few are preferred.
    pub async fn choose_beside(
        &self,
        engine: Engine,
        version: Option<&str>,
        (count, wished): (usize, &[String]),
        has: &[Member],
        others: &[Member],
    ) -> Result<(Vec<Member>, String), AwsError> {
        let answers = self.look().await;
        let suits = |found: &str| {
            version.is_none_or(|wished| {
                found.strip_prefix(wished).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
            })
        };
        let has_engine =
            |host: &Host| host.engines.iter().find(|(known, _)| *known == engine).map(|(_, found)| found.clone());
        let found = answers.values().find_map(has_engine);
        let able: Vec<(&NodeName, &Host)> =
            answers.iter().filter(|(_, host)| has_engine(host).is_some_and(|found| suits(&found))).collect();
        let Some((_, first)) = able.first() else { return Err(lacking(engine, found.as_deref(), version)) };
        let version = has_engine(first).unwrap_or_default();
        let mut members = has.to_vec();
        for place in 0..count {
            let zone = wished.get(place);
            let is_there = |host: &NodeName| zone.is_none() || self.zone_of(host).as_ref() == zone;
            let on = |host: &NodeName| members.iter().filter(|member| member.host == *host).count();
            let in_zone = |host: &NodeName| {
                let zone = self.zone_of(host);
                members.iter().filter(|member| self.zone_of(&member.host) == zone).count()
            };
            let best = able.iter().filter(|(host, _)| is_there(host));
            let load = |host: &NodeName| others.iter().filter(|member| member.host == *host).count();
            let best = best.min_by_key(|(host, known)| (in_zone(host), on(host), known.reports.len() + load(host)));
            let Some((host, _)) = best else {
                let zone = zone.map_or("", String::as_str);
                return Err(invalid_parameter(format!(
                    "Invalid availability zone: {zone} has no host that runs it now."
                )));
            };
            let n = (1..=MEMBERS_MAX as u8).find(|n| !members.iter().any(|member| member.n == *n));
            let n = n.ok_or_else(crate::shapes::too_many)?;
            let member = Member { n, host: (*host).clone(), restarts: 0 };
            members.push(member);
        }
        Ok((members, version))
    }

    /// Where the edge is to lead connections.
    pub fn routes(&self, published: &Published) -> Vec<Value> {
        let records = self.records();
        // In cluster mode any server knows where the others are, so an endpoint is never without one.
        let anywhere = |shard: &Shard| {
            let its = records.iter().filter(|other| other.shard.as_ref().is_some_and(|of| of.cluster == shard.cluster));
            its.flat_map(|other| other.members.iter().map(move |member| (other, member)))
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
            let route = |place: u16, to: Option<SocketAddr>, generation: u64| {
                let common = published.shared(record, place);
                let common = json!({"port": common.port(), "to": to, "generation": generation});
                let at = published.advertised(record, place);
                let own = json!({"at": at.ip(), "port": at.port(), "to": to, "generation": generation});
                if published.own.is_some() { vec![common, own] } else { vec![common] }
            };
            let serving: Vec<&Member> = record.members.iter().filter(|member| self.serves(record, member)).collect();
            let primary = match record.engine {
                Engine::Redis => record.member(record.group.primary).filter(|_| !record.group.is_promoting),
                Engine::Memcached => serving.first().copied(),
            };
            let replicas: Vec<&Member> =
                serving.into_iter().filter(|member| Some(member.n) != primary.map(|member| member.n)).collect();
            // Another one for each second's new connections.
            let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).map_or(0, |now| now.as_secs());
            let reader = replicas.get(now as usize % replicas.len().max(1)).copied().or(primary);
            let generation = if record.engine == Engine::Redis { record.group.generation } else { 1 };
            let host = |n: Option<u8>| n.and_then(|n| record.member(n)).map(|member| &member.host);
            let entry = match &record.shard {
                Some(shard) => primary.filter(|one| self.serves(record, one)).and_then(to).or_else(|| anywhere(shard)),
                None => primary.and_then(to),
            };
            let mut first = route(0, entry, generation);
            // For people who break something.
            first[0]["cache"] = record.name.as_str().into();
            (first[0]["primary"], first[0]["standby"]) =
                (json!(host(primary.map(|member| member.n))), json!(host(record.group.standby)));
            let mut routes = first;
            routes.extend(route(READERS, reader.and_then(to), 1));
            routes.extend(record.members.iter().flat_map(|member| route(member.n.into(), to(member), 1)));
            routes
        });
        routes.collect()
    }
}

/// What is known of a server, for [`breakwater_failover::decide`].
pub fn seen(host: &Host, record: &CacheRecord, n: u8) -> breakwater_failover::ServerState {
    use breakwater_failover::ServerState;
    let report = host.reports.iter().find(|report| report.id == record.id && report.n == n && report.is_running);
    match report.map(|report| (report.role, report)) {
        Some((Role::Primary, report)) if report.generation == record.group.generation => ServerState::Primary,
        Some((Role::Replica, report)) => ServerState::Replica { reaches_primary: report.reaches_primary },
        _ => ServerState::Stopped,
    }
}
