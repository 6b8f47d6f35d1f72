//! Changes the members of groups: it carries out moves, and replaces the replicas of a node that lost its disk.
//!
//! Such a node comes back under its name with another Raft id, which is in its record in the control store. In both
//! cases the group's leader changes the members (see [`breakwater_consensus::Group::settle`]), and only then the
//! table's record. So a node is named in the record, and keeps its copy, as long as the group counts on it.
//!
//! A leader confirms its leadership before it reads the record, and acts on that record only in the same term. Its
//! successors therefore see every cancellation that it saw, and none of them promotes a target that it gave up.

mod goal;

use super::context::Context;
use super::replicas::{Replicas, wanted};
use crate::tables::{self, MoveRecord, Replica, TableRecord};
use breakwater_consensus::{Group, RateLimit};
use breakwater_meta::{Compare, Op, Txn};
use breakwater_types::{GroupId, NodeName, faults};
use goal::{Disks, Goal, goal, members, on_current_disks};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Groups that a node repairs at the same time: each may send a snapshot. The control plane limits moves.
const REPAIRS_MAX: usize = 4;
/// The time between two scans of all groups while a replica is moving, while one needs repair, and otherwise.
const MOVING_INTERVAL: Duration = Duration::from_millis(250);
const REPAIRING_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_INTERVAL: Duration = Duration::from_secs(5);
const STORE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a leader waits for its successor's election.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// Counts the moves that ended under this node's leadership, by outcome.
pub(super) type EndedMoves = Family<[(&'static str, &'static str); 1], Counter>;

impl Replicas {
    pub fn register_move_metrics(&self, registry: &mut Registry) {
        registry.register("dynamodb_moves", "Moves of replicas that ended, by outcome", self.ended_moves.clone());
    }
}

struct Repairer {
    me: NodeName,
    ended_moves: EndedMoves,
    permits: Arc<Semaphore>,
    in_progress: Mutex<HashSet<GroupId>>,
    move_rate: Arc<RateLimit>,
}

/// What a table's record says about the members of one group.
#[derive(PartialEq)]
struct Recorded {
    replicas: Vec<Replica>,
    moving: Option<MoveRecord>,
}

impl Recorded {
    fn of(table: &TableRecord, group: GroupId) -> Option<Recorded> {
        Some(Recorded { replicas: table.find(group)?.1.replicas.clone(), moving: table.move_of(group).cloned() })
    }
}

fn disks(context: &Context) -> Disks {
    context.dynamo_nodes().into_iter().map(|node| (node.name, node.raft_id)).collect()
}

/// Runs as long as the node does.
pub(super) async fn follow(replicas: Weak<Replicas>, context: Arc<Context>, ended_moves: EndedMoves) {
    let (mut nodes_changed, mut tables_changed) = (context.nodes.changed(), context.tables.changed());
    let repairer = Arc::new(Repairer {
        me: context.transport.name().clone(),
        ended_moves,
        permits: Arc::new(Semaphore::new(REPAIRS_MAX)),
        in_progress: Mutex::default(),
        move_rate: RateLimit::new(context.settings.scaling.move_bytes_per_second),
    });
    drop(context);
    let mut preferred = HashMap::new();
    loop {
        let Some(replicas) = replicas.upgrade() else { return };
        let Some(context) = replicas.context.upgrade() else { return };
        let interval = repairer.scan(&replicas, &context, &mut preferred);
        drop((replicas, context));
        tokio::select! {
            more = nodes_changed.changed() => if more.is_err() { return },
            more = tables_changed.changed() => if more.is_err() { return },
            () = tokio::time::sleep(interval) => {}
        }
    }
}

impl Repairer {
    /// Starts the changes that groups need, and returns the time until the next scan. `preferred` holds each group's
    /// preferred leader as of the previous scan.
    fn scan(
        self: &Arc<Self>,
        replicas: &Replicas,
        context: &Arc<Context>,
        preferred: &mut HashMap<GroupId, NodeName>,
    ) -> Duration {
        let Ok(here) = wanted(&context.tables, &self.me) else { return REPAIRING_INTERVAL };
        preferred.retain(|id, _| here.contains_key(id));
        let disks = disks(context);
        let mut interval = IDLE_INTERVAL;
        for (id, (table, place)) in here {
            let (Some(record), Some(group)) = (table.partition(place), replicas.group(id)) else { continue };
            if let Some(first) = record.replicas.first()
                && preferred.insert(id, first.node.clone()).is_some_and(|previous| previous != first.node)
            {
                // A resting group would keep its leader.
                group.touch();
            }
            let is_moving = table.move_of(id).is_some();
            let current = on_current_disks(&record.replicas, &disks);
            let known = group.member_ids();
            if !is_moving && current == record.replicas && (known.is_empty() || known == members(&current)) {
                continue;
            }
            interval = interval.min(if is_moving { MOVING_INTERVAL } else { REPAIRING_INTERVAL });
            // Every replica does this: a group that rests without a leader must wake, and elect one.
            group.touch();
            if !group.is_leader() {
                continue;
            }
            let permit = (!is_moving).then(|| self.permits.clone().try_acquire_owned());
            if matches!(permit, Some(Err(_))) || !self.in_progress.lock().insert(id) {
                continue;
            }
            let (this, context) = (self.clone(), context.clone());
            tokio::spawn(async move {
                if let Err(error) = this.change_members(&context, &group, &table).await {
                    tracing::info!(group = %id, error, "failed to change members, will retry");
                    tokio::time::sleep(MOVING_INTERVAL).await;
                }
                this.in_progress.lock().remove(&id);
                drop(permit);
            });
        }
        interval
    }

