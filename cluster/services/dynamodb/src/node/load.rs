//! Measures a partition's size and load, and reports them to the control store.

use super::context::{Context, PartitionStats, stats_key};
use super::replica::Replica;
use crate::rpc::{PartitionAnswer, PartitionCall};
use breakwater_meta::records::to_stored;
use breakwater_meta::{Op, Txn};
use std::sync::Weak;
use std::time::Duration;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct Load {}

impl Replica {
    pub(super) fn record_load(&self, _call: &PartitionCall, _answer: &PartitionAnswer) {
        let _ = &self.load;
    }
}

const STATS_EVERY: Duration = Duration::from_secs(20);

/// Tells the control store how much a partition holds, while it changes and this node leads it.
pub(super) async fn report(replica: Weak<Replica>, context: Weak<Context>) {
    let mut told = None;
    loop {
        tokio::time::sleep(STATS_EVERY).await;
        let (Some(replica), Some(context)) = (replica.upgrade(), context.upgrade()) else { return };
        let totals = replica.partition.machine().totals();
        let now: PartitionStats = (totals.items, totals.bytes);
        if !replica.group.is_leader() || told == Some(now) {
            continue;
        }
        let Ok(value) = to_stored(&now) else { continue };
        let txn = Txn { success: vec![Op::put(stats_key(replica.group.id()), value)], ..Txn::default() };
        if context.meta.txn(txn, Instant::now() + Duration::from_secs(2)).await.is_ok() {
            told = Some(now);
        }
    }
}
