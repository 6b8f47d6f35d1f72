//! Polls the hosts of caches. After each poll the leader promotes replicas whose primary has failed, and completes
//! deletions that were waiting for a snapshot or for slots to migrate.

use super::report_events::{EventReporter, event_op};
use super::{delete_servers, read, read_shards, write};
use crate::health::Fault;
use crate::outages::previous_primary;
use crate::prelude::*;
use breakwater_cache_contract::copies::{CopyRecord, CopyState, copy_key};
use breakwater_cache_contract::servers::{self, CACHES};
use breakwater_failover::{Decision, DecisionDebouncer, decide};
use breakwater_resources::{Pass, Task, TaskError};
use std::time::Duration;

/// The interval while there are no caches.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

pub struct Reconcile(pub Arc<Context>);

/// What the leader remembers during one term.
#[derive(Default)]
pub struct LeaderState {
    term: Option<u64>,
    /// By the cache's id.
    debouncers: BTreeMap<String, DecisionDebouncer>,
    events: EventReporter,
}

impl Task for Reconcile {
    const NAME: &'static str = "elasticache.reconcile";
    const INTERVAL: Duration = Duration::from_millis(300);
    const RECORDS: &'static [&'static [u8]] = &[CACHES];
    /// Followers poll too: they serve routes and statuses, and a new leader must already know which hosts are
    /// unreachable. Polling and deciding are one task because the debouncers count each pass as a new poll.
    const LEADER_ONLY: bool = false;
    type State = LeaderState;

    async fn run_once(&self, pass: &Pass, state: &mut LeaderState) -> Result<(), TaskError> {
        let ctx = &*self.0;
        let entries = ctx.hosts.caches.scan_prefix(CACHES);
        if pass.leadership().is_leader() {
            ctx.hosts.endpoints.collect_garbage(&|id| ctx.hosts.caches.get(&servers::key(id)).is_some()).await?;
        }
        if entries.is_empty() {
            pass.run_again_in(IDLE_INTERVAL);
            return Ok(());
        }
        ctx.hosts.poll().await;
        let term = pass.leadership().0();
        if term != state.term {
            // Another leader may have reported events in the meantime.
            *state = LeaderState { term, ..LeaderState::default() };
        }
        for entry in &entries {
            if term.is_none() || pass.leadership().0() != term {
                break;
            }
            if let Some(servers) = pass.decode(entry) {
                pass.process("task.cache", (&entry.key, entry.mod_revision), reconcile(ctx, state, servers)).await;
            }
        }
        Ok(())
    }
}

async fn reconcile(ctx: &Context, state: &mut LeaderState, servers: Versioned<CacheRecord>) -> Result<(), TaskError> {
    let record = &servers.record;
    if record.shard.as_ref().is_some_and(|shard| shard.slots.is_empty()) && record.desired_slots == Some(vec![]) {
        return remove_shard(ctx, &servers).await;
    }
    match previous_primary(record, ctx.reconcile_outage(record).await?.as_ref()) {
        None => state.events.report_changes(ctx, record).await?,
        // In rehearsal mode, the failover completes when its outage ends.
        Some(primary) => {
            let mut published = record.clone();
            published.group.primary = primary;
            state.events.report_changes(ctx, &published).await?;
        }
    }
    state.events.report_faults(ctx, record).await?;
    // While the final snapshot is pending, a failover may be needed before it can be created.
    if cancel_failover(ctx, &servers).await? || finish_deletion(ctx, &servers).await? {
        return Ok(());
    }
    fail_over(ctx, state, servers).await
}

/// Replaces the record, unless it has changed, and records an event with it.
async fn replace(ctx: &Context, old: &Versioned<CacheRecord>, new: &CacheRecord, event: &str) -> Result<(), TaskError> {
    let mut ops = vec![put(old.key.clone(), new)?];
    ops.extend(event_op(ctx, new, event)?);
    write(ctx, vec![old.unchanged()], ops).await.map(drop)
}

/// Deletes a shard whose slots have all migrated.
async fn remove_shard(ctx: &Context, servers: &Versioned<CacheRecord>) -> Result<(), TaskError> {
    let Some(mut owner) = read::<CacheConfig>(ctx, &servers.record.owner).await? else { return Ok(()) };
    owner.record.shards.retain(|n| *n != servers.record.node_group());
    let mut ops = delete_servers(servers);
    ops.push(owner.put()?);
    if write(ctx, vec![servers.unchanged(), owner.unchanged()], ops).await? {
        tracing::info!(cache = servers.record.id, "removed shard after migrating its slots");
    }
    Ok(())
}

