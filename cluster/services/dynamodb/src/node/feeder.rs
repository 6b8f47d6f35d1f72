//! Sends the changes of a table partition to the partitions of its global indexes.
//!
//! Each replica has one task per index. The leader's task sends the changes after the last confirmed position, and
//! continues once all index partitions have applied them, so changes arrive in order. Duplicates have no effect
//! ([`crate::partition::feed`]), so a new leader simply starts at the replicated position. When an index that was added
//! to an existing table has caught up, the task backfills it with the older items.

use super::context::Context;
use super::feeds::Confirmed;
use super::replica::Replica;
use super::transactions::LOCK_TIMEOUT;
use crate::partition::feed::{self, BackfillProgress, Consumer, ExpiryConfig, Slice, Step};
use crate::partition::journal::hlc_at;
use crate::partition::split::Phase;
use crate::partition::{reconfigured, storage_error};
use crate::planted::SplitFault;
use crate::rpc::{EntryWrite, FeedPart, PartitionError, PartitionRequest};
use crate::tables::record::GlobalIndexRecord;
use crate::tables::{TableRecord, feed_key};
use breakwater_items::key::hash_of_key;
use breakwater_meta::records::to_stored;
use breakwater_meta::{Op, Txn};
use breakwater_types::faults;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// The minimum time between two messages to an index. Writes in between are batched into the next message.
const SEND_INTERVAL: Duration = Duration::from_millis(10);
/// The approximate limit on the changes and bytes in one message.
const MESSAGE_MAX: (usize, usize) = (1_000, 1 << 20);
/// The limit on the items and bytes in one backfill step.
const BACKFILL_BATCH_MAX: (usize, usize) = (100, 256 << 10);
/// How often positions are replicated and obsolete records are deleted.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
const TRIM_RECORDS_MAX: usize = 10_000;
/// How long a stream's records are retained.
const STREAM_RETENTION_MS: u64 = 24 * 3_600 * 1_000;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How often a follower checks whether it has become the leader.
const FOLLOWER_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Maintains a replica's feed, TTL and locks until the replica is dropped.
pub(super) async fn maintain(replica: Weak<Replica>, context: Weak<Context>) {
    let (Some(this), Some(node)) = (replica.upgrade(), context.upgrade()) else { return };
    let expiry_delay = node.settings.expiry_delay;
    let (mut active, mut desired) = (this.partition.machine().config(), this.feeds.desired());
    let mut is_locked = this.partition.machine().is_locked();
    let mut split = this.partition.machine().split();
    let is_child = this.partition.descriptor().is_child;
    drop((this, node));
    if split.wait_for(|split| split.phase(is_child) != Phase::Filling).await.is_err() {
        return;
    }
    let mut tasks: BTreeMap<u32, AbortOnDropHandle<()>> = BTreeMap::new();
    let mut reported = Vec::new();
    loop {
        let Some(this) = replica.upgrade() else { return };
        active.mark_unchanged();
        desired.mark_unchanged();
        let config = this.partition.machine().feeding().config;
        let exists = |number| config.indexes.iter().any(|index| index.number == number);
        tasks.retain(|number, _| exists(*number));
        this.feeds.retain(exists);
        for index in &config.indexes {
            let feed = || feed(replica.clone(), context.clone(), index.number);
            tasks.entry(index.number).or_insert_with(|| AbortOnDropHandle::new(tokio::spawn(feed())));
        }
        // A closed partition keeps its configuration, and its children expire the items.
        let is_serving = this.partition.phase() == Phase::Serving;
        let is_behind = is_serving && desired.borrow().number > config.number;
        if this.group.is_leader() {
            let maintenance = async {
                if is_serving {
                    this.configure().await?;
                }
                this.trim().await?;
                match config.expiry.as_ref().filter(|_| is_serving) {
                    Some(expiry) => this.run_expiry(expiry, expiry_delay).await,
                    None => Ok(()),
                }
            };
            if let Err(e) = maintenance.await {
                tracing::debug!(group = %this.group.id(), error = %e, "failed to maintain feed, will retry");
            }
            if let Some(context) = context.upgrade() {
                report_complete(&this, &context, &mut reported).await;
                // This covers locks that were replicated before this replica became the leader.
                this.resolve_locks(&context).await;
            }
        }
        let has_streams = this.partition.machine().has_streams();
        drop(this);
        let has_work = is_behind || has_streams || config.consumers().next().is_some();
        tokio::select! {
            more = active.changed() => if more.is_err() { return },
            more = desired.changed() => if more.is_err() { return },
            () = tokio::time::sleep(MAINTENANCE_INTERVAL), if has_work => {}
            // The replica that is leader by then resolves the locks of a failed coordinator.
            () = lock_timeout(&mut is_locked) => {}
        }
    }
}

