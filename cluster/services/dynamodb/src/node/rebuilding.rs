//! Checks that a data node makes before it abandons a damaged store, and before it deletes that store.

use super::context::{Front, FrontSettings};
use super::replicas::{Replicas, wanted};
use crate::rpc::{GetRead, PartitionRequest};
use crate::tables::{Place, TableRecord};
use breakwater_build::boxed;
use breakwater_meta::{MetaClient, Mirror};
use breakwater_transport::Transport;
use futures::{StreamExt, TryStreamExt};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const CONCURRENCY_MAX: usize = 16;

/// Checks that every partition with a replica on this node has a working quorum without it. The error names a partition
/// that doesn't. `settings` must have no store, because this node has none yet.
#[boxed]
pub async fn work_without_me(
    settings: FrontSettings,
    transport: Arc<Transport>,
    meta: MetaClient,
) -> Result<(), String> {
    let me = transport.name().clone();
    let revision = meta.revision(Instant::now() + REQUEST_TIMEOUT).await.map_err(|e| e.to_string())?;
    let front = Front::start(settings, transport, meta).await;
    let context = front.context();
    // Partitions of a table that the mirror lacks would not be checked.
    if !context.tables.wait_for(revision, Instant::now() + REQUEST_TIMEOUT).await {
        return Err("timed out waiting for the mirror of the control store".to_owned());
    }
    let partitions = wanted(&context.tables, &me)?.into_values();
    let check = |(table, place): (Arc<TableRecord>, Place)| {
        let context = context.clone();
        async move {
            let (Some(partition), Some((id, _))) = (table.partition(place), table.status_of(place)) else {
                return Ok(());
            };
            // A read of no keys only checks that a quorum confirms its leader.
            let request = PartitionRequest::Get(GetRead { keys: vec![], projection: None, consistent: true });
            match context.router.leader_by_id(id, partition, request, Instant::now() + REQUEST_TIMEOUT).await {
                Ok(_) => Ok(()),
                Err(e) => Err(format!("table {} partition {}: {e}", table.name, partition.group)),
            }
        }
    };
    futures::stream::iter(partitions.map(check))
        .buffer_unordered(CONCURRENCY_MAX)
        .try_collect::<Vec<()>>()
        .await
        .map(|_| ())
}

impl Replicas {
    /// Whether this node is a voter in each group that has a replica here.
    pub fn has_all(&self, tables: &Mirror) -> bool {
        let Ok(wanted) = wanted(tables, self.me()) else { return false };
        tables.is_fresh() && wanted.into_keys().all(|id| self.group(id).is_some_and(|group| group.is_voter()))
    }
}