/// Cancels a requested failover whose target is removed or down. Otherwise the cache would stay `modifying`, and its
/// primary would keep dropping its standby to make room for the target. Returns whether it tried to change the record.
async fn cancel_failover(ctx: &Context, servers: &Versioned<CacheRecord>) -> Result<bool, TaskError> {
    let record = &servers.record;
    let Some(target) = record.requested_primary.filter(|n| *n != record.group.primary) else { return Ok(false) };
    let is_down = |member| {
        let Some(health) = ctx.hosts.health(record, member) else { return false };
        matches!(health.stable_fault(), Some(Fault::HostUnreachable | Fault::Stopped(Some(_))))
    };
    if !record.member(target).is_none_or(is_down) {
        return Ok(false);
    }
    let message =
        format!("Failover to replica node {} cancelled: the node is down or removed", record.member_name(target));
    replace(ctx, servers, &CacheRecord { requested_primary: None, role_change: None, ..record.clone() }, &message)
        .await
        .map(|()| true)
}

/// Deletes a cache once its final snapshot is complete, and cancels the deletion if the snapshot has failed. Returns
/// whether it tried to change the record.
async fn finish_deletion(ctx: &Context, servers: &Versioned<CacheRecord>) -> Result<bool, TaskError> {
    let record = &servers.record;
    if record.final_copy.is_none() {
        return Ok(false);
    }
    let Some(owner) = read::<CacheConfig>(ctx, &record.owner).await? else { return Ok(false) };
    let Some(shards) = read_shards(ctx, &owner.record).await? else { return Ok(false) };
    // The first shard acts for all. Its revision shows that they were read during the same deletion.
    if shards.first().is_none_or(|first| first.key != servers.key || first.revision != servers.revision) {
        return Ok(false);
    }
    let mut is_complete = true;
    for shard in &shards {
        let Some(copy) = &shard.record.final_copy else { return Ok(false) };
        match read::<CopyRecord>(ctx, &copy_key(copy)).await?.map(|copy| copy.record.state) {
            Some(CopyState::Requested) => return Ok(false),
            Some(CopyState::Complete(_)) => {}
            Some(CopyState::Failed(_)) | None => is_complete = false,
        }
    }
    let mut ops = Vec::new();
    if is_complete {
        ops.extend(shards.iter().flat_map(delete_servers).chain([owner.delete()]));
        ops.extend(event_op(ctx, record, "Deleted")?);
    } else {
        tracing::error!(cache = record.id, "failed to create final snapshot, cancelling deletion");
        for shard in &shards {
            ops.push(put(shard.key.clone(), &CacheRecord { final_copy: None, ..shard.record.clone() })?);
        }
        let message = "Not deleted: the final snapshot failed. Delete it again, with or without a final snapshot.";
        ops.extend(event_op(ctx, record, message)?);
    }
    write(ctx, shards.iter().map(Versioned::unchanged).collect(), ops).await.map(|_| true)
}

/// Promotes the standby if the primary has failed, and drops the standby if that has failed.
async fn fail_over(
    ctx: &Context,
    state: &mut LeaderState,
    mut servers: Versioned<CacheRecord>,
) -> Result<(), TaskError> {
    let record = &servers.record;
    let Some((primary, standby)) = ctx.hosts.primary_and_standby(record) else { return Ok(()) };
    let decision = decide(&record.group, primary, standby, false);
    let (group, action) = match state.debouncers.entry(record.id.clone()).or_default().confirm(decision, 1) {
        Decision::NoChange => return Ok(()),
        Decision::DropStandby => (record.group.without_standby(), "dropped unavailable standby of cache"),
        // Without automatic failover, only a request promotes the standby. A primary that is down can't do so itself.
        Decision::Promote if !record.automatic_failover && record.requested_primary.is_none() => return Ok(()),
        Decision::Promote => match record.group.promote_standby() {
            Some(group) => (group, "promoting standby of cache"),
            None => return Ok(()),
        },
    };
    servers.record.group = group;
    if write(ctx, vec![servers.unchanged()], vec![servers.put()?]).await? {
        let CacheRecord { id, group, .. } = &servers.record;
        tracing::info!(cache = id, generation = group.generation, primary = group.primary, "{action}");
    }
    Ok(())
}
