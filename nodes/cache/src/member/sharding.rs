//! Keeps a server's view of its Redis cluster in line with the records: its peers, and the owner of each slot.

use super::{FAILURES_MAX, Key, Member, Role};
use crate::cluster::{self, ClusterNode, InitialRole, Peer};
use crate::error::CacheError;
use crate::introductions::Action;
use breakwater_cache_contract::servers::{CacheRecord, NodeRequest, NodeResponse};
use breakwater_cache_contract::shards::{Range, Shard, expand, server_id};
use breakwater_supervisor::{Programs, Timeout};
use breakwater_types::NodeName;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

const CLUSTER_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const REPORTS_TIMEOUT: Duration = Duration::from_millis(400);
/// A Redis primary serves clients two seconds after its start.
const READY_TIMEOUT: Duration = Duration::from_secs(5);
const READY_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Redis gives each slot claim the epoch after the highest that it has seen. The store's revision increases with each
/// failover and each batch of migrated slots, so a server that starts from a newer record supersedes all earlier
/// claims.
const EPOCHS_PER_REVISION: u64 = 1 << 16;

impl Member {
    /// The records of all shards of a cluster.
    pub(super) fn shards_of(&self, cluster: &str) -> Vec<(CacheRecord, Shard)> {
        let records = self.host.caches.all().into_iter();
        let shards = records.filter_map(|record| record.shard.clone().map(|shard| (record, shard)));
        shards.filter(|(_, shard)| shard.cluster == cluster).collect()
    }

    /// The servers whose hosts have an address, each with its slots if it is a primary.
    fn peers(&self, shards: &[(CacheRecord, Shard)]) -> Vec<(Peer, Vec<Range>)> {
        let members_of = |(record, shard): &(CacheRecord, Shard)| {
            let peer = |n| {
                Some((
                    self.peer(record, shard, n)?,
                    if n == record.group.primary { shard.slots.clone() } else { vec![] },
                ))
            };
            record.members.iter().filter_map(|member| peer(member.n)).collect::<Vec<_>>()
        };
        shards.iter().flat_map(members_of).collect()
    }

    pub(super) fn peer(&self, record: &CacheRecord, shard: &Shard, n: u8) -> Option<Peer> {
        Some(Peer::new(record, shard, n, self.host.peers.address(&record.member(n)?.host)?))
    }

    /// Writes the cluster's topology for a server that is about to start. Does nothing without cluster mode.
    pub(super) fn write_cluster(&self, programs: &Programs, record: &CacheRecord) -> Result<(), CacheError> {
        let Some(shard) = &record.shard else { return Ok(()) };
        let me = Peer::new(record, shard, self.key.1, self.host.address);
        let (revision, _) = self.record()?.ok_or(CacheError::CacheNotFound)?;
        let others = self.peers(&self.shards_of(&shard.cluster)).into_iter().filter(|(peer, _)| peer.id != me.id);
        let primary = server_id(shard, record.group.primary);
        let initial_role = match primary == me.id {
            true => {
                let epoch = revision * EPOCHS_PER_REVISION + u64::from(shard.n);
                InitialRole::Primary { epoch, slots: &shard.slots }
            }
            false => InitialRole::ReplicaOf(&primary),
        };
        let text = cluster::nodes(&me, initial_role, &others.collect::<Vec<_>>());
        Ok(programs.write(&self.folder, cluster::NODES, text.as_bytes())?)
    }

    /// Waits until a newly started primary serves its slots, so that clients are delayed instead of rejected.
    pub(super) async fn await_cluster(&self, record: &CacheRecord) {
        let mut timeout = Timeout::for_response(READY_TIMEOUT, self.server_pid());
        while record.shard.is_some() && !timeout.has_expired() {
            let Ok(session) = self.session() else { return };
            if matches!(session.cluster_is_ready().await, Ok(true)) {
                return;
            }
            tokio::time::sleep(READY_POLL_INTERVAL).await;
        }
    }

    /// Makes the server a replica of `primary`. Returns false if it was killed instead, to restart without its data.
    pub(super) async fn replicate_in_cluster(&mut self, primary: &str) -> Result<bool, CacheError> {
        let session = self.session()?;
        let is_replicating = |node: &ClusterNode| node.is_me && node.replica_of.as_deref() == Some(primary);
        // Redis by itself replicates the server that took over its own slots or its previous primary's.
        let done = match session.cluster().await?.iter().any(is_replicating) {
            true => Ok(()),
            false => session.replicate_in_cluster(primary).await,
        };
        match done {
            Ok(()) => self.failures = 0,
            Err(_) if self.failures >= FAILURES_MAX => {
                self.kill().await;
                return Ok(false);
            }
            Err(error) => {
                self.failures += 1;
                return Err(CacheError::context("failed to replicate the primary", error));
            }
        }
        Ok(true)
    }

