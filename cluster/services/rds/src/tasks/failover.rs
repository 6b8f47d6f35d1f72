//! Polls the sql-nodes and reconciles each database with their reports: promotes its standby, records its faults and
//! events, and completes its deletion.

use super::{DATABASE_POINT, deadline};
use crate::events::{self, event_ops};
use crate::health::{FaultDebouncer, Server, observe};
use crate::hosts::Host;
use crate::instances::{is_creating, owner_of};
use crate::outages::{self, Observed};
use crate::prelude::*;
use breakwater_failover::{Decision, DecisionDebouncer, Group, HostReports, ServerState, decide};
use breakwater_meta::records::from_stored;
use breakwater_outages::{EndpointRecord, HostState};
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_sql_contract::{BackupRecord, BackupState, FaultKind, PREFIX, Role, backup_key, key, number_key};
use breakwater_types::NodeName;
use breakwater_types::formats::{DURABILITY, RECOVERY};

/// The interval while the region has no databases.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// While a primary is being started, a decision must be the same in this many consecutive polls.
const STARTING_POLLS_MIN: u32 = 20;

/// Each database's record as of its latest events, from which the next leader continues.
pub const ANNOUNCED: &[u8] = b"engines/sql-announced/";

fn announced_key(id: &str) -> Vec<u8> {
    [ANNOUNCED, id.as_bytes()].concat()
}

pub struct Failover(pub Arc<Context>);

/// What the leader has observed in its term.
#[derive(Default)]
pub struct Observations {
    reports: Reports,
    /// By the key of the database's record.
    databases: BTreeMap<Vec<u8>, History>,
    /// An earlier pass has listed all databases, so one without a history was created since.
    has_listed: bool,
}

#[derive(Default)]
struct Reports {
    hosts: HostReports<NodeName, Host>,
    last_poll: Option<std::time::Instant>,
}

/// What earlier polls showed of one database.
#[derive(Default)]
struct History {
    decisions: DecisionDebouncer,
    faults: FaultDebouncer,
    /// The record up to which events have been published.
    previous: Option<DatabaseRecord>,
    /// The record under [`ANNOUNCED`] has been read.
    is_loaded: bool,
    promoting_since: Option<Instant>,
    /// In rehearsal mode, `previous` shows a promotion that has already finished.
    is_promotion_over: bool,
}

impl Reports {
    /// None until the host has had time to respond.
    fn server(&self, node: &NodeName, id: &str) -> Option<Server<'_>> {
        match self.hosts.recent(self.last_poll?, node) {
            Ok(host) => Some(Server::Reported(host.reports.iter().find(|report| report.id == id))),
            Err(is_unreachable) => is_unreachable.then_some(Server::Unreachable),
        }
    }

    fn server_state(&self, now: Instant, node: &NodeName, record: &DatabaseRecord) -> Option<ServerState> {
        self.hosts.server_state(now.into_std(), node, |host| {
            let report = host.reports.iter().find(|report| report.id == record.id && report.is_running);
            match report.map(|report| (report.role, report)) {
                // Both servers of a read replica are in recovery.
                Some(_) if record.source.is_some() && *node == record.group.primary => ServerState::Primary,
                Some((Role::Primary, report)) if report.generation == record.group.generation => ServerState::Primary,
                Some((Role::Replica, report)) => ServerState::Replica { reaches_primary: report.timeline.is_some() },
                _ => ServerState::Stopped,
            }
        })
    }

    /// Whether every reachable host has removed its copy. An unreachable host removes its copy when it returns.
    fn is_removed(&self, record: &DatabaseRecord) -> bool {
        let now = std::time::Instant::now();
        record.nodes.iter().all(|node| match self.hosts.recent(now, node) {
            Ok(host) => !host.reports.iter().any(|report| report.id == record.id),
            Err(is_unreachable) => is_unreachable,
        })
    }
}

