//! Writes items into a table that is CREATING, for restores and imports.
//!
//! 1. Create the table in one transaction with a [`Restore`] record ([`Restore::new`], [`Restore::put`]). The table then
//!    stays CREATING until that record is filled and the table's global indexes are built.
//! 2. For each step, get a loader with [`TableLoader::claim`], write with [`TableLoader::write`], and store the progress
//!    in a transaction that has [`TableLoader::compare`]. After a takeover, repeat from the stored progress.
//! 3. Call [`TableLoader::finish`]. To give up instead, call [`TableLoader::abandon`], which deletes the table.
//!
//! One process at a time owns the record. A new owner waits until no write of the previous one can arrive any more.

use super::record::{Restore, read_record, restore_key, write_if_unchanged};
use breakwater_aws::AwsError;
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::operations::global_indexes;
use breakwater_dynamodb::operations::new_partitions::NewPartitions;
use breakwater_dynamodb::operations::write::{Options, new_write};
use breakwater_dynamodb::router::RouteError;
use breakwater_dynamodb::rpc::{ItemWrite, PartitionError, PartitionRequest, PartitionResponse, WriteAction};
use breakwater_dynamodb::tables::{self, TableRecord, TableStatus};
use breakwater_items::key::{PrimaryKey, item_key, partition_hash};
use breakwater_items::size::item_size;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, Entry, Op, Txn};
use breakwater_types::{BootInstant, Scope};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

/// The limits on the writes and bytes of one request.
const BATCH_MAX: (usize, usize) = (64, 512 << 10);
/// The number of requests that are sent concurrently.
const CONCURRENCY_MAX: usize = 4;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// How often the owner checks that it still is the owner.
const OWNERSHIP_CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// After this time, no write that a previous owner started can still arrive.
const TAKEOVER_DELAY_MS: i64 = 20_000;
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// A call of [`TableLoader::write`] fails when nothing was written for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Identifies this process as an owner.
static PROCESS_ID: LazyLock<u64> = LazyLock::new(rand::random);
/// The tables for which this process has writes in flight, or gave up on some. Such a write could overwrite a later one,
/// so the next claim waits as it does after another process.
static UNSETTLED: Mutex<BTreeSet<Uuid>> = Mutex::new(BTreeSet::new());

pub enum Claim<'a> {
    /// The table no longer exists, or is being deleted.
    Gone,
    /// The partitions are starting, or a previous owner's writes may still arrive. Claim again later.
    Waiting,
    /// [`TableLoader::finish`] has succeeded. The table becomes ACTIVE when its indexes are built.
    Filled,
    Ready(Box<TableLoader<'a>>),
}

/// A write that the table refuses for good, such as an item without a key or one that is too large.
#[derive(Debug)]
pub struct Rejection {
    /// The position of the write in the call.
    pub position: usize,
    pub reason: String,
}

pub struct TableLoader<'a> {
    ctx: &'a Context,
    pub table: Arc<TableRecord>,
    /// [`TableLoader::save`] and [`TableLoader::finish`] store changes to it.
    pub restore: Restore,
    /// The stored record, which stays unchanged while this process owns it.
    entry: Entry,
    ownership_checked: Instant,
}

struct PendingWrite {
    position: usize,
    hash: u128,
    bytes: usize,
    write: ItemWrite,
    /// When it was sent with an unknown outcome for the first time.
    unknown_since: Option<BootInstant>,
}

pub(crate) fn with_cause(e: &AwsError) -> String {
    format!("{e}: {}", e.cause.as_deref().unwrap_or_default())
}

