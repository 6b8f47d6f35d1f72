//! What the control node that leads does about caches without being asked: it lets replicas take over from a host that is away, and
//! forgets the servers of what is deleted.

use crate::context::Context;
use crate::events::{between, owner_of, source_type};
use crate::health::{Fault, is_growing, node_name};
use crate::hosts::seen;
use crate::prelude::*;
use breakwater_build::boxed;
use breakwater_cache_contract::copies::{CopyRecord, CopyState, copy_key};
use breakwater_cache_contract::servers::{CACHES, number_key};
use breakwater_failover::{Decision, DecisionDebouncer, decide};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Entry, MetaError, Txn};
use breakwater_resources::{crash_guard, event};
use std::mem::{Discriminant, discriminant};
use std::time::Duration;
use tokio::time::Instant;

const EVERY: Duration = Duration::from_millis(300);
/// Where there are no caches.
const IDLE: Duration = Duration::from_secs(1);
const ATTEMPT: Duration = Duration::from_secs(5);
/// How often caches are looked for whose owner is gone, as with its account.
const OWNERS_EVERY: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Known {
    decided: BTreeMap<String, DecisionDebouncer>,
    /// How each cache was when it was last not moving.
    caches: BTreeMap<String, CacheRecord>,
    /// The faults that events have reported, by the cache's id and the member's number.
    faults: BTreeMap<(String, u8), Discriminant<Fault>>,
}

/// An event of a cache, for a transaction. Nothing where its owner's key is malformed.
fn cache_event(ctx: &Context, record: &CacheRecord, message: String) -> Result<Vec<Op>, MetaError> {
    let Some((scope, kind, name)) = owner_of(&record.owner) else { return Ok(Vec::new()) };
    let op = event("elasticache", &scope, ctx.clock.unix_ms(), name, (source_type(kind), message));
    Ok(vec![op.map_err(|e| MetaError::Invalid(e.to_string()))?])
}

/// Records an event when a member gets a fault, and another when it has recovered.
async fn report_faults(ctx: &Context, known: &mut Known, record: &CacheRecord) -> Result<(), MetaError> {
    known.faults.retain(|(id, n), _| *id != record.id || record.member(*n).is_some());
    for member in &record.members {
        let Some(health) = ctx.hosts.health(record, member) else { continue };
        let (key, node) = ((record.id.clone(), member.n), node_name(record, member));
        let reported = known.faults.get(&key).copied();
        let message = match health.stable_fault() {
            Some(fault) if reported != Some(discriminant(fault)) => {
                let may_be_starting =
                    !health.has_served && matches!(fault, Fault::Stopped(None) | Fault::NotReplicating);
                if may_be_starting && is_growing(ctx, record).await {
                    continue;
                }
                format!("Cache node {node} {}. {}", fault.description(member), fault.remedy(record.engine))
            }
            None if reported.is_some() && health.fault.is_none() => format!("Finished recovery for cache node {node}"),
            _ => continue,
        };
        let success = cache_event(ctx, record, message)?;
        ctx.meta.txn(Txn { success, ..Txn::default() }, Instant::now() + ATTEMPT).await?;
        match &health.fault {
            Some(fault) => known.faults.insert(key, discriminant(fault)),
            None => known.faults.remove(&key),
        };
    }
    Ok(())
}

/// Cancels a requested failover whose target is removed or down. The cache would stay `modifying`, and its primary would keep
/// dropping its standby to make room for the target. True where the record was to be changed.
async fn cancel_failover(ctx: &Context, entry: &Entry, record: &CacheRecord) -> Result<bool, MetaError> {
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
    let mut ops = cache_event(ctx, record, message)?;
    let value = to_stored(&CacheRecord { requested_primary: None, ..record.clone() }).map_err(MetaError::Invalid)?;
    ops.push(Op::put(entry.key.to_vec(), value));
    change(ctx, entry, ops).await.map(|_| true)
}

