//! Which members of caches are down or not replicating, and since when. Each control node derives this from the hosts'
//! reports; nothing is stored.

use crate::events::owner_of;
use crate::prelude::*;
use breakwater_build::boxed;
use breakwater_cache_contract::servers::{Report, problem};
use breakwater_meta::records::from_stored;
use futures::future::join_all;
use std::mem::discriminant;
use std::time::{Duration, Instant};

/// A shorter fault is usually a restart, a failover or a busy host.
const GRACE_PERIOD: Duration = Duration::from_secs(3);
/// A new member that isn't serving after this time no longer counts as being created.
pub const CREATION_MS_MAX: i64 = 60_000;
const READ_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    HostUnreachable,
    /// The server doesn't run or doesn't respond, with the reason if its host has one.
    Stopped(Option<String>),
    /// Redis runs without the rejected values; memcached doesn't run.
    Parameters(String),
    NotReplicating,
}

/// A member as of the last poll.
#[derive(Clone, Debug)]
pub struct MemberHealth {
    pub fault: Option<Fault>,
    pub serves: bool,
    /// Whether this node has ever observed it serving.
    pub has_served: bool,
    /// The last time that it had no fault.
    healthy_at: Instant,
    /// The time at which this kind of fault began.
    fault_since: Instant,
}

impl MemberHealth {
    pub fn has_lasting_fault(&self) -> bool {
        self.fault.is_some() && self.healthy_at.elapsed() >= GRACE_PERIOD
    }

    /// Returns the fault if it has lasted. Events use it, to leave out the steps of a recovery.
    pub fn stable_fault(&self) -> Option<&Fault> {
        self.fault.as_ref().filter(|_| self.fault_since.elapsed() >= GRACE_PERIOD)
    }

    /// Whether the cache lacks this copy.
    fn is_missing(&self) -> bool {
        match self.fault {
            None => false,
            Some(Fault::Parameters(_) | Fault::Stopped(_)) if !self.serves => true,
            Some(Fault::Parameters(_)) => false,
            Some(_) => self.has_lasting_fault() || !self.has_served,
        }
    }
}

/// The result of a poll for one member.
pub enum Observation<'a> {
    /// This node hasn't polled its host for long enough to tell.
    Unknown,
    HostUnreachable,
    /// It is None if the host doesn't report the member yet.
    Reported(Option<&'a Report>),
}

/// Whether a member serves its clients.
pub fn serves(engine: Engine, report: &Report) -> bool {
    report.is_running && (engine == Engine::Memcached || report.is_synced)
}

fn fault_of(engine: Engine, report: Option<&Report>) -> Option<Fault> {
    let Some(report) = report else { return Some(Fault::Stopped(None)) };
    let text = report.problem.as_deref().unwrap_or_default();
    if text.starts_with(problem::PARAMETERS) {
        Some(Fault::Parameters(text.to_owned()))
    } else if !report.is_running || text.starts_with(problem::UNRESPONSIVE) {
        Some(Fault::Stopped(report.problem.clone()))
    } else {
        (!serves(engine, report) || text.starts_with(problem::NOT_REPLICATING)).then_some(Fault::NotReplicating)
    }
}

/// The health of all members, by the cache's id and the member's number.
#[derive(Default)]
pub struct Health(BTreeMap<(String, u8), MemberHealth>);

impl Health {
    /// Also drops the members that no longer exist.
    pub fn update<'a>(
        &mut self,
        now: Instant,
        records: &[CacheRecord],
        observe: impl Fn(&CacheRecord, &Member) -> Observation<'a>,
    ) {
        let mut previous = std::mem::take(&mut self.0);
        for (record, member) in
            records.iter().flat_map(|record| record.members.iter().map(move |member| (record, member)))
        {
            let key = (record.id.clone(), member.n);
            let (fault, serves) = match observe(record, member) {
                Observation::Unknown => continue,
                Observation::HostUnreachable => (Some(Fault::HostUnreachable), false),
                Observation::Reported(report) => {
                    (fault_of(record.engine, report), report.is_some_and(|report| serves(record.engine, report)))
                }
            };
            let before = previous.remove(&key);
            let kind = |fault: &Option<Fault>| fault.as_ref().map(discriminant);
            let health = MemberHealth {
                has_served: serves || before.as_ref().is_some_and(|before| before.has_served),
                healthy_at: before.as_ref().filter(|_| fault.is_some()).map_or(now, |before| before.healthy_at),
                fault_since: before.filter(|before| kind(&before.fault) == kind(&fault)).map_or(now, |b| b.fault_since),
                fault,
                serves,
            };
            self.0.insert(key, health);
        }
    }

    pub fn of(&self, record: &CacheRecord, member: &Member) -> Option<MemberHealth> {
        self.0.get(&(record.id.clone(), member.n)).cloned()
    }
}

