//! The parent's side of a split ([`crate::partition::split`]). Its leader carries out the plan in the table's record,
//! and then updates that record. It needs the control store only for the update, so a split never leaves a range
//! closed while the control plane is down.

use super::context::{Context, stats_key};
use super::replica::{Replica, blocking, read_error};
use crate::partition::NextPage;
use crate::partition::feed::Step;
use crate::partition::split::{FillProgress, Split, SplitStep, Stage, attempt_of};
use crate::planted::SplitFault;
use crate::rpc::{PartitionError, PartitionRequest, PartitionResponse};
use crate::tables::{self, PartitionRecord, TableRecord};
use breakwater_meta::records::{leader_key, to_stored};
use breakwater_meta::{Compare, Op, Txn};
use breakwater_types::{GroupId, faults};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How often a follower checks whether it has become the leader, while a split is in progress.
const FOLLOWER_POLL_INTERVAL: Duration = Duration::from_millis(100);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// A split that makes no progress for this long is cancelled, so that its log doesn't grow without bound.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// So is one that can't catch up with the writes, or can't close, for this long after the items are copied.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(900);
/// How long new transactions are held back for prepared ones to finish. It is below the timeout of locks.
const LOCKS_TIMEOUT: Duration = Duration::from_millis(250);

/// What the table's record says about a partition's split.
#[derive(Clone, Debug, Default, PartialEq)]
enum Recorded {
    #[default]
    Nothing,
    Planned(Box<[PartitionRecord; 2]>),
    /// The children are in the partition map, but the parent isn't marked as drained.
    Published,
}

#[derive(Default)]
pub(super) struct Splits {
    recorded: watch::Sender<Recorded>,
    is_closing: watch::Sender<bool>,
}

impl Splits {
    pub(super) fn follow_record(&self, table: &TableRecord, group: GroupId) {
        let recorded = match (table.split_of(group), table.retired_partition(group)) {
            (Some(split), _) => Recorded::Planned(Box::new(split.children.clone())),
            (None, Some(retired)) if !retired.is_drained => Recorded::Published,
            (None, _) => Recorded::Nothing,
        };
        self.recorded.send_if_modified(|before| std::mem::replace(before, recorded.clone()) != recorded);
    }

    /// Delays a new transaction, because the partition can close only when none is prepared.
    pub(super) async fn wait_while_closing(&self) {
        if *self.is_closing.borrow() {
            // The sender lives as long as `self`.
            let _ = self.is_closing.subscribe().wait_for(|is_closing| !*is_closing).await;
        }
    }
}

/// Carries out a replica's splits while it is the leader, until the replica is dropped.
pub(super) async fn run(replica: Weak<Replica>, context: Weak<Context>) {
    let Some(this) = replica.upgrade() else { return };
    let (mut recorded, mut state) = (this.splits.recorded.subscribe(), this.partition.machine().split());
    drop(this);
    let mut run = SplitRun::new(0);
    let mut last_error = None;
    loop {
        let stage = state.borrow_and_update().split.as_ref().map(|split| split.stage);
        let plan = recorded.borrow_and_update().clone();
        if plan == Recorded::Nothing && matches!(stage, None | Some(Stage::Finished)) {
            let changed = tokio::select! {
                changed = recorded.changed() => changed,
                changed = state.changed() => changed,
            };
            if changed.is_err() {
                return;
            }
            continue;
        }
        let (Some(this), Some(context)) = (replica.upgrade(), context.upgrade()) else { return };
        let delay = match this.must_lead() {
            Err(_) => {
                run = SplitRun::new(0);
                FOLLOWER_POLL_INTERVAL
            }
            Ok(()) => {
                let result = run.advance(&this, &context, plan).await;
                // An error that repeats in every attempt is logged once.
                if let Err(error) = &result
                    && last_error.as_ref() != Some(error)
                {
                    tracing::warn!(group = %this.group.id(), error, "failed to advance split, will retry");
                }
                last_error = result.as_ref().err().cloned();
                result.unwrap_or(RETRY_DELAY)
            }
        };
        drop((this, context));
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
    }
}

