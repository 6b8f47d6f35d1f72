//! Admits or refuses the requests for a table with throughput limits, and debits their cost.

use super::consumption::{units_of, units_of_write};
use super::replica::Replica;
use crate::rpc::{
    IndexScan, ItemWrite, PartitionAnswer, PartitionCall, PartitionError, PartitionRequest, PartitionResponse,
    ReturnValues, ScanRead, TransactAction, TransactPart, WriteAction, WriteDone,
};
use crate::tables::logical::Division;
use crate::throughput::buckets::Target;
use crate::throughput::rules::{Limit, Usage};
use crate::throughput::throttles::{Limited, TableThrottle};
use breakwater_items::capacity::{read_units, transactional_read_units, write_units};
use breakwater_items::key::{PrimaryKey, hash_of_key, partition_hash, partition_hash_of};
use breakwater_items::size::item_size;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::time::Instant;

/// A write in a transaction costs this many times as much.
const TRANSACTIONAL: f64 = 2.0;

pub(super) struct Admission<'a> {
    replica: &'a Arc<Replica>,
    throttle: Arc<TableThrottle>,
    /// The number of the global index that the replica belongs to.
    index: Option<u32>,
    division: Division,
}

/// Estimates the cost of a write that hasn't been evaluated.
fn estimated_units(write: &ItemWrite) -> f64 {
    match &write.action {
        WriteAction::Put { item } => write_units(item_size(item) as u64),
        WriteAction::Update { .. } | WriteAction::Delete { .. } => 1.0,
    }
}

impl<'a> Admission<'a> {
    pub(super) fn new(replica: &'a Arc<Replica>, (throttle, index): Limited) -> Self {
        let descriptor = replica.partition.descriptor();
        let division =
            Division::new(descriptor.hash_start, descriptor.hash_end, throttle.table().logical_partitions(index));
        Admission { replica, throttle, index, division }
    }

    pub(super) async fn answer(self, call: &PartitionCall, deadline: Instant) -> PartitionAnswer {
        let answer = match &call.request {
            // A follower redirects writes to the leader.
            PartitionRequest::Write(write) if self.replica.group.is_leader() => {
                self.admit_write(write, 0.0)?;
                self.replica.answer(call, deadline).await
            }
            PartitionRequest::BatchWrite(writes) if self.replica.group.is_leader() => {
                self.answer_batch(call, writes, deadline).await
            }
            PartitionRequest::Prepare(part) if self.replica.group.is_leader() => {
                let refusals = self.transaction_refusals(part);
                if refusals.iter().any(Option::is_some) {
                    return Ok(PartitionResponse::Prepared(Err(refusals)));
                }
                self.replica.answer(call, deadline).await
            }
            request => {
                self.admit_read(request)?;
                self.replica.answer(call, deadline).await
            }
        };
        self.debit(&call.request, &answer);
        answer
    }

    fn target(&self, usage: Usage, hash: Option<u128>) -> Target {
        let part = self.division.part_of(hash.unwrap_or(0));
        Target { index: self.index, group: self.replica.group.id(), part, hash, usage }
    }

    /// A scan's page counts towards the logical partition in which it begins.
    fn read_target(&self, request: &PartitionRequest, hash: Option<u128>) -> Target {
        let descriptor = self.replica.partition.descriptor();
        let position = match request {
            PartitionRequest::Scan(scan) => scan
                .exclusive_start
                .as_ref()
                .map_or(scan.hash_range.0, |start| partition_hash(&descriptor.salt, &start.key.hash)),
            PartitionRequest::ScanIndex(scan) => {
                let start = scan.exclusive_start.as_ref().zip(descriptor.index.as_ref());
                let values: Option<Vec<_>> =
                    start.and_then(|(start, index)| index.hash.iter().map(|key| start.get(&key.name)).collect());
                values.map_or(scan.hash_range.0, |values| partition_hash_of(&descriptor.salt, values))
            }
            _ => hash.unwrap_or(0),
        };
        Target { part: self.division.part_of(position), ..self.target(Usage::Read, hash) }
    }