/// Notes what has happened to a cache since the last look.
async fn tell(ctx: &Context, known: &mut Known, record: &CacheRecord) -> Result<(), MetaError> {
    if record.group.is_promoting || known.caches.get(&record.id) == Some(record) {
        return Ok(());
    }
    let told = known.caches.get(&record.id).map(|before| between(before, record)).unwrap_or_default();
    if let Some((scope, kind, name)) = owner_of(&record.owner).filter(|_| !told.is_empty()) {
        let now = ctx.clock.unix_ms();
        let events = told.into_iter().map(|one| event("elasticache", &scope, now, name, (source_type(kind), one)));
        let success = events.collect::<Result<Vec<Op>, _>>().map_err(|e| MetaError::Invalid(e.to_string()))?;
        ctx.meta.txn(Txn { success, ..Txn::default() }, Instant::now() + ATTEMPT).await?;
    }
    known.caches.insert(record.id.clone(), record.clone());
    Ok(())
}

/// Of a cache that is to be deleted after its last snapshot. Without that it stays. False while that is being made.
async fn end(ctx: &Context, entry: &Entry, mut record: CacheRecord, copy: &str) -> Result<bool, MetaError> {
    let copy = ctx.meta.get(&copy_key(copy), Instant::now() + ATTEMPT).await?;
    let copy = copy.map(|copy| from_stored::<CopyRecord>(&copy.value)).transpose().map_err(MetaError::Invalid)?;
    let ops = match copy.map(|copy| copy.state) {
        Some(CopyState::Requested) => return Ok(false),
        Some(CopyState::Complete(_)) => {
            let keys = [entry.key.to_vec(), record.owner.clone(), number_key(record.number)];
            let mut ops = keys.map(|key| Op::Delete { key }).to_vec();
            if let Some((scope, kind, name)) = owner_of(&record.owner) {
                let gone = (source_type(kind), "Deleted".to_owned());
                let told = event("elasticache", &scope, ctx.clock.unix_ms(), name, gone);
                ops.push(told.map_err(|e| MetaError::Invalid(e.to_string()))?);
            }
            ops
        }
        Some(CopyState::Failed(_)) | None => {
            tracing::error!(cache = record.id, "a cache isn't deleted: its final snapshot can't be made");
            record.final_copy = None;
            let message = "Not deleted: the final snapshot failed. Delete it again, with or without a final snapshot.";
            let mut ops = cache_event(ctx, &record, message.to_owned())?;
            ops.push(Op::put(entry.key.to_vec(), to_stored(&record).map_err(MetaError::Invalid)?));
            ops
        }
    };
    change(ctx, entry, ops).await.map(|_| true)
}

/// Of a shard whose slots have all moved to others.
async fn remove_shard(ctx: &Context, entry: &Entry, record: &CacheRecord) -> Result<(), MetaError> {
    let Some(owner) = ctx.meta.get(&record.owner, Instant::now() + ATTEMPT).await? else { return Ok(()) };
    let mut set: CacheSet = from_stored(&owner.value).map_err(MetaError::Invalid)?;
    set.shards.retain(|n| *n != record.node_group());
    let compares = [entry, &owner].map(|entry| Compare::ModRevision(entry.key.to_vec(), entry.mod_revision)).to_vec();
    let success = vec![
        Op::Delete { key: entry.key.to_vec() },
        Op::Delete { key: number_key(record.number) },
        Op::put(owner.key.to_vec(), to_stored(&set).map_err(MetaError::Invalid)?),
    ];
    if ctx.meta.txn(Txn { compares, success, failure: vec![] }, Instant::now() + ATTEMPT).await?.succeeded {
        tracing::info!(cache = record.id, "a shard is removed: all its slots have moved");
    }
    Ok(())
}