/// Completes one lock timeout after the partition is seen to hold a lock.
async fn lock_timeout(is_locked: &mut watch::Receiver<bool>) {
    if is_locked.wait_for(|is_locked| *is_locked).await.is_err() {
        // The replica is shutting down, which the caller detects on its other channels.
        std::future::pending::<()>().await;
    }
    tokio::time::sleep(LOCK_TIMEOUT).await;
}

/// Reports to the control store which new indexes this partition has finished backfilling.
async fn report_complete(this: &Replica, context: &Context, reported: &mut Vec<u32>) {
    let descriptor = this.partition.descriptor();
    let Some(table) = context.known_table(&descriptor.scope, &descriptor.table_name) else { return };
    let is_new = |number: &u32| table.global_index(*number).is_some_and(GlobalIndexRecord::is_being_built);
    let complete: Vec<u32> = this.feeds.complete().into_iter().filter(is_new).collect();
    if complete == *reported {
        return;
    }
    let Ok(value) = to_stored(&complete) else { return };
    let txn = Txn { success: vec![Op::put(feed_key(this.group.id()), value)], ..Txn::default() };
    match context.meta.txn(txn, Instant::now() + REQUEST_TIMEOUT).await {
        Ok(_) => *reported = complete,
        Err(e) => tracing::debug!(error = %e, "failed to report completed backfill, will retry"),
    }
}

enum Next {
    /// The step made progress, and more may remain.
    More,
    /// The index is up to date.
    Idle,
    NotLeader,
}

