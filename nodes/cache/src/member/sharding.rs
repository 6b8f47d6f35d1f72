//! A server of a shard, among those of its cluster: they find each other here, and each slot has the server that the records say.

use super::{FAILURES_MAX, Member, Role};
use crate::cluster::{self, Begins, Known, Peer};
use breakwater_cache_contract::servers::CacheRecord;
use breakwater_cache_contract::shards::{Range, Shard, expand, server_id};
use breakwater_supervisor::Programs;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Redis has a primary answer clients two seconds after its start.
const READY_MAX: Duration = Duration::from_secs(5);
const READY_EVERY: Duration = Duration::from_millis(50);
/// Redis numbers claims of slots one by one, from the highest number that it has seen. The store's revision rises with each takeover and
/// with some slots that move, so a server that starts by a newer record comes after all claims before that.
const EPOCHS_OF_A_REVISION: u64 = 1 << 16;

impl Member {
    /// All of the cluster, with the shard that each is of.
    pub(super) fn servers(&self, cluster: &str) -> Vec<(CacheRecord, Shard)> {
        let records = self.host.caches.all().into_iter();
        let shards = records.filter_map(|record| record.shard.clone().map(|shard| (record, shard)));
        shards.filter(|(_, shard)| shard.cluster == cluster).collect()
    }

    /// Those whose hosts are known, each with the slots that it has as a primary.
    fn peers(&self, servers: &[(CacheRecord, Shard)]) -> Vec<(Peer, Vec<Range>)> {
        let of = |(record, shard): &(CacheRecord, Shard)| {
            let peer = |n| {
                Some((
                    self.peer(record, shard, n)?,
                    if n == record.group.primary { shard.slots.clone() } else { vec![] },
                ))
            };
            record.members.iter().filter_map(|member| peer(member.n)).collect::<Vec<_>>()
        };
        servers.iter().flat_map(of).collect()
    }

    pub(super) fn peer(&self, record: &CacheRecord, shard: &Shard, n: u8) -> Option<Peer> {
        Some(Peer::new(record, shard, n, self.host.peers.address(&record.member(n)?.host)?))
    }

    /// What a server in cluster mode finds when it starts. Nothing without that.
    pub(super) fn write_cluster(&self, programs: &Programs, record: &CacheRecord) -> Result<(), String> {
        let Some(shard) = &record.shard else { return Ok(()) };
        let me = Peer::new(record, shard, self.key.1, self.host.address);
        let (revision, _) = self.known()?.ok_or("its record is gone")?;
        let others = self.peers(&self.servers(&shard.cluster)).into_iter().filter(|(peer, _)| peer.id != me.id);
        let primary = server_id(shard, record.group.primary);
        let begins = match primary == me.id {
            true => {
                let epoch = revision * EPOCHS_OF_A_REVISION + u64::from(shard.n);
                Begins::Leading { epoch, slots: &shard.slots }
            }
            false => Begins::Following(&primary),
        };
        let text = cluster::nodes(&me, begins, &others.collect::<Vec<_>>());
        programs.write(&self.folder, cluster::NODES, text.as_bytes()).map_err(|e| e.to_string())
    }

    /// Clients wait for a primary that has just started, instead of being refused.
    pub(super) async fn await_cluster(&self, record: &CacheRecord) {
        let until = Instant::now() + READY_MAX;
        while record.shard.is_some() && Instant::now() < until {
            let Ok(session) = self.session() else { return };
            if session.cluster_is_ready().await == Ok(true) {
                return;
            }
            tokio::time::sleep(READY_EVERY).await;
        }
    }

    /// False where the server has to start again, without what it has.
    pub(super) async fn follow_in_cluster(&mut self, primary: &str) -> Result<bool, String> {
        let session = self.session()?;
        let follows = |known: &Known| known.is_me && known.follows.as_deref() == Some(primary);
        // Redis follows by itself who took the slots of the former primary, or its own.
        let done = match session.cluster().await?.iter().any(follows) {
            true => Ok(()),
            false => session.follow_in_cluster(primary).await,
        };
        match done {
            Ok(()) => self.failures = 0,
            Err(_) if self.failures >= FAILURES_MAX => {
                self.end().await;
                return Ok(false);
            }
            Err(why) => {
                self.failures += 1;
                return Err(format!("it can't follow another server yet: {why}"));
            }
        }
        Ok(true)
    }

    /// From a replica to the primary of its shard.
    pub(super) async fn take_over(&mut self, shard: &Shard) -> Result<(), String> {
        // What it lacks it claims at once.
        self.met = None;
        let session = self.session()?;
        let known = session.cluster().await?;
        let Some(former) = known.iter().find(|one| one.is_me).and_then(|me| me.follows.as_ref()) else {
            // An attempt before got that far.
            return Ok(());
        };
        // It gets all slots that it believes the former primary to have. Another shard would delete the keys of those that it has.
        let has = known.iter().find(|one| one.id == *former).map(|one| &one.slots[..]).unwrap_or_default();
        match expand(has).any(|slot| !shard.slots.iter().any(|(first, last)| (*first..=*last).contains(&slot))) {
            true => Err("it hasn't heard yet that slots of its shard have moved to another one".to_owned()),
            false => session.take_over().await,
        }
    }

    /// Has the server know all others and none that is gone, and a primary have its slots.
    pub(super) async fn keep_in_cluster(&mut self, record: &CacheRecord) -> Result<(), String> {
        let Some(shard) = &record.shard else { return Ok(()) };
        if self.met.is_some_and(|at| at.elapsed() < LOOK_EVERY) {
            return Ok(());
        }
        self.met = Some(Instant::now());
        let (session, servers) = (self.session()?, self.servers(&shard.cluster));
        let known = session.cluster().await?;
        if matches!(self.role, Role::Follows { .. }) && known.iter().any(|one| one.is_me && one.has_open_slots) {
            // A replica can't close them, and wouldn't learn any more who has them.
            self.end().await;
            return Err("it led while slots moved, and starts again".to_owned());
        }
        for (peer, _) in self.peers(&servers) {
            if !known.iter().any(|one| one.id == peer.id) {
                session.meet(&peer).await?;
            }
        }
        let ids = |(record, shard): &(CacheRecord, Shard)| {
            record.members.iter().map(|member| server_id(shard, member.n)).collect::<Vec<_>>()
        };
        let all: BTreeSet<String> = servers.iter().flat_map(ids).collect();
        for gone in known.iter().filter(|one| !one.is_me && !one.is_new && !all.contains(&one.id)) {
            if let Err(why) = session.leave_out(&gone.id).await {
                // A replica's own primary has to be replaced first.
                tracing::debug!(cache = self.key.0, member = self.key.1, why, "a removed server is still known");
            }
        }
        let Role::Leads { gate, .. } = &self.role else { return Ok(()) };
        let missing = cluster::missing(&shard.slots, &known);
        // Only a primary gives slots away: as long as nobody can take over from it, its record has no older ones.
        if !missing.is_empty() && gate.is_open() {
            let other = known.iter().find(|one| !one.is_me && !one.is_new && one.follows.is_none());
            let other = other.map(|one| one.id.as_str());
            session.claim(&server_id(shard, self.key.1), &missing, other, gate).await?;
            tracing::info!(
                cache = self.key.0,
                member = self.key.1,
                slots = missing.len(),
                "a primary claims its slots"
            );
        }
        Ok(())
    }
}
