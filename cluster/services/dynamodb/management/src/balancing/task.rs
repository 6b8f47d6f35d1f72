//! The task that detects lost nodes, cancels moves that can't complete, and records the planner's changes.

use super::layout::{self, STORE_TIMEOUT};
use super::planner::{self, Mobility, Partition};
use super::silence::Silence;
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::tables::nodes::{self, NodeState, Nodes, PING_TIMEOUT, STATES};
use breakwater_dynamodb::tables::{MoveRecord, TableRecord, is_on_disk};
use breakwater_meta::{Compare, Mirror, Txn};
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::{GroupId, NodeName, formats};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The interval while replicas are moving.
const MOVING_INTERVAL: Duration = Duration::from_millis(250);
/// A move is cancelled when a node that it needs has been unreachable for this long.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(10);
/// A move is cancelled after this time plus several times what its bytes need, so that other moves get their turn.
const MOVE_TIMEOUT: Duration = Duration::from_secs(600);
/// The lowest rate that the timeout of a move allows for, unless the configured rate is lower.
const MOVE_BYTES_PER_SECOND_MIN: u64 = 8 << 20;
/// A partition that has moved isn't moved again for balance within this time, which also protects an operator's move.
const COOLDOWN: Duration = Duration::from_secs(20);

pub(super) struct BalanceTask {
    context: Arc<Context>,
    states: Arc<Mirror>,
}

#[derive(Default)]
pub(super) struct BalanceState {
    silence: Silence,
    /// Each group's nodes, and when its cooldown ends.
    placements: HashMap<GroupId, (BTreeSet<NodeName>, Option<Instant>)>,
    /// The revisions of the tables and their sizes, and the nodes, for which there was nothing to do or to wait for.
    balanced: Option<([u64; 2], Nodes)>,
}

impl Task for BalanceTask {
    const NAME: &'static str = "dynamodb.balance";
    const INTERVAL: Duration = Duration::from_secs(2);
    type State = BalanceState;

    async fn run_once(&self, pass: &Pass, state: &mut BalanceState) -> Result<(), TaskError> {
        let ctx = &*self.context;
        if ctx.settings.formats.active() < formats::SPLITS || !self.states.is_fresh() {
            return Ok(());
        }
        let mut nodes = self.nodes();
        if !nodes::has_choice(&nodes) && nodes.values().all(|node| node.state == NodeState::Active) {
            *state = BalanceState::default();
            return Ok(());
        }
        nodes::ping(ctx, &mut nodes, PING_TIMEOUT).await;
        state.silence.observe(&nodes, Instant::now());
        if self.update_lost(&nodes, &state.silence).await? {
            pass.run_again_in(Duration::ZERO);
            return Ok(());
        }
        let inputs = ([ctx.tables.revision(), ctx.stats.mirror().revision()], nodes);
        if state.balanced.as_ref() == Some(&inputs) {
            return Ok(());
        }
        let began = Instant::now();
        let is_moving = self.balance(&inputs.1, state).await?;
        if is_moving {
            pass.run_again_in(MOVING_INTERVAL);
        }
        let is_cooling = state.placements.values().any(|(_, until)| until.is_some_and(|until| until > began));
        state.balanced = (!is_moving && !is_cooling).then_some(inputs);
        Ok(())
    }
}

impl BalanceTask {
    pub(super) fn new(context: Arc<Context>) -> Self {
        BalanceTask { states: Mirror::start(context.meta.clone(), STATES.to_vec()), context }
    }

    fn nodes(&self) -> Nodes {
        nodes::with_states(&self.context, self.states.scan_prefix(STATES).iter().map(|entry| &**entry))
    }

    /// Marks nodes as lost, and as no longer lost. Returns whether any changed.
    async fn update_lost(&self, nodes: &Nodes, silence: &Silence) -> Result<bool, TaskError> {
        let (lost_after, mut has_changed) = (self.context.settings.scaling.node_lost_after, false);
        for node in nodes.values() {
            let change = if node.state == NodeState::Lost && node.is_reachable {
                tracing::info!(node = %node.name, "lost data node is reachable again");
                NodeState::Lost.clear(&node.name)
            } else if node.state < NodeState::Lost && silence.is_lost(&node.name, lost_after, Instant::now()) {
                tracing::warn!(node = %node.name, "data node is lost, will replace its replicas");
                NodeState::Lost.set(node).map_err(TaskError::Other)?
            } else {
                continue;
            };
            let compares = vec![Compare::Absent(nodes::removed_key(&node.name))];
            let deadline = Instant::now() + STORE_TIMEOUT;
            let outcome =
                self.context.meta.txn(Txn { compares, success: vec![change], failure: vec![] }, deadline).await?;
            has_changed |= outcome.succeeded && self.states.wait_for(outcome.revision, deadline).await;
        }
        Ok(has_changed)
    }

