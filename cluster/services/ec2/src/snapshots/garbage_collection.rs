//! Removes the data of deleted snapshots.
//!
//! A blob is needed if a pending snapshot uploaded it, or if a stored manifest names it. An upload can refer only to
//! its own packs and to those of its bases, whose records it retains. So a blob that isn't needed is never needed again,
//! and collection is safe without locks if it lists the blobs before it reads the records.

use super::storage::{self, Storage};
use super::{Content, SnapshotData};
use crate::context::Context;
use crate::kinds;
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_compute_contract::snapshots::{PackId, Snapshot};
use breakwater_compute_contract::volumes::{Volume, VolumeSource, VolumeState};
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_types::AccountId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often all accounts are collected, which finds packs that arrived after their snapshot's deletion.
const FULL_INTERVAL: Duration = Duration::from_secs(3_600);
/// Keeps a transaction within the control store's limit.
const RELEASES_MAX: usize = 500;

/// Deletes the data records of deleted snapshots that no upload and no restore depends on.
fn release_unused(store: &mut Store<'_>) -> Result<(), AwsError> {
    let all = store.all::<SnapshotData>()?;
    let mut used = BTreeSet::new();
    for data in &all {
        if let Content::Uploading { readable_ids, .. } = &data.content {
            used.extend(readable_ids.iter().cloned());
        }
    }
    for volume in store.all::<Volume>()? {
        if let (VolumeState::Creating, VolumeSource::Snapshot(id)) = (volume.state, volume.source) {
            used.insert(id);
        }
    }
    let is_unused = |data: &&SnapshotData| !used.contains(&data.id) && !store.exists(kinds::SNAPSHOT, &data.id);
    let unused: Vec<_> = all.iter().filter(is_unused).take(RELEASES_MAX).collect();
    unused.into_iter().for_each(|data| store.delete::<SnapshotData>(&data.id));
    Ok(())
}

async fn collect(ctx: &Context, account: &AccountId) -> Result<(), AwsError> {
    let storage = Storage { blobs: &ctx.platform.blobs, account };
    let mut garbage = storage.list(None).await?;
    if garbage.is_empty() {
        return Ok(());
    }
    for data in ctx.read(account, Instant::now() + STORE_TIMEOUT).await?.all::<SnapshotData>()? {
        let Some(manifest_blob) = data.manifest_blob() else {
            garbage.retain(|blob| blob.snapshot_id != data.id);
            continue;
        };
        for blob in storage.manifest(&data).await?.packs.iter().chain([&manifest_blob]) {
            garbage.remove(blob);
        }
    }
    for blob in &garbage {
        storage.delete(blob).await?;
    }
    if !garbage.is_empty() {
        tracing::info!(%account, blobs = garbage.len(), "removed unused snapshot data");
    }
    Ok(())
}

/// The manifest of each of an account's snapshots. Garbage appears only when this changes.
type Manifests = Vec<(String, Option<PackId>)>;

#[derive(Default)]
pub struct Collected {
    /// The state of each account at its last collection.
    accounts: BTreeMap<AccountId, Manifests>,
    last_full: Option<Instant>,
}

pub struct CollectGarbage {
    pub ctx: Arc<Context>,
}

impl Task for CollectGarbage {
    const NAME: &'static str = "ec2.collect_snapshot_garbage";
    const INTERVAL: Duration = Duration::from_secs(10);
    type State = Collected;

    async fn run_once(&self, _pass: &Pass, collected: &mut Collected) -> Result<(), TaskError> {
        let ctx = &self.ctx;
        if collected.last_full.is_none_or(|last| last.elapsed() > FULL_INTERVAL) {
            *collected = Collected { accounts: BTreeMap::new(), last_full: Some(Instant::now()) };
        }
        let with_blobs = storage::accounts(&ctx.platform.blobs).await?.into_iter();
        let mut current: BTreeMap<AccountId, Manifests> = with_blobs.map(|account| (account, Vec::new())).collect();
        for data in ctx.view.all::<SnapshotData>() {
            current.entry(data.account.clone()).or_default().push((data.id.clone(), data.manifest_blob()));
        }
        // An error in one account doesn't stop the others.
        let mut result = Ok(());
        for (account, manifests) in current {
            if manifests.iter().any(|(id, _)| !ctx.view.exists::<Snapshot>(&account, id)) {
                result = result.and(ctx.transact(&account, Instant::now() + STORE_TIMEOUT, release_unused).await);
            }
            // An account that has blobs and no snapshots has only garbage.
            let last = collected.accounts.entry(account.clone()).or_default();
            if manifests.is_empty() || *last != manifests {
                result = result.and(collect(ctx, &account).await.map(|()| *last = manifests));
            }
        }
        Ok(result?)
    }
}