impl<'a> TableLoader<'a> {
    /// Makes this process the owner of the table with this name and id. Only one loader of a table may exist at a time.
    pub async fn claim(ctx: &'a Context, scope: &Scope, name: &str, id: Uuid) -> Result<Claim<'a>, String> {
        loop {
            let ownership_checked = Instant::now();
            let Some(entry) = read_record(ctx, &restore_key(scope, name)).await? else { return Ok(Claim::Gone) };
            let mut restore: Restore = from_stored(&entry.value)?;
            let table = ctx.table_now(scope, name).await.map_err(|e| e.to_string())?.map(|(table, _)| table);
            let is_same = |table: &Arc<TableRecord>| table.id == id && restore.table == id;
            let Some(table) = table.filter(is_same).filter(|table| table.status != TableStatus::Deleting) else {
                UNSETTLED.lock().remove(&id);
                return Ok(Claim::Gone);
            };
            if restore.is_filled {
                return Ok(Claim::Filled);
            }
            let now_unix_ms = ctx.settings.clock.unix_ms();
            if restore.owner != *PROCESS_ID || UNSETTLED.lock().contains(&id) {
                // Without an earlier owner, no old write can still arrive.
                restore.owned_since_unix_ms = if restore.owner == 0 { 0 } else { now_unix_ms };
                restore.owner = *PROCESS_ID;
                if write_if_unchanged(ctx, &entry, vec![restore.put(&table)?]).await? {
                    UNSETTLED.lock().remove(&id);
                }
                continue;
            }
            let is_started = table.partitions.iter().all(|partition| ctx.has_leader(partition.group));
            if !is_started || now_unix_ms < restore.owned_since_unix_ms + TAKEOVER_DELAY_MS {
                return Ok(Claim::Waiting);
            }
            return Ok(Claim::Ready(Box::new(TableLoader { ctx, table, restore, entry, ownership_checked })));
        }
    }

    /// Holds while this process is the owner.
    pub fn compare(&self) -> Compare {
        Compare::ModRevision(self.entry.key.to_vec(), self.entry.mod_revision)
    }

    /// Applies puts and deletes. Of several for one key, the last one counts. After an error, some may have been applied.
    pub async fn write(&mut self, actions: Vec<WriteAction>) -> Result<Vec<Rejection>, String> {
        let (mut queue, mut rejections) = self.prepare(actions);
        UNSETTLED.lock().insert(self.table.id);
        let mut progressed = Instant::now();
        while !queue.is_empty() {
            self.check_ownership().await?;
            let batches: Vec<_> = (0..CONCURRENCY_MAX).map(|_| self.next_batch(&mut queue)).collect();
            let (sent, mut last_error) = (BootInstant::now(), None);
            let results = futures::future::join_all(batches.iter().map(|batch| self.send(batch))).await;
            for (mut pending, result) in batches.into_iter().flatten().zip(results.into_iter().flatten()) {
                match result {
                    Ok(()) => progressed = Instant::now(),
                    Err(e @ (PartitionError::Validation(_) | PartitionError::ItemCollectionSizeLimitExceeded)) => {
                        rejections.push(Rejection { position: pending.position, reason: e.to_string() });
                        progressed = Instant::now();
                    }
                    Err(e) => {
                        if matches!(e, PartitionError::Unknown(_) | PartitionError::Stopped(_)) {
                            pending.unknown_since.get_or_insert(sent);
                        }
                        queue.push_front(pending);
                        last_error = Some(e);
                    }
                }
            }
            match last_error {
                Some(e) if progressed.elapsed() > STALL_TIMEOUT => return Err(format!("failed to write items: {e}")),
                Some(_) => tokio::time::sleep(RETRY_DELAY).await,
                None => {}
            }
        }
        UNSETTLED.lock().remove(&self.table.id);
        rejections.sort_by_key(|rejection| rejection.position);
        Ok(rejections)
    }

    /// Returns the last write of each key, in the order of hashes.
    fn prepare(&self, actions: Vec<WriteAction>) -> (VecDeque<PendingWrite>, Vec<Rejection>) {
        let (mut by_key, mut rejections) = (BTreeMap::new(), Vec::new());
        for (position, action) in actions.into_iter().enumerate() {
            let (key, bytes) = match &action {
                WriteAction::Put { item } => (PrimaryKey::from_item(&self.table.schema.key, item), item_size(item)),
                WriteAction::Update { key, .. } | WriteAction::Delete { key } => (Ok(key.clone()), 0),
            };
            match key {
                Ok(key) => {
                    let hash = partition_hash(&self.table.salt, &key.hash);
                    let write = new_write(action, None, &Options::default());
                    by_key.insert(
                        item_key(hash, &key),
                        PendingWrite { position, hash, bytes, write, unknown_since: None },
                    );
                }
                Err(e) => rejections.push(Rejection { position, reason: e.to_string() }),
            }
        }
        (by_key.into_values().collect(), rejections)
    }

    /// Takes writes of one partition from the front of the queue.
    fn next_batch(&self, queue: &mut VecDeque<PendingWrite>) -> Vec<PendingWrite> {
        let group = |pending: &PendingWrite| self.table.partition_of(pending.hash).map(|partition| partition.group);
        let (first, mut bytes) = (queue.front().and_then(group), 0);
        let fits = |pending: &&PendingWrite| {
            let has_room = bytes < BATCH_MAX.1;
            bytes += pending.bytes;
            has_room && group(pending) == first
        };
        let count = queue.iter().take(BATCH_MAX.0).take_while(fits).count();
        queue.drain(..count).collect()
    }

    /// Returns one result for each write. A repeated write has its first request id, so it is applied only once.
    async fn send(&self, batch: &[PendingWrite]) -> Vec<Result<(), PartitionError>> {
        let Some(partition) = batch.first().and_then(|first| self.table.partition_of(first.hash)) else {
            return vec![Err(PartitionError::WrongPartition); batch.len()];
        };
        let aged = |pending: &PendingWrite| {
            let age_ms = pending.unknown_since.map_or(0, |since| since.elapsed().as_millis().max(1));
            ItemWrite { age_ms: u32::try_from(age_ms).unwrap_or(u32::MAX), ..pending.write.clone() }
        };
        let request = PartitionRequest::BatchWrite(batch.iter().map(aged).collect());
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let error = match self.ctx.router.leader_by_id(self.table.id, partition, request, deadline).await {
            Ok(PartitionResponse::BatchWrite(results)) if results.len() == batch.len() => {
                return results.into_iter().map(|result| result.map(|_| ())).collect();
            }
            Ok(_) => PartitionError::Unknown("unexpected response type".to_owned()),
            Err(RouteError::Partition(e)) => e,
            Err(RouteError::Unavailable(reason)) => PartitionError::NotApplied(reason),
            Err(RouteError::Unknown(reason)) => PartitionError::Unknown(reason),
        };
        vec![Err(error); batch.len()]
    }

    /// Also refreshes the partition map, because the table may split while it is filled.
    async fn check_ownership(&mut self) -> Result<(), String> {
        if self.ownership_checked.elapsed() < OWNERSHIP_CHECK_INTERVAL {
            return Ok(());
        }
        let ownership_checked = Instant::now();
        let entry = read_record(self.ctx, &self.entry.key).await?;
        if entry.is_none_or(|entry| entry.mod_revision != self.entry.mod_revision) {
            return Err("another process has taken over filling the table".to_owned());
        }
        self.ownership_checked = ownership_checked;
        if let Some(live) = self.ctx.known_table(&self.table.scope, &self.table.name).filter(|t| t.id == self.table.id)
        {
            self.table = live;
        }
        Ok(())
    }

    /// Stores `restore`. Returns false if this process is no longer the owner.
    pub async fn save(&self) -> Result<bool, String> {
        write_if_unchanged(self.ctx, &self.entry, vec![self.restore.put(&self.table)?]).await
    }

    /// Marks the table as filled, and adds the planned global indexes, which are then backfilled. Returns false if a
    /// record was modified concurrently: claim and finish again.
    pub async fn finish(&mut self) -> Result<bool, String> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let Some((mut table, revision)) = self.read_table().await? else { return Ok(false) };
        let mut places = NewPartitions::begin(self.ctx, deadline).await.map_err(|e| with_cause(&e))?;
        let now = self.ctx.settings.clock.unix_ms();
        for index in std::mem::take(&mut self.restore.indexes) {
            let (throughput, placement) = ((index.throughput, index.limits), (&mut places, &self.ctx.settings.scaling));
            global_indexes::add_with_limits(&mut table, index.definition, throughput, placement, now)
                .map_err(|e| with_cause(&e))?;
        }
        self.restore.is_filled = true;
        let key = tables::key(&table.scope, &table.name);
        let compares = vec![Compare::ModRevision(key.clone(), revision), self.compare(), places.compare()];
        let restore = Op::put(self.entry.key.to_vec(), to_stored(&self.restore)?);
        let success = vec![Op::put(key, table.to_stored()?), restore, places.take()];
        let written = self.ctx.meta.txn(Txn { compares, success, failure: vec![] }, deadline).await;
        written.map(|outcome| outcome.succeeded).map_err(|e| e.to_string())
    }

    /// Deletes the table. Returns false if a record was modified concurrently: claim and abandon again.
    pub async fn abandon(&self) -> Result<bool, String> {
        mark_deleting(self.ctx, &self.table.scope, &self.table.name, self.table.id).await
    }

    async fn read_table(&self) -> Result<Option<(TableRecord, u64)>, String> {
        let found = self.ctx.table_now(&self.table.scope, &self.table.name).await.map_err(|e| e.to_string())?;
        Ok(found.filter(|(table, _)| table.id == self.table.id).map(|(table, revision)| ((*table).clone(), revision)))
    }
}

/// Starts the deletion of a table, whatever its status. Returns false if its record was modified concurrently.
pub async fn mark_deleting(ctx: &Context, scope: &Scope, name: &str, id: Uuid) -> Result<bool, String> {
    let Some(entry) = read_record(ctx, &tables::key(scope, name)).await? else { return Ok(true) };
    let mut table = TableRecord::from_stored(&entry.value)?;
    if table.id != id || table.status == TableStatus::Deleting {
        return Ok(true);
    }
    table.status = TableStatus::Deleting;
    write_if_unchanged(ctx, &entry, vec![Op::put(entry.key.to_vec(), table.to_stored()?)]).await
}
