//! Forgets the nodes of clusters that are gone, as with their account.

use crate::clusters::without_lists;
use crate::context::Context;
use crate::health::report_faults;
use crate::record::CacheRecord;
use breakwater_build::boxed;
use breakwater_dax_contract::{CLUSTERS, ClusterRecord, number_key};
use breakwater_meta::records::from_stored;
use breakwater_meta::{Compare, MetaError, Op, Txn};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const EVERY: Duration = Duration::from_secs(60);
const ATTEMPT: Duration = Duration::from_secs(5);

/// Runs on every control node; the one that leads acts.
#[boxed]
pub async fn keep(ctx: Arc<Context>, leads: Arc<dyn Fn() -> bool + Send + Sync>) {
    tokio::join!(collect_garbage(&ctx, &*leads), report_faults(&ctx, &*leads));
}

async fn collect_garbage(ctx: &Context, leads: &(dyn Fn() -> bool + Send + Sync)) {
    loop {
        tokio::time::sleep(EVERY).await;
        if !leads() {
            continue;
        }
        for entry in ctx.hosts.clusters.scan_prefix(CLUSTERS) {
            let looked = match from_stored::<ClusterRecord>(&entry.value) {
                Ok(cluster) => look(ctx, &cluster, entry.mod_revision).await,
                Err(e) => Err(MetaError::Invalid(e)),
            };
            if let Err(e) = looked {
                tracing::warn!(error = %e, "a cluster of DAX could not be looked after; it is tried again");
            }
        }
    }
}

async fn look(ctx: &Context, cluster: &ClusterRecord, revision: u64) -> Result<(), MetaError> {
    let owner = ctx.meta.get(&cluster.owner, Instant::now() + ATTEMPT).await?;
    let owner = owner.map(|entry| from_stored::<CacheRecord>(&entry.value)).transpose().map_err(MetaError::Invalid)?;
    if owner.is_some_and(|owner| owner.id == cluster.id) {
        return Ok(());
    }
    let at = breakwater_dax_contract::key(&cluster.id);
    let compares = vec![Compare::ModRevision(at.clone(), revision)];
    let number = Op::Delete { key: number_key(cluster.number) };
    let success = vec![Op::Delete { key: at }, number, without_lists(&cluster.id)];
    ctx.meta.txn(Txn { compares, success, failure: vec![] }, Instant::now() + ATTEMPT).await.map(|_| ())
}
