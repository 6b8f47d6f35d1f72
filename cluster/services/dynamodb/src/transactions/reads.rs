//! Reads items as of one point in time, for TransactGetItems. The items are read twice. If none was locked or has
//! changed, all of them had these values between the two reads.

use crate::node::Context;
use crate::operations::errors::from_route;
use crate::router::RouteError;
use crate::rpc::{Observed, PartitionError, PartitionRequest, PartitionResponse};
use crate::tables::{PartitionRecord, TableRecord};
use crate::transactions::coordinator::cancelled;
use breakwater_aws::AwsError;
use breakwater_items::key::{PrimaryKey, partition_hash};
use breakwater_types::formats;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const ATTEMPTS: usize = 4;
const RETRY_DELAY: Duration = Duration::from_millis(10);

pub struct ItemRead {
    pub table: Arc<TableRecord>,
    pub key: PrimaryKey,
}

type Parts<'a> = BTreeMap<u64, (&'a TableRecord, &'a PartitionRecord, Vec<usize>)>;

async fn observe(
    ctx: &Context,
    targets: &[ItemRead],
    parts: &Parts<'_>,
    request: fn(Vec<PrimaryKey>) -> PartitionRequest,
    deadline: Instant,
) -> Result<Vec<Observed>, AwsError> {
    let read_part = |(table, partition, positions): &(&TableRecord, &PartitionRecord, Vec<usize>)| {
        let keys = positions.iter().map(|position| targets[*position].key.clone()).collect();
        let (id, partition, positions) = (table.id, (*partition).clone(), positions.clone());
        async move {
            match ctx.router.leader_by_id(id, &partition, request(keys), deadline).await {
                Ok(PartitionResponse::Observed(found)) => Ok((positions, found)),
                Ok(_) => Err(AwsError::internal("unexpected response type")),
                Err(RouteError::Partition(e @ PartitionError::Exceeded(_))) => {
                    let reason = |position| positions.contains(&position).then(|| e.clone());
                    Err(cancelled((0..targets.len()).map(reason).collect(), &[]))
                }
                Err(e) => Err(from_route(e)),
            }
        }
    };
    let found = futures::future::try_join_all(parts.values().map(read_part)).await?;
    let mut all: Vec<(usize, Observed)> =
        found.into_iter().flat_map(|(positions, found)| positions.into_iter().zip(found)).collect();
    all.sort_by_key(|(position, _)| *position);
    Ok(all.into_iter().map(|(_, found)| found).collect())
}

pub async fn read(ctx: &Context, targets: &[ItemRead], deadline: Instant) -> Result<Vec<Observed>, AwsError> {
    let mut parts: Parts<'_> = BTreeMap::new();
    for (position, ItemRead { table, key }) in targets.iter().enumerate() {
        let partition = table.partition_of(partition_hash(&table.salt, &key.hash));
        let partition = partition.ok_or_else(|| AwsError::internal("no partition covers the hash"))?;
        parts.entry(partition.group.0).or_insert_with(|| (table, partition, Vec::new())).2.push(position);
    }
    let mut busy = vec![false; targets.len()];
    for attempt in 0..ATTEMPTS {
        if attempt > 0 {
            tokio::time::sleep(RETRY_DELAY).await;
        }
        let first = observe(ctx, targets, &parts, PartitionRequest::Observe, deadline).await?;
        if cfg!(feature = "broken-derived") {
            return Ok(first);
        }
        busy = first.iter().map(|found| found.is_locked).collect();
        if busy.contains(&true) {
            continue;
        }
        // A single partition reads all of its items at one point in time.
        if parts.len() == 1 {
            return Ok(first);
        }
        let can_recheck = ctx.settings.formats.active() >= formats::SPLITS;
        let request = if can_recheck { PartitionRequest::Recheck } else { PartitionRequest::Observe };
        let second = observe(ctx, targets, &parts, request, deadline).await?;
        busy = first.iter().zip(&second).map(|(one, two)| two.is_locked || one.stamp != two.stamp).collect();
        if !busy.contains(&true) {
            return Ok(second);
        }
    }
    let reason = |busy: bool| busy.then(|| PartitionError::Locked { token: String::new() });
    Err(cancelled(busy.into_iter().map(reason).collect(), &[]))
}
