//! Serves the hosts that upload, copy and restore snapshots.

use super::storage::Storage;
use super::{Content, SnapshotData, fail};
use crate::context::Context;
use crate::errors::invalid_value;
use crate::handler::{Caller, failure, respond};
use crate::store::Store;
use crate::volumes::{self, encryption};
use breakwater_aws::AwsError;
use breakwater_compute_contract::Response;
use breakwater_compute_contract::snapshots::{
    Manifest, OpenSnapshot, PACK_BYTES_MAX, PackId, Snapshot, SnapshotAction, SnapshotRequest, SnapshotState,
    UploadPlan,
};
use breakwater_compute_contract::volumes::{Volume, VolumeSource, VolumeState};
use breakwater_meta::records::to_stored;
use breakwater_types::AccountId;
use bytes::Bytes;
use std::sync::Arc;

pub async fn on_request(ctx: &Arc<Context>, caller: &Caller, request: SnapshotRequest) -> Response {
    let SnapshotRequest { account, id, action } = request;
    let transfer = Transfer { ctx, caller, account: &account, id: &id };
    let result = match action {
        SnapshotAction::Captured { size_gib } => transfer.captured(size_gib).await,
        SnapshotAction::Begin => return respond(&transfer.begin().await.map_err(failure)?),
        SnapshotAction::PutPack { number, data } => transfer.put_pack(number, data).await,
        SnapshotAction::Progress { percent } => transfer.progress(percent).await,
        SnapshotAction::Complete(manifest) => transfer.complete(&manifest).await,
        SnapshotAction::Fail(reason) => transfer.update(|store, _, _| fail(store, &id, &reason)).await,
        SnapshotAction::Open => return respond(&transfer.open().await.map_err(failure)?),
        SnapshotAction::Read { pack, offset, length } => {
            return respond(&transfer.read(&pack, offset, length).await.map_err(failure)?);
        }
    };
    respond(&result.map_err(failure)?)
}

fn refusal(reason: &str) -> AwsError {
    invalid_value(reason.to_owned())
}

/// Chooses the snapshots that most likely have the same chunks: the volume's previous snapshot, the snapshot that the
/// contents came from, and the account's newest, which for root volumes shares the base image.
fn choose_bases(store: &Store<'_>, snapshot: &Snapshot) -> Result<Vec<String>, AwsError> {
    let mut candidates = store.all::<Snapshot>()?;
    candidates.retain(|other| other.state == SnapshotState::Completed && other.encryption == snapshot.encryption);
    candidates.sort_by_key(|other| std::cmp::Reverse(other.started_unix_ms));
    let source_id = match store.find::<Volume>(&snapshot.volume_id)?.map(|volume| volume.source) {
        Some(VolumeSource::Snapshot(id)) => Some(id),
        _ => snapshot.copied_from.clone(),
    };
    let previous = candidates.iter().find(|other| other.volume_id == snapshot.volume_id);
    let source = candidates.iter().find(|other| Some(&other.id) == source_id.as_ref());
    let mut ids = Vec::new();
    for base in [previous, source, candidates.first()].into_iter().flatten() {
        if !ids.contains(&base.id) {
            ids.push(base.id.clone());
        }
    }
    Ok(ids)
}

/// One request of a host about one snapshot.
struct Transfer<'a> {
    ctx: &'a Context,
    caller: &'a Caller,
    account: &'a AccountId,
    id: &'a str,
}