    async fn change_members(&self, context: &Context, group: &Group, table: &TableRecord) -> Result<(), String> {
        let id = group.id();
        let lead = group.lead().await.map_err(|e| e.to_string())?;
        let (table, revision) = read(context, table).await?;
        let Some(recorded) = Recorded::of(&table, id) else { return Ok(()) };
        let moving = recorded.moving.as_ref();
        let (voters, replicas) = match goal(&self.me, &group.voters(), &recorded.replicas, moving, &disks(context)) {
            Goal::StepDown(successors) => return step_down(group, &successors).await,
            Goal::Settle { voters, replicas } => (voters, replicas),
        };
        if let Some(moving) = moving {
            group.limit_snapshots(moving.to.raft_id, self.move_rate.clone());
            faults::point("move.before_settle").map_err(|e| e.to_string())?;
        }
        let is_current = || {
            let is_unchanged = |now: Arc<TableRecord>| Recorded::of(&now, id).as_ref() == Some(&recorded);
            group.leader().term == lead.term()
                && (context.tables.revision() < revision
                    || context.known_table(&table.scope, &table.name).is_some_and(is_unchanged))
        };
        group.settle_while(&voters, &is_current).await?;
        let Some(replicas) = replicas.filter(|replicas| moving.is_some() || *replicas != recorded.replicas) else {
            return Ok(());
        };
        if group.lead().await.map_err(|e| e.to_string())? != lead {
            return Err("the leader changed".to_owned());
        }
        if moving.is_some() {
            faults::point("move.before_record").map_err(|e| e.to_string())?;
        }
        let is_completed = replicas != recorded.replicas;
        record(context, &table, id, &recorded, replicas).await?;
        if let Some(MoveRecord { from, to, .. }) = moving {
            let outcome = if is_completed { "completed" } else { "cancelled" };
            self.ended_moves.get_or_create(&[("outcome", outcome)]).inc();
            tracing::info!(group = %id, %from, to = %to.node, outcome, "move ended");
        }
        Ok(())
    }
}

/// Reads a table's record linearizably.
async fn read(context: &Context, table: &TableRecord) -> Result<(Arc<TableRecord>, u64), String> {
    let found = context.table_now(&table.scope, &table.name).await.map_err(|e| e.to_string())?;
    found.ok_or_else(|| "the table was deleted".to_owned())
}

async fn step_down(group: &Group, successors: &[NodeName]) -> Result<(), String> {
    faults::point("move.before_transfer").map_err(|e| e.to_string())?;
    let before = group.leader();
    group.step_down(successors).await?;
    let changed = tokio::time::timeout(TRANSFER_TIMEOUT, group.leader_changed(&before)).await;
    changed.map(|_| ()).map_err(|_| "timed out transferring leadership".to_owned())
}

/// Stores a group's replicas and removes its move, unless the record of either has changed.
async fn record(
    context: &Context,
    table: &TableRecord,
    group: GroupId,
    expected: &Recorded,
    replicas: Vec<Replica>,
) -> Result<(), String> {
    let (table, revision) = read(context, table).await?;
    if Recorded::of(&table, group).as_ref() != Some(expected) {
        return Err("the group's record changed concurrently".to_owned());
    }
    let mut table = TableRecord::clone(&table);
    table.moves.retain(|moving| moving.group != group);
    if let Some(partition) = table.partitions_mut().find(|partition| partition.group == group) {
        partition.replicas = replicas;
    }
    let key = tables::key(&table.scope, &table.name);
    let compares = vec![Compare::ModRevision(key.clone(), revision)];
    let txn = Txn { compares, success: vec![Op::put(key, table.to_stored()?)], failure: vec![] };
    let outcome = context.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map_err(|e| e.to_string())?;
    if !outcome.succeeded {
        return Err("the table's record changed concurrently".to_owned());
    }
    // The next scan must not see what was replaced.
    context.tables.wait_for(outcome.revision, Instant::now() + STORE_TIMEOUT).await;
    Ok(())
}