/// Deletes what finished and cancelled splits leave in a replica's store, until the replica is dropped.
pub(super) async fn collect_garbage(replica: Weak<Replica>) {
    let Some(mut state) = replica.upgrade().map(|this| this.partition.machine().split()) else { return };
    let mut collected = (0, false);
    loop {
        let changed = state.wait_for(|state| (state.abandoned, state.is_finished()) != collected).await;
        let Ok(garbage) = changed.map(|state| (state.abandoned, state.is_finished())) else { return };
        let Some(this) = replica.upgrade() else { return };
        let group = this.group.id();
        let deleted = tokio::task::spawn_blocking(move || this.partition.delete_split_garbage(&this.group.prefix()));
        match deleted.await {
            Ok(Err(error)) => {
                tracing::warn!(%group, %error, "failed to delete the data of a split, will retry");
                tokio::time::sleep(REQUEST_TIMEOUT).await;
            }
            Ok(Ok(())) => collected = garbage,
            Err(_) => return,
        }
    }
}

fn fault(result: Result<(), faults::Injected>) -> Result<(), String> {
    result.map_err(|e| e.to_string())
}

/// What one leader knows of one attempt.
struct SplitRun {
    attempt: u64,
    /// The progress that each child last reported, or `None` once it is open.
    progress: [Option<FillProgress>; 2],
    advanced: Instant,
    /// When items were last being copied.
    copied: Instant,
    /// When the split may next try to close.
    close_after: Instant,
    /// When this leader proposed to close.
    closing: Option<Instant>,
    are_open: bool,
}

impl SplitRun {
    fn new(attempt: u64) -> Self {
        let (now, start) = (Instant::now(), Some(FillProgress::default()));
        let progress = [start.clone(), start];
        SplitRun { attempt, progress, advanced: now, copied: now, close_after: now, closing: None, are_open: false }
    }

    /// Takes the next step, and returns the time to wait before the one after it.
    async fn advance(&mut self, this: &Arc<Replica>, context: &Context, plan: Recorded) -> Result<Duration, String> {
        let state = this.partition.machine().split().borrow().clone();
        let (children, stage) = match (state.split, plan) {
            (Some(Split { children, stage }), _) => (this.current_records(children), Some(stage)),
            (None, Recorded::Planned(children)) => (*children, None),
            // A new leader hasn't applied its log yet.
            (None, _) => return Ok(RETRY_DELAY),
        };
        let attempt = attempt_of(&children);
        if attempt != self.attempt {
            *self = SplitRun::new(attempt);
        }
        match stage {
            None if attempt <= state.abandoned => {
                this.remove_plan(context, attempt).await?;
                return Ok(RETRY_DELAY);
            }
            None | Some(Stage::Copying)
                if self.advanced.elapsed() > STALL_TIMEOUT || self.copied.elapsed() > REPLAY_TIMEOUT =>
            {
                tracing::warn!(group = %this.group.id(), "split makes no progress, cancelling it");
                this.split_step(SplitStep::Abandon { attempt }).await?;
            }
            None => {
                fault(faults::point("split.before_begin"))?;
                this.configure().await.map_err(|e| e.to_string())?;
                if !this.split_step(SplitStep::Begin { children: Box::new(children) }).await? {
                    return Ok(Duration::from_secs(1));
                }
                tracing::info!(group = %this.group.id(), "began split");
            }
            Some(Stage::Copying) => {
                if self.fill_children(this, context, &children).await? {
                    return self.close(this).await;
                }
            }
            Some(Stage::Closed { .. }) => return self.hand_over(this, context, &children).await,
            Some(Stage::Finished) => {
                this.publish(context, true).await?;
                return Ok(RETRY_DELAY);
            }
        }
        Ok(Duration::ZERO)
    }

    /// Sends one page to each child, and returns whether both have caught up.
    async fn fill_children(
        &mut self,
        this: &Arc<Replica>,
        context: &Context,
        children: &[PartitionRecord; 2],
    ) -> Result<bool, String> {
        let before = self.progress.clone();
        let [lower, upper] = &mut self.progress;
        let filled =
            tokio::join!(this.fill_child(context, &children[0], lower), this.fill_child(context, &children[1], upper));
        let has_caught_up = filled.0? & filled.1?;
        if self.progress != before {
            self.advanced = Instant::now();
        }
        if self.progress.iter().any(|progress| matches!(progress, Some(FillProgress::Items(_)))) {
            self.copied = Instant::now();
        }
        Ok(has_caught_up)
    }

