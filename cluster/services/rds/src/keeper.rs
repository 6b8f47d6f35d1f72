//! What the control node that leads does about databases without being asked: it lets standbys take over, and forgets what is deleted.

use crate::backups::is_kept;
use crate::context::Context;
use crate::events::{between, owner_of};
use crate::health::{Debounce, Server, observe};
use crate::hosts::Host;
use crate::record::InstanceRecord;
use crate::subscriptions::{Told, notices};
use breakwater_build::boxed;
use breakwater_failover::{Decision, DecisionDebouncer, Group, HostReports, ServerState, decide};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, Entry, MetaError, Op, Txn};
use breakwater_resources::{crash_guard, event};
use breakwater_sql_contract::{DatabaseRecord, FaultKind, PREFIX, Role, backup_key, number_key};
use breakwater_types::formats::RECOVERY;
use breakwater_types::{NodeName, Scope};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const EVERY: Duration = Duration::from_millis(300);
/// Where there are no databases.
const IDLE: Duration = Duration::from_secs(1);
const ATTEMPT: Duration = Duration::from_secs(5);
/// How often in a row the same has to be seen of a primary that is being started.
const STARTING_MIN: u32 = 20;
/// How often databases are looked for whose instance is gone, as with its account.
const OWNERS_EVERY: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Known {
    heard: HostReports<NodeName, Host>,
    /// When the hosts were last polled.
    polled: Option<std::time::Instant>,
    decided: BTreeMap<String, DecisionDebouncer>,
    faults: BTreeMap<String, Debounce>,
    /// How each database was, and since when it moves to another primary.
    databases: BTreeMap<String, (DatabaseRecord, Option<Instant>)>,
}

impl Known {
    /// None until the host has had time to respond.
    fn server(&self, node: &NodeName, id: &str) -> Option<Server<'_>> {
        match self.heard.recent(self.polled?, node) {
            Ok(host) => Some(Server::Reported(host.reports.iter().find(|report| report.id == id))),
            Err(is_unreachable) => is_unreachable.then_some(Server::Unreachable),
        }
    }

    fn seen(&self, now: Instant, node: &NodeName, record: &DatabaseRecord) -> Option<ServerState> {
        self.heard.server_state(now.into_std(), node, |host| {
            let report = host.reports.iter().find(|report| report.id == record.id && report.is_running);
            match report.map(|report| (report.role, report)) {
                Some((Role::Primary, report)) if report.generation == record.group.generation => ServerState::Primary,
                Some((Role::Replica, report)) => ServerState::Replica { reaches_primary: report.timeline.is_some() },
                _ => ServerState::Stopped,
            }
        })
    }

    /// Whether each host that had a copy says that it has none any more, or is away: then it removes its own when it comes back.
    fn is_gone(&self, record: &DatabaseRecord) -> bool {
        let now = std::time::Instant::now();
        record.nodes.iter().all(|node| match self.heard.recent(now, node) {
            Ok(host) => !host.reports.iter().any(|report| report.id == record.id),
            Err(is_away) => is_away,
        })
    }
}

/// Runs on every control node; the one that leads acts.
#[boxed]
pub async fn keep(ctx: Arc<Context>, leads: Arc<dyn Fn() -> bool + Send + Sync>) {
    let (mut known, mut owners) = (Known::default(), Instant::now());
    loop {
        let entries = ctx.hosts.databases.scan_prefix(PREFIX);
        if entries.is_empty() || !leads() {
            known = Known::default();
            tokio::time::sleep(IDLE).await;
            continue;
        }
        let answers = ctx.hosts.all().await.into_iter().map(|host| (host.node.clone(), host));
        known.heard.record(*known.polled.insert(std::time::Instant::now()), answers);
        let looks_for_owners = owners.elapsed() > OWNERS_EVERY;
        if looks_for_owners {
            owners = Instant::now();
        }
        for entry in entries {
            let done = match from_stored::<DatabaseRecord>(&entry.value) {
                Ok(record) => {
                    let reconciling = tend(&ctx, &mut known, &entry, record, looks_for_owners);
                    crash_guard::run("task.database", &entry.key, entry.mod_revision, reconciling)
                        .await
                        .unwrap_or(Ok(()))
                }
                Err(e) => Err(MetaError::Invalid(e)),
            };
            if let Err(e) = done {
                tracing::warn!(error = %e, "a database could not be looked after; it is tried again");
            }
        }
        tokio::time::sleep(EVERY).await;
    }
}