    fn hash_of_write(&self, write: &ItemWrite) -> Option<u128> {
        let descriptor = self.replica.partition.descriptor();
        let value = match &write.action {
            WriteAction::Put { item } => item.get(&descriptor.schema.key.hash.name)?,
            WriteAction::Update { key, .. } | WriteAction::Delete { key } => &key.hash,
        };
        Some(partition_hash(&descriptor.salt, value))
    }

    fn hash_of_action(&self, action: &TransactAction) -> Option<u128> {
        match action {
            TransactAction::Write(write) => self.hash_of_write(write),
            TransactAction::Check { key, .. } => {
                Some(partition_hash(&self.replica.partition.descriptor().salt, &key.hash))
            }
        }
    }

    /// Returns the hash of each partition key that a read names, or one `None` for a scan. Other requests have none.
    fn hashes_of_read(&self, request: &PartitionRequest) -> Vec<Option<u128>> {
        let salt = &self.replica.partition.descriptor().salt;
        let of_keys = |keys: &[PrimaryKey]| keys.iter().map(|key| Some(partition_hash(salt, &key.hash))).collect();
        match request {
            PartitionRequest::Get(get) => of_keys(&get.keys),
            PartitionRequest::Observe(keys) => of_keys(keys),
            PartitionRequest::Query(query) => vec![Some(partition_hash(salt, &query.key_condition.hash))],
            PartitionRequest::QueryIndex(query) => vec![Some(partition_hash_of(salt, &query.condition.hash))],
            PartitionRequest::Scan(_) | PartitionRequest::ScanIndex(_) => vec![None],
            _ => Vec::new(),
        }
    }

    fn admit_read(&self, request: &PartitionRequest) -> Result<(), PartitionError> {
        // A page that began in an earlier partition is completed. If its own cost refused it, no retry would succeed.
        if let PartitionRequest::Scan(ScanRead { exclusive_start: None, hash_range: (first, _), .. })
        | PartitionRequest::ScanIndex(IndexScan { exclusive_start: None, hash_range: (first, _), .. }) = request
            && *first < self.replica.partition.descriptor().hash_start
        {
            return Ok(());
        }
        let hashes = self.hashes_of_read(request);
        let checked = hashes.iter().try_for_each(|hash| {
            self.throttle.with(|buckets, _, now_s| buckets.check(self.read_target(request, *hash), 0.0, now_s))
        });
        checked.map_err(|limit| {
            // BatchGetItem reads the keys again one by one, and the hot ones are counted then.
            let is_retried = limit == Limit::Key && hashes.len() > 1 && matches!(request, PartitionRequest::Get(_));
            self.throttle.refuse(self.index, Usage::Read, limit, if is_retried { 0 } else { hashes.len() })
        })
    }

    /// Evaluates a write without applying it.
    fn dry_run(&self, write: &ItemWrite) -> Option<WriteDone> {
        let Replica { partition, group, clock, .. } = &**self.replica;
        partition.evaluate(&group.prefix(), write, clock.unix_ms()).ok().map(|evaluated| evaluated.done)
    }

    fn admit_hash(&self, hash: Option<u128>, pending_units: f64) -> Result<(), PartitionError> {
        let target = self.target(Usage::Write, hash);
        let checked = self.throttle.with(|buckets, _, now_s| buckets.check(target, pending_units, now_s));
        checked.map_err(|limit| self.throttle.refuse(None, Usage::Write, limit, 1))
    }

    fn admit_write(&self, write: &ItemWrite, pending_units: f64) -> Result<(), PartitionError> {
        // An earlier attempt may have been applied, and a refusal would claim that it wasn't.
        if write.age_ms > 0 {
            return Ok(());
        }
        self.admit_hash(self.hash_of_write(write), pending_units)?;
        match self.throttle.with(|buckets, _, now_s| buckets.may_have_index_debt(now_s)) {
            true => self.admit_to_indexes(write),
            false => Ok(()),
        }
    }

