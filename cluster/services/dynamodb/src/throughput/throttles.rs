//! The buckets of the limited tables on a data node, and their exchange with each table's holder.

use super::Exceeded;
use super::buckets::{Buckets, Tokens};
use super::metrics::ThroughputMetrics;
use super::rules::{Limit, Rules, Usage};
use crate::node::Context;
use crate::rpc::{PartitionCall, PartitionError, PartitionRequest, PartitionResponse};
use crate::tables::{TableRecord, TableStatus};
use breakwater_types::{Formats, NodeName, formats};
use parking_lot::{Mutex, RwLock};
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

const EXCHANGE_INTERVAL: Duration = Duration::from_millis(100);
const EXCHANGE_TIMEOUT: Duration = Duration::from_millis(500);
/// After a failed exchange, the next node is the holder for this long.
const HOLDER_RETRY_DELAY: Duration = Duration::from_secs(5);
/// The mirror also changes with the records of other services, so changes are handled in batches.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(20);

/// A table that has an enforced limit.
pub struct TableThrottle {
    state: Mutex<State>,
    started: Instant,
    context: Weak<Context>,
    formats: Arc<Formats>,
    metrics: ThroughputMetrics,
}

struct State {
    table: Arc<TableRecord>,
    buckets: Buckets,
    is_exchanging: bool,
}

/// A limited table, and the number of the global index that a call is for.
pub type Limited = (Arc<TableThrottle>, Option<u32>);

#[derive(Default)]
pub struct Throttles {
    /// Whether `by_id` has entries. It spares requests the lock in a region that enforces nothing.
    has_any: AtomicBool,
    /// By the ids of tables and of their active global indexes.
    by_id: RwLock<HashMap<Uuid, Limited>>,
    pub metrics: ThroughputMetrics,
}

impl Throttles {
    pub fn get(&self, id: Uuid) -> Option<Limited> {
        if !self.has_any.load(Ordering::Relaxed) {
            return None;
        }
        // Routers of earlier releases can't read a refusal.
        self.by_id.read().get(&id).filter(|(throttle, _)| throttle.formats.active() >= formats::SPLITS).cloned()
    }

    /// Follows the tables' records until the node's context is dropped.
    pub async fn follow(&self, context: Weak<Context>) {
        let Some(mut changed) = context.upgrade().map(|context| context.tables.changed()) else { return };
        while let Some(context) = context.upgrade() {
            self.update(&context);
            drop(context);
            tokio::time::sleep(FOLLOW_INTERVAL).await;
            if changed.changed().await.is_err() {
                return;
            }
        }
    }

    fn update(&self, context: &Arc<Context>) {
        let tables = context.all_tables();
        self.metrics.retain(&tables.iter().map(|(_, table)| table.id).collect());
        let mut by_id = HashMap::new();
        for (_, table) in tables {
            let Some(rules) = Rules::enforced(&table, &context.settings.scaling) else { continue };
            let existing = self.by_id.read().get(&table.id).map(|(throttle, _)| throttle.clone());
            let throttle = existing.unwrap_or_else(|| {
                Arc::new(TableThrottle {
                    state: Mutex::new(State {
                        table: table.clone(),
                        buckets: Buckets::default(),
                        is_exchanging: false,
                    }),
                    started: Instant::now(),
                    context: Arc::downgrade(context),
                    formats: context.settings.formats.clone(),
                    metrics: self.metrics.clone(),
                })
            });
            for index in table.global_indexes.iter().filter(|index| index.status == TableStatus::Active) {
                by_id.insert(index.id, (throttle.clone(), Some(index.number)));
            }
            by_id.insert(table.id, (throttle.clone(), None));
            let mut state = throttle.state.lock();
            (state.table, state.buckets.rules) = (table, rules);
        }
        self.has_any.store(!by_id.is_empty(), Ordering::Relaxed);
        *self.by_id.write() = by_id;
    }

    /// Answers another node, for which this one is the holder of a table's buckets.
    pub fn apply_debits(&self, table: Uuid, debits: &Tokens) -> Result<PartitionResponse, PartitionError> {
        let (throttle, _) = self.get(table).ok_or(PartitionError::WrongPartition)?;
        Ok(PartitionResponse::Balances(throttle.with(|buckets, _, now_s| buckets.apply_debits(debits, now_s))))
    }
}

impl TableThrottle {
    fn now_s(&self) -> f64 {
        self.started.elapsed().as_secs_f64()
    }

    pub fn table(&self) -> Arc<TableRecord> {
        self.state.lock().table.clone()
    }

    /// Calls `action` with the buckets, the table and the time, and starts the exchange if it isn't running.
    pub fn with<T>(self: &Arc<Self>, action: impl FnOnce(&mut Buckets, &TableRecord, f64) -> T) -> T {
        let State { table, buckets, is_exchanging } = &mut *self.state.lock();
        if !std::mem::replace(is_exchanging, true) {
            tokio::spawn(self.clone().exchange());
        }
        action(buckets, table, self.now_s())
    }

    /// Counts `count` refused items, and returns their error.
    pub fn refuse(&self, index: Option<u32>, usage: Usage, limit: Limit, count: usize) -> PartitionError {
        let table = self.table();
        let index = index.and_then(|number| table.global_index(number)).map(|index| &*index.definition.name);
        if let Some(context) = self.context.upgrade().filter(|_| count > 0) {
            self.metrics.count_refusals(&context, (&table, index), (usage, limit), count);
        }
        PartitionError::Exceeded(Box::new(Exceeded::new(&table, index, usage, limit)))
    }

    /// Sends debits to the holder and adopts its balances, until the table is idle. Without a holder, this node admits
    /// as much as the limits allow the whole table.
    async fn exchange(self: Arc<Self>) {
        let mut failed: HashMap<NodeName, Instant> = HashMap::new();
        loop {
            tokio::time::sleep(EXCHANGE_INTERVAL).await;
            let (table, debits) = {
                let mut state = self.state.lock();
                let debits = state.buckets.take_debits(self.now_s());
                if !state.buckets.is_active(self.now_s()) {
                    state.is_exchanging = false;
                    return;
                }
                (state.table.clone(), debits)
            };
            let (Some(context), Some(first)) = (self.context.upgrade(), table.partitions.first()) else { return };
            // The holder is a node of the first partition, in an order that doesn't change with its leader.
            let mut holders: Vec<_> = first.replicas.iter().collect();
            holders.sort_by_key(|replica| &replica.zone);
            let turn = usize::from(table.salt[0]) % holders.len().max(1);
            holders.rotate_left(turn);
            failed.retain(|_, since| since.elapsed() < HOLDER_RETRY_DELAY);
            let holder = holders.iter().map(|replica| &replica.node).find(|node| !failed.contains_key(*node));
            let Some(holder) = holder.filter(|node| *node != context.router.node()) else { continue };
            let call = PartitionCall { table_id: table.id, request: PartitionRequest::Debit(debits) };
            match context.router.ask(holder, first.group, &call, Instant::now() + EXCHANGE_TIMEOUT).await {
                Ok(Ok(PartitionResponse::Balances(balances))) => {
                    self.state.lock().buckets.adopt_balances(&balances, self.now_s());
                }
                // The holder hasn't received the same record of the table yet.
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(table = table.name, %holder, %error, "failed to send debits, will use the next node");
                    failed.insert(holder.clone(), Instant::now());
                }
            }
        }
    }
}