/// The writes that record an event and publish it to its subscriptions.
pub async fn event_ops(
    ctx: &Context,
    scope: &Scope,
    instance: &str,
    (category, message): (&str, String),
) -> Result<Vec<Op>, MetaError> {
    let at = ctx.clock.unix_ms();
    let of = Told { scope, instance, category, message: &message, at_unix_ms: at };
    let mut ops = notices(&ctx.meta, &ctx.sns, &of, Instant::now() + ATTEMPT).await?;
    ops.push(event("rds", scope, at, instance, (category, message)).map_err(|e| MetaError::Invalid(e.to_string()))?);
    Ok(ops)
}

/// Notes what has happened to a database since the last look.
async fn tell(ctx: &Context, all: &mut Known, record: &DatabaseRecord) -> Result<(), MetaError> {
    let known = all.databases.get(&record.id);
    if known.is_some_and(|(before, _)| before == record) {
        return Ok(());
    }
    let since =
        known.and_then(|(_, since)| *since).filter(|_| known.is_some_and(|(before, _)| before.group.is_promoting));
    let now_moving = record.group.is_promoting.then(|| since.unwrap_or_else(Instant::now));
    let took = since.map(|since| since.elapsed().as_millis());
    let told = known.map(|(before, _)| between(before, record, took)).unwrap_or_default();
    if let Some((scope, instance)) = owner_of(&record.owner) {
        let mut success = Vec::new();
        for event in told {
            success.extend(event_ops(ctx, &scope, instance, event).await?);
        }
        if !success.is_empty() {
            ctx.meta.txn(Txn { success, ..Txn::default() }, Instant::now() + ATTEMPT).await?;
        }
    }
    all.databases.insert(record.id.clone(), (record.clone(), now_moving));
    Ok(())
}

async fn change(ctx: &Context, entry: &Entry, success: Vec<Op>) -> Result<bool, MetaError> {
    let compares = vec![Compare::ModRevision(entry.key.to_vec(), entry.mod_revision)];
    let txn = Txn { compares, success, failure: vec![] };
    Ok(ctx.meta.txn(txn, Instant::now() + ATTEMPT).await?.succeeded)
}

/// Whether its instance is there. Another one may have the same name since an account was deleted and made again.
async fn has_owner(ctx: &Context, record: &DatabaseRecord) -> Result<bool, MetaError> {
    let Some(entry) = ctx.meta.get(&record.owner, Instant::now() + ATTEMPT).await? else { return Ok(false) };
    let instance: InstanceRecord = from_stored(&entry.value).map_err(MetaError::Invalid)?;
    Ok(instance.id == record.id)
}

/// Of a database that was to be deleted after its last backup. Without that it stays.
async fn end(ctx: &Context, entry: &Entry, mut record: DatabaseRecord, is_backed_up: bool) -> Result<(), MetaError> {
    let stored = |e| MetaError::Invalid(e);
    let mut ops = Vec::new();
    if !is_backed_up && let Some(owner) = ctx.meta.get(&record.owner, Instant::now() + ATTEMPT).await? {
        tracing::error!(database = record.id, "an instance isn't deleted: its final snapshot can't be made");
        let mut instance: InstanceRecord = from_stored(&owner.value).map_err(stored)?;
        instance.is_deleted = false;
        ops.push(Op::put(record.owner.clone(), to_stored(&instance).map_err(stored)?));
    }
    (record.is_deleted, record.final_backup) = (is_backed_up, None);
    ops.push(Op::put(entry.key.to_vec(), to_stored(&record).map_err(stored)?));
    change(ctx, entry, ops).await.map(|_| ())
}