    /// Refuses a write that would change an index in debt. Only the stored item shows which indexes it changes.
    fn admit_to_indexes(&self, write: &ItemWrite) -> Result<(), PartitionError> {
        let return_values = match write.action {
            WriteAction::Update { .. } => ReturnValues::AllNew,
            WriteAction::Put { .. } | WriteAction::Delete { .. } => ReturnValues::AllOld,
        };
        let Some(done) = self.dry_run(&ItemWrite { return_values, ..write.clone() }) else { return Ok(()) };
        let put = if let WriteAction::Put { item } = &write.action { Some(item) } else { None };
        let table = self.throttle.table();
        let is_changed = |slot: u8| done.indexes.iter().any(|written| written.index == slot && written.units > 0);
        for index in table.global_indexes.iter().filter(|index| is_changed(index.slot)) {
            let hash = put.into_iter().chain(&done.attributes).find_map(|item| {
                let values: Option<Vec<_>> = index.definition.hash.iter().map(|key| item.get(&key.name)).collect();
                Some(partition_hash_of(&index.salt, values?))
            });
            // An update that removes the index's key has no hash, and is checked against the first partition.
            let Some(partition) = index.partition_of(hash.unwrap_or(0)) else { continue };
            let part = table.division(Some(index.number), partition).part_of(hash.unwrap_or(0));
            let target = Target { index: Some(index.number), group: partition.group, part, hash, usage: Usage::Write };
            let checked = self.throttle.with(|buckets, _, now_s| buckets.check(target, 0.0, now_s));
            checked.map_err(|limit| self.throttle.refuse(target.index, Usage::Write, limit, 1))?;
        }
        Ok(())
    }

    /// Admits writes for as long as the balance covers the estimated cost of those before them in their logical
    /// partition.
    async fn answer_batch(&self, call: &PartitionCall, writes: &[ItemWrite], deadline: Instant) -> PartitionAnswer {
        let mut pending_by_part = HashMap::<u32, f64>::new();
        let mut admit = |write| {
            let pending_units =
                pending_by_part.entry(self.target(Usage::Write, self.hash_of_write(write)).part).or_default();
            self.admit_write(write, *pending_units).map(|()| *pending_units += estimated_units(write)).err()
        };
        let refusals: Vec<_> = writes.iter().map(&mut admit).collect();
        if refusals.iter().all(Option::is_none) {
            return self.replica.answer(call, deadline).await;
        }
        let admitted = writes.iter().zip(&refusals).filter(|(_, refusal)| refusal.is_none());
        let request = PartitionRequest::BatchWrite(admitted.map(|(write, _)| write.clone()).collect());
        let call = PartitionCall { table_id: call.table_id, request };
        let mut results = match self.replica.answer(&call, deadline).await? {
            PartitionResponse::BatchWrite(results) => results.into_iter(),
            _ => return Err(PartitionError::Unknown("unexpected response type".to_owned())),
        };
        let merged = refusals.into_iter().filter_map(|refusal| refusal.map(Err).or_else(|| results.next()));
        Ok(PartitionResponse::BatchWrite(merged.collect()))
    }

    /// Returns a refusal for each action that is above a limit.
    fn transaction_refusals(&self, part: &TransactPart) -> Vec<Option<PartitionError>> {
        // An earlier request with this token may still commit. Preparing reports that it is in progress.
        let partition = &self.replica.partition;
        let is_own = |key| partition.machine().holder(key).is_some_and(|held| held.lock.token == part.token);
        if partition.transact_keys(part).iter().flatten().any(|key| is_own(key)) {
            return Vec::new();
        }
        let admit = |action: &TransactAction| match action {
            TransactAction::Write(write) => self.admit_write(write, 0.0),
            TransactAction::Check { .. } => self.admit_hash(self.hash_of_action(action), 0.0),
        };
        part.actions.iter().map(|action| admit(action).err()).collect()
    }