impl Task for Failover {
    const NAME: &'static str = "rds.failover";
    const INTERVAL: Duration = Duration::from_millis(300);
    const RECORDS: &'static [&'static [u8]] = &[PREFIX];
    type State = Observations;

    async fn run_once(&self, pass: &Pass, state: &mut Observations) -> Result<(), TaskError> {
        let ctx = &*self.0;
        // The mirror is empty until it is loaded.
        let is_loaded = ctx.hosts.databases.revision() > 0;
        // The records are read before the poll, so that no report is older than the record that it is compared with.
        let entries = ctx.hosts.databases.scan_prefix(PREFIX);
        let should_run = |id: &str| {
            let entry = ctx.hosts.databases.get(&key(id));
            entry.is_some_and(|entry| from_stored(&entry.value).is_ok_and(|record| outages::should_run(&record)))
        };
        ctx.hosts.endpoints.collect_garbage(&should_run).await?;
        if entries.is_empty() {
            *state = Observations { has_listed: is_loaded, ..Observations::default() };
            pass.run_again_in(IDLE_INTERVAL);
            return Ok(());
        }
        let Observations { reports, databases, has_listed } = state;
        let responses = ctx.hosts.reachable().await.into_iter().map(|host| (host.node.clone(), host));
        reports.hosts.record(*reports.last_poll.insert(std::time::Instant::now()), responses);
        let mut previous = std::mem::take(databases);
        for database in pass.decode_all::<DatabaseRecord>(&entries) {
            let (key, revision) = (database.key.clone(), database.revision);
            let mut history = previous.remove(&key).unwrap_or_else(|| History {
                previous: (*has_listed || is_creating(&database.record))
                    .then(|| events::initial_state(&database.record)),
                ..History::default()
            });
            pass.process(DATABASE_POINT, (&key, revision), reconcile(ctx, reports, &mut history, database)).await;
            databases.insert(key, history);
        }
        *has_listed = is_loaded;
        Ok(())
    }
}

async fn reconcile(
    ctx: &Context,
    reports: &Reports,
    history: &mut History,
    mut database: Versioned<DatabaseRecord>,
) -> Result<(), TaskError> {
    let record = &mut database.record;
    if !history.is_loaded {
        history.previous = ctx.read(&announced_key(&record.id)).await?.or(history.previous.take());
        history.is_loaded = true;
    }
    let endpoint = reconcile_outage(ctx, reports, record).await?;
    let delayed = outages::for_events(record, endpoint.as_ref(), history.previous.as_ref());
    // A second failover during an outage must not look like the cancellation of the first.
    if let Some(previous) = history.previous.as_mut().filter(|_| history.is_promotion_over) {
        previous.group.is_promoting &= previous.group.generation == record.group.generation;
    }
    publish_events(ctx, history, &delayed).await?;
    history.is_promotion_over = !record.group.is_promoting;
    if record.is_deleted {
        return if reports.is_removed(record) { delete_records(ctx, &database).await } else { Ok(()) };
    }
    if let Some(id) = &record.final_backup {
        let state = ctx.read::<BackupRecord>(&backup_key(id)).await?.map(|backup| backup.state);
        if state != Some(BackupState::Requested) {
            return finish_final_backup(ctx, database, matches!(state, Some(BackupState::Complete(_)))).await;
        }
    }
    let change = match next_group(reports, history, record) {
        Some((group, change)) => {
            record.failover_requested &= !group.is_promoting;
            record.group = group;
            change
        }
        None if ctx.formats.active() >= RECOVERY && update_fault(reports, history, record) => "database health changed",
        None => return Ok(()),
    };
    if ctx.write(vec![database.unchanged()], vec![database.put()?]).await? {
        let DatabaseRecord { id, group, fault, .. } = &database.record;
        let fault = fault.as_ref().map(|fault| fault.reason.as_str());
        tracing::info!(database = id, generation = group.generation, primary = %group.primary, fault, "{change}");
    }
    Ok(())
}

async fn reconcile_outage(
    ctx: &Context,
    reports: &Reports,
    record: &DatabaseRecord,
) -> Result<Option<EndpointRecord>, TaskError> {
    if !ctx.hosts.endpoints.is_on_anywhere() {
        return Ok(None);
    }
    let host_state = |node: &NodeName| match reports.server(node, &record.id) {
        None => HostState::Unknown,
        Some(Server::Unreachable) => HostState::Lost,
        Some(Server::Reported(_)) => HostState::Alive,
    };
    let state = |node| reports.server_state(Instant::now(), node, record);
    let group = &record.group;
    let is_down = record.fault.as_ref().is_some_and(|fault| matches!(fault.kind, FaultKind::Down | FaultKind::Failed));
    let observed = Observed {
        is_primary_running: state(&group.primary) == Some(ServerState::Primary),
        is_primary_lost: is_down
            && host_state(&group.primary) == HostState::Lost
            && group.standby.as_ref().and_then(state) != Some(ServerState::Replica { reaches_primary: true }),
        host_state: &host_state,
    };
    Ok(ctx.reconcile_outage(record, &observed).await?)
}