async fn tend(
    ctx: &Context,
    known: &mut Known,
    entry: &Entry,
    mut record: DatabaseRecord,
    looks_for_owner: bool,
) -> Result<(), MetaError> {
    tell(ctx, known, &record).await?;
    if record.is_deleted {
        if known.is_gone(&record) {
            let mut keys = vec![entry.key.to_vec(), number_key(record.number)];
            keys.extend(has_owner(ctx, &record).await?.then(|| record.owner.clone()));
            let mut ops: Vec<Op> = keys.into_iter().map(|key| Op::Delete { key }).collect();
            if let (Some(secret), Some((scope, _))) = (&record.secret, owner_of(&record.owner)) {
                ops.extend(ctx.secrets.delete_managed(&scope, secret, Instant::now() + ATTEMPT).await?);
            }
            change(ctx, entry, ops).await?;
            known.faults.remove(&record.id);
        }
        return Ok(());
    }
    let write = |record: &DatabaseRecord| -> Result<Vec<Op>, MetaError> {
        Ok(vec![Op::put(entry.key.to_vec(), to_stored(record).map_err(MetaError::Invalid)?)])
    };
    if looks_for_owner && !has_owner(ctx, &record).await? {
        record.is_deleted = true;
        return change(ctx, entry, write(&record)?).await.map(|_| ());
    }
    if let Some(id) = &record.final_backup {
        let backup = ctx.meta.get(&backup_key(id), Instant::now() + ATTEMPT).await?;
        let backup = backup.map(|entry| from_stored(&entry.value)).transpose().map_err(MetaError::Invalid)?;
        if let Some(is_whole) = is_kept(backup.as_ref()) {
            return end(ctx, entry, record, is_whole).await;
        }
    }
    let changed = match next_group(known, &record) {
        Some((group, what)) => {
            record.failover_requested &= !group.is_promoting;
            record.group = group;
            what
        }
        None if ctx.formats.active() >= RECOVERY && update_fault(known, &mut record) => "a database's health changed",
        None => return Ok(()),
    };
    if change(ctx, entry, write(&record)?).await? {
        let (generation, primary) = (record.group.generation, record.group.primary.to_string());
        let fault = record.fault.as_ref().map(|fault| fault.reason.as_str());
        tracing::info!(database = record.id, generation, primary, fault, what = changed);
    }
    Ok(())
}

/// The group after a failover or the loss of its standby, with a line for the log.
fn next_group(known: &mut Known, record: &DatabaseRecord) -> Option<(Group<NodeName>, &'static str)> {
    let standby = record.group.standby.as_ref().filter(|_| !record.is_stopped)?;
    let now = Instant::now();
    let (primary, other) = known.seen(now, &record.group.primary, record).zip(known.seen(now, standby, record))?;
    let is_starting = record.restarted != record.restarts;
    // After a failover the standby would be rebooted with the same parameters.
    let rejected = known.server(&record.group.primary, &record.id).and_then(Server::rejected_parameters);
    let decision = match is_starting && rejected.is_some() {
        true => Decision::NoChange,
        false => decide(&record.group, primary, other, record.failover_requested),
    };
    let again = known.decided.entry(record.id.clone()).or_default();
    match again.confirm(decision, if is_starting { STARTING_MIN } else { 1 }) {
        Decision::NoChange => None,
        Decision::DropStandby => Some((record.group.without_standby(), "a database goes on without its standby")),
        Decision::Promote => Some((record.group.promote_standby()?, "a standby takes over")),
    }
}

/// Returns whether the record changed.
fn update_fault(known: &mut Known, record: &mut DatabaseRecord) -> bool {
    if record.nodes.iter().any(|node| known.server(node, &record.id).is_none()) {
        return false;
    }
    let server = |node: &NodeName| known.server(node, &record.id).unwrap_or(Server::Unreachable);
    let observed = if record.is_stopped || record.restore_failed { None } else { observe(record, server) };
    let debounce = known.faults.entry(record.id.clone()).or_default();
    let fault = debounce.next(std::time::Instant::now(), record.fault.as_ref(), observed);
    let is_changed = fault != record.fault;
    record.fault = fault;
    // A forced failover would otherwise wait, as `rebooting`, for a standby that may never return.
    let has_no_standby = record.fault.as_ref().is_some_and(|fault| fault.kind == FaultKind::NoStandby);
    if has_no_standby && record.failover_requested && !record.is_full {
        (record.failover_requested, record.restarts) = (false, record.restarts + 1);
        return true;
    }
    is_changed
}