    /// Promotes this replica to the primary of its shard.
    pub(super) async fn promote_in_cluster(&mut self, shard: &Shard) -> Result<(), CacheError> {
        // The next step claims any missing slots without delay.
        self.last_cluster_check = None;
        let session = self.session()?;
        let nodes = session.cluster().await?;
        let Some(previous) = nodes.iter().find(|node| node.is_me).and_then(|me| me.replica_of.as_ref()) else {
            // An earlier attempt has already promoted the server.
            return Ok(());
        };
        // The server takes over every slot that it believes the previous primary to own. If another shard owns one of
        // them by now, that shard would delete the slot's keys.
        let owned = nodes.iter().find(|node| node.id == *previous).map(|node| &node.slots[..]).unwrap_or_default();
        match expand(owned).any(|slot| !shard.slots.iter().any(|(first, last)| (*first..=*last).contains(&slot))) {
            true => Err(CacheError::NotReady("the server hasn't yet learned that slots have moved to another shard")),
            false => session.promote_in_cluster().await,
        }
    }

    /// Returns those of the servers with these ids that their hosts report as running.
    async fn running_peers(&self, shards: &[(CacheRecord, Shard)], ids: &BTreeSet<String>) -> BTreeSet<String> {
        let mut by_host: BTreeMap<NodeName, Vec<(Key, String)>> = BTreeMap::new();
        for (record, shard) in shards {
            for member in &record.members {
                let id = server_id(shard, member.n);
                if ids.contains(&id) {
                    by_host.entry(member.host.clone()).or_default().push(((record.id.clone(), member.n), id));
                }
            }
        }
        let mut calls = Vec::new();
        for (host, servers) in by_host {
            calls.push(self.running_on(host, servers));
        }
        join_all(calls).await.into_iter().flatten().collect()
    }

    /// The same for one host. `servers` has the member and the id of each.
    async fn running_on(&self, host: NodeName, servers: Vec<(Key, String)>) -> Vec<String> {
        let response = self.host.peers.call(&host, &NodeRequest::Reports, REPORTS_TIMEOUT).await;
        let Ok(NodeResponse::Reports { reports, .. }) = response else { return Vec::new() };
        let is_running = |key: &Key| reports.iter().any(|one| one.id == key.0 && one.n == key.1 && one.is_running);
        servers.into_iter().filter_map(|(key, id)| is_running(&key).then_some(id)).collect()
    }

    /// Introduces the server to its peers, removes deleted ones, and has a primary claim its slots.
    pub(super) async fn reconcile_cluster(&mut self, record: &CacheRecord) -> Result<(), CacheError> {
        let Some(shard) = &record.shard else { return Ok(()) };
        if self.last_cluster_check.is_some_and(|at| at.elapsed() < CLUSTER_CHECK_INTERVAL) {
            return Ok(());
        }
        self.last_cluster_check = Some(Instant::now());
        let (session, shards) = (self.session()?, self.shards_of(&shard.cluster));
        let nodes = session.cluster().await?;
        if matches!(self.role, Role::Replica { .. })
            && nodes.iter().any(|node| node.is_me && node.has_open_slots)
            && !session.replicates_slots().await?
        {
            // Redis's replica can't close migrating slots, and would never learn their new owner.
            self.kill().await;
            return Err(CacheError::NotReady("restarting a previous primary that has an unfinished slot migration"));
        }
        let one_way = session.one_way_links().await?;
        let peers: Vec<Peer> = self.peers(&shards).into_iter().map(|(peer, _)| peer).collect();
        let plan = self.introductions.plan(&peers, &nodes, &one_way, Instant::now());
        let running = self.running_peers(&shards, &plan.unconfirmed()).await;
        let session = self.session()?;
        for action in plan.actions(&running) {
            match action {
                Action::Meet(peer) => session.meet(peer).await?,
                Action::Forget(id) => match session.forget_node(id).await {
                    // The handshake has ended meanwhile.
                    Err(CacheError::CommandRejected(_)) => {}
                    result => result?,
                },
            }
        }
        let ids = |(record, shard): &(CacheRecord, Shard)| {
            record.members.iter().map(|member| server_id(shard, member.n)).collect::<Vec<_>>()
        };
        let all: BTreeSet<String> = shards.iter().flat_map(ids).collect();
        for gone in nodes.iter().filter(|node| !node.is_me && !node.is_handshaking && !all.contains(&node.id)) {
            if let Err(error) = session.forget_node(&gone.id).await {
                // A replica's own primary has to be replaced first.
                tracing::debug!(
                    cache = self.key.0,
                    member = self.key.1,
                    %error,
                    "failed to remove a deleted node from the cluster, will retry"
                );
            }
        }
        let Role::Primary { fence, .. } = &self.role else { return Ok(()) };
        let missing = cluster::missing(&shard.slots, &nodes);
        // Only the primary migrates slots away, so its record can't list stale ones while its fence is open.
        if !missing.is_empty() && fence.is_open() {
            let other = nodes.iter().find(|node| !node.is_me && !node.is_handshaking && node.replica_of.is_none());
            let other = other.map(|node| node.id.as_str());
            session.claim(&server_id(shard, self.key.1), &missing, other, fence).await?;
            tracing::info!(cache = self.key.0, member = self.key.1, slots = missing.len(), "claimed missing slots");
        }
        Ok(())
    }
}