/// Runs on every control node: each knows the hosts, and the one that leads acts.
#[boxed]
pub async fn keep(ctx: Arc<Context>, leads: Arc<dyn Fn() -> bool + Send + Sync>) {
    let (mut known, mut owners) = (Known::default(), Instant::now());
    loop {
        let entries = ctx.hosts.caches.scan_prefix(CACHES);
        if entries.is_empty() {
            tokio::time::sleep(IDLE).await;
            continue;
        }
        ctx.hosts.look().await;
        if !leads() {
            // Another node tells what happens meanwhile.
            known = Known::default();
        }
        let looks_for_owners = owners.elapsed() > OWNERS_EVERY;
        if looks_for_owners {
            owners = Instant::now();
        }
        for entry in entries.iter().filter(|_| leads()) {
            let done = match from_stored::<CacheRecord>(&entry.value) {
                Ok(record) => {
                    let reconciling = tend(&ctx, &mut known, entry, record, looks_for_owners);
                    crash_guard::run("task.cache", &entry.key, entry.mod_revision, reconciling).await.unwrap_or(Ok(()))
                }
                Err(e) => Err(MetaError::Invalid(e)),
            };
            if let Err(e) = done {
                tracing::warn!(error = %e, "a cache could not be looked after; it is tried again");
            }
        }
        tokio::time::sleep(EVERY).await;
    }
}

async fn change(ctx: &Context, entry: &Entry, success: Vec<Op>) -> Result<bool, MetaError> {
    let compares = vec![Compare::ModRevision(entry.key.to_vec(), entry.mod_revision)];
    let txn = Txn { compares, success, failure: vec![] };
    Ok(ctx.meta.txn(txn, Instant::now() + ATTEMPT).await?.succeeded)
}

async fn tend(
    ctx: &Context,
    known: &mut Known,
    entry: &Entry,
    mut record: CacheRecord,
    looks_for_owner: bool,
) -> Result<(), MetaError> {
    if looks_for_owner {
        let owner = ctx.meta.get(&record.owner, Instant::now() + ATTEMPT).await?;
        // A newtype is stored as what is in it. Another cache may have the same name since an account was deleted and made again.
        let owner = owner.map(|owner| from_stored::<CacheSet>(&owner.value)).transpose().map_err(MetaError::Invalid)?;
        if owner.is_none_or(|owner| !owner.server_ids().contains(&record.id)) {
            let keys = [entry.key.to_vec(), number_key(record.number)];
            return change(ctx, entry, keys.map(|key| Op::Delete { key }).to_vec()).await.map(|_| ());
        }
    }
    if record.shard.as_ref().is_some_and(|shard| shard.slots.is_empty()) && record.desired_slots == Some(vec![]) {
        return remove_shard(ctx, entry, &record).await;
    }
    tell(ctx, known, &record).await?;
    report_faults(ctx, known, &record).await?;
    if cancel_failover(ctx, entry, &record).await? {
        return Ok(());
    }
    // A replica may have to take over before the snapshot can be made.
    if let Some(copy) = record.final_copy.clone()
        && end(ctx, entry, record.clone(), &copy).await?
    {
        return Ok(());
    }
    let host_of = |n: u8| record.member(n).map(|member| member.host.clone());
    let standby = record.group.standby.and_then(|n| Some((n, host_of(n)?)));
    let (Some((standby, its_host)), Some(host)) = (standby, host_of(record.group.primary)) else { return Ok(()) };
    let (primary, other) = {
        let (heard, now) = (ctx.hosts.heard.lock(), std::time::Instant::now());
        let primary = heard.server_state(now, &host, |answer| seen(answer, &record, record.group.primary));
        (primary, heard.server_state(now, &its_host, |answer| seen(answer, &record, standby)))
    };
    let (Some(primary), Some(other)) = (primary, other) else { return Ok(()) };
    let decision = decide(&record.group, primary, other, false);
    let decision = known.decided.entry(record.id.clone()).or_default().confirm(decision, 1);
    let (group, what) = match decision {
        Decision::NoChange => return Ok(()),
        Decision::DropStandby => (record.group.without_standby(), "a cache goes on without its standby"),
        // Without automatic failover the user asks for it, and a primary that is down can't hand over.
        Decision::Promote if !record.automatic_failover && record.requested_primary.is_none() => return Ok(()),
        Decision::Promote => match record.group.promote_standby() {
            Some(group) => (group, "a replica takes over"),
            None => return Ok(()),
        },
    };
    record.group = group;
    let value = to_stored(&record).map_err(MetaError::Invalid)?;
    if change(ctx, entry, vec![Op::put(entry.key.to_vec(), value)]).await? {
        tracing::info!(cache = record.id, generation = record.group.generation, primary = record.group.primary, what);
    }
    Ok(())
}
