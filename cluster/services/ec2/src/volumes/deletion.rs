//! DeleteVolume, and the steps of any volume's deletion.

use super::unreachable_hosts::is_reachable;
use super::{CONDITION_KEYS, VolumeDetails, required, root_replacement};
use crate::operation::{Ec2Operation, Invocation, Target, done};
use crate::store::Store;
use crate::{ec2_operation, kinds, snapshots};
use breakwater_aws::AwsError;
use breakwater_compute_contract::volumes::{Volume, VolumeState};
use serde::Deserialize;
use serde_json::Value;

/// Detaches a volume and has its host delete it. Pending snapshots defer that: a host that restarts reads it again.
pub(super) fn delete(store: &mut Store<'_>, mut volume: Volume) -> Result<(), AwsError> {
    volume.attachment = None;
    let is_deletion_deferred = snapshots::pending_of(store, &volume.id)? > 0;
    store.put(&VolumeDetails { is_deletion_deferred, ..store.get(&volume.id)? })?;
    if !is_deletion_deferred {
        volume.state = VolumeState::Deleting;
    }
    store.put(&volume)
}

/// Continues a deferred deletion after one of the volume's snapshots has stopped being pending.
pub fn resume_deletion(store: &mut Store<'_>, id: &str) -> Result<(), AwsError> {
    match store.find::<VolumeDetails>(id)? {
        Some(details) if details.is_deletion_deferred => delete(store, store.get(id)?),
        _ => Ok(()),
    }
}

/// If the host still has the volume's image, it removes that when it finds no record.
pub(super) fn remove_records(store: &mut Store<'_>, id: &str) {
    store.delete::<Volume>(id);
    store.delete::<VolumeDetails>(id);
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    #[serde(default)]
    volume_id: String,
}

pub struct DeleteVolume;

impl Ec2Operation for DeleteVolume {
    ec2_operation!(DeleteVolume, DeleteRequest, Write, kinds::VOLUME);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &DeleteRequest) -> Result<Vec<Target>, AwsError> {
        Ok(vec![super::target(store, &request.volume_id)?])
    }

    async fn handle(op: &Invocation<'_>, request: &DeleteRequest) -> Result<Value, AwsError> {
        let id = required(&request.volume_id, "volume")?;
        let host = op.read().await?.get::<Volume>(id)?.host;
        let is_host_reachable = is_reachable(op.ctx, &host).await;
        op.transact(|store| {
            let volume: Volume = store.get(id)?;
            if volume.attachment.is_some() || root_replacement::is_reserved(store, id)? {
                let instance = volume.attachment.as_ref().map_or("an instance", |one| &one.instance_id);
                return Err(AwsError::client(
                    "VolumeInUse",
                    format!("Volume {id} is currently attached to {instance}"),
                ));
            }
            delete(store, volume)?;
            if !is_host_reachable && store.get::<Volume>(id)?.state == VolumeState::Deleting {
                remove_records(store, id);
            }
            Ok(done())
        })
        .await
    }
}