    fn debit_units(&self, usage: Usage, hash: Option<u128>, units: f64) {
        self.debit_target(self.target(usage, hash), units);
    }

    fn debit_target(&self, target: Target, units: f64) {
        self.throttle.with(|buckets, _, now_s| {
            buckets.debit_total(self.index, target.usage, units, now_s);
            buckets.debit_partition(target, units, now_s);
        });
    }

    fn debit_done(&self, hash: Option<u128>, done: &WriteDone, times: f64) {
        self.debit_units(Usage::Write, hash, times * units_of_write(done));
        for written in done.indexes.iter().filter(|written| written.units > 0) {
            self.throttle.with(|buckets, table, now_s| {
                if let Some(index) = table.global_indexes.iter().find(|index| index.slot == written.index) {
                    buckets.debit_total(Some(index.number), Usage::Write, times * f64::from(written.units), now_s);
                }
            });
        }
    }

    /// A write whose condition failed costs as much as the stored item.
    fn debit_failed(&self, write: &ItemWrite, times: f64) {
        let stored = self.dry_run(&ItemWrite { condition: None, ..write.clone() }).and_then(|done| done.old_size_bytes);
        self.debit_units(Usage::Write, self.hash_of_write(write), times * write_units(stored.unwrap_or(0).into()));
    }

    fn debit(&self, request: &PartitionRequest, answer: &PartitionAnswer) {
        match (request, answer) {
            (PartitionRequest::Write(write), Ok(PartitionResponse::Write(done))) => {
                self.debit_done(self.hash_of_write(write), done, 1.0);
            }
            (PartitionRequest::Write(write), Err(PartitionError::ConditionalCheckFailed { .. })) => {
                self.debit_failed(write, 1.0);
            }
            (PartitionRequest::BatchWrite(writes), Ok(PartitionResponse::BatchWrite(results))) => {
                for (write, done) in writes.iter().zip(results).filter_map(|(w, done)| Some((w, done.as_ref().ok()?))) {
                    self.debit_done(self.hash_of_write(write), done, 1.0);
                }
            }
            (PartitionRequest::Prepare(part), Ok(PartitionResponse::Prepared(prepared))) => {
                for (position, action) in part.actions.iter().enumerate() {
                    match (prepared.as_ref().ok().and_then(|done| done.get(position)), action) {
                        (Some(done), _) => self.debit_done(self.hash_of_action(action), done, TRANSACTIONAL),
                        (None, TransactAction::Write(write)) => self.debit_failed(write, TRANSACTIONAL),
                        (None, TransactAction::Check { .. }) => {
                            self.debit_units(Usage::Write, self.hash_of_action(action), TRANSACTIONAL);
                        }
                    }
                }
            }
            (PartitionRequest::Get(get), Ok(PartitionResponse::Get(items))) => {
                for (hash, item) in self.hashes_of_read(request).into_iter().zip(items) {
                    self.debit_units(Usage::Read, hash, read_units(item.size_bytes.into(), get.consistent));
                }
            }
            (PartitionRequest::Observe(_), Ok(PartitionResponse::Observed(items))) => {
                for (hash, item) in self.hashes_of_read(request).into_iter().zip(items) {
                    self.debit_units(Usage::Read, hash, transactional_read_units(item.size_bytes.into()));
                }
            }
            (_, Ok(PartitionResponse::Page(_) | PartitionResponse::IndexPage(_))) => {
                let hash = self.hashes_of_read(request).pop().flatten();
                self.debit_target(self.read_target(request, hash), units_of(request, answer).read);
            }
            // The table's partition has already debited the index's total.
            (PartitionRequest::Feed(part), Ok(_)) => self.throttle.with(|buckets, _, now_s| {
                for change in &part.changes {
                    let units = write_units(change.value.as_ref().map_or(0, |value| value.len() as u64));
                    buckets.debit_partition(self.target(Usage::Write, hash_of_key(&change.key)), units, now_s);
                }
            }),
            _ => {}
        }
    }
}