async fn feed(replica: Weak<Replica>, context: Weak<Context>, index: u32) {
    let Some(this) = replica.upgrade() else { return };
    let (mut fed, mut split) = (this.partition.machine().fed(), this.partition.machine().split());
    if split.borrow().is_held() {
        // The index has none of this partition's changes yet, and that lag bounds the feed's size.
        this.feeds.confirm(index, Confirmed::default());
    }
    drop(this);
    // The changes of the partition that this one was split from have to arrive first.
    if split.wait_for(|split| !split.is_held()).await.is_err() {
        return;
    }
    loop {
        let (Some(this), Some(context)) = (replica.upgrade(), context.upgrade()) else { return };
        let began = Instant::now();
        fed.mark_unchanged();
        let next = this.feed_once(&context, index).await;
        let group = this.group.id();
        drop((this, context));
        match next {
            // A finished split has sent everything.
            Ok(_) if split.borrow().is_finished() => return,
            Ok(Next::More) => tokio::time::sleep_until(began + SEND_INTERVAL).await,
            Ok(Next::Idle) => {
                if let Ok(Err(_)) = tokio::time::timeout(MAINTENANCE_INTERVAL, fed.changed()).await {
                    return;
                }
            }
            Ok(Next::NotLeader) => tokio::time::sleep(FOLLOWER_POLL_INTERVAL).await,
            Err(reason) => {
                tracing::debug!(%group, index, reason, "failed to send changes to index, will retry");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

impl Replica {
    async fn feed_once(&self, context: &Context, index: u32) -> Result<Next, String> {
        let machine = self.partition.machine();
        let Some(consumer) = machine.consumer(index) else { return Ok(Next::Idle) };
        let (end, config) = (*machine.fed().borrow(), machine.config_number());
        if !self.group.is_leader() {
            // An old position would look like a lagging index, and throttle writes, once this replica is the leader.
            self.feeds.retain(|consumer| consumer != index);
            // After a restart of all replicas a group elects a leader only when it is used.
            if consumer.position < end && self.group.leader().leader.is_none() {
                self.group.touch();
            }
            return Ok(Next::NotLeader);
        }
        let confirmed = self.feeds.confirmed(index).unwrap_or_default();
        let from = confirmed.position.max(consumer.position);
        if from >= end {
            let is_complete = consumer.backfill == BackfillProgress::Done;
            self.feeds.confirm(index, Confirmed { position: from, bytes: machine.feed_bytes(), is_complete });
            if is_complete {
                return Ok(Next::Idle);
            }
            self.backfill(index, &consumer).await.map_err(|e| e.to_string())?;
            return Ok(Next::More);
        }
        self.group.touch();
        let limits = match self.lagging_feed_position(context, index, &consumer) {
            Some(position) if position <= from => return Ok(Next::More),
            Some(position) => (MESSAGE_MAX.0.min((position - from) as usize), MESSAGE_MAX.1),
            None => MESSAGE_MAX,
        };
        let slice = machine.changes_after(&self.group.prefix(), from, limits).map_err(|e| e.to_string())?;
        if slice.upto == from {
            return Err("the feed can't be read".to_owned());
        }
        let now = Confirmed { position: slice.upto, bytes: slice.bytes, is_complete: confirmed.is_complete };
        let descriptor = self.partition.descriptor();
        let table = context.known_table(&descriptor.scope, &descriptor.table_name);
        let table = table.filter(|table| table.id == descriptor.table_id && table.feeds >= config);
        let table = table.ok_or("this node's record of the table is outdated")?;
        // An index that is missing from the record has been deleted.
        let is_skipped = SplitFault::SkipIndexTail.is_planted() && self.partition.phase() == Phase::Closed;
        if let Some(index) = table.global_index(index).filter(|_| !is_skipped) {
            faults::point("feed.before_send").map_err(|e| e.to_string())?;
            self.send(context, &table, index, slice).await?;
        }
        self.feeds.confirm(index, now);
        Ok(Next::More)
    }

    /// Returns when all partitions of the index have applied the changes.
    async fn send(
        &self,
        context: &Context,
        table: &TableRecord,
        index: &GlobalIndexRecord,
        slice: Slice,
    ) -> Result<(), String> {
        let mut parts: BTreeMap<usize, Vec<EntryWrite>> = BTreeMap::new();
        let mut add = |write: EntryWrite| -> Result<(), String> {
            let hash = hash_of_key(&write.key).ok_or("an entry's key can't be read")?;
            let ordinal = index.partitions.partition_point(|partition| partition.hash_end < hash);
            parts.entry(ordinal).or_default().push(write);
            Ok(())
        };
        for (position, change) in slice.changes {
            if feed::is_lost(position) {
                continue;
            }
            for moved in change.fed.moves.into_iter().filter(|moved| moved.index == index.number) {
                if let Some((key, bytes)) = moved.remove {
                    add(EntryWrite { position, key, value: None, count: -1, bytes: -i64::from(bytes) })?;
                }
                if let Some(put) = moved.put {
                    let value = put.value.or_else(|| change.new.clone()).ok_or("an entry without a value")?;
                    let (count, replaced) = put.replaces.map_or((1, 0), |bytes| (0, i64::from(bytes)));
                    let bytes = i64::from(put.bytes) - replaced;
                    add(EntryWrite { position, key: put.key, value: Some(value), count, bytes })?;
                }
            }
        }
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let sent = parts.into_iter().map(|(ordinal, changes)| async move {
            let partition = index.partitions.get(ordinal).ok_or("an entry without a partition")?;
            let part = FeedPart { source: self.group.id(), upto: slice.upto, changes };
            let sent = context.router.leader_by_id(index.id, partition, PartitionRequest::Feed(part), deadline).await;
            sent.map(|_| ()).map_err(|e| e.to_string())
        });
        futures::future::try_join_all(sent).await.map_err(|reason| format!("table {}: {reason}", table.name))?;
        Ok(())
    }

    /// Backfills a consumer with the next batch of items that existed before it.
    async fn backfill(&self, number: u32, consumer: &Consumer) -> Result<(), PartitionError> {
        let BackfillProgress::To(last) = &consumer.backfill else { return Ok(()) };
        let prefix = self.group.prefix();
        let keys = self.partition.keys_after(&prefix, last, BACKFILL_BATCH_MAX)?;
        let latch = self.latch(&keys, Instant::now() + REQUEST_TIMEOUT).await?;
        let lead = self.lead().await?;
        // A prepared transaction was evaluated before the item was backfilled, so the backfill has to wait for it.
        if keys.iter().any(|key| self.partition.machine().holder(key).is_some()) {
            return Err(PartitionError::NotApplied("an item is locked".to_owned()));
        }
        let feeding = self.partition.machine().feeding();
        let changes = self.partition.backfill_changes(&prefix, &feeding, number, &keys)?;
        let backfill = keys.last().map_or(BackfillProgress::Done, |last| BackfillProgress::To(last.clone()));
        faults::point("feed.before_walk").map_err(|e| PartitionError::NotApplied(e.to_string()))?;
        let step = Step::Backfill { config: feeding.config.number, consumer: number, changes, backfill };
        let is_applied = self.propose_step(lead, step).await?;
        drop(latch);
        if is_applied { Ok(()) } else { Err(reconfigured()) }
    }

    /// Backfills the expiry list with items that existed before TTL was enabled, then deletes expired items.
    async fn run_expiry(self: &Arc<Self>, expiry: &ExpiryConfig, delay: Duration) -> Result<(), PartitionError> {
        let until = Instant::now() + MAINTENANCE_INTERVAL;
        while Instant::now() < until {
            let Some(consumer) = self.partition.machine().consumer(expiry.number) else { return Ok(()) };
            if consumer.backfill != BackfillProgress::Done {
                self.backfill(expiry.number, &consumer).await?;
            } else if self.expire(expiry, delay).await? {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Replicates the consumers' positions, and deletes feed records that are no longer needed.
    async fn trim(&self) -> Result<(), PartitionError> {
        let machine = self.partition.machine();
        let (mut positions, mut lowest) = (Vec::new(), *machine.fed().borrow());
        let config = machine.feeding().config;
        // After a finished split nothing is sent any more, so a new leader has no confirmed positions.
        let sent_at_least = if machine.split().borrow().is_finished() { lowest } else { 0 };
        let sent = |number| self.feeds.confirmed(number).unwrap_or_default().position.max(sent_at_least);
        let indexes = config.indexes.iter().map(|index| (index.number, sent(index.number)));
        let (archive, archived) = *self.feeds.archived.lock();
        let archive = config.archive.map(|number| (number, if number == archive { archived } else { 0 }));
        for (number, position) in indexes.chain(archive) {
            let Some(consumer) = machine.consumer(number) else { continue };
            if position > consumer.position {
                positions.push((number, position));
            }
            lowest = lowest.min(position.max(consumer.position));
        }
        let from = *self.feeds.retained_from.lock();
        if positions.is_empty() && lowest < from {
            return Ok(());
        }
        let day_ago = u64::try_from(self.clock.unix_ms()).unwrap_or(0).saturating_sub(STREAM_RETENTION_MS);
        let older_than = machine.has_streams().then(|| hlc_at(day_ago));
        let prefix = self.group.prefix();
        let obsolete = feed::obsolete(&**machine.store(), &prefix, (from, lowest), older_than, TRIM_RECORDS_MAX);
        let (deleted, dropped) = obsolete.map_err(storage_error)?;
        if positions.is_empty() && deleted.is_empty() {
            return Ok(());
        }
        let lead = self.lead().await?;
        self.propose_step(lead, Step::Trim { positions, deleted, dropped }).await?;
        *self.feeds.retained_from.lock() = dropped + 1;
        Ok(())
    }
}
