//! DeleteSnapshot.

use super::{CONDITION_KEYS, SnapshotData};
use crate::operation::{Ec2Operation, Invocation, Target, done};
use crate::store::Store;
use crate::volumes::{self, required};
use crate::{ec2_operation, images, kinds};
use breakwater_aws::AwsError;
use breakwater_compute_contract::snapshots::Snapshot;
use serde::Deserialize;
use serde_json::Value;

/// Deletes a snapshot if it exists, which cancels its upload. Stored data is left to garbage collection.
pub fn delete(store: &mut Store<'_>, id: &str) -> Result<(), AwsError> {
    let Some(snapshot) = store.find::<Snapshot>(id)? else { return Ok(()) };
    store.delete::<Snapshot>(id);
    if snapshot.is_pending() {
        store.delete::<SnapshotData>(id);
        volumes::resume_deletion(store, &snapshot.volume_id)?;
    }
    Ok(())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    #[serde(default)]
    snapshot_id: String,
}

pub struct DeleteSnapshot;

impl Ec2Operation for DeleteSnapshot {
    ec2_operation!(DeleteSnapshot, DeleteRequest, Write, kinds::SNAPSHOT);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &DeleteRequest) -> Result<Vec<Target>, AwsError> {
        Ok(vec![super::target(store, &request.snapshot_id)?])
    }

    async fn handle(op: &Invocation<'_>, request: &DeleteRequest) -> Result<Value, AwsError> {
        let id = required(&request.snapshot_id, "snapshotId")?;
        op.transact(|store| {
            store.get::<Snapshot>(id)?;
            if let Some(image_id) = images::using_snapshot(store, id)? {
                let message = format!("The snapshot {id} is currently in use by {image_id}");
                return Err(AwsError::client("InvalidSnapshot.InUse", message));
            }
            delete(store, id)?;
            Ok(done())
        })
        .await
    }
}