    /// Returns whether any change is in progress.
    async fn balance(&self, nodes: &Nodes, state: &mut BalanceState) -> Result<bool, TaskError> {
        let ctx = &*self.context;
        let tables = ctx.all_tables();
        let mut partitions: Vec<_> = tables.iter().flat_map(|(_, table)| layout::partitions_of(ctx, table)).collect();
        state.apply_cooldown(&mut partitions);
        let changes = planner::plan(nodes, &partitions);
        let mut is_moving = !changes.is_empty();
        for (revision, table) in &tables {
            is_moving |= layout::live_places(table).any(|(_, partition)| table.move_of(partition.group).is_some());
            let own: Vec<_> = changes.iter().filter(|change| table.find(change.group()).is_some()).collect();
            let cancellation = |moving: &MoveRecord| self.cancellation(table, moving, nodes, &state.silence);
            let cancelled: Vec<_> = table.moves.iter().filter_map(|m| Some((m.group, cancellation(m)?))).collect();
            if own.is_empty() && cancelled.is_empty() {
                continue;
            }
            let mut table = TableRecord::clone(table);
            for moving in &mut table.moves {
                moving.is_cancelled |= cancelled.iter().any(|(group, _)| *group == moving.group);
            }
            own.iter().for_each(|change| layout::apply(&mut table, change, nodes, ctx.settings.clock.unix_ms()));
            if layout::store(ctx, &table, *revision).await.map_err(TaskError::Other)? {
                tracing::info!(table = table.name, changes = ?own, ?cancelled, "planned changes of replicas");
            }
        }
        Ok(is_moving)
    }

    /// Returns the reason to cancel a move, if there is one.
    fn cancellation(
        &self,
        table: &TableRecord,
        moving: &MoveRecord,
        nodes: &Nodes,
        silence: &Silence,
    ) -> Option<&'static str> {
        let (place, partition) = table.find(moving.group).filter(|_| !moving.is_cancelled)?;
        let (settings, now) = (&self.context.settings, Instant::now());
        let is_usable = nodes.get(&moving.to.node).is_some_and(|target| {
            target.state == NodeState::Active && target.disk.is_some_and(|disk| is_on_disk(moving.to.raft_id, disk))
        });
        let mut needed = table.holders(partition).filter(|replica| replica.node != moving.from);
        let rate = (settings.scaling.move_bytes_per_second / 8).clamp(1, MOVE_BYTES_PER_SECOND_MIN);
        let timeout = MOVE_TIMEOUT + Duration::from_secs(layout::bytes_of(&self.context, place, partition) / rate);
        let age_ms = u64::try_from(settings.clock.unix_ms() - moving.planned_unix_ms).unwrap_or(0);
        if !is_usable {
            Some("the target is no longer active, or has lost its disk")
        } else if needed.any(|replica| silence.has_lasted(&replica.node, UNREACHABLE_TIMEOUT, now)) {
            Some("a node is unreachable")
        } else if layout::is_key_unusable(table) {
            Some("the table's KMS key can't be used")
        } else {
            (Duration::from_millis(age_ms) > timeout).then_some("timed out")
        }
    }
}

impl BalanceState {
    fn apply_cooldown(&mut self, partitions: &mut [Partition]) {
        let (now, previous) = (Instant::now(), std::mem::take(&mut self.placements));
        for partition in partitions {
            let nodes: BTreeSet<NodeName> = partition.replicas.iter().cloned().collect();
            let until = match previous.get(&partition.group) {
                Some((before, until)) if *before == nodes => *until,
                Some(_) => Some(now + COOLDOWN),
                None => None,
            };
            if until.is_some_and(|until| until > now) {
                partition.mobility = partition.mobility.min(Mobility::EvacuateOnly);
            }
            self.placements.insert(partition.group, (nodes, until));
        }
    }
}