    async fn close(&mut self, this: &Replica) -> Result<Duration, String> {
        if Instant::now() < self.close_after {
            return Ok(RETRY_DELAY);
        }
        fault(faults::point("split.before_close"))?;
        this.splits.is_closing.send_replace(true);
        if !SplitFault::CloseWithLocks.is_planted() {
            let mut is_locked = this.partition.machine().is_locked();
            // The step is rejected if locks remain.
            let _ = tokio::time::timeout(LOCKS_TIMEOUT, is_locked.wait_for(|is_locked| !*is_locked)).await;
        }
        self.closing = Some(Instant::now());
        let step = SplitStep::Close { attempt: self.attempt };
        let is_closed = tokio::time::timeout(REQUEST_TIMEOUT, this.split_step(step)).await;
        this.splits.is_closing.send_replace(false);
        if !is_closed.map_err(|_| "timed out closing the partition")?? {
            self.close_after = Instant::now() + LOCKS_TIMEOUT;
            return Ok(Duration::ZERO);
        }
        fault(faults::point("split.after_close")).map(|()| Duration::ZERO)
    }

    /// Opens the children of a closed partition, and finishes the split when global indexes have all its changes.
    async fn hand_over(
        &mut self,
        this: &Arc<Replica>,
        context: &Context,
        children: &[PartitionRecord; 2],
    ) -> Result<Duration, String> {
        // A newer leader might not have applied the closing step yet, and would still serve reads.
        this.group.lead().await.map_err(|e| read_error(e).to_string())?;
        let machine = this.partition.machine();
        let end = *machine.fed().borrow();
        let is_drained = machine.feeding().config.indexes.iter().all(|index| this.has_sent(index.number, end));
        if self.are_open && !is_drained {
            this.publish(context, false).await?;
            return Ok(Duration::from_millis(10));
        }
        let is_index = this.partition.descriptor().index.is_some();
        let handover = machine.handover(is_index, !is_drained).ok_or("the split is already finished")?;
        let open = async |child, progress: &mut Option<FillProgress>| {
            loop {
                while progress.as_ref().is_some_and(|progress| *progress != FillProgress::Log(handover.log_end)) {
                    this.fill_child(context, child, progress).await?;
                }
                fault(faults::point("split.before_open"))?;
                *progress = this.call_child(context, child, PartitionRequest::Open(Box::new(handover.clone()))).await?;
                if progress.is_none() {
                    return Ok::<(), String>(());
                }
            }
        };
        let [lower, upper] = &mut self.progress;
        let opened = tokio::join!(open(&children[0], lower), open(&children[1], upper));
        opened.0.and(opened.1)?;
        if !std::mem::replace(&mut self.are_open, true) {
            let pause_ms = self.closing.map(|closing| closing.elapsed().as_secs_f64() * 1e3);
            tracing::info!(group = %this.group.id(), pause_ms, "split partition");
        }
        if is_drained {
            fault(faults::point("split.before_finish"))?;
            this.split_step(SplitStep::Finish).await?;
        }
        Ok(Duration::ZERO)
    }
}

impl Replica {
    /// Returns the partitions that have taken over, if a split has closed this one.
    pub(super) fn children(&self) -> Option<[PartitionRecord; 2]> {
        let split = self.partition.machine().split().borrow().split.clone();
        split.filter(|split| split.stage != Stage::Copying).map(|split| self.current_records(split.children))
    }

    /// Replicas may have moved since the split began.
    fn current_records(&self, children: [PartitionRecord; 2]) -> [PartitionRecord; 2] {
        let descriptor = self.partition.descriptor();
        let context = self.context.get().and_then(Weak::upgrade);
        let table = context.and_then(|context| context.known_table(&descriptor.scope, &descriptor.table_name));
        let current = |group| Some(table.as_ref()?.find(group)?.1.clone());
        children.map(|child| current(child.group).unwrap_or(child))
    }

    async fn split_step(&self, step: SplitStep) -> Result<bool, String> {
        let lead = self.lead().await.map_err(|e| e.to_string())?;
        self.propose_step(lead, Step::Split(step)).await.map_err(|e| e.to_string())
    }