/// Publishes the events for the changes to a database since the previous poll.
async fn publish_events(ctx: &Context, history: &mut History, record: &DatabaseRecord) -> Result<(), TaskError> {
    if history.previous.as_ref() == Some(record) {
        return Ok(());
    }
    // The end of a Multi-AZ replica's promotion would look like that of a failover, so it is compared with the replica.
    let was_replica = history.previous.as_ref().is_some_and(|previous| previous.source.is_some());
    let is_being_promoted = was_replica && record.source.is_none() && record.group.is_promoting;
    if is_being_promoted && record.nodes.len() > 1 && record.fault.is_none() && !record.is_deleted {
        return Ok(());
    }
    let since = history.promoting_since;
    let promoting_since = record.group.is_promoting.then(|| since.unwrap_or_else(Instant::now));
    let mut ops = Vec::new();
    if let (Some(previous), Some((scope, instance))) = (&history.previous, owner_of(record)) {
        for event in events::between(previous, record, since.map(|since| since.elapsed().as_millis())) {
            ops.extend(event_ops(ctx, &scope, instance, event, deadline()).await?);
        }
    }
    if ctx.formats.active() >= DURABILITY {
        ops.push(put(announced_key(&record.id), record)?);
    }
    if !ops.is_empty() {
        ctx.write(vec![], ops).await?;
    }
    (history.previous, history.promoting_since) = (Some(record.clone()), promoting_since);
    Ok(())
}

/// Deletes the database's record, its instance, its grant and its managed secret, and frees its port.
async fn delete_records(ctx: &Context, database: &Versioned<DatabaseRecord>) -> Result<(), TaskError> {
    let record = &database.record;
    if let Some(encryption) = &record.encryption {
        ctx.keys.retire_grants(&encryption.account, &encryption.key_arn, &record.id, deadline()).await?;
    }
    let mut ops = vec![database.delete(), Op::Delete { key: number_key(record.number) }];
    ops.extend([super::export_logs::progress_key(&record.id), announced_key(&record.id)].map(|key| Op::Delete { key }));
    // A recreated account may have another instance of the same name.
    if ctx.read::<InstanceRecord>(&record.owner).await?.is_some_and(|instance| instance.id == record.id) {
        ops.push(Op::Delete { key: record.owner.clone() });
    }
    if let (Some(secret), Some((scope, _))) = (&record.secret, owner_of(record)) {
        ops.extend(ctx.secrets.delete_managed(&scope, secret, deadline()).await?);
    }
    ctx.write(vec![database.unchanged()], ops).await?;
    Ok(())
}

/// Deletes a database whose final backup is complete. If the backup failed, the deletion is cancelled.
async fn finish_final_backup(
    ctx: &Context,
    mut database: Versioned<DatabaseRecord>,
    is_complete: bool,
) -> Result<(), TaskError> {
    let (record, mut ops) = (&mut database.record, Vec::new());
    if !is_complete && let Some(instance) = ctx.read::<InstanceRecord>(&record.owner).await? {
        tracing::error!(database = record.id, "failed to create final snapshot, cancelling the instance's deletion");
        ops.extend(owner_of(record).map(|(scope, _)| Op::Delete { key: AUTOMATED_BACKUPS.key(&scope, &record.id) }));
        ops.push(put(record.owner.clone(), &InstanceRecord { is_deleted: false, ..instance })?);
    }
    (record.is_deleted, record.final_backup) = (is_complete, None);
    ops.push(database.put()?);
    ctx.write(vec![database.unchanged()], ops).await?;
    Ok(())
}

/// Returns the group after a failover or the loss of its standby, with a message for the log.
fn next_group(
    reports: &Reports,
    history: &mut History,
    record: &DatabaseRecord,
) -> Option<(Group<NodeName>, &'static str)> {
    let (group, now) = (&record.group, Instant::now());
    let standby = group.standby.as_ref().filter(|_| !record.is_halted())?;
    let primary = reports.server_state(now, &group.primary, record)?;
    // The primary keeps serving until the standby has shown that it can replay its WAL.
    let is_behind = reports.server(standby, &record.id).is_some_and(Server::is_replay_behind);
    let standby = reports.server_state(now, standby, record)?;
    let is_starting = record.restarted != record.restarts;
    // After a failover the standby would be rebooted with the same parameters.
    let rejected = reports.server(&group.primary, &record.id).and_then(Server::rejected_parameters);
    let decision = match is_starting && rejected.is_some() {
        true => Decision::NoChange,
        false => decide(group, primary, standby, record.failover_requested && !is_behind),
    };
    match history.decisions.confirm(decision, if is_starting { STARTING_POLLS_MIN } else { 1 }) {
        Decision::NoChange => None,
        Decision::DropStandby => Some((group.without_standby(), "database continues without its standby")),
        Decision::Promote => Some((group.promote_standby()?, "promoting standby")),
    }
}

/// Returns whether the record changed.
fn update_fault(reports: &Reports, history: &mut History, record: &mut DatabaseRecord) -> bool {
    if record.nodes.iter().any(|node| reports.server(node, &record.id).is_none()) {
        return false;
    }
    let server = |node: &NodeName| reports.server(node, &record.id).unwrap_or(Server::Unreachable);
    let observed = if record.is_halted() || record.restore_failed { None } else { observe(record, server) };
    let fault = history.faults.next(std::time::Instant::now(), record.fault.as_ref(), observed);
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