impl Transfer<'_> {
    fn storage(&self) -> Storage<'_> {
        Storage { blobs: &self.ctx.platform.blobs, account: self.account }
    }

    async fn store(&self) -> Result<Store<'_>, AwsError> {
        self.ctx.read(self.account, self.caller.deadline).await
    }

    async fn data_key(&self, data: &SnapshotData) -> Result<Option<[u8; 32]>, AwsError> {
        let Some(encryption) = &data.encryption else { return Ok(None) };
        encryption::data_key(self.ctx, self.account, encryption, self.caller.deadline).await.map(Some)
    }

    /// Fails unless the snapshot is pending on the caller's host.
    fn pending(&self, store: &Store<'_>) -> Result<(Snapshot, SnapshotData), AwsError> {
        let snapshot: Snapshot = store.get(self.id)?;
        match store.find(self.id)? {
            Some(data) if snapshot.is_pending() && snapshot.host == self.caller.host => Ok((snapshot, data)),
            _ => Err(refusal("the snapshot isn't pending on the caller's host")),
        }
    }

    /// Fails unless an upload or a restore on the caller's host needs the snapshot.
    fn readable(&self, store: &Store<'_>) -> Result<SnapshotData, AwsError> {
        let restores = |volume: &Volume| {
            volume.host == self.caller.host
                && volume.state == VolumeState::Creating
                && matches!(&volume.source, VolumeSource::Snapshot(id) if id == self.id)
        };
        let uploads = |data: &SnapshotData| match &data.content {
            Content::Uploading { host, readable_ids, .. } => {
                *host == self.caller.host && readable_ids.iter().any(|id| id == self.id)
            }
            Content::Stored { .. } => false,
        };
        if !store.all()?.iter().any(restores) && !store.all()?.iter().any(uploads) {
            return Err(refusal("the caller's host doesn't need the snapshot"));
        }
        store.find(self.id)?.ok_or_else(|| refusal("the snapshot's data doesn't exist"))
    }

    async fn update<T: Send>(
        &self,
        change: impl Fn(&mut Store<'_>, Snapshot, SnapshotData) -> Result<T, AwsError> + Send + Sync,
    ) -> Result<T, AwsError> {
        let updated = self.ctx.transact(self.account, self.caller.deadline, |store| {
            let (snapshot, data) = self.pending(store)?;
            change(store, snapshot, data)
        });
        updated.await
    }

    async fn captured(&self, size_gib: u32) -> Result<(), AwsError> {
        self.update(|store, mut snapshot, mut data| {
            snapshot.size_gib = snapshot.size_gib.max(size_gib);
            if let Content::Uploading { is_captured, .. } = &mut data.content {
                // A host that has restarted copies the volume again, which moves the snapshot's point in time.
                if std::mem::replace(is_captured, true) {
                    snapshot.started_unix_ms = store.now_unix_ms;
                }
            }
            store.put(&snapshot)?;
            store.put(&data)
        })
        .await
    }

    async fn begin(&self) -> Result<UploadPlan, AwsError> {
        let begun = self.update(|store, snapshot, mut data| {
            let base_ids = choose_bases(store, &snapshot)?;
            if let Content::Uploading { readable_ids, .. } = &mut data.content {
                // The bases of earlier attempts stay, because a delayed request must not release those in use.
                readable_ids.extend(base_ids.iter().cloned());
                readable_ids.sort();
                readable_ids.dedup();
            }
            store.put(&data)?;
            Ok((base_ids, data))
        });
        let (base_ids, data) = begun.await?;
        Ok(UploadPlan { data_key: self.data_key(&data).await?, base_ids })
    }

    async fn put_pack(&self, number: u64, data: Bytes) -> Result<(), AwsError> {
        self.pending(&self.store().await?)?;
        if data.len() > PACK_BYTES_MAX {
            return Err(refusal("the pack is too large"));
        }
        self.storage().put(&PackId { snapshot_id: self.id.to_owned(), number }, data).await
    }

    async fn progress(&self, percent: u8) -> Result<(), AwsError> {
        let state = SnapshotState::Pending { percent: percent.min(99) };
        self.update(|store, snapshot, _| store.put(&Snapshot { state: state.clone(), ..snapshot })).await
    }

    async fn complete(&self, manifest: &Manifest) -> Result<(), AwsError> {
        let (store, storage) = (self.store().await?, self.storage());
        let is_repeated = |one: Snapshot| one.state == SnapshotState::Completed && one.host == self.caller.host;
        if store.find(self.id)?.is_some_and(is_repeated) {
            return Ok(());
        }
        // Only the upload's own packs and those of its bases are safe from garbage collection.
        let mut available = storage.list(Some(self.id)).await?;
        if let Content::Uploading { readable_ids, .. } = self.pending(&store)?.1.content {
            for id in &readable_ids {
                available.extend(storage.manifest(&store.get(id)?).await?.packs);
            }
        }
        if !manifest.packs.is_subset(&available) {
            return Err(refusal("the manifest names a pack that doesn't belong to the snapshot or its bases"));
        }
        let blob = PackId { snapshot_id: self.id.to_owned(), number: rand::random() };
        storage.put(&blob, to_stored(manifest).map_err(AwsError::internal)?.into()).await?;
        self.update(|store, mut snapshot, data| {
            let (data_bytes, completed_unix_ms) = (manifest.data_bytes, store.now_unix_ms);
            let content = Content::Stored { manifest_number: blob.number, data_bytes, completed_unix_ms };
            snapshot.state = SnapshotState::Completed;
            store.put(&SnapshotData { content, ..data })?;
            store.put(&snapshot)?;
            volumes::resume_deletion(store, &snapshot.volume_id)
        })
        .await
    }

    async fn open(&self) -> Result<OpenSnapshot, AwsError> {
        let data = self.readable(&self.store().await?)?;
        Ok(OpenSnapshot { data_key: self.data_key(&data).await?, manifest: self.storage().manifest(&data).await? })
    }

    async fn read(&self, pack: &PackId, offset: u32, length: u32) -> Result<Bytes, AwsError> {
        let (data, storage) = (self.readable(&self.store().await?)?, self.storage());
        if !storage.manifest(&data).await?.packs.contains(pack) {
            return Err(refusal("the pack doesn't belong to the snapshot"));
        }
        storage.read(pack, u64::from(offset)..u64::from(offset) + u64::from(length)).await
    }
}