    async fn call_child(
        &self,
        context: &Context,
        child: &PartitionRecord,
        request: PartitionRequest,
    ) -> Result<Option<FillProgress>, String> {
        let (id, deadline) = (self.partition.descriptor().table_id, Instant::now() + REQUEST_TIMEOUT);
        match context.router.leader_by_id(id, child, request, deadline).await.map_err(|e| e.to_string())? {
            PartitionResponse::Filled(progress) => Ok(progress),
            _ => Err("unexpected response type".to_owned()),
        }
    }

    /// Sends a child its next page, and returns whether it has caught up.
    async fn fill_child(
        self: &Arc<Self>,
        context: &Context,
        child: &PartitionRecord,
        progress: &mut Option<FillProgress>,
    ) -> Result<bool, String> {
        let Some(from) = progress.clone() else { return Ok(true) };
        fault(match from {
            FillProgress::Items(_) => faults::point("split.before_copy"),
            FillProgress::Log(_) => faults::point("split.before_replay"),
        })?;
        let (this, record) = (self.clone(), child.clone());
        let next = blocking(move || this.partition.next_page(|| this.group.prefix(), &record, from)).await;
        let NextPage { page, is_last } = next.map_err(|e: PartitionError| e.to_string())?;
        let expected = page.to.clone();
        *progress = self.call_child(context, child, PartitionRequest::Fill(page)).await?;
        Ok(is_last && *progress == Some(expected))
    }

    /// Replaces this partition with its children in the table's partition map.
    async fn publish(&self, context: &Context, is_drained: bool) -> Result<(), String> {
        let group = self.group.id();
        if !is_drained && *self.splits.recorded.borrow() == Recorded::Published {
            return Ok(());
        }
        fault(faults::point("split.before_publish"))?;
        let is_archived = self.partition.machine().feeding().config.archive.is_none();
        self.update_record(context, |table| {
            let is_published = table.publish_split(group, self.clock.unix_ms(), is_archived);
            let retired = table.retired.iter_mut().find(|retired| retired.partition.group == group)?;
            let is_changed = is_published || is_drained && !retired.is_drained;
            retired.is_drained |= is_drained;
            let mut operations = Vec::new();
            if is_published {
                // Until the children report, the table's size must not appear to drop.
                let (items, bytes) = context.stats.of(std::slice::from_ref(&retired.partition));
                let halves = [(items / 2, bytes / 2), (items - items / 2, bytes - bytes / 2)];
                let estimate = |(child, half)| Some(Op::put(stats_key(child), to_stored(&half).ok()?));
                operations.extend(retired.children.into_iter().zip(halves).filter_map(estimate));
            }
            is_changed.then_some(operations)
        })
        .await
    }

    /// Removes a cancelled split from the table's record, which deletes its children.
    async fn remove_plan(&self, context: &Context, attempt: u64) -> Result<(), String> {
        self.update_record(context, |table| {
            let position = table.splits.iter().position(|split| attempt_of(&split.children) == attempt)?;
            let children = table.splits.remove(position).children;
            table.remove_orphans();
            let reports = children.iter().flat_map(|child| [leader_key(child.group), stats_key(child.group)]);
            Some(reports.map(|key| Op::Delete { key }).collect())
        })
        .await
    }

    /// `change` returns further operations for the same transaction, or `None` if the record needs no change.
    async fn update_record(
        &self,
        context: &Context,
        change: impl FnOnce(&mut TableRecord) -> Option<Vec<Op>>,
    ) -> Result<(), String> {
        let descriptor = self.partition.descriptor();
        let found = context.table_now(&descriptor.scope, &descriptor.table_name).await.map_err(|e| e.to_string())?;
        let Some((table, revision)) = found else { return Ok(()) };
        let mut table = TableRecord::clone(&table);
        let Some(mut success) = change(&mut table) else { return Ok(()) };
        let key = tables::key(&table.scope, &table.name);
        success.push(Op::put(key.clone(), table.to_stored()?));
        let txn = Txn { compares: vec![Compare::ModRevision(key, revision)], success, failure: vec![] };
        let outcome = context.meta.txn(txn, Instant::now() + REQUEST_TIMEOUT).await.map_err(|e| e.to_string())?;
        if outcome.succeeded { Ok(()) } else { Err("the table's record changed concurrently".to_owned()) }
    }
}