/// Returns the member's name in events and in `status`.
pub fn node_name(record: &CacheRecord, member: &Member) -> String {
    if record.is_replication_group { record.member_name(member.n) } else { record.node_id(member.n) }
}

impl Fault {
    /// Returns the text that follows the member's name in a sentence.
    pub fn description(&self, member: &Member) -> String {
        let host = &member.host;
        match self {
            Fault::HostUnreachable => format!("is down: its host {host} doesn't respond"),
            Fault::Stopped(None) => format!("is down: its server on {host} isn't running"),
            Fault::Stopped(Some(reason)) => format!("is down on {host}: {reason}"),
            Fault::Parameters(reason) => format!("has incompatible parameters: {reason}"),
            Fault::NotReplicating => "isn't replicating from its primary".to_owned(),
        }
    }

    /// Returns a sentence on how the member recovers.
    pub fn remedy(&self, engine: Engine) -> &'static str {
        match (self, engine) {
            (Fault::HostUnreachable, _) => "It recovers when the host runs again.",
            (Fault::Stopped(_), _) => {
                "It recovers when the cause is removed; RebootCacheCluster restarts a server that hangs."
            }
            (Fault::Parameters(_), Engine::Redis) => "Correct its parameter group.",
            (Fault::Parameters(_), Engine::Memcached) => "Correct its parameter group, then call RebootCacheCluster.",
            (Fault::NotReplicating, _) => "It catches up when the primary is reachable.",
        }
    }
}

/// Whether members were added so recently that one which has never served may still be starting.
pub async fn is_growing(ctx: &Context, record: &CacheRecord) -> bool {
    // A member whose age can't be read is reported rather than hidden.
    let Ok(owner) = ctx.meta.get(&record.owner, tokio::time::Instant::now() + READ_TIMEOUT).await else { return false };
    let config = owner.and_then(|owner| from_stored::<CacheConfig>(&owner.value).ok());
    // Without an owner it has just been deleted.
    config.is_none_or(|config| ctx.clock.unix_ms() - config.grown_unix_ms < CREATION_MS_MAX)
}

async fn degraded_cache(ctx: &Context, record: &CacheRecord) -> Option<String> {
    let (scope, kind, name) = owner_of(&record.owner).filter(|_| record.final_copy.is_none())?;
    let if_missing = |member| Some((member, ctx.hosts.health(record, member).filter(MemberHealth::is_missing)?));
    let mut missing: Vec<(&Member, MemberHealth)> = record.members.iter().filter_map(if_missing).collect();
    if missing.iter().any(|(_, health)| !health.has_served) && is_growing(ctx, record).await {
        missing.retain(|(_, health)| health.has_served);
    }
    let clause = |(member, health): (&Member, MemberHealth)| {
        Some(format!("node {} {}", node_name(record, member), health.fault?.description(member)))
    };
    let clauses: Vec<String> = missing.into_iter().filter_map(clause).collect();
    let label = if kind == GROUP { "Replication group" } else { "Cache cluster" };
    (!clauses.is_empty()).then(|| format!("{label} {name} of account {}: {}.", scope.account, clauses.join("; ")))
}

/// Returns a sentence for each cache or shard with a member that is down or not replicating. It calls no host, and
/// reads the control store only for members that this node has never observed serving.
#[boxed]
pub async fn degraded(ctx: &Context) -> Vec<String> {
    let records = ctx.hosts.records();
    join_all(records.iter().map(|record| degraded_cache(ctx, record))).await.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_follows_from_the_report() {
        let fault = |is_running, is_synced, problem: &str| {
            let problem = Some(problem.to_owned()).filter(|text| !text.is_empty());
            fault_of(Engine::Redis, Some(&Report { is_running, is_synced, problem, ..Report::default() }))
        };
        assert_eq!(fault(true, true, ""), None);
        assert_eq!(fault(true, true, "another shard takes no slots now"), None);
        assert_eq!(fault(true, false, ""), Some(Fault::NotReplicating));
        assert_eq!(fault(true, true, problem::NOT_REPLICATING), Some(Fault::NotReplicating));
        assert_eq!(fault(false, false, "no space"), Some(Fault::Stopped(Some("no space".to_owned()))));
        assert!(matches!(fault(true, true, problem::UNRESPONSIVE), Some(Fault::Stopped(_))));
        assert!(matches!(fault(true, true, problem::PARAMETERS), Some(Fault::Parameters(_))));
    }
}
